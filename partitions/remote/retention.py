"""Retention of a tiered partition: where the whole log should start, and where its local part. No I/O."""

from collections.abc import Iterable, Sequence
from itertools import chain, islice

from quorumlog.host.ports import NEVER
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.metadata.features.tiering import AS_TOTAL, local_retention_ms
from quorumlog.wire.ids import Offset

from ..log.segment import Segment
from .manifest import Manifest, RemoteSegment


def local_limits(config: TopicConfig) -> tuple[int, int]:
    """Return the retention limits of the local part of a tiered log as (age in ms, bytes). -1 means no limit."""
    total_ms, total_bytes = (config.retention_ms, config.retention_bytes) if config.is_deleting else (-1, -1)
    return (
        local_retention_ms(
            local_ms=config.local_retention_ms, total_ms=total_ms, is_uploading=not config.remote_log_copy_disable
        ),
        total_bytes if config.local_retention_bytes == AS_TOTAL else config.local_retention_bytes,
    )


def may_skip_uploaded(config: TopicConfig) -> bool:
    """Return whether a new replica may skip the uploaded records, and copy only the rest of the log (KIP-1023).

    That requires an explicit `local.retention.ms` or `local.retention.bytes`, and uploads that are switched on. A topic with
    deduplication never skips, because a replica derives the event ids from the records.
    """
    has_own_limit = config.local_retention_ms >= 0 or config.local_retention_bytes >= 0
    return has_own_limit and not config.remote_log_copy_disable and not config.quorumlog_dedup_window_ms


def is_locally_expired(segment: Segment, config: TopicConfig, wall_ms: int) -> bool:
    """Return whether a segment is older than the topic's local retention time."""
    return wall_ms > _local_until_ms(segment, config)


def _local_until_ms(segment: Segment, config: TopicConfig) -> float:
    """Return the time at which a segment exceeds the local retention time; NEVER without a limit.

    Its age counts from its newest timestamp or its last write, whichever is earlier (KAFKA-20609).
    """
    limit_ms = local_limits(config)[0]
    return min(segment.newest_ms, segment.written_ms) + limit_ms if limit_ms >= 0 else NEVER


def next_local_expiry_ms(segments: Sequence[Segment], config: TopicConfig) -> float:
    """Return when local retention next has work, assuming that all records are uploaded.

    That is when the active segment expires, or `local_start` rises.
    """
    first, active = segments[0], segments[-1]
    rolls_ms = _local_until_ms(active, config) if active.size > 0 else NEVER
    if first is active:
        return rolls_ms
    is_excess = 0 <= local_limits(config)[1] <= sum(segment.size for segment in segments[1:])
    event_ids_ms = first.written_ms + config.quorumlog_dedup_window_ms if config.quorumlog_dedup_window_ms else 0
    return min(rolls_ms, max(event_ids_ms, 0 if is_excess else _local_until_ms(first, config)))


def next_total_expiry_ms(
    oldest: Iterable[RemoteSegment], segments: Sequence[Segment], config: TopicConfig, wall_ms: int
) -> float:
    """Return the next time at which the first of the `oldest` objects, or a local segment, exceeds `retention.ms`; or NEVER.

    One that has expired and is still there is ignored, because it waits for another change.
    """
    if not config.is_deleting or config.retention_ms < 0:
        return NEVER
    newest_times_ms = [remote.newest_ms for remote in islice(oldest, 1)] + [local.newest_ms for local in segments]
    return min(
        (time_ms + config.retention_ms for time_ms in newest_times_ms if time_ms + config.retention_ms >= wall_ms), default=NEVER
    )


def local_start(segments: Sequence[Segment], config: TopicConfig, *, uploaded_to: Offset, wall_ms: int) -> Offset:
    """Return the offset below which local retention may delete the segments on the disk.

    A segment is deleted only if it exceeds the local limit of age or size, is not the active one, ends at or below `uploaded_to`,
    and was last written before the window of deduplication.
    """
    limit_bytes = local_limits(config)[1]
    excess = sum(segment.size for segment in segments) - limit_bytes if limit_bytes >= 0 else 0
    offset = segments[0].base_offset
    for segment in segments[:-1]:
        has_event_ids = config.quorumlog_dedup_window_ms > max(0, wall_ms - segment.written_ms)
        if segment.next_offset > uploaded_to or has_event_ids:
            break
        if not (excess >= segment.size > 0 or is_locally_expired(segment, config, wall_ms)):
            break
        excess -= segment.size
        offset = segment.next_offset
    return offset


def has_limit(config: TopicConfig) -> bool:
    """Return whether the topic deletes old records by age or by size."""
    return config.is_deleting and (config.retention_ms >= 0 or config.retention_bytes >= 0)


def total_start(
    manifest: Manifest,
    oldest: Iterable[RemoteSegment],
    segments: Sequence[Segment],
    config: TopicConfig,
    *,
    limit: Offset,
    wall_ms: int,
) -> Offset:
    """Return the start offset that `retention.ms` and `retention.bytes` require of the whole log, remote and local.

    The result is at most `limit`. `oldest` has the entries of the first page, and one call advances over no more than these.

    No offset counts twice (KAFKA-20732), and only recorded objects count (KAFKA-17062). A local segment counts if none of it is
    uploaded, because the size of a part of it is not known exactly.
    """
    offset = manifest.start_offset
    if not has_limit(config):
        return offset
    remote = ((segment.end_offset, segment.size, segment.newest_ms) for segment in oldest)
    local = [
        (segment.next_offset, segment.size if segment.base_offset >= manifest.end_offset else 0, segment.newest_ms)
        for segment in segments
        if segment.next_offset > manifest.end_offset
    ]
    remaining_bytes = manifest.size + sum(size for _, size, _ in local)
    for end_offset, size, newest_ms in remote if manifest.pages else chain(remote, local):
        is_active = end_offset > max(manifest.end_offset, segments[-1].base_offset)
        is_expired = 0 <= config.retention_ms < wall_ms - newest_ms
        if is_active or end_offset > limit or not (is_expired or 0 <= config.retention_bytes <= remaining_bytes - size):
            break
        offset = end_offset
        remaining_bytes = remaining_bytes - size
    return offset
