"""Helpers for compaction tests that write keyed batches, compact a log, and read the remaining records."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any

from quorumlog.host.ports import Volume
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.partitions.compaction.cleaner import FilesOfDisk, clean
from quorumlog.partitions.compaction.compaction import RunningPass
from quorumlog.partitions.compaction.job import CleanedGroup, CleanedLog
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.partitions.partition import Partition
from quorumlog.wire.batches import BatchHeader, iterate_headers
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch, iterate_records
from tests.partitions.appending import append_with_resend
from tests.partitions.stage import TINY, Host, stored

COMPACT = replace(TINY, cleanup_policy="compact", min_cleanable_dirty_ratio=0.0)
Pair = tuple[bytes, bytes | None]


def keyed(pairs: Sequence[Pair], *, timestamp: int = 1000, compression: Compression = Compression.NONE, **producer: Any) -> bytes:
    """Build a producer's batch with one record for each key-value pair."""
    records = [Record(i, timestamp + i, key, value, (("n", b"%d" % i),)) for i, (key, value) in enumerate(pairs)]
    return build_batch(records, compression=compression, **producer)


def put(partition: Partition, pairs: Sequence[Pair], *, wall_ms: int = 1000, **how: Any) -> int:
    """Append the key-value pairs as one client batch, and return its base offset."""
    batch = keyed(pairs, **how)
    return append_with_resend(partition, batch, acks=1, now=0.0, wall_ms=wall_ms).base_offset


def compact(
    partition: Partition,
    host: Host,
    *,
    wall_ms: int = 1000,
    map_bytes: int = 1 << 20,
    between: Callable[[], None] = lambda: None,
    unfinished: Callable[[], None] = lambda: None,
    free_bytes: int = -1,
) -> CleanedLog | None:
    """Run one compaction pass and return its result, or None if the log is damaged or changed during the pass.

    Call `between` at every pause of the pass, and `unfinished` in the middle of each segment swap.
    """
    host.store.sync()
    cleaning = partition.compaction.begin(wall_ms, map_bytes=map_bytes, map_load=0.9)
    try:
        return _run(
            partition, host, cleaning, wall_ms, between, unfinished, FilesOfDisk(host.disk, lambda: Volume(1 << 30, free_bytes))
        )
    except DamagedBatch as bad:
        partition.compaction.on_damaged_batch(cleaning, bad)
        partition.compaction.abandon()
        return None


def _run(
    partition: Partition,
    host: Host,
    cleaning: RunningPass,
    wall_ms: int,
    between: Callable[[], None],
    unfinished: Callable[[], None],
    files: FilesOfDisk,
) -> CleanedLog | None:
    for step in clean(cleaning.job, files):
        between()
        match step:
            case CleanedGroup():
                finish = partition.compaction.swap_in(cleaning, step)
                if finish is None:
                    partition.compaction.abandon()
                    return None
                unfinished()
                finish()
            case CleanedLog():
                partition.compaction.end(cleaning, step, wall_ms)
                return step
    raise AssertionError("a pass ends with what it did")


def close_segment(partition: Partition, host: Host, *, wall_ms: int = 1000) -> None:
    """Roll and flush the active segment, so that all written records can be compacted."""
    if partition.log.active.size:
        partition.log.roll(wall_ms)
    host.flush(partition)


def headers(partition: Partition) -> list[BatchHeader]:
    return [header for _, _, data in stored(partition) for _, header in iterate_headers(data)]


def records(partition: Partition) -> list[Record]:
    """Return all records in the partition's log, except control records."""
    return [
        record
        for _, _, data in stored(partition)
        for _, header in iterate_headers(data)
        if not header.is_control
        for record in iterate_records(data, header, decompressed_bytes_max=1 << 20)
    ]


def last_values(found: Iterable[Record]) -> dict[bytes, bytes]:
    """Return the latest value of each key, omitting keys whose latest record is a tombstone."""
    values: dict[bytes, bytes] = {}
    for record in found:
        assert record.key is not None
        if record.value is None:
            values.pop(record.key, None)
        else:
            values[record.key] = record.value
    return values


def with_config(**settings: object) -> TopicConfig:
    return replace(COMPACT, **settings)  # type: ignore[arg-type]
