"""Computes when `Partition.roll_if_old` or `Partition.apply_retention` next has work, and what keeps retention from it."""

from quorumlog.wire.ids import Offset

from .log.retention import kept_until_ms, retained_from
from .partition import Partition, ReplicaRole
from .remote.retention import next_local_expiry_ms

AT_ONCE = float("-inf")


def next_expiry_ms(partition: Partition) -> float:
    """Return the wall time at which the partition next needs a roll or retention, or at which a producer or event id expires.

    The result may be too early, but never too late: it treats all records as committed and uploaded. It is minus infinity for a
    damaged log, and may be so if there is work already.
    """
    log = partition.log
    config = partition.config
    first = log.segments[0]
    active = log.active
    is_below_start = first is not active and first.next_offset <= log.start_offset
    is_below_start |= active.size > 0 and active.base_offset < log.start_offset
    if partition.damage is not None or is_below_start:
        return AT_ONCE
    times = [log.producers.next_expiry_ms]
    if partition.dedup is not None:
        times.append(partition.dedup.ids.next_expiry_ms)
    if active.size > 0:
        times.append(log.rolls_at_ms)
    if config.remote_storage_enable:
        if partition.role is ReplicaRole.LEADER:  # the followers get its local start
            times.append(next_local_expiry_ms(log.segments, config))
            times += [kept_until_ms(active, config)] if config.is_deleting and active.size > 0 else []
    elif partition.has_retention:
        if retained_from(log.segments, config, size=log.size, high_watermark=log.end_offset, wall_ms=0) > first.base_offset:
            return AT_ONCE  # the log exceeds `retention.bytes`
        times += [kept_until_ms(segment, config) for segment in (first, active) if segment.size > 0 or segment is not active]
    return min(times)


def retention_obstacle(partition: Partition, wall_ms: int) -> str:
    """Return why retention cannot delete a segment that exceeds the topic's limits, or an empty text.

    A tiered partition has none: its segments wait for their upload, which has its own report.
    """
    log = partition.log
    if not partition.has_retention or partition.config.remote_storage_enable:
        return ""

    def retained(kept_from: Offset) -> Offset:
        return retained_from(log.segments, partition.config, size=log.size, high_watermark=kept_from, wall_ms=wall_ms)

    wanted = retained(log.end_offset)
    if wanted == log.segments[0].base_offset:
        return ""
    if partition.damage is not None:
        return "the replica is damaged"
    if retained(partition.kept_from) < wanted:
        return f"the record at offset {partition.kept_from} is not committed, or is delayed and cannot be moved"
    return ""
