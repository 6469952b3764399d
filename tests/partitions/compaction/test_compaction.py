"""Tests of which records compaction removes and keeps, compared with a dictionary of the latest values."""

from dataclasses import replace

import hypothesis.strategies as st
import pytest
from hypothesis import HealthCheck, given, settings

from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.partitions.partition import Partition
from quorumlog.wire.batches import NO_TIMESTAMP
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record
from tests.fakes.store import SimStore
from tests.partitions.appending import inspect_and_append
from tests.partitions.compaction.stage import (
    COMPACT,
    Pair,
    close_segment,
    compact,
    headers,
    keyed,
    last_values,
    put,
    records,
    with_config,
)
from tests.partitions.searching import at_once
from tests.partitions.stage import Host, joined, repair, state_of, stored
from tests.sorting import examples

KEYS = [b"", b"a", b"b", b"key c", b"d" * 40]
pairs = st.tuples(st.sampled_from(KEYS), st.one_of(st.none(), st.just(b""), st.binary(max_size=60)))
batches = st.lists(
    st.tuples(st.lists(pairs, min_size=1, max_size=6), st.sampled_from(list(Compression)), st.integers(-1, 2)),
    min_size=1,
    max_size=40,
)
plans = st.lists(
    st.one_of(
        st.tuples(st.just("put"), batches),
        st.tuples(st.just("compact"), st.sampled_from([48, 200, 1 << 16])),
        st.tuples(st.just("elect"), st.just(0)),
        st.tuples(st.just("crash"), st.booleans()),
        st.tuples(st.just("wait"), st.sampled_from([1, 100_000_000])),
    ),
    min_size=2,
    max_size=8,
)


class CompactionModel:
    """A compacted partition, paired with a list of all records ever written to it as a reference model."""

    def __init__(self) -> None:
        self.host = Host(config=COMPACT)
        self.epoch = 1
        self.partition = self.host.leader()
        self.written: list[Record] = []
        self.sequences: dict[int, int] = {}
        self.wall_ms = 1000

    def put(self, many: list[tuple[list[Pair], Compression, int]]) -> None:
        for some, compression, producer_id in many:
            sequence = self.sequences.get(producer_id, 0)
            known = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": sequence} if producer_id >= 0 else {}
            base = put(self.partition, some, wall_ms=self.wall_ms, compression=compression, **known)
            self.sequences[producer_id] = sequence + len(some)
            self.written += [Record(base + i, 1000 + i, key, value, (("n", b"%d" % i),)) for i, (key, value) in enumerate(some)]
        self.host.flush(self.partition, sync_store=True)

    def compact(self, map_bytes: int) -> None:
        close_segment(self.partition, self.host)
        before, producers, epochs = records(self.partition), self.producers(), self.epochs()
        done = compact(self.partition, self.host, wall_ms=self.wall_ms, map_bytes=map_bytes)
        assert done is not None
        self.check(before, done.end_offset)
        assert (self.producers(), self.epochs()) == (producers, epochs)

    def elect(self, _: int) -> None:
        self.epoch += 1
        self.host.lead(self.partition, leader_epoch=self.epoch)

    def crash(self, power: bool) -> None:
        self.host.flush(self.partition, sync_store=True)
        before, producers, epochs = records(self.partition), self.producers(), self.epochs()
        self.host.crash(power=power)
        self.epoch += 1
        self.partition = self.host.leader(leader_epoch=self.epoch)
        assert self.partition.damage is None
        assert (records(self.partition), self.producers(), self.epochs()) == (before, producers, epochs)

    def wait(self, ms: int) -> None:
        self.wall_ms += ms

    def check(self, before: list[Record], end_offset: int) -> None:
        """Check that a pass invented no record, kept the latest value of each key, and left no duplicate key."""
        left = records(self.partition)
        was = {record.offset: record for record in before}
        assert all(was[record.offset] == record for record in left)
        assert [record for record in left if record.offset >= end_offset] == [r for r in before if r.offset >= end_offset]
        assert last_values(left) == last_values(self.written)
        clean = [record.key for record in left if record.offset < end_offset]
        assert len(set(clean)) == len(clean)

    def producers(self) -> dict[int, tuple[int, int]]:
        return {number: (state.epoch, state.last_sequence) for number, state in self.partition.known_producers()}

    def epochs(self) -> tuple[list[int], list[int]]:
        return list(self.partition.log.epochs.epochs), list(self.partition.log.epochs.starts)


@given(plans)
@settings(max_examples=examples(quick=20, rest=410), deadline=None, suppress_health_check=[HealthCheck.too_slow])
def test_compaction_preserves_latest_values_offsets_and_producers(plan: list[tuple[str, object]]) -> None:
    """Random writes, compaction passes, elections and crashes preserve the latest values, offsets and producers."""
    walk = CompactionModel()
    for step, argument in plan:
        getattr(walk, step)(argument)
    walk.host.flush(walk.partition)
    _check_reads(walk.partition)
    _check_rebuilt(walk)
    walk.partition.close()
    again = walk.host.open()
    assert again.recovery.clean
    assert records(again) == records(walk.partition)


def _check_reads(partition: Partition) -> None:
    """Check that a read from any offset, including a removed one, returns the next remaining batch."""
    whole = stored(partition)
    for offset in range(partition.log_end_offset):
        result = partition.reader.read(offset, max_bytes=1)
        expected = next(data for base, _, data in whole if base + _last_delta(data) >= offset)
        assert joined(result.buffers) == expected


def _last_delta(data: bytes) -> int:
    return int.from_bytes(data[23:27], "big")


def _check_rebuilt(walk: CompactionModel) -> None:
    """Check that a store rebuilt from the segments alone yields the same batches and leader epochs."""
    store = SimStore(walk.host.store._rng)
    walk.host.flush(walk.partition)
    reports = rebuild(walk.host.disk, store, wall_ms=walk.wall_ms, config=COMPACT)
    assert [report.report.damage for report in reports] == [None] * len(walk.host.disk.list("logs"))
    host = Host(config=COMPACT)
    host.disk, host.store = walk.host.disk, store
    again = host.open()
    assert again.recovery.clean
    assert stored(again) == stored(walk.partition)
    assert (list(again.log.epochs.epochs), list(again.log.epochs.starts)) == walk.epochs()


def test_the_last_of_each_key_stays_at_its_offset() -> None:
    """Compaction reduces 1,000 records with ten keys to the latest ten, at their original offsets."""
    host = Host(config=COMPACT)
    partition = host.leader()
    for i in range(200):
        put(partition, [(b"k%d" % (i % 10), b"%d" % i)] * 5)
    close_segment(partition, host)
    compact(partition, host)
    assert [(record.offset, record.key) for record in records(partition)] == [
        (5 * i + 4, b"k%d" % (i % 10)) for i in range(190, 200)
    ]
    assert partition.log_end_offset == 1000
    assert partition.compaction.dirty_stats(1000).ratio == 0


def test_tombstones_are_removed_at_their_delete_horizon() -> None:
    """The first pass sets a tombstone's delete horizon, and a pass at or after that time removes the tombstone."""
    host = Host(config=with_config(delete_retention_ms=50))
    partition = host.leader()
    put(partition, [(b"a", b"1"), (b"b", b"1")])
    put(partition, [(b"a", None), (b"b", b"")])
    close_segment(partition, host)
    compact(partition, host, wall_ms=2000)
    (kept,) = [header for header in headers(partition) if header.record_count]
    assert kept.delete_horizon_ms == 2050
    assert [(record.offset, record.key, record.value, record.timestamp) for record in records(partition)] == [
        (2, b"a", None, 1000),
        (3, b"b", b"", 1001),
    ]
    compact(partition, host, wall_ms=2049)
    assert len(records(partition)) == 2
    compact(partition, host, wall_ms=2050)
    assert [record.key for record in records(partition)] == [b"b"]


def test_a_map_that_is_full_leaves_the_rest_to_later_passes() -> None:
    """With a small offset map, compaction takes several passes, and each pass preserves the latest values."""
    host = Host(config=COMPACT)
    partition = host.leader()
    for i in range(300):
        put(partition, [(b"key %d" % (i % 100), b"%d" % i)])
    close_segment(partition, host)
    expected = last_values(records(partition))
    ends: list[int] = []
    while not ends or ends[-1] < 300:
        done = compact(partition, host, map_bytes=24 * 30)
        assert done is not None
        ends.append(done.end_offset)
        assert last_values(records(partition)) == expected
    assert len(ends) > 5
    assert ends == sorted(set(ends))
    assert len(records(partition)) == 100


def test_a_batch_of_more_keys_than_the_map_holds_is_compacted_all_the_same() -> None:
    """A batch with more keys than the offset map holds is still compacted, or it would block all later batches."""
    host = Host(config=COMPACT)
    partition = host.leader()
    for _ in range(2):
        put(partition, [(b"%d" % i, b"v") for i in range(100)])
    close_segment(partition, host)
    compact(partition, host, map_bytes=24)
    compact(partition, host, map_bytes=24)
    assert len(records(partition)) == 100


def test_active_and_uncommitted_segments_are_not_compacted() -> None:
    """Compaction skips the active segment and every segment with records above the high watermark."""
    host = Host(config=COMPACT)
    partition = host.leader()
    for _ in range(40):
        put(partition, [(b"k", b"x" * 50)])
    host.flush(partition)
    committed = partition.high_watermark
    for _ in range(40):
        put(partition, [(b"k", b"y" * 50)])
    active = partition.log.active.base_offset
    assert active > committed
    done = compact(partition, host)
    assert done is not None
    assert 0 < done.end_offset <= committed
    offsets = [record.offset for record in records(partition)]
    assert offsets == list(range(done.end_offset - 1, 80))


def test_records_within_the_minimum_lag_are_kept() -> None:
    """Records younger than `min.compaction.lag.ms` are kept, so a consumer with less lag sees every record."""
    host = Host(config=with_config(min_compaction_lag_ms=500))
    partition = host.leader()
    for i in range(60):
        put(partition, [(b"k", b"x" * 50)], timestamp=1000 + 10 * i)
    close_segment(partition, host)
    compact(partition, host, wall_ms=1800)
    stamps = [record.timestamp for record in records(partition)]
    assert stamps[0] <= 1300
    assert [stamp for stamp in stamps if stamp > 1300] == list(range(1310, 1600, 10))


def test_the_maximum_lag_rolls_the_segment_and_makes_compaction_due() -> None:
    """After `max.compaction.lag.ms`, the active segment is rolled and compaction is due, whatever the dirty ratio."""
    host = Host(config=with_config(min_cleanable_dirty_ratio=1.0, max_compaction_lag_ms=100))
    partition = host.leader()
    put(partition, [(b"k", b"1")], wall_ms=1000)
    host.flush(partition)
    assert partition.compaction.urgency(1050) == 0
    partition.roll_if_old(1101)
    host.flush(partition)
    assert len(partition.log.segments) == 2
    assert partition.compaction.urgency(1101) > 1


def test_a_log_is_due_when_it_is_dirty_enough() -> None:
    """Compaction is due only if the uncompacted share of the closed segments reaches the configured ratio."""
    host = Host(config=with_config(min_cleanable_dirty_ratio=0.4))
    partition = host.leader()
    for i in range(30):
        put(partition, [(b"%d" % i, b"x" * 60)])
    close_segment(partition, host)
    assert partition.compaction.dirty_stats(1000).ratio == 1
    assert partition.compaction.urgency(1000) == 1
    compact(partition, host)
    put(partition, [(b"0", b"x" * 60)])
    close_segment(partition, host)
    assert 0 < partition.compaction.dirty_stats(1000).ratio < 0.4
    assert partition.compaction.urgency(1000) == 0


def test_a_manual_request_compacts_the_entire_log_once() -> None:
    """A manual compaction request covers the active segment too, and is not repeated after a restart."""
    host = Host(config=with_config(min_cleanable_dirty_ratio=1.0))
    partition = host.leader()
    put(partition, [(b"k", b"1")])
    put(partition, [(b"k", b"2")])
    host.flush(partition)
    assert partition.compaction.urgency(1000) == 0
    asked = replace(host.config, quorumlog_compaction_request=77)
    partition.apply_config(asked)
    assert partition.compaction.urgency(1000) > 2
    compact(partition, host)
    assert [record.value for record in records(partition)] == [b"2"]
    assert partition.compaction.urgency(1000) == 0
    host.config = asked
    partition.close()
    assert host.leader(leader_epoch=2).compaction.urgency(1000) == 0


def test_a_manual_request_waits_until_earlier_records_are_committed() -> None:
    """A manual compaction request waits until all records written before it are committed."""
    host = Host(config=with_config(quorumlog_compaction_request=5))
    partition = host.leader()
    put(partition, [(b"k", b"1")])
    assert partition.compaction.urgency(1000) == 0
    host.flush(partition)
    assert partition.compaction.urgency(1000) > 2


def test_a_producer_keeps_its_sequence_after_compaction() -> None:
    """Compaction keeps a producer's last batch, even if empty, so duplicates and sequence gaps are still detected."""
    host = Host(config=COMPACT)
    partition = host.leader()
    put(partition, [(b"a", b"1"), (b"b", b"1")], producer_id=7, producer_epoch=0, base_sequence=0)
    put(partition, [(b"a", b"2"), (b"b", b"2")])
    close_segment(partition, host)
    compact(partition, host)
    assert [(h.producer_id, h.base_sequence, h.last_sequence, h.record_count) for h in headers(partition)] == [
        (7, 0, 1, 0),
        (-1, -1, -1, 2),
    ]
    store = SimStore(host.store._rng)
    rebuild(host.disk, store, wall_ms=1000, config=COMPACT)
    other = Host(config=COMPACT)
    other.disk, other.store = host.disk, store
    again = other.leader(leader_epoch=2)
    repeated = keyed([(b"a", b"1"), (b"b", b"1")], producer_id=7, producer_epoch=0, base_sequence=0)
    assert inspect_and_append(again, repeated, acks=1, now=0, wall_ms=1000).duplicate
    with pytest.raises(ClusterError) as caught:
        put(again, [(b"a", b"3")], producer_id=7, producer_epoch=0, base_sequence=3)
    assert caught.value.code is ErrorCode.out_of_order_sequence_number
    assert put(again, [(b"a", b"3")], producer_id=7, producer_epoch=0, base_sequence=2) == 4


def test_small_segments_become_one_as_long_as_they_fit() -> None:
    """Compaction merges small segments, so that a log with few keys does not accumulate thousands of files."""
    host = Host(config=COMPACT)
    partition = host.leader()
    for i in range(400):
        put(partition, [(b"k%d" % (i % 5), b"x" * 40)])
    close_segment(partition, host)
    assert len(partition.log.segments) > 30
    for _ in range(4):
        compact(partition, host)
    assert len(partition.log.segments) == 2  # what is left, and the active one
    assert len(host.segment_names()) == 2


def test_timestamps_find_records_that_are_left() -> None:
    """A timestamp search skips a batch that compaction has emptied, although its header keeps the timestamp."""
    host = Host(config=COMPACT)
    partition = host.leader()
    put(partition, [(b"a", b"1")], timestamp=9000, producer_id=7, producer_epoch=0, base_sequence=0)
    put(partition, [(b"a", b"2")], timestamp=5000)
    put(partition, [(b"b", b"1")], timestamp=6000)
    close_segment(partition, host)
    compact(partition, host)
    assert headers(partition)[0].max_timestamp == 9000
    assert headers(partition)[0].newest_timestamp == NO_TIMESTAMP
    assert at_once(partition.reader.search_time(5500)) == (2, 6000)
    assert at_once(partition.reader.search_time(6001)) is None
    assert at_once(partition.reader.search_max_time()) == (2, 6000)


def test_retention_and_compaction_together_do_both() -> None:
    """With `compact,delete`, retention deletes old segments and compaction keeps one record per key in the rest."""
    host = Host(config=with_config(cleanup_policy="compact,delete", retention_ms=1000))
    partition = host.leader()
    for i in range(100):
        put(partition, [(b"%d" % (i % 3), b"x" * 50)], timestamp=1000 + 20 * i)
    close_segment(partition, host, wall_ms=3000)
    assert partition.apply_retention(3000) > 0
    compact(partition, host, wall_ms=3000)
    assert [record.offset for record in records(partition)] == [97, 98, 99]
    assert partition.apply_retention(5000) > 0
    assert records(partition) == []
    assert partition.log_start_offset == 100


def test_a_corrupt_batch_aborts_the_compaction_pass() -> None:
    """A checksum failure aborts the compaction pass, so corrupt data is never rewritten with a valid checksum."""
    host = Host(config=COMPACT)
    partition = host.leader()
    for _ in range(20):
        put(partition, [(b"k", b"x" * 50)])
    close_segment(partition, host)
    names = host.segment_names()
    host.disk.corrupt(f"{host.directory}/{names[0]}", 70)
    assert compact(partition, host) is None
    assert partition.status.failed_reads[0].offset == 0
    assert host.segment_names() == names


@pytest.mark.parametrize("wrong_offset", [18, 20, 1 << 40])
def test_a_corrupt_offset_in_the_last_batch_of_a_segment_is_no_gap(wrong_offset: int) -> None:
    host = Host(config=COMPACT)
    partition = host.leader()
    for _ in range(20):
        put(partition, [(b"k", b"x")])
    close_segment(partition, host)
    assert compact(partition, host) is not None
    segment, last = next(partition.log.walk_from(19))
    put(partition, [(b"other", b"x")])
    close_segment(partition, host)
    host.disk.open_in_place(segment.path).write_at(last.position, wrong_offset.to_bytes(8))
    assert compact(partition, host) is None
    assert list(partition.status.failed_reads) == [segment.base_offset]


def test_truncating_at_damage_after_a_gap_ends_the_log_before_the_gap() -> None:
    """A log that is truncated at damage just after a compaction gap ends at the last valid batch before the gap."""
    host = Host(config=COMPACT)
    partition = host.leader()
    for key in (b"a", b"b", b"b", b"c"):
        put(partition, [(key, b"x" * 50)])
    close_segment(partition, host)
    compact(partition, host)
    assert [(header.base_offset, header.next_offset) for header in headers(partition)] == [(0, 1), (2, 3), (3, 4)]
    path = f"{host.directory}/{host.segment_names()[0]}"
    host.disk.corrupt(path, host.disk.size(path) // 2)
    assert compact(partition, host) is None
    partition.status.note_damage(partition.status.failed_reads[0])
    assert partition.damage.offset == 1
    state = state_of(leader=2, leader_epoch=2, partition_epoch=9, isr=(2,), replicas=(1, 2))
    partition.apply_state(state, 0.0)
    repair(partition)
    assert partition.log_end_offset == 1
    host.crash(power=True)
    again = host.open()
    assert again.damage is None
    assert again.log_end_offset == 1


def test_a_follower_accepts_gaps_of_earlier_epochs_above_the_high_watermark() -> None:
    """A follower accepts compaction gaps from earlier epochs even above the leader's high watermark.

    A leader that has crashed knows only an old high watermark, and cannot raise it until a follower has caught up.
    """
    leader = Host(config=COMPACT)
    partition = leader.leader()
    for key in (b"a", b"b", b"b", b"c"):
        put(partition, [(key, b"x" * 50)])
    close_segment(partition, leader)
    compact(partition, leader)
    epoch, follower = partition.leader_epoch + 1, Host(config=COMPACT).open()
    follower.apply_state(state_of(leader=2, leader_epoch=epoch, partition_epoch=epoch, isr=(2,), replicas=(1, 2)), 0.0)
    data = b"".join(data for _, _, data in stored(partition))
    follower.follower.apply(epoch, data, high_watermark=1, log_start_offset=0, wall_ms=1000)
    assert stored(follower) == stored(partition)


def test_a_follower_accepts_gaps_of_the_current_epoch_only_below_the_high_watermark() -> None:
    """A follower accepts offset gaps in the current epoch only below the leader's high watermark.

    A gap above it would mean lost records. After a crash, recovery does not mistake accepted gaps for damage.
    """
    leader = Host(config=COMPACT)
    partition = leader.leader()
    for key in (b"a", b"b", b"b", b"c"):
        put(partition, [(key, b"x" * 50)])
    close_segment(partition, leader)
    compact(partition, leader)
    data = b"".join(data for _, _, data in stored(partition))
    host = Host(config=COMPACT)
    follower = host.open()
    follower.apply_state(state_of(leader=2, leader_epoch=1, partition_epoch=1, isr=(2,), replicas=(1, 2)), 0.0)
    with pytest.raises(ClusterError) as caught:
        follower.follower.apply(1, data, high_watermark=1, log_start_offset=0, wall_ms=1000)
    assert caught.value.code is ErrorCode.corrupt_message
    assert follower.log_end_offset == 0
    follower.follower.apply(1, data, high_watermark=4, log_start_offset=0, wall_ms=1000)
    host.flush(follower)
    assert stored(follower) == stored(partition)
    host.crash(power=True)
    again = host.open()
    assert again.damage is None
    assert stored(again) == stored(partition)


def test_segments_below_the_start_go_from_a_topic_that_only_compacts() -> None:
    """Segments below the log start offset are deleted even after the topic has switched to compaction only."""
    host = Host(config=with_config(cleanup_policy="compact,delete"))
    partition = host.leader()
    put(partition, [(b"a", b"1")])
    host.flush(partition)
    partition.appender.delete_records(1)
    partition.apply_config(COMPACT)
    assert partition.apply_retention(1000) == 1
    assert (len(partition.log.segments), partition.size) == (1, 0)
