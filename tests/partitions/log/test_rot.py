"""Tests that a corrupted byte anywhere in a log is never served, and is repaired from a healthy replica."""

from contextlib import suppress

import pytest

from quorumlog.host.ports import WriteBatch
from quorumlog.wire.batches import HEADER_SIZE
from tests.partitions.log.rot import RottingTrio
from tests.partitions.log.rotting_history import RottingHistory, Unrecoverable
from tests.partitions.stage import Host, repair, send, state_of, stored
from tests.partitions.trio import run

MASKS = (0x01, 0x80, 0x12)


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize(
    "when", ["in a running process", "before a clean start", "before a start after a crash", "with the store lost"]
)
@pytest.mark.parametrize("where", ["on the leader", "on a follower", "on both"])
@pytest.mark.slow
def test_corruption_of_any_byte_of_a_batch_is_repaired(when: str, where: str) -> None:
    """Corruption of any byte of a batch's header or first records is repaired, in old and in active segments."""
    trio = RottingTrio()
    trio.fill()
    rot_everywhere(trio, when=when, where=where)


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("when", ["in a running process", "after a crash"])
@pytest.mark.slow
def test_corruption_is_repaired_in_a_log_that_allows_gaps(when: str) -> None:
    """Corrupt bytes are repaired in a log that allows offset gaps, where a corrupt offset can look like a gap."""
    trio = RottingTrio()
    trio.fill()
    for node in trio.nodes.values():
        assert node.partition is not None
        node.partition.log.allow_gaps()
    rot_everywhere(trio, when=when, where="on both")


def rot_everywhere(trio: RottingTrio, *, when: str, where: str) -> None:
    for byte in range(HEADER_SIZE + 20):
        number = byte * 7 % len(trio.batches)
        data = trio.batches[number][2]
        leader = trio.state.leader
        follower = next(n for n in trio.state.isr if n != leader)
        rotten = {"on the leader": [leader], "on a follower": [follower], "on both": [leader, follower]}[where]
        for n in rotten:
            path, start = trio.place(n, number)
            if when != "in a running process":
                trio.stop(n, is_clean=when == "before a clean start")
            trio.flip(n, path, start + byte % len(data), MASKS[byte % len(MASKS)])
            if when == "with the store lost":
                trio.lose_store(n)
            trio.start(n)
        trio.audit(rotten, number)


@pytest.mark.parametrize("byte", [3, 4, 6])
def test_a_raised_offset_of_the_last_batch_is_no_gap(byte: int) -> None:
    trio = RottingTrio()
    trio.fill()
    follower = next(n for n in trio.state.isr if n != trio.state.leader)
    last = len(trio.batches) - 1
    trio.nodes[follower].partition.log.allow_gaps(trio.batches[last][0])
    path, start = trio.place(follower, last)
    trio.stop(follower, is_clean=False)
    trio.flip(follower, path, start + byte, 0x40)
    trio.start(follower)
    assert trio.nodes[follower].partition.log_end_offset == trio.batches[last][0]
    trio.audit([follower], last)


def test_a_raised_offset_before_a_corrupt_batch_is_no_gap() -> None:
    trio = RottingTrio()
    trio.fill()
    follower = next(n for n in trio.state.isr if n != trio.state.leader)
    raised = len(trio.batches) - 2
    trio.nodes[follower].partition.log.allow_gaps(trio.batches[raised][0])
    (path, start), (last_path, last_start) = trio.place(follower, raised), trio.place(follower, raised + 1)
    assert path == last_path
    trio.stop(follower, is_clean=False)
    trio.flip(follower, path, start + 4, 0x40)
    trio.flip(follower, path, last_start + 48, 0x40)
    trio.start(follower)
    assert trio.nodes[follower].partition.log_end_offset == trio.batches[raised][0]


def test_a_log_that_seems_to_end_in_the_middle_of_a_batch_is_cut() -> None:
    """A follower truncates and refetches if a corrupt offset puts its log end inside one of the leader's batches."""
    trio = RottingTrio()
    trio.fill()
    follower = next(n for n in trio.state.isr if n != trio.state.leader)
    partition = trio.nodes[follower].partition
    assert partition is not None
    partition.log.allow_gaps()
    last = len(trio.batches) - 1
    base_offset = trio.batches[last][0]
    path, start = trio.place(follower, last)
    trio.stop(follower, is_clean=False)
    trio.flip(follower, path, start + 7, ~base_offset & (base_offset + 1))  # the lowest bit that is 0
    leader = trio.nodes[trio.state.leader].partition
    assert leader is not None
    for number in range(3):
        send(leader, [b"more", b"of", b"it"], timestamp=2000 + number * 10)
    trio.start(follower)
    trio.heal()
    trio.batches = stored(leader)
    trio.audit([follower], last)


def test_an_epoch_that_rots_while_the_store_is_lost_is_cut() -> None:
    """If a follower with a lost store has a corrupt leader epoch, the leader detects it and the log is repaired.

    The follower itself cannot see that an epoch begins too early in its log.
    """
    trio = RottingTrio()
    trio.fill()
    follower = next(n for n in trio.state.isr if n != trio.state.leader)
    number = next(at for at, (_, epoch, _) in enumerate(trio.batches) if epoch == trio.batches[at + 2][1] == 2)
    path, start = trio.place(follower, number)
    trio.stop(follower, is_clean=False)
    trio.flip(follower, path, start + 15, 2 ^ 3)
    trio.lose_store(follower)
    trio.start(follower)
    trio.audit([follower], number)


def test_nothing_is_left_of_a_log_whose_first_batch_rots() -> None:
    """If the batch at the log start is corrupt, the repair deletes all segments, even those recovery did not scan."""
    host = Host()
    partition = host.leader()
    for number in range(30):
        send(partition, [b"%d" % number] * 4)
    host.flush(partition)
    partition.appender.delete_records(2)
    host.crash(power=False)
    host.disk.corrupt(f"{host.directory}/{host.segment_names()[0]}", 70)
    keys, batch = partition.log.keys, WriteBatch()
    for kind in (b"s", b"p"):  # an older state of the store: all is read
        batch.delete_range(keys.prefix + kind, keys.end_of(kind))
    host.store.write(batch)
    again = host.open()
    assert again.damage is not None
    again.apply_state(state_of(leader=2, leader_epoch=2, partition_epoch=2, isr=(2,), replicas=(1, 2)), 0.0)
    repair(again)
    assert host.segment_names() == [f"{again.log_end_offset:020}.log"]


@pytest.mark.parametrize("first_seed", range(16))
def test_a_replica_that_rots_heals_whatever_else_happens(first_seed: int) -> None:
    """A replica with up to three corrupt bytes is repaired despite random crashes, truncations and elections."""
    for seed in range(first_seed, 80, 16):
        with suppress(Unrecoverable):  # no repair is guaranteed in such a history, so try another
            history = run(seed, steps=300, kind=RottingHistory)
            assert isinstance(history, RottingHistory)
            history.finish()
            return
    pytest.fail("no repair was tested: in each history, the corrupt replica became the last ISR member")
