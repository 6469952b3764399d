"""Tests that a partition drops and acknowledges duplicate events, also across crashes and failovers."""

import struct
from contextlib import suppress
from dataclasses import replace
from typing import Any
from unittest.mock import patch

import hypothesis.strategies as st
import pytest
from hypothesis import example, given, settings

from quorumlog.host.ports import WriteBatch
from quorumlog.partitions.dedup.chunks import CHUNK_IDS_MAX, Chunk
from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.results import AppendResult, LackedState, StatePart
from quorumlog.wire.batches import HEADER_SIZE
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.compression import Compression
from tests.partitions.appending import inspect_and_append, to_verify
from tests.partitions.crashing import Crash, crash_before
from tests.partitions.stage import TINY, Host, changed, stored
from tests.partitions.trio import Node, Trio, run
from tests.sorting import examples, slow_except

from .stage import (
    DEDUP,
    HOUR_MS,
    KEYS,
    ROOMS,
    chunks,
    events,
    headers,
    host_with_room,
    idempotent,
    identity,
    in_log,
    put,
    remembered,
)

# --- the stored batch, and the response to its producer


def test_a_batch_of_new_events_is_stored_as_it_came() -> None:
    partition = Host(config=DEDUP).leader()
    batch = events(["a", None, "b"])
    put(partition, batch)
    assert stored(partition)[0][2][HEADER_SIZE:] == batch[HEADER_SIZE:]
    assert in_log(partition) == [(0, "a"), (1, None), (2, "b")]


def test_a_dropped_duplicate_leaves_an_offset_gap() -> None:
    """A dropped duplicate leaves an offset gap, so the batch keeps its offset and sequence ranges."""
    partition = Host(config=DEDUP).leader()
    put(partition, events(["a", "b"]))
    appended = put(partition, idempotent(["c", "a", "d", None, "b"], 0))
    assert (appended.answered_offset, appended.last_offset, appended.duplicate) == (2, 6, False)
    assert in_log(partition) == [(0, "a"), (1, "b"), (2, "c"), (4, "d"), (5, None)]
    last = headers(partition)[-1]
    assert (last.record_count, last.last_offset, last.last_sequence, last.max_timestamp) == (3, 6, 4, 1003)
    assert put(partition, idempotent(["e"], 5)).base_offset == 7
    assert partition.dedup is not None
    assert partition.dedup.dropped == 2


def test_duplicates_within_one_batch_are_dropped() -> None:
    partition = Host(config=DEDUP).leader()
    put(partition, events(["a", "a", "b", "a"]))
    assert in_log(partition) == [(0, "a"), (2, "b")]


def test_a_batch_of_only_duplicates_is_not_stored() -> None:
    """A batch of only duplicates is not stored, and its acknowledgment waits for the last of the originals."""
    partition = Host(config=DEDUP).leader()
    put(partition, events(["a", "b", "c"]))
    again = put(partition, events(["b", "c", "a"]))
    assert (again.answered_offset, again.last_offset, again.duplicate, again.buffers) == (1, 2, True, [])
    assert partition.log_end_offset == 3


def test_an_idempotent_producer_leaves_an_empty_batch() -> None:
    """An idempotent batch of only duplicates is stored empty, so the producer's sequence survives a restart.

    The response has the offset of the first record's original.
    """
    host = Host(config=DEDUP)
    partition = host.leader()
    put(partition, events(["a", "b"]))
    again = put(partition, idempotent(["b", "a"], 0))
    assert (again.answered_offset, again.base_offset, again.last_offset, again.duplicate) == (1, 2, 3, False)
    assert headers(partition)[-1].record_count == 0
    host.flush(partition, sync_store=True)
    host.crash(power=True)
    partition = host.leader(leader_epoch=2)
    assert put(partition, idempotent(["c"], 2)).answered_offset == 4
    assert in_log(partition) == [(0, "a"), (1, "b"), (4, "c")]


def test_a_repeated_batch_is_answered_as_the_first_time() -> None:
    """A resent idempotent batch gets the same offset as before, whether none, some or all records were dropped."""
    partition = Host(config=DEDUP).leader()
    for sequence, ids in enumerate((["a"], ["b"], ["a"], ["c"])):
        put(partition, idempotent(ids, sequence))
    put(partition, idempotent(["d", "a", "e"], 4))
    for sequence, ids, answer in ((0, ["a"], 0), (2, ["a"], 0), (3, ["c"], 3), (4, ["d", "a", "e"], 4)):
        if sequence:  # five are remembered
            again = put(partition, idempotent(ids, sequence))
            assert (again.answered_offset, again.duplicate) == (answer, True)
            assert again.last_offset >= sequence, "its own header must be safe, too"
    assert partition.log_end_offset == 7


def test_records_without_an_id_and_those_of_transactions_are_never_dropped() -> None:
    """Deduplication ignores records without an event id and records in transactions.

    Otherwise an aborted record would suppress the record that replaces it.
    """
    partition = Host(config=DEDUP).leader()
    put(partition, events([None, "", None]))
    put(partition, events([None, "", None]))
    assert len(in_log(partition)) == 6
    batch = events(["x"], producer_id=5, producer_epoch=0, base_sequence=0, is_transactional=True)
    asked = to_verify(partition, batch)
    assert asked is not None
    inspect_and_append(partition, batch, acks=1, now=0.0, wall_ms=1000, guard=asked[1])
    put(partition, events(["x"]))
    assert [one for _, one in in_log(partition)].count("x") == 2


def test_an_event_id_is_accepted_again_after_the_window() -> None:
    partition = Host(config=DEDUP).leader()
    put(partition, events(["a"]))
    assert put(partition, events(["a"]), wall_ms=1000 + HOUR_MS).duplicate
    assert not put(partition, events(["a"]), wall_ms=1001 + HOUR_MS).duplicate
    assert in_log(partition) == [(0, "a"), (1, "a")]


@pytest.mark.parametrize("wanted", ["producer", "uncompressed", "gzip", "zstd"])
@pytest.mark.parametrize("sent", list(Compression))
def test_deduplication_works_with_every_compression(sent: Compression, wanted: str) -> None:
    """Deduplication works with every codec, and stores the remaining records with the topic's compression."""
    partition = Host(config=replace(DEDUP, compression_type=wanted)).leader()
    put(partition, events(["a"] + ["b"] * 3, compression=sent))
    put(partition, events(["c"], compression=sent))
    assert in_log(partition) == [(0, "a"), (1, "b"), (4, "c")]
    assert len({header.compression for header in headers(partition)}) == 1
    expected = (
        {"producer": sent, "uncompressed": Compression.NONE}.get(wanted) if wanted in ("producer", "uncompressed") else None
    )
    assert headers(partition)[0].compression == (Compression[wanted.upper()] if expected is None else expected)


def test_the_append_time_of_an_emptied_batch_is_not_indexed() -> None:
    partition = Host(config=replace(DEDUP, message_timestamp_type="LogAppendTime")).leader()
    put(partition, events(["a"]))
    put(partition, idempotent(["b", "a"], 0), wall_ms=5000)
    put(partition, idempotent(["a"], 2), wall_ms=6000)
    assert [(header.max_timestamp, header.record_count) for header in headers(partition)] == [(1000, 1), (5000, 1), (6000, 0)]
    assert partition.log.active.max_timestamp == 5000, "nobody can find the time of an empty batch"


def test_a_batch_with_an_unreadable_record_is_refused() -> None:
    """A deduplicating topic refuses a batch with an unreadable record, because that record might be a duplicate."""
    batch = events(["a"])
    other = changed(batch[:-1] + b"\x7f", base_offset=0)
    damaged = changed(batch[:-2] + b"\x04a", base_offset=0)
    partition = Host(config=DEDUP).leader()
    with pytest.raises(ClusterError) as refused:
        put(partition, damaged)
    assert refused.value.code is ErrorCode.invalid_record
    assert partition.log_end_offset == 0
    assert put(partition, other).base_offset == 0, "another id, that is all"


def test_disabled_deduplication_keeps_no_state() -> None:
    """With deduplication off, a partition stores duplicates and keeps no event ids in memory or in the store."""
    host = Host()
    partition = host.leader()
    put(partition, events(["a"]))
    put(partition, events(["a"]))
    assert partition.dedup is None
    assert partition.log_end_offset == 2
    partition.close()
    assert chunks(host) == []


# --- settings that change


def test_deduplication_can_be_switched_while_the_log_is_open() -> None:
    """Enabling deduplication tracks only later event ids, and disabling it deletes all ids, also from the store."""
    host = Host()
    partition = host.leader()
    put(partition, events(["a"]))
    partition.apply_config(DEDUP)
    put(partition, events(["a"]))
    put(partition, events(["a"]))
    assert in_log(partition) == [(0, "a"), (1, "a")]
    partition.log.roll(1000)
    assert chunks(host) == [2]
    partition.apply_config(TINY)
    assert chunks(host) == []
    put(partition, events(["a"]))
    partition.apply_config(DEDUP)
    put(partition, events(["a"]))
    assert len(in_log(partition)) == 4
    partition.close()
    host.config = TINY
    assert host.open().dedup is None
    assert chunks(host) == [], "switched off while the node was down"


@pytest.mark.parametrize("room", ROOMS)
def test_expired_ids_leave_the_store_of_an_idle_partition(room: int) -> None:
    host = host_with_room(room)
    partition = host.leader()
    fill(partition, 0, 2 * CHUNK_IDS_MAX)
    partition.apply_retention(1000 + HOUR_MS)
    assert chunks(host)
    partition.apply_retention(1001 + HOUR_MS)
    assert [count_of_kind(host, kind) for kind in (b"d", b"h")] == [0, 0]
    assert not put(partition, events(["e5"]), wall_ms=1001 + HOUR_MS).duplicate


# --- restarts


@pytest.mark.parametrize("room", ROOMS)
def test_a_clean_restart_restores_all_event_ids_from_the_store(room: int) -> None:
    """A clean restart restores all event ids and their ages without reading a segment."""
    host = host_with_room(room)
    partition = host.leader()
    for number in range(60):
        put(partition, events([f"e{number}"]), wall_ms=1000 + number * 1000)
    before = remembered(partition)
    host.flush(partition)
    partition.close()
    partition = host.lead(host.open(wall_ms=70_000), leader_epoch=2)
    assert partition.recovery.clean
    assert remembered(partition) == before
    assert put(partition, events(["e30"]), wall_ms=31_000 + HOUR_MS).duplicate
    assert not put(partition, events(["e5"]), wall_ms=8_000 + HOUR_MS + HOUR_MS // 64).duplicate


def test_expired_event_ids_are_deleted_from_the_store() -> None:
    host = Host(config=DEDUP)
    partition = host.leader()
    put(partition, events(["a"]))
    partition.log.roll(1000)
    put(partition, events(["b"]), wall_ms=1000 + HOUR_MS)
    assert chunks(host) == [1]
    partition.apply_retention(2000 + HOUR_MS)
    partition.log.roll(2000 + HOUR_MS)
    assert chunks(host) == [2]


def test_truncation_forgets_exactly_the_ids_of_removed_records() -> None:
    """Truncation forgets exactly the ids of the removed records, even within a saved chunk and before a crash."""
    for seed in range(20):
        host = host_with_room(ROOMS[seed % 3], seed)
        partition = host.leader()
        for number in range(30):
            put(partition, events([f"e{number}"]))
            if number % 10 == 9:
                host.flush(partition, sync_store=seed % 2 == 0)
        partition.log.roll(1000)
        partition.log.truncate(14)
        assert remembered(partition) == {identity(b"e%d" % n): n for n in range(14)}
        host.crash(power=True)
        again = host.leader(leader_epoch=2)
        assert again.log_end_offset == 14
        assert remembered(again) == {identity(b"e%d" % n): n for n in range(14)}
        assert not put(again, events(["e20"])).duplicate
        again.close()
        last = host.leader(leader_epoch=3)
        expected = {identity(b"e%d" % n): n for n in range(14)} | {identity(b"e20"): 14}
        assert remembered(last) == expected
        put(last, events([f"f{number}" for number in range(20)]))  # as far as the log had gone
        last.close()
        expected |= {identity(b"f%d" % number): 15 + number for number in range(20)}
        assert remembered(host.leader(leader_epoch=4)) == expected


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("room", [8, 1_000_000])
@pytest.mark.parametrize("power", [False, True])
def test_a_crash_before_any_step_leaves_the_ids_of_the_log_and_no_others(power: bool, room: int) -> None:
    """After a crash at any step of saving, truncating or closing, the remembered event ids match the log.

    The test also crashes a second time, during recovery.
    """
    step, is_over = 0, False
    while not is_over:
        host = host_with_room(room, step)
        partition = host.leader()
        for number in range(20):
            put(partition, events([f"e{number}"]))
        host.flush(partition, sync_store=True)
        with crash_before(host, step) as done:
            try:
                save_truncate_and_close(host, partition)
                is_over = len(done) < step
            except Crash:
                pass
        host.crash(power=power)
        with crash_before(host, step % 5), suppress(Crash):
            host.open()
        host.crash(power=power)
        again = host.leader(leader_epoch=3)
        assert again.damage is None
        assert remembered(again) == {identity(str(one).encode()): offset for offset, one in in_log(again)}, step
        step += 1
    assert step > 25


def save_truncate_and_close(host: Host, partition: Partition) -> None:
    partition.log.roll(1000)
    for number in range(20, 40):
        put(partition, events([f"e{number}", "e0"]))
    host.flush(partition)
    partition.log.roll(1000)
    partition.follower._truncate(33)
    put(partition, events(["e39", "e1", "new"]))
    host.flush(partition)
    partition.log.roll(1000)
    partition.close()


def test_a_rebuilt_store_knows_the_ids_of_a_known_topic() -> None:
    """A rebuild that is given the topic's settings recovers the event ids from the segments."""
    host = Host(config=DEDUP)
    partition = host.leader()
    put(partition, events(["a", "b"]))
    partition.close()
    rebuild(host.disk, host.store, wall_ms=1000, config=DEDUP)
    assert put(host.leader(leader_epoch=2), events(["b"])).answered_offset == 1


# --- the node's share of memory


def fill(partition: Partition, first: int, end: int, *, wall_ms: int = 1000) -> None:
    for start in range(first, end, 20):
        put(partition, events([f"e{number}" for number in range(start, start + 20)]), wall_ms=wall_ms)


def count_of_kind(host: Host, kind: bytes) -> int:
    return len(list(host.store.scan(*KEYS.of_kind(kind))))


def test_ids_beyond_the_share_are_found_and_a_start_does_not_read_them() -> None:
    host = host_with_room(100)
    partition = host.leader()
    fill(partition, 0, 2000)
    assert 0 < partition.dedup.ids.in_memory_count <= 100
    partition.close()
    with patch.object(Chunk, "decode", wraps=Chunk.decode) as decode:
        partition = host.leader(leader_epoch=2)
    assert sum(len(Chunk.decode(*call.args).offsets) for call in decode.call_args_list) <= 100
    assert len(partition.dedup.ids) == 2000
    fill(partition, 0, 2000)
    assert (partition.dedup.dropped, partition.log_end_offset) == (2000, 2000)
    assert Chunk.decode(partition.dedup.exported(5, 1995)).pairs() == [(identity(b"e%d" % n), n) for n in range(5, 1995)]


def test_the_index_has_at_most_two_windows_of_ids_and_expires_with_them() -> None:
    host = host_with_room(0, quorumlog_dedup_window_ms=1000)
    partition = host.leader()
    for step in range(60):
        fill(partition, 20 * step, 20 * step + 20, wall_ms=1000 + 100 * step)
        assert sorted(remembered(partition).values()) == list(range(max(0, 20 * step - 200), 20 * step + 20))
        assert count_of_kind(host, b"h") <= 2 * 240
    partition.apply_retention(100_000)
    partition.close()
    assert (count_of_kind(host, b"h"), chunks(host)) == (0, [])


def test_switching_deduplication_off_deletes_the_index() -> None:
    host = host_with_room(0)
    partition = host.leader()
    fill(partition, 0, 20)
    partition.apply_config(TINY)
    assert [count_of_kind(host, kind) for kind in (b"d", b"h", b"m")] == [0, 0, 0]


@pytest.mark.parametrize("room", [0, 1_000_000])
def test_the_large_chunk_of_an_older_version_is_divided_and_replaces_an_index_that_it_has_outdated(room: int) -> None:
    """An older version, which ignores the index, has truncated the log, and has written one chunk under its snapshot's offset."""
    host = host_with_room(room)
    partition = host.leader()
    fill(partition, 0, 1200)
    put(partition, events([None]))
    partition.close()
    pairs = [(identity(b"other%d" % number), number) for number in range(1200)]
    batch = WriteBatch()
    batch.delete_range(*KEYS.of_kind(b"d"))
    head = struct.pack(">BIIqqqqqq", 1, 2, 1200, 0, 1000, 1000, 600, 500_000, 500_000)
    batch.put(KEYS.event_ids(1201), head + b"".join(dict(pairs)) + struct.pack(">1200q", *range(1200)))
    host.store.write(batch)
    partition = host.leader(leader_epoch=2)
    assert chunks(host) == [CHUNK_IDS_MAX, 2 * CHUNK_IDS_MAX, 1200]
    assert remembered(partition) == dict(pairs)
    assert not put(partition, events(["e5"])).duplicate
    assert put(partition, events(["other600"]), wall_ms=2000 + HOUR_MS).duplicate
    assert not put(partition, events(["other599"]), wall_ms=2000 + HOUR_MS).duplicate


def test_a_follower_gets_earlier_ids_that_are_only_in_the_leaders_index() -> None:
    leader, follower = host_with_room(0).leader(), host_with_room(0).open()
    fill(leader, 0, 100)
    follower.dedup.adopt(leader.dedup.earlier_state(LackedState(StatePart.EVENT_IDS, 0), 90), 1000)
    assert remembered(follower) == {identity(b"e%d" % number): number for number in range(90)}


# --- everything at once


class DedupModel:
    """A deduplicating leader, paired with a reference model of its records and of when their ids were learned.

    Each id has an earliest and a latest time, because recovery treats an id that it reads again as new.
    """

    def __init__(self, seed: int) -> None:
        self.host = host_with_room(ROOMS[seed % 3], seed, quorumlog_dedup_window_ms=1000)
        self.wall_ms = 10_000
        self.latest_ms = 0  # a clock that goes back over a restart does not bring back what has left the window
        self.epoch = self.era = 0
        self.sequences: dict[int, int] = {}
        self.learned: dict[int, tuple[int, int]] = {}
        self.known: list[tuple[int, str | None]] = []
        self.superseded: set[int] = set()  # offsets whose id was stored again
        self.lead()

    def lead(self) -> None:
        self.epoch += 1
        self.partition = self.host.lead(self.host.open(wall_ms=self.wall_ms), leader_epoch=self.epoch)
        assert self.partition.dedup is not None
        self.now_ms = self.partition.dedup.ids.now_ms
        self.latest_ms = max(self.latest_ms, self.now_ms)

    def step(self, action: str, detail: int) -> None:
        match action:
            case "send" | "send idempotent":
                self.send(detail, is_idempotent=action != "send")
            case "tick":
                self.wall_ms += (1, 30, 200, 600, 1100, -300)[detail % 6]
            case "flush":
                self.host.flush(self.partition, sync_store=detail % 2 == 0)
            case "roll":
                self.partition.log.roll(self.wall_ms)
            case "crash":
                self.host.crash(power=detail % 2 == 0)
                self.lead()
                self.learned = {at: (min(first, self.now_ms), self.now_ms) for at, (first, _) in self.learned.items()}
            case "close":
                self.partition.close()
                self.host.store.sync()
                self.lead()
            case "cut":
                starts = [base for base, _, _ in stored(self.partition)] or [0]
                self.partition.follower._truncate(starts[-1 - detail % min(4, len(starts))])
        if action in ("crash", "cut"):  # what came next may be gone: other producers go on
            self.known = in_log(self.partition)
            self.superseded &= {offset for offset, _ in self.known}
            self.era += 1
            self.sequences.clear()

    def send(self, detail: int, *, is_idempotent: bool) -> None:
        ids = [f"e{(detail + n * (detail % 5)) % 9}" for n in range(1 + detail % 3)]
        producer = self.producer(detail % 2, len(ids)) if is_idempotent else {}
        self.now_ms = max(self.now_ms, self.wall_ms)
        self.latest_ms = max(self.latest_ms, self.now_ms)
        newest = {event_id: offset for offset, event_id in self.known}
        dropped = {event_id: at for event_id, at in newest.items() if self.latest_ms - self.learned[at][0] <= 1000}
        gone = {event_id for event_id, at in newest.items() if self.now_ms - self.learned[at][1] > 1016}
        base, count = self.partition.log_end_offset, len(self.known)
        batch = events(ids, compression=list(Compression)[detail % len(Compression)], **producer)
        answer = put(self.partition, batch, wall_ms=self.wall_ms)
        self.known = in_log(self.partition)
        fresh = self.known[count:]
        stored_now = [event_id for _, event_id in fresh]
        assert not set(stored_now) & dropped.keys(), "it was seen within the window"
        assert {event_id for event_id in ids if event_id in gone or event_id not in newest} <= set(stored_now), "swallowed"
        assert len(set(stored_now)) == len(stored_now)
        expected = base if fresh else newest[ids[0]]
        assert answer.answered_offset == expected
        assert answer.last_offset >= max(newest.get(event_id, -1) for event_id in ids)
        self.learned |= {offset: (self.now_ms, self.now_ms) for offset, _ in fresh}
        self.superseded |= {newest[event_id] for event_id in stored_now if event_id in newest}

    def producer(self, number: int, count: int) -> dict[str, int]:
        producer_id = number + self.era * 10
        sequence = self.sequences.get(producer_id, 0)
        self.sequences[producer_id] = sequence + count
        return {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": sequence}

    def check(self) -> None:
        held = remembered(self.partition, superseded=self.superseded)
        assert max(held.values(), default=-1) < self.partition.log_end_offset, "an id without its record"
        ids_in_log = {identity(str(event_id).encode()): offset for offset, event_id in self.known}
        assert held.items() <= ids_in_log.items()


STEPS = st.lists(
    st.tuples(
        st.sampled_from(
            ["send"] * 5 + ["send idempotent"] * 4 + ["tick"] * 3 + ["flush"] * 3 + ["roll", "crash", "close", "cut"]
        ),
        st.integers(0, 1000),
    ),
    min_size=15,
    max_size=60,
)


@settings(max_examples=examples(quick=30, rest=600), deadline=None)
@given(STEPS, st.integers(0, 100))
@example([("send", 0), ("tick", 4), ("send", 0), ("crash", 1), ("cut", 0), ("send", 0)], 0)
def test_duplicates_are_always_dropped_and_new_events_never(steps: list[tuple[str, int]], seed: int) -> None:
    everything = DedupModel(seed)
    for action, detail in steps:
        everything.step(action, detail)
        everything.check()


class DedupTrio(Trio):
    """A three-replica simulation that resends a few events, and checks that each acknowledged one is stored once."""

    TOPIC = {"quorumlog_dedup_window_ms": HOUR_MS}  # noqa: RUF012

    def __init__(self, seed: int, **options: Any) -> None:
        self.pending: list[tuple[Partition, int, str, AppendResult]] = []
        self.acknowledged: dict[str, int] = {}
        super().__init__(seed, **options)

    def produce(self, n: int) -> None:
        partition = self.nodes[n].partition
        if partition is None:
            return
        self.counter += 1
        ids = [f"e{self.rng.randrange(max(4, self.counter // 3))}" for _ in range(self.rng.choice([1, 1, 1, 3]))]
        producer: dict[str, Any] = {}
        if self.rng.random() < 0.5:
            producer = {"producer_id": 100 + self.counter, "producer_epoch": 0, "base_sequence": 0}

        def send() -> AppendResult:
            appended = inspect_and_append(partition, events(ids, **producer), acks=-1, now=self.now, wall_ms=1000)
            if len(ids) == 1:
                self.pending.append((partition, partition.leader_epoch, ids[0], appended))
            return appended

        self.append(n, send)

    def check_node(self, n: int, node: Node) -> None:
        super().check_node(n, node)
        partition = self.partition_of(n)
        if partition.role is ReplicaRole.LEADER:
            waiting = [one for one in self.pending if one[0] is partition]
            for one in waiting:
                _, epoch, event, appended = one
                if epoch != partition.leader_epoch:
                    self.pending.remove(one)
                elif partition.high_watermark > appended.last_offset:
                    self.pending.remove(one)
                    before = self.acknowledged.get(event, -1)
                    if before >= partition.log_start_offset:
                        assert before == appended.answered_offset
                    # A replica that began anew never saw what was deleted before: of that an event may come again.
                    self.acknowledged[event] = appended.answered_offset
        held = remembered(partition)
        there = {identity(str(one).encode()): offset for offset, one in in_log(partition)}
        assert {one: offset for one, offset in held.items() if offset >= partition.log_start_offset} == {
            one: offset for one, offset in there.items() if offset >= partition.log_start_offset
        }
        assert max(held.values(), default=-1) < partition.log_end_offset

    def heal(self) -> None:
        super().heal()
        partition = self.nodes[1].partition
        assert partition is not None
        entries = [(offset, event_id) for offset, event_id in in_log(partition) if offset >= partition.log_start_offset]
        assert len({event_id for _, event_id in entries}) == len(entries), "an event is there twice"
        for event, offset in self.acknowledged.items():
            assert offset < partition.log_start_offset or (offset, event) in entries, (event, offset)


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("seed", slow_except(range(5), range(25)))
def test_replicas_agree_on_which_events_were_seen(seed: int) -> None:
    """Each replica's event ids match its log despite crashes, elections, truncations and stale leaders."""
    trio = run(seed, steps=200, kind=DedupTrio, min_insync_replicas=1 + seed % 2)
    assert isinstance(trio, DedupTrio)
