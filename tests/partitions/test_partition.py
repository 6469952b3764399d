"""Tests of how one partition handles appends, reads, replication, flushes, retention and damage."""

import errno
from collections.abc import Callable
from dataclasses import replace
from itertools import pairwise
from typing import Any

import pytest
from kafka.record.memory_records import MemoryRecords

from quorumlog.host.pausable import run_to_end
from quorumlog.host.ports import WriteBatch
from quorumlog.metadata.image import NO_LEADER
from quorumlog.partitions.flushing import sync_together
from quorumlog.partitions.keys import Keys
from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.partitions.partition import Partition, PartitionSettings, ReplicaRole, begin_deletion
from quorumlog.partitions.replication.following import MustSaveRecords
from quorumlog.partitions.results import AppendResult, CommittedRecord, DivergingEpoch, FollowerPosition, OutOfRange
from quorumlog.wire.batches import HEADER_SIZE
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.compression import Compression, compress
from quorumlog.wire.records.record import Record, build_batch, with_crc
from tests.partitions.appending import inspect_and_append
from tests.partitions.roles import fetch, follow, followed, leading
from tests.partitions.searching import at_once
from tests.partitions.stage import TINY, TOPIC_ID, Host, batch_of, changed, joined, repair, send, state_of, stored


def refused(action: Callable[..., object], *args: Any, **options: Any) -> ErrorCode:
    with pytest.raises(ClusterError) as caught:
        action(*args, **options)
    return caught.value.code


def append(partition: Partition, batch: bytes, acks: int = 1) -> AppendResult:
    return inspect_and_append(partition, batch, acks=acks, now=0.0, wall_ms=1000)


GOOD = batch_of([b"a", b"b"])


@pytest.mark.parametrize(
    ("batch", "code"),
    [
        (GOOD[:-1], ErrorCode.invalid_record),
        (GOOD + GOOD, ErrorCode.invalid_record),
        (GOOD[:40], ErrorCode.invalid_record),
        (GOOD[:-1] + b"!", ErrorCode.corrupt_message),
        (GOOD[:16] + b"\x01" + GOOD[17:], ErrorCode.invalid_record),
        (changed(GOOD, record_count=3), ErrorCode.invalid_record),
        (changed(GOOD, record_count=0, last_offset_delta=0), ErrorCode.invalid_record),
        (changed(GOOD, record_count=1000, last_offset_delta=999), ErrorCode.invalid_record),
        (changed(GOOD, attributes=0x20), ErrorCode.invalid_record),
        (changed(GOOD, attributes=0x10), ErrorCode.invalid_record),
        (changed(GOOD, attributes=0x10, producer_id=5, producer_epoch=0, base_sequence=0), ErrorCode.invalid_txn_state),
        (changed(GOOD, attributes=5), ErrorCode.invalid_record),
        (changed(GOOD, producer_id=5, base_sequence=-1), ErrorCode.invalid_record),
        (batch_of([b"x" * 2_000_000]), ErrorCode.message_too_large),
        (b"", ErrorCode.invalid_record),
    ],
)
def test_bad_batches_are_refused_by_name_and_leave_no_trace(batch: bytes, code: ErrorCode) -> None:
    """An invalid batch is refused with the error code that Kafka uses, and nothing is appended."""
    partition = Host().leader()
    assert refused(append, partition, batch) is code
    assert partition.log_end_offset == 0


def test_lz4_with_dependent_blocks_is_refused() -> None:
    """An LZ4 frame with dependent blocks is refused, because Kafka's consumers cannot read it."""
    partition = Host().leader()
    batch = build_batch([Record(offset=0, timestamp=1000, value=b"a")], compression=Compression.LZ4)
    flags = HEADER_SIZE + 4
    assert append(partition, batch).base_offset == 0
    dependent = with_crc(batch[:flags] + bytes([batch[flags] & ~(1 << 5)]) + batch[flags + 1 :])
    assert refused(append, partition, dependent) is ErrorCode.invalid_record


@pytest.mark.parametrize("validation", ["uncompressed", "all"])
def test_lz4_without_its_end_mark_is_refused(validation: str) -> None:
    """An LZ4 frame without its end mark is refused, even if the leader does not decompress the batch."""
    partition = Host(config=replace(TINY, quorumlog_record_validation=validation)).leader()
    frame = compress(Compression.LZ4, GOOD[HEADER_SIZE:])[:-4]
    batch = GOOD[:HEADER_SIZE] + frame
    batch = changed(batch, attributes=Compression.LZ4, batch_length=len(batch) - 12)
    with pytest.raises(ClusterError, match="lz4") as caught:
        append(partition, batch)
    assert caught.value.code is ErrorCode.invalid_record


def test_only_a_leader_of_the_right_epoch_serves() -> None:
    """A non-leader refuses requests, and a leader refuses stale and future leader epochs with different errors."""
    host = Host()
    partition = host.open()
    assert refused(append, partition, GOOD) is ErrorCode.not_leader_or_follower
    host.lead(partition, leader_epoch=5)
    assert refused(partition.reader.read, 0, max_bytes=1, current_leader_epoch=4) is ErrorCode.fenced_leader_epoch
    assert refused(partition.reader.read, 0, max_bytes=1, current_leader_epoch=6) is ErrorCode.unknown_leader_epoch
    partition.apply_state(state_of(leader=NO_LEADER, leader_epoch=5, partition_epoch=9), 0.0)
    assert partition.role is ReplicaRole.OFFLINE
    assert refused(partition.reader.read, 0, max_bytes=1) is ErrorCode.not_leader_or_follower


def test_older_metadata_changes_nothing() -> None:
    """A leader ignores a late partition state that is older than its current state."""
    partition = Host().leader(leader_epoch=5)
    partition.apply_state(state_of(leader=2, leader_epoch=4, partition_epoch=-1), 0.0)
    assert partition.role is ReplicaRole.LEADER


def test_produce_with_all_acks_needs_enough_replicas() -> None:
    """With an ISR below `min.insync.replicas`, acks=all is refused before the append, while acks=1 succeeds."""
    host = Host(config=replace(TINY, min_insync_replicas=2))
    partition = host.open()
    partition.apply_state(state_of(leader=1, leader_epoch=1, partition_epoch=1, isr=(1,), replicas=(1, 2, 3)), 0.0)
    assert refused(append, partition, GOOD, acks=-1) is ErrorCode.not_enough_replicas
    assert append(partition, GOOD, acks=1).base_offset == 0


def test_log_append_time_replaces_the_timestamps_of_the_producer() -> None:
    """With LogAppendTime, a batch gets the leader's timestamp and a new CRC, and keeps its values."""
    host = Host(config=replace(TINY, message_timestamp_type="LogAppendTime"))
    partition = host.leader()
    answer = inspect_and_append(partition, GOOD, acks=1, now=0.0, wall_ms=555_000)
    assert answer.log_append_time_ms == 555_000
    host.flush(partition)
    batch = MemoryRecords(joined(partition.reader.read(0, max_bytes=1000).buffers)).next_batch()
    assert batch.validate_crc()
    assert [(record.timestamp, record.value) for record in batch] == [(555_000, b"a"), (555_000, b"b")]
    assert at_once(partition.reader.search_time(555_000)) == (0, 555_000)


def test_segment_files_parse_with_another_reader() -> None:
    """kafka-python reads every batch of every segment file."""
    host = Host()
    partition = host.leader()
    for i in range(60):
        records = [Record(offset=j, timestamp=i, key=b"k", value=b"value %d" % i) for j in range(3)]
        append(partition, build_batch(records, compression=Compression(i % 2)))
    values = []
    for name in host.segment_names():
        batches = MemoryRecords(host.disk.read_file(f"{host.directory}/{name}"))
        while batches.has_next():
            batch = batches.next_batch()
            assert batch.validate_crc()
            values += [(record.offset, record.value) for record in batch]
    assert values == [(i, b"value %d" % (i // 3)) for i in range(180)]


def test_timestamps_are_found_exactly() -> None:
    """A timestamp search matches a linear scan, even with unordered times, several segments and compression."""
    host = Host()
    partition = host.leader()
    times = [(i * 37) % 101 + i for i in range(90)]
    for i in range(0, 90, 3):
        records = [Record(offset=j, timestamp=times[i + j], value=b"v" * (i % 50)) for j in range(3)]
        append(partition, build_batch(records, compression=Compression(i % 5)))
    host.flush(partition)
    for wanted in range(-1, 200):
        first = next(((i, t) for i, t in enumerate(times) if t >= wanted), None)
        found = at_once(partition.reader.search_time(wanted))
        assert found == first
    assert at_once(partition.reader.search_max_time()) == (times.index(max(times)), max(times))


def test_timestamps_of_uncommitted_records_are_not_shown() -> None:
    """A timestamp search ignores records above the high watermark, because they may still be truncated."""
    partition = Host().leader()
    append(partition, GOOD)
    assert at_once(partition.reader.search_time(0)) is None
    assert at_once(partition.reader.search_max_time()) == (-1, -1)


def test_a_truncation_during_a_flush_lowers_the_flushed_offset() -> None:
    """Records that replace truncated ones during a flush do not count as flushed when that flush ends."""
    host = Host()
    partition = host.leader()
    for i in range(6):
        send(partition, [b"old %d" % i])
    flush = partition.flushes.begin()
    assert flush is not None
    sync_together([flush])
    partition.follower._truncate(2)
    for i in range(6):
        send(partition, [b"new %d" % i])
    partition.flushes.end(flush)
    assert partition.flushed_offset == 2
    assert partition.flushes.is_due


def test_records_without_timestamps_live_from_when_they_were_written() -> None:
    """Retention ages records without timestamps from their write time, not from the creation of their segment.

    The same holds after a restart.
    """
    host = Host(config=replace(TINY, retention_ms=50_000, segment_ms=1_000_000))
    partition = host.leader()
    untimed = build_batch([Record(timestamp=-1, value=b"x" * 200)])
    for wall_ms in range(0, 100_000, 10_000):
        inspect_and_append(partition, untimed, acks=1, now=0.0, wall_ms=wall_ms)
    host.flush(partition)
    assert partition.apply_retention(101_000) == 2
    assert partition.log_start_offset == 6
    partition.close()
    again = host.lead(host.open(wall_ms=110_000), leader_epoch=2)
    assert again.apply_retention(120_000) == 0
    assert again.apply_retention(200_000) == 2
    assert again.log_start_offset == again.log_end_offset == 10


def test_the_max_timestamp_search_ignores_an_overstated_header() -> None:
    """The search for the maximum timestamp returns a real record's time, even if a batch header overstates it.

    The leader does not correct the header of a large batch if it is only slightly too high.
    """
    host = Host(config=replace(TINY, segment_bytes=1 << 20))
    partition = host.leader()
    batch = build_batch([Record(offset=i, timestamp=1000 + i, value=b"v") for i in range(100)])
    inspect_and_append(partition, changed(batch, max_timestamp=5000), acks=1, now=0.0, wall_ms=1000)
    host.flush(partition)
    assert at_once(partition.reader.search_max_time()) == (99, 1099)


def test_search_and_retention_handle_a_missing_max_timestamp() -> None:
    """Timestamp searches and retention work on stored batches whose maximum timestamp is -1, also after recovery.

    Such batches come from versions whose leaders did not correct the header.
    """
    host = Host(config=replace(TINY, retention_ms=50_000))
    partition = host.leader()
    for start in range(0, 100_000, 10_000):
        batch = build_batch([Record(offset=i, timestamp=start + i, value=b"x" * 50) for i in range(3)])
        inspect_and_append(partition, changed(batch, max_timestamp=-1), acks=1, now=0.0, wall_ms=500_000, by_coordinator=True)
    host.flush(partition)
    for _ in range(2):
        assert at_once(partition.reader.search_time(40_002)) == (14, 40_002)
        assert at_once(partition.reader.search_time(40_003)) == (15, 50_000)
        assert at_once(partition.reader.search_max_time()) == (29, 90_002)
        host.crash(power=False)
        partition = host.lead(host.open(wall_ms=500_000), leader_epoch=2)
    assert partition.apply_retention(100_000) > 0
    assert 9 <= partition.log_start_offset <= 15


def test_retention_by_size_and_by_time_stays_below_the_high_watermark() -> None:
    """Retention deletes entire segments, oldest first, and never deletes uncommitted records."""
    host = Host(config=replace(TINY, retention_bytes=3000, retention_ms=50_000))
    partition = host.leader()
    for i in range(40):
        send(partition, [b"x" * 200], timestamp=i * 1000)
    assert partition.apply_retention(0) == 0
    host.flush(partition)
    assert partition.apply_retention(40_000) > 0
    assert 3000 <= partition.size < 3000 + TINY.segment_bytes + 300
    first = partition.log_start_offset
    assert partition.apply_retention(40_000) == 0
    assert stored(partition)[0][0] == first > 0
    assert partition.apply_retention(200_000) > 0
    assert partition.log_start_offset == partition.log_end_offset == 40
    assert send(partition, [b"next"]) == 40
    assert refused(partition.reader.read, first, max_bytes=100) is ErrorCode.offset_out_of_range


def test_each_deletion_of_segments_begins_where_the_last_one_has_ended(monkeypatch: pytest.MonkeyPatch) -> None:
    """The store would otherwise search all deleted keys again. No key of a deleted segment stays."""
    host = Host()
    partition = host.leader()
    for _ in range(40):
        send(partition, [b"x" * 200])
    host.flush(partition)
    ranges, keys = [], partition.log.keys
    delete_range = WriteBatch.delete_range
    monkeypatch.setattr(WriteBatch, "delete_range", lambda batch, *ends: (ranges.append(ends), delete_range(batch, *ends)))
    for offset in (10, 20, 30):
        partition.appender.delete_records(offset)
    first_base = partition.log.segments[0].base_offset
    assert len(ranges) >= 9 and all(end <= start for (_, end), (start, _) in pairwise(sorted(ranges)))
    for key_of in (keys.segment, keys.index, keys.producers):
        assert list(host.store.scan(key_of(0), key_of(first_base))) == []


def test_segment_whose_records_were_all_deleted_goes_once_it_is_rolled() -> None:
    """Retention removes an active segment whose records were all deleted, although the log start no longer moves.

    A follower reaches this state when it receives the log start from its leader.
    """
    host = Host(config=replace(TINY, retention_ms=50_000))
    partition = host.leader()
    send(partition, [b"x" * 200])
    host.flush(partition)
    assert partition.appender.delete_records(-1) == partition.log_end_offset == 1
    assert partition.apply_retention(200_000) == 1
    assert host.segment_names() == ["00000000000000000001.log"]
    assert partition.apply_retention(200_000) == 0


def test_old_active_segment_is_rolled() -> None:
    """A non-empty active segment is rolled after `segment.ms`, so that retention can delete it."""
    host = Host(config=replace(TINY, segment_ms=5000))
    partition = host.leader()
    send(partition, [b"a"], wall_ms=1000)
    partition.roll_if_old(5000)
    assert len(partition.log.segments) == 1
    partition.roll_if_old(6000)
    assert len(partition.log.segments) == 2
    partition.roll_if_old(60_000)
    assert len(partition.log.segments) == 2


def test_deleted_records_stay_deleted() -> None:
    """Deleted records stay deleted after a restart, and a deletion cannot pass the high watermark.

    The offset -1 deletes all committed records.
    """
    host = Host()
    partition = host.leader()
    for i in range(30):
        send(partition, [b"x%d" % i, b"y"])
    host.flush(partition)
    assert partition.appender.delete_records(31) == 31
    assert refused(partition.appender.delete_records, 61) is ErrorCode.offset_out_of_range
    partition.close()
    again = host.leader(leader_epoch=2)
    assert again.log_start_offset == 31
    assert refused(again.reader.read, 30, max_bytes=10) is ErrorCode.offset_out_of_range
    assert again.reader.read(31, max_bytes=10).next_offset == 32
    assert again.appender.delete_records(-1) == 60


def test_delete_leaves_neither_file_nor_key() -> None:
    """Deleting a partition removes its directory and all its keys in the store."""
    host = Host()
    partition = host.leader()
    for i in range(30):
        send(partition, [b"x%d" % i])
    host.flush(partition)
    run_to_end(begin_deletion([partition]))
    assert not host.disk.exists(host.directory)
    assert list(host.store.scan(b"", b"\xff")) == []
    assert host.leader().log_end_offset == 0


def test_no_part_of_a_moved_replica_returns_after_a_power_failure() -> None:
    """The deletion of a reassigned replica survives a power cut.

    If the partition moved back, leftover segments could pass for a complete replica.
    """
    host = Host()
    partition = host.leader()
    for i in range(100):
        send(partition, [b"x%d" % i])
    host.flush(partition)
    assert len(partition.log.segments) > 5
    run_to_end(begin_deletion([partition], {partition.topic_id}))
    host.disk.crash(power=True)
    assert not host.disk.exists(host.directory)


def test_flush_policy_of_the_operating_system_acknowledges_at_once() -> None:
    """Without fsync, an append is committed at once, and a flush is due only at the checkpoint interval."""
    host = Host(settings=PartitionSettings(fsync=False, checkpoint_interval_bytes=1000))
    partition = host.leader()
    send(partition, [b"creates the files"])
    host.flush(partition)
    send(partition, [b"a"])
    assert partition.high_watermark == 2
    assert not partition.flushes.is_due
    send(partition, [b"a" * 2000])
    assert partition.flushes.is_due
    host.flush(partition)
    assert not partition.flushes.is_due


def test_follower_stores_the_leaders_bytes() -> None:
    """A follower stores the leader's batches byte for byte, and adopts its high watermark and log start offset."""
    host, other = Host(), Host(node_id=2)
    leader, follower = leading(host), followed(other)
    for i in range(50):
        send(leader, [b"x%d" % i])
    host.flush(leader)
    leader.appender.delete_records(7)
    assert leader.leader.on_position(2, FollowerPosition(1, 0, 0, -1), 0.0) == OutOfRange(7)
    follower.follower.reset(1, 7)
    assert leader.leader.on_position(2, follower.follower.position(), 0.0) is None
    while follower.log_end_offset < 50:
        fetch(follower, leader, max_bytes=500)
    assert stored(follower) == stored(leader)
    assert (follower.high_watermark, follower.log_start_offset) == (50, 7)
    assert len(follower.log.segments) > 3


def test_follower_takes_a_batch_that_holds_the_log_start() -> None:
    """A follower can start at a log start offset that lies in the middle of a batch."""
    host, other = Host(), Host(node_id=2)
    leader, follower = leading(host), followed(other)
    send(leader, [b"a", b"b", b"c"])
    host.flush(leader)
    leader.appender.delete_records(2)
    follower.follower.reset(1, 2)
    fetch(follower, leader)
    assert (follower.log_start_offset, follower.log_end_offset) == (2, 3)
    other.flush(follower)
    follower.close()
    again = other.open()
    assert again.damage is None
    assert (again.log_start_offset, again.log_end_offset) == (2, 3)


@pytest.mark.parametrize("fault", ["gap", "crc", "epoch falls", "epoch of the future", "cut"])
def test_a_follower_refuses_batches_that_do_not_continue_its_log(fault: str) -> None:
    """A follower appends nothing from a message with an offset gap, a bad CRC, a wrong epoch or a partial batch."""
    follower = followed(Host(node_id=2), leader_epoch=3)
    good = changed(GOOD, base_offset=0, leader_epoch=3)
    follower.follower.apply(3, good, high_watermark=0, log_start_offset=0, wall_ms=1000)
    following = changed(GOOD, base_offset=2, leader_epoch=3)
    bad = {
        "gap": changed(GOOD, base_offset=3, leader_epoch=3),
        "crc": following[:-1] + b"!",
        "epoch falls": changed(GOOD, base_offset=2, leader_epoch=2),
        "epoch of the future": changed(GOOD, base_offset=2, leader_epoch=4),
        "cut": following + following[:30],
    }[fault]
    code = refused(follower.follower.apply, 3, bad, high_watermark=0, log_start_offset=0, wall_ms=1000)
    assert code is ErrorCode.corrupt_message
    assert follower.log_end_offset == 2


def test_follower_of_another_epoch_is_fenced() -> None:
    """Leader and follower both refuse replication messages from an older or newer leader epoch."""
    follower = followed(Host(node_id=2), leader_epoch=3)
    for epoch, code in ((2, ErrorCode.fenced_leader_epoch), (4, ErrorCode.unknown_leader_epoch)):
        assert refused(follower.follower.apply, epoch, b"", high_watermark=0, log_start_offset=0, wall_ms=0) is code
        assert refused(follower.follower.on_diverging, epoch, DivergingEpoch(1, 0)) is code
        assert refused(follower.follower.reset, epoch, 0) is code
    leader = leading(Host())
    assert refused(leader.leader.on_position, 2, FollowerPosition(0, 0, 0, -1), 0.0) is ErrorCode.fenced_leader_epoch
    assert refused(leader.leader.on_position, 2, FollowerPosition(2, 0, 0, -1), 0.0) is ErrorCode.unknown_leader_epoch
    assert refused(leader.leader.on_position, 9, FollowerPosition(1, 0, 0, -1), 0.0) is ErrorCode.replica_not_available


def test_a_diverged_follower_truncates_only_once() -> None:
    """A diverged follower truncates once, and a late duplicate response does not truncate newer records."""
    other = Host(node_id=2)
    follower = followed(other, leader_epoch=1)
    for offset in (0, 2, 4):
        follower.follower.apply(
            1, changed(GOOD, base_offset=offset, leader_epoch=1), high_watermark=2, log_start_offset=0, wall_ms=1000
        )
    follow(follower, leader_epoch=2, partition_epoch=2)
    follower.follower.on_diverging(2, DivergingEpoch(1, 2))
    assert follower.log_end_offset == 2
    follower.follower.apply(2, changed(GOOD, base_offset=2, leader_epoch=2), high_watermark=2, log_start_offset=0, wall_ms=1000)
    follower.follower.on_diverging(2, DivergingEpoch(1, 2))
    assert follower.log_end_offset == 4
    assert follower.follower.position() == FollowerPosition(
        2, 4, 0, 2, last_committed=CommittedRecord(1, 1), epoch_starts=((1, 0), (2, 2)), uncompared_epoch=0
    )


def test_a_follower_does_not_truncate_below_its_high_watermark() -> None:
    """A follower refuses to truncate committed records, even if the new leader lacks them."""
    follower = followed(Host(node_id=2), leader_epoch=1)
    follower.follower.apply(1, changed(GOOD, leader_epoch=1), high_watermark=2, log_start_offset=0, wall_ms=1000)
    follow(follower, leader_epoch=2, partition_epoch=2)
    with pytest.raises(MustSaveRecords, match="from offset 0 on"):
        follower.follower.on_diverging(2, DivergingEpoch(-1, 0))
    assert (follower.log_end_offset, follower.damage) == (2, None)


def test_a_read_reports_where_the_log_diverged() -> None:
    """A read reports the diverging epoch (KIP-595), and an epoch lookup returns that epoch's end offset (KIP-101)."""
    host = Host()
    partition = host.leader(leader_epoch=1)
    send(partition, [b"a", b"b"])
    host.lead(partition, leader_epoch=4)
    send(partition, [b"c"])
    host.flush(partition)
    assert partition.reader.read(3, max_bytes=100, last_fetched_epoch=1).diverging == DivergingEpoch(1, 2)
    assert partition.reader.read(3, max_bytes=100, last_fetched_epoch=3).diverging == DivergingEpoch(1, 2)
    assert partition.reader.read(2, max_bytes=100, last_fetched_epoch=1).diverging is None
    assert partition.reader.offset_for_leader_epoch(1) == (1, 2)
    assert partition.reader.offset_for_leader_epoch(3) == (1, 2)
    assert partition.reader.offset_for_leader_epoch(4) == (4, 3)
    assert partition.reader.offset_for_leader_epoch(5) == (-1, -1)


def test_damaged_follower_is_cut_and_fetched_again() -> None:
    """A damaged follower refuses records until it has truncated at the damage, and then refetches the rest."""
    host, other = Host(), Host(node_id=2)
    leader, follower = leading(host), followed(other)
    for i in range(40):
        send(leader, [b"x%d" % i])
    host.flush(leader)
    fetch(follower, leader)
    other.flush(follower)
    follower.close()
    path = f"{other.directory}/{other.segment_names()[1]}"
    other.disk.corrupt(path, 70)
    last = f"{other.directory}/{other.segment_names()[-1]}"
    other.disk.open(last).append([b"rubbish"])
    other.store.write(forget_catalogue(other))
    again = followed(other, leader_epoch=1)
    assert again.damage is not None
    assert refused(again.follower.apply, 1, b"", high_watermark=0, log_start_offset=0, wall_ms=0) is ErrorCode.kafka_storage_error
    repair(again)
    assert again.damage is None
    assert leader.leader.on_position(2, again.follower.position(), 0.0) is None
    fetch(again, leader)
    other.flush(again)
    assert stored(again) == stored(leader)
    again.close()
    assert other.open().recovery.clean


@pytest.mark.parametrize("rotten", [7, 10, 11, 16, 20, 62])
def test_a_batch_that_rots_under_a_follower_is_cut_whichever_byte_it_is(rotten: int) -> None:
    """A follower's repair truncates before the corrupt batch, whichever of its bytes is corrupt.

    A corrupt length makes the next batch look damaged instead.
    """
    host, other = Host(), Host(node_id=2)
    leader, follower = leading(host), followed(other)
    for i in range(12):
        send(leader, [b"x%d" % i])
    host.flush(leader)
    fetch(follower, leader)
    other.flush(follower)
    segment, found = next(follower.log.walk_from(1))
    other.disk.corrupt(segment.path, found.position + rotten)
    with pytest.raises(DamagedBatch) as bad:
        list(follower.log.walk_from(0))
    follower.status.note_damage(bad.value)
    repair(follower)
    assert follower.log_end_offset == found.header.base_offset


def test_bytes_that_cannot_be_read_are_damage_and_stop_nothing_else() -> None:
    """A disk read error fails only that read and records the batch for repair, without stopping the node."""
    host = Host()
    leader = leading(host)
    append(leader, GOOD)
    host.flush(leader)
    host.disk.fail_next("read", errno.EIO)
    assert refused(leader.reader.read, 0, max_bytes=1000, up_to_end=True) is ErrorCode.kafka_storage_error
    assert leader.status.failed_reads[0].offset == 0


def forget_catalogue(host: Host) -> WriteBatch:
    """Return a store write that deletes the segment list and producer snapshots, forcing a full recovery scan."""
    keys, batch = Keys(TOPIC_ID, 0), WriteBatch()
    batch.delete_range(keys.segment(0), keys.end_of(b"s"))
    batch.delete_range(keys.producers(0), keys.end_of(b"p"))
    return batch


def test_rebuild_makes_the_same_store_from_the_files() -> None:
    """A rebuild restores the index, epochs and producer state from the segments, and the next start is clean."""
    host = Host()
    partition = host.leader()
    for i in range(100):
        send(partition, [b"x%d" % i], timestamp=1000 + i, producer_id=3, base_sequence=i)
    before = stored(partition)
    partition.close()
    told: list[object] = []
    done = rebuild(host.disk, host.store, wall_ms=1000, config=TINY, progress=told.append)
    assert told == done
    assert [(r.topic_id, r.partition, r.report.log_end_offset) for r in done] == [(TOPIC_ID, 0, 100)]
    again = host.leader(leader_epoch=2)
    assert again.recovery.clean
    assert stored(again) == before
    assert at_once(again.reader.search_time(1050)) == (50, 1050)
    assert append(again, batch_of([b"x99"], producer_id=3, base_sequence=99)).duplicate


@pytest.mark.parametrize("is_damaged", [False, True])
def test_rebuild_keeps_the_log_start(is_damaged: bool) -> None:
    """A rebuild keeps the log start offset, which the segments do not record, so deleted records stay deleted."""
    host = Host()
    partition = host.leader()
    for i in range(40):
        send(partition, [b"x%d" % i])
    host.flush(partition)
    partition.appender.delete_records(3)
    partition.close()
    if is_damaged:
        host.disk.corrupt(f"{host.directory}/{host.segment_names()[1]}", HEADER_SIZE + 1)
    rebuild(host.disk, host.store, wall_ms=1000, config=TINY)
    for _ in range(2):
        again = host.open()
        assert (again.log_start_offset, again.damage is not None) == (3, is_damaged)
        again.close()


def test_long_topic_names_fit_into_a_file_name() -> None:
    """The directory name for a topic with Kafka's maximum of 249 characters fits in 255 bytes, and can be parsed."""
    from quorumlog.partitions.log.directory import directory_name, parse_directory_name
    from quorumlog.wire.ids import TopicPartition

    name = directory_name(TopicPartition("t" * 249, 123456), TOPIC_ID).removeprefix("logs/")
    assert len(name) <= 255
    parsed = parse_directory_name(name)
    assert parsed is not None
    assert (parsed[0].partition, parsed[1]) == (123456, TOPIC_ID)
    assert parse_directory_name("lost+found") is None


@pytest.mark.parametrize("fault", ["no segments", "first segment gone", "middle segment gone", "tail cut"])
def test_missing_files_are_damage_that_can_be_repaired(fault: str) -> None:
    """A follower reports missing or shortened segments as damage, refetches them, and is healthy afterwards."""
    host, other = Host(), Host(node_id=2)
    leader, follower = leading(host), followed(other)
    for i in range(40):
        send(leader, [b"x%d" % i])
    host.flush(leader)
    fetch(follower, leader)
    other.flush(follower)
    follower.close()
    names = other.segment_names()
    gone = {"no segments": names, "first segment gone": names[:1], "middle segment gone": names[1:2], "tail cut": []}[fault]
    for name in gone:
        other.disk.delete(f"{other.directory}/{name}")
    if fault == "tail cut":
        other.disk.open(f"{other.directory}/{names[-1]}").truncate(50)
    again = followed(other)
    assert again.damage is not None
    assert again.log_end_offset < 40
    repair(again)
    while again.log_end_offset < 40:
        fetch(again, leader)
    other.flush(again)
    assert stored(again) == stored(leader)
    other.crash(power=True)
    once_more = other.open()
    assert once_more.damage is None
    assert stored(once_more) == stored(leader)


def test_lost_store_and_rotten_middle_is_damage_not_a_torn_tail() -> None:
    """Even without a checkpoint, recovery reports a corrupt batch as damage if valid batches follow it."""
    host = Host()
    partition = host.leader()
    for i in range(8):
        send(partition, [b"value %d" % i])
    host.flush(partition)
    size = partition.reader.read(0, max_bytes=1).size
    path = f"{host.directory}/{host.segment_names()[0]}"
    empty = Host(2)
    empty.disk = host.disk
    host.disk.corrupt(path, 3 * size + 65)
    again = empty.open()
    assert again.damage is not None
    assert again.damage.offset == 3


def test_a_retry_of_the_batch_at_the_log_start_is_a_duplicate() -> None:
    """A retry of the batch that spans the log start is still a duplicate after a truncation or a crash.

    No producer snapshot exists, so the state is read from the log.
    """
    host = Host()
    partition = host.leader()
    for sequence in (0, 3):
        send(partition, [b"a", b"b", b"c"], producer_id=5, base_sequence=sequence)
    host.flush(partition)
    partition.appender.delete_records(2)
    repeated = batch_of([b"a", b"b", b"c"], producer_id=5, base_sequence=0)
    partition.follower._truncate(3)
    assert inspect_and_append(partition, repeated, acks=1, now=0.0, wall_ms=1000).duplicate
    host.flush(partition, sync_store=True)
    host.crash(power=False)
    partition = host.leader(leader_epoch=2)
    assert partition.log_start_offset == 2
    assert inspect_and_append(partition, repeated, acks=1, now=0.0, wall_ms=1000).duplicate
