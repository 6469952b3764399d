"""Tests of appending, reading, flushing and crash recovery of a log on one node."""

from contextlib import suppress
from dataclasses import replace
from typing import Any

import hypothesis.strategies as st
import pytest
from hypothesis import given, settings

from quorumlog.host.ports import StorageError
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.partitions.flushing import Flush, sync_together
from quorumlog.partitions.log.failed_sync import copy_unsynced
from quorumlog.partitions.log.open_files import OPEN_SEGMENTS_MAX
from quorumlog.partitions.partition import Partition
from quorumlog.wire.batches import HEADER_SIZE, read_header
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import SETTINGS, Host, batch_of, joined, send, stored
from tests.sorting import examples


def test_appended_batches_are_read_back_as_they_were_stored() -> None:
    """In a log of many segments, a read from any offset begins with the batch that contains that offset."""
    host = Host()
    partition = host.leader()
    bases = [send(partition, [b"x" * (i % 90), b"y"]) for i in range(60)]
    host.flush(partition)
    assert len(host.segment_names()) > 5
    assert partition.high_watermark == partition.log_end_offset == 120
    for offset in range(120):
        result = partition.reader.read(offset, max_bytes=300)
        header = read_header(result.buffers[0])
        assert header.base_offset == bases[offset // 2]
        assert result.next_offset > offset
        assert result.size == sum(len(buffer) for buffer in result.buffers)


def test_first_batch_is_whole_even_if_it_exceeds_the_limit() -> None:
    """A read returns the complete first batch even if it exceeds `max_bytes`, so that a consumer makes progress."""
    host = Host()
    partition = host.leader()
    send(partition, [b"z" * 5000])
    send(partition, [b"z" * 5000])
    host.flush(partition)
    result = partition.reader.read(0, max_bytes=1)
    assert result.next_offset == 1
    assert result.size > 5000
    assert partition.reader.read(0, max_bytes=0).buffers == []


def test_consumers_see_nothing_above_the_high_watermark() -> None:
    """Records above the high watermark are readable by followers, but not by consumers."""
    host = Host()
    partition = host.leader()
    send(partition, [b"a"])
    assert partition.reader.read(0, max_bytes=1000).buffers == []
    assert partition.reader.read(0, max_bytes=1000, up_to_end=True).size > 0
    host.flush(partition)
    assert partition.reader.read(0, max_bytes=1000).size > 0
    with pytest.raises(ClusterError) as caught:
        partition.reader.read(2, max_bytes=1000)
    assert caught.value.code is ErrorCode.offset_out_of_range


def test_clean_close_leaves_nothing_to_scan() -> None:
    """After a clean close, opening the log trusts the store and reads no batch."""
    host = Host()
    partition = host.leader()
    for i in range(50):
        send(partition, [b"v%d" % i])
    before = stored(partition)
    partition.close()
    again = host.open()
    assert again.recovery.clean
    assert again.recovery.scanned_bytes == 0
    assert stored(again) == before
    assert again.high_watermark == 50


def test_lost_store_is_rebuilt_from_the_segments() -> None:
    """A node with an empty store recovers its log and producer state by scanning the segments."""
    host = Host()
    partition = host.leader()
    for i in range(80):
        send(partition, [b"v%d" % i], producer_id=5, base_sequence=i)
    before = stored(partition)
    partition.close()
    empty = Host(2)
    empty.disk = host.disk
    again = empty.lead(empty.open(), leader_epoch=2)
    assert again.damage is None
    assert again.recovery.batches == 80
    assert stored(again) == before
    assert inspect_and_append(again, batch_of([b"v79"], producer_id=5, base_sequence=79), acks=1, now=0, wall_ms=1000).duplicate
    assert empty.leader().recovery.log_end_offset == 80


def test_damage_below_the_checkpoint_is_reported_and_nothing_is_cut() -> None:
    """Recovery reports a corrupt byte in synced data as damage, instead of truncating it as a torn tail."""
    host = Host()
    partition = host.leader()
    for i in range(8):
        send(partition, [b"value %d" % i])
    host.flush(partition, sync_store=True)
    path = f"{host.directory}/{host.segment_names()[0]}"
    size = host.disk.open(path).size()
    host.crash(power=False)
    host.disk.corrupt(path, HEADER_SIZE + 3)
    again = host.leader(leader_epoch=2)
    assert again.damage is not None
    assert again.damage.offset == 0
    assert host.disk.open(path).size() == size
    with pytest.raises(ClusterError) as caught:
        send(again, [b"no"])
    assert caught.value.code is ErrorCode.kafka_storage_error


def test_damage_found_by_a_reader_is_never_served() -> None:
    """A read stops before a corrupt batch, and a read of that batch fails and records it for repair."""
    host = Host()
    partition = host.leader()
    for i in range(4):
        send(partition, [b"value %d" % i])
    host.flush(partition)
    batch_bytes = partition.reader.read(0, max_bytes=1).size
    host.disk.corrupt(f"{host.directory}/{host.segment_names()[0]}", 2 * batch_bytes + HEADER_SIZE + 2)
    result = partition.reader.read(0, max_bytes=10_000)
    assert result.next_offset == 2
    with pytest.raises(ClusterError) as caught:
        partition.reader.read(2, max_bytes=10_000)
    assert caught.value.code is ErrorCode.kafka_storage_error
    assert partition.status.failed_reads[0].offset == 2


def test_missing_tail_below_the_checkpoint_is_damage() -> None:
    """Recovery reports damage if a segment is shorter than its checkpoint says."""
    host = Host()
    partition = host.leader()
    for i in range(4):
        send(partition, [b"value %d" % i])
    host.flush(partition, sync_store=True)
    host.crash(power=False)
    host.disk.open(f"{host.directory}/{host.segment_names()[0]}").truncate(10)
    again = host.open()
    assert again.damage is not None
    assert again.damage.offset == 0


@pytest.mark.parametrize("producers", [0, 1])
def test_recovery_scans_only_batches_after_the_last_snapshot(producers: int) -> None:
    """Recovery scans only the batches after the last snapshot, and still restores the full producer state."""
    host = Host(config=TopicConfig(index_interval_bytes=100), settings=replace(SETTINGS, checkpoint_interval_bytes=1 << 20))
    partition = host.leader()

    def write(first: int, last: int) -> None:
        for number in range(first, last):
            send(partition, [b"x" * 300], **({"producer_id": 5, "base_sequence": number} if producers else {}))
        host.flush(partition)

    write(0, 50)
    partition.flushes.save_derived()
    write(50, 53)
    host.crash(power=False)
    again = host.open()
    assert again.log_end_offset == 53
    assert 3 <= again.recovery.batches <= 4  # from the last batch that the index knows
    known = [(producer_id, state.last_sequence) for producer_id, state in again.known_producers()]
    assert known == [(5, 52)] * producers


def test_name_of_a_segment_that_a_dead_process_made_is_synced() -> None:
    """A segment that was rolled just before a kill survives a power cut once the next process has flushed to it."""
    run(
        Host(22475),
        [("append", 3, 400), ("flush", False), ("roll",), ("crash", False), ("append", 2, 10), ("flush", True), ("crash", True)],
    )


class BatchListModel:
    """A reference model of a log: its start offset and a list of (base offset, batch bytes)."""

    def __init__(self) -> None:
        self.batches: list[tuple[int, bytes]] = []
        self.start = 0

    def cut(self, end: int) -> None:
        self.batches = [(base, data) for base, data in self.batches if base + read_header(data).record_count <= end]

    @property
    def end(self) -> int:
        return self.batches[-1][0] + read_header(self.batches[-1][1]).record_count if self.batches else self.start


STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("append"), st.integers(1, 3), st.integers(0, 400)),
        st.tuples(st.just("flush"), st.booleans()),
        st.tuples(st.just("begin flush")),
        st.tuples(st.just("end flush")),
        st.tuples(st.just("truncate"), st.integers(0, 30)),
        st.tuples(st.just("delete"), st.integers(0, 30)),
        st.tuples(st.just("roll")),
        st.tuples(st.just("save")),
        st.tuples(st.just("reopen")),
        st.tuples(st.just("crash"), st.booleans()),
        st.tuples(st.just("failing sync"), st.sampled_from(["flush", "truncate", "open"]), st.integers(0, 30), st.booleans()),
    ),
    max_size=40,
)


@settings(max_examples=examples(quick=50, rest=800), deadline=None)
@given(seed=st.integers(0, 10_000), steps=STEPS)
def test_log_is_a_list_that_forgets_only_what_was_not_synced(seed: int, steps: list[tuple[Any, ...]]) -> None:
    """A log matches a list model after random operations, and a power cut leaves a prefix with all flushed batches."""
    run(Host(seed), steps)


def run(host: Host, steps: list[tuple[Any, ...]]) -> None:
    twin, epoch = BatchListModel(), 1
    partition = host.leader(leader_epoch=epoch)
    flush = None
    for step in steps:
        match step:
            case ("append", count, size):
                base = send(partition, [b"e%d" % epoch + b"x" * size] * count)
                twin.batches.append((base, stored(partition, start=base)[0][2]))
            case ("flush", sync_store) if flush is None:
                host.flush(partition, sync_store=sync_store)
                assert partition.flushed_offset == partition.log_end_offset
            case ("begin flush",) if flush is None:
                flush = partition.flushes.begin()
                if flush is not None:
                    sync_together([flush])
            case ("end flush",) if flush is not None:
                end_flush(host, partition, flush)
                flush = None
            case ("truncate", back):
                target = max(partition.log_start_offset, partition.log_end_offset - back)
                partition.follower._truncate(target)
                assert partition.log_end_offset <= target
                assert partition.flushed_offset <= partition.log_end_offset
                twin.cut(partition.log_end_offset)
            case ("delete", count):
                offset = min(partition.log_start_offset + count, partition.high_watermark)
                partition.appender.delete_records(offset)
                twin.start = partition.log_start_offset
            case ("roll",) if partition.log.active.size:
                partition.log.roll(2000)
            case ("save",):
                partition.flushes.save_derived()
            case ("reopen",) if flush is None:
                partition.close()
                partition = host.open()
                assert partition.recovery.clean, partition.recovery
                epoch += 1
                host.lead(partition, leader_epoch=epoch)
            case ("failing sync", where, back, power):
                flush = None
                flushed = min(partition.flushed_offset, fail_sync(host, partition, where, back))
                host.crash(power=power)
                copy_unsynced(host.disk, host.store)
                partition = reopened(host, power=power)
                assert partition.log_end_offset >= flushed
                twin.cut(partition.log_end_offset)
                twin.start = partition.log_start_offset
                epoch += 1
                host.lead(partition, leader_epoch=epoch)
            case ("crash", power):
                flush = None
                flushed = partition.flushed_offset
                host.crash(power=power)
                partition = reopened(host, power=power)
                assert partition.log_end_offset >= flushed
                if not power:
                    assert partition.log_end_offset == max(twin.end, twin.start)
                twin.cut(partition.log_end_offset)
                twin.start = partition.log_start_offset
                epoch += 1
                host.lead(partition, leader_epoch=epoch)
        check(partition, twin)


def reopened(host: Host, *, power: bool) -> Partition:
    """Open the partition after a crash, and check that it has no damage other than a torn tail after a power cut."""
    partition = host.open()
    assert partition.damage is None or (power and not partition.damage.is_certain), partition.damage
    return partition


def fail_sync(host: Host, partition: Partition, where: str, back: int) -> int:
    """Fail the next fsync during a flush, truncation or open, and return the lowest acceptable log end offset."""
    if where == "open":
        host.crash(power=False)
    kept = max(partition.log_start_offset, partition.log_end_offset - back) if where == "truncate" else partition.log_end_offset
    host.disk.fail_next("sync", path=host.directory + "/" * (back % 2))  # of a segment, or of their directory
    try:
        match where:
            case "flush":
                host.flush(partition)
            case "truncate":
                partition.follower._truncate(kept)
            case _:
                copy_unsynced(host.disk, host.store)
                host.open()
    except StorageError:
        pass
    return kept - 2 if where == "truncate" else kept  # a cut goes before the batch of up to three records that holds it


def end_flush(host: Host, partition: Partition, flush: Flush) -> None:
    from quorumlog.host.ports import WriteBatch

    batch = WriteBatch()
    flush.checkpoint(batch)
    host.store.write(batch)
    partition.flushes.end(flush)


def check(partition: Partition, twin: BatchListModel) -> None:
    assert partition.damage is None, partition.damage
    visible = [(base, data) for base, data in twin.batches if base + read_header(data).record_count > twin.start]
    assert [(base, data) for base, _, data in stored(partition)] == visible
    for base, data in visible[-3:]:
        result = partition.reader.read(max(base, partition.log_start_offset), max_bytes=1, up_to_end=True)
        assert joined(result.buffers) == data


def test_nothing_is_appended_behind_an_append_that_failed() -> None:
    """After a failed append, the log refuses further appends, because a partial write would shift their positions."""
    host = Host()
    partition = host.leader()
    host.disk.fail_next("append")
    for _ in range(2):
        with pytest.raises(StorageError, match="append"):
            send(partition, [b"x" * 100])
    assert partition.size == 0


@pytest.mark.parametrize("then", ["append", "roll", "save", "close"])
def test_a_batch_whose_append_failed_is_no_duplicate_after_the_restart(then: str) -> None:
    """A producer's retry of a batch whose append failed is stored after a restart, not dropped as a duplicate.

    The process does some more work before it exits. A snapshot from that time would list a batch that the log lacks.
    """
    host = Host()
    partition = host.leader()
    send(partition, [b"first"], producer_id=5, base_sequence=0)
    host.flush(partition)
    host.disk.fail_next("append")
    with pytest.raises(StorageError):
        send(partition, [b"second"], producer_id=5, base_sequence=1)
    steps = {
        "append": lambda: send(partition, [b"for a new segment" * 55], producer_id=5, base_sequence=2),
        "roll": lambda: partition.log.roll(1000),
        "save": partition.log.save_derived,
        "close": partition.close,
    }
    with suppress(StorageError):
        steps[then]()
    host.crash(power=False)
    again = host.leader(leader_epoch=2)
    assert send(again, [b"second"], producer_id=5, base_sequence=1) == 1
    assert b"second" in stored(again)[-1][2]


def test_files_of_rolled_segments_do_not_stay_open() -> None:
    """A log keeps a bounded number of segment files open, so that it cannot exhaust the node's file descriptors."""
    host = Host()
    partition = host.leader()
    for _ in range(3 * OPEN_SEGMENTS_MAX):
        send(partition, [b"x"])
        host.flush(partition)
        partition.log.roll(1000)
    is_open = [segment for segment in partition.log.segments if segment.is_open]
    assert len(is_open) <= OPEN_SEGMENTS_MAX + 1
