"""Tests that the producers which do not fit the memory are remembered in the store, until they expire."""

import random
from dataclasses import replace
from typing import Any

import hypothesis.strategies as st
import pytest
from hypothesis import given, settings

from quorumlog.host.ports import WriteBatch
from quorumlog.partitions.budgets import StorageBudgets
from quorumlog.partitions.expiry import next_expiry_ms
from quorumlog.partitions.keys import Keys
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.producers import states
from quorumlog.partitions.producers.history import SNAPSHOTS_KEPT
from quorumlog.partitions.producers.states import PRODUCER_BYTES, Overflow, ProducerStates
from quorumlog.partitions.producers.stored import StoredProducers
from quorumlog.wire.batches import read_header
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.records.markers import Marker
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.store import SimStore
from tests.partitions.stage import SETTINGS, TINY, TOPIC_ID, Host, send
from tests.sorting import examples

KEYS = Keys(TOPIC_ID, 0)
DAY_MS = 86_400_000
CROWD = 40


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> Host:
    """A host whose log keeps 8 producers in memory, and writes a snapshot only when a test asks for it."""
    monkeypatch.setattr(states, "IN_MEMORY_MAX", 8)
    config = replace(TINY, segment_bytes=1 << 20, retention_ms=-1)
    return Host(config=config, settings=replace(SETTINGS, checkpoint_interval_bytes=1 << 20))


def send_round(partition: Partition, sequence: int, *, first_id: int = 0, wall_ms: int = 1000) -> list[int]:
    """Send one record of each producer of a crowd, and return the acknowledged offsets."""
    producer_ids = range(first_id, first_id + CROWD)
    return [send(partition, [b"a"], producer_id=number, base_sequence=sequence, wall_ms=wall_ms) for number in producer_ids]


def offsets_of_round(number: int) -> list[int]:
    return list(range(number * CROWD, (number + 1) * CROWD))


def stored_keys(host: Host, kind: bytes) -> list[bytes]:
    prefix = KEYS.stored_producers() + kind
    return [key for key, _ in host.store.scan(prefix, prefix + b"\xff")]


@pytest.mark.parametrize("event", ["nothing", "a stop", "a kill", "a power failure"])
def test_the_retries_of_a_crowd_are_stored_once(host: Host, event: str) -> None:
    partition = host.leader()
    send_round(partition, 0)
    partition.log.save_derived()
    send_round(partition, 1)
    host.flush(partition)
    if event == "a stop":
        partition.close()
    elif event != "nothing":
        host.crash(power=event != "a kill")
    partition = partition if event == "nothing" else host.leader(leader_epoch=2)
    assert [send_round(partition, sequence) for sequence in range(3)] == [offsets_of_round(number) for number in range(3)]
    assert len(partition.log.producers.in_memory) <= 8


@pytest.mark.parametrize("has_snapshot", [False, True])
def test_truncated_batches_are_forgotten_and_the_earlier_ones_are_not(host: Host, has_snapshot: bool) -> None:
    partition = host.leader()
    send_round(partition, 0)
    if has_snapshot:
        partition.log.save_derived()
    for sequence in range(1, 7):  # more than a producer remembers
        send_round(partition, sequence)
    partition.log.truncate(CROWD)
    assert [[batch.first_offset for batch in state.batches] for _, state in partition.known_producers()] == [
        [offset] for offset in range(CROWD)
    ]


def test_a_snapshot_of_the_last_release_discards_the_stored_producers(host: Host) -> None:
    """That release may have replaced their batches, and has not updated them."""
    partition = host.leader()
    send_round(partition, 0)
    host.flush(partition)
    partition.log.save_derived()
    partition.close()
    batch = WriteBatch()
    batch.put(KEYS.producers(CROWD), bytes.fromhex("030100000000"))
    host.store.write(batch)
    assert host.leader(leader_epoch=2).known_producers() == stored_keys(host, b"p") == []


def test_expired_producers_leave_the_store_in_steps(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(states, "EXPIRED_AT_ONCE_MAX", 10)
    partition = host.leader()
    for sequence in range(2):
        send_round(partition, sequence)
    partition.apply_retention(1000 + DAY_MS)
    assert len(partition.known_producers()) == CROWD
    step_count = 0
    while next_expiry_ms(partition) <= 1000 + DAY_MS and step_count < CROWD:
        partition.apply_retention(1001 + DAY_MS)
        step_count += 1
    assert 4 <= step_count <= 8
    assert [key for kind in (b"m", b"p", b"u") for key in stored_keys(host, kind)] == []


def test_an_expiry_in_the_store_counts_after_an_older_snapshot_is_restored(host: Host) -> None:
    """A log that has forgotten nobody would refuse an unknown producer's later batch once."""
    partition = host.leader()
    send_round(partition, 0)
    host.flush(partition)
    producers = partition.log.producers
    snapshot = producers.encode()
    producers.expire(1001 + DAY_MS)
    producers.restore(snapshot)
    batch = build_batch([Record(0, 1000)], producer_id=0, producer_epoch=0, base_sequence=1)
    assert producers.get(0) is None
    assert producers.check(read_header(batch), 1001 + DAY_MS) is None


def test_the_expiry_keeps_pace_with_new_producers(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(states, "EXPIRED_AT_ONCE_MAX", 1)
    partition = host.leader()
    for day in range(0, 20, 2):
        partition.apply_retention(1000 + day * DAY_MS)
        send_round(partition, 0, first_id=day * CROWD, wall_ms=1000 + day * DAY_MS)
        assert len(stored_keys(host, b"p")) <= CROWD + 8


def test_the_replaced_values_are_kept_only_for_the_newest_snapshots(host: Host) -> None:
    partition = host.leader()
    for sequence in range(20):
        send_round(partition, sequence)
        partition.log.save_derived()
        host.flush(partition)
    assert 0 < len(stored_keys(host, b"u")) <= SNAPSHOTS_KEPT * CROWD / 2 < len(stored_keys(host, b"m")) / 4


def outcome(producers: ProducerStates, action: str, producer_id: int, sequence: int, offset: int) -> Any:
    """Apply one step to the producers, and return what its caller would learn."""
    producer = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": sequence}
    batch = build_batch([Record(0, 1000 + offset)], is_transactional=action == "begin", **producer)
    header = read_header(batch).with_offset_and_epoch(offset, 0)
    if action == "abort":
        return producers.end_transaction(header, Marker(False, 0), 1000)
    try:
        return producers.check(header, 1000) or producers.update(header, 1000)
    except ClusterError as error:
        return error.code


ACTIONS = st.sampled_from(["send"] * 8 + ["begin", "abort", "save", "save", "restore", "restart", "forget"])


@settings(max_examples=examples(quick=40, rest=600), deadline=None)
@given(st.lists(st.tuples(ACTIONS, st.integers(0, 7), st.integers(0, 2)), min_size=20), st.integers(0, 4))
def test_no_result_depends_on_the_limit(steps: list[tuple[str, int, int]], room: int) -> None:
    """A log with a small limit knows the same producers as one that has all in memory, also after it has restored a snapshot."""
    store = SimStore(random.Random(1))

    def opened() -> ProducerStates:
        limit = StorageBudgets(replace(SETTINGS, producer_bytes_total_max=room * PRODUCER_BYTES)).producers
        return ProducerStates(expiration_ms=20, overflow=Overflow(limit, StoredProducers(store, KEYS)))

    limited, twin = opened(), ProducerStates(expiration_ms=20)
    snapshots = [(limited.encode(), twin.encode())]
    for offset, (action, producer_id, sequence) in enumerate(steps):
        match action:
            case "save":
                snapshots.append((limited.encode(), twin.encode()))
            case "restore" | "restart":
                del snapshots[max(1, len(snapshots) - sequence) :]
                limited = opened() if action == "restart" else limited
                limited.restore(snapshots[-1][0])
                twin.restore(snapshots[-1][1])
            case "forget":
                limited.forget_idle()
                twin.forget_idle()
                snapshots = [(limited.encode(), twin.encode())]
            case _:
                step = action, producer_id, sequence, offset
                assert outcome(limited, *step) == outcome(twin, *step)
        assert (limited.known(), bool(limited)) == (twin.known(), bool(twin))
