"""Scripted Raft scenarios that break unmodified pysyncobj, each paired with the guard that prevents the failure.

A scenario returns a list of violations. The list is empty with all guards on. With the scenario's guard off, it is not empty, or
Fatal is raised.
"""

from collections.abc import Callable
from typing import Any
from unittest.mock import patch

import pytest

from quorumlog.raft.errors import Fatal
from quorumlog.raft.ports import ProposeOutcome
from quorumlog.raft.pysyncobj_core import AT_ONCE
from tests.raft.cluster import ListMachine, RaftCluster, core_of, journal_of
from tests.raft.unguarded import unguarded

COMMITTED = ProposeOutcome.COMMITTED
Wrong = list[str]
Schedule = Callable[[], Wrong]


def elected(size: int = 3, **settings: Any) -> RaftCluster:
    """Start a Raft cluster, elect voter 1, and return the cluster once it has settled."""
    cluster = RaftCluster(size, **settings).start_all()
    assert cluster.elect(1, among=range(2, size + 1))
    cluster.settle()
    return cluster


def t1_late_frame_truncates() -> Wrong:
    """Redeliver an old append frame to a follower, and return the acknowledged commands that are lost."""
    cluster = elected()
    cluster.cut(1, 3)
    cluster.cut(2, 3)
    early = [cluster.propose(1, f"early{i}") for i in range(3)]
    cluster.tick(1)
    late_frame = cluster.links.queues[1, 2][-1]
    cluster.deliver(1, 2)
    late = [cluster.propose(1, f"late{i}") for i in range(3)]
    cluster.tick(1)
    cluster.deliver(1, 2)
    cluster.deliver(2, 1)
    cluster.tick(1)
    assert all(outcome == [COMMITTED] for outcome in early + late)
    cluster.links.clear(1, 2)  # voter 2 never hears of the commit
    cluster.nodes[2].on_message(1, late_frame)
    cluster.kill(1)
    cluster.join(2, 3)
    assert cluster.elect(2, among=[3])
    cluster.settle()
    return [item for item in (f"{when}{i}" for when in ("early", "late") for i in range(3)) if item not in cluster.items(2)]


def t2_snapshot_frame_commits() -> Wrong:
    """Send a snapshot to a deposed leader, and return the uncommitted commands that it wrongly applies."""
    cluster = elected(snapshot_chunk_bytes=50, trailing_entries=0)
    cluster.isolate(1)
    cluster.propose(1, "never committed")
    cluster.nodes[1].tick()
    assert cluster.elect(2, among=[3])
    for i in range(20):
        cluster.propose(2, f"ok{i}")
    cluster.settle(6, 2, 3)
    cluster.nodes[2].snapshot_soon()
    cluster.settle(3, 2, 3)
    applied: list[str] = []
    cluster.machines[1]._observe = lambda index, item: applied.append(item)
    cluster.join(1, 2)
    for _ in range(30):
        cluster.tick(2, 1)
        cluster.deliver(2, 1, 1)
        cluster.deliver(1, 2)
    return [item for item in applied if item == "never committed"]


def t3e_vote_counted_twice() -> Wrong:
    """Deliver one vote twice, and report a violation if two of five voters then elect a leader."""
    cluster = RaftCluster(5).start_all()
    core_of(cluster.nodes[1]).schedule_election(AT_ONCE)
    cluster.tick(1)
    for voter in (2, 3):
        cluster.deliver(1, voter)
        cluster.deliver(voter, 1)
    cluster.tick(1)  # pre-vote won: this asks for votes
    cluster.deliver(1, 2)
    cluster.links.queues[2, 1].extend(list(cluster.links.queues[2, 1]))
    cluster.deliver(2, 1)
    return ["elected by two of five"] if cluster.leads(1) else []


def t3g_lonely_voter_unseats() -> Wrong:
    """Disconnect one voter from the leader only, and report a violation if the term increases."""
    cluster = elected()
    term = cluster.nodes[1].status().term
    cluster.cut(1, 3)
    cluster.run(20.0)
    burnt = max(cluster.nodes[voter].status().term for voter in cluster.voters) - term
    return [f"{burnt} terms burnt"] if burnt else []


def t3h_two_leaders_for_long() -> Wrong:
    """Isolate the leader, and report a violation if it does not step down within 1.2 seconds."""
    cluster = elected()
    cluster.isolate(1)
    seconds = 0.0
    while cluster.leads(1) and seconds < 40.0:
        cluster.run(0.02)
        seconds += 0.02
    return [f"a leader of nobody for {seconds:.2f} s"] if seconds > 1.2 else []


def t4_acknowledgment_of_an_old_term() -> Wrong:
    """Deliver acknowledgments from an earlier term, and report a violation if they count for newer entries."""
    cluster = elected(size=5)
    for voter in (3, 4, 5):
        cluster.cut(1, voter)
    for i in range(5):
        cluster.propose(1, f"old{i}")
    cluster.tick(1)
    cluster.deliver(1, 2)
    held = list(cluster.links.queues[2, 1])
    cluster.links.clear(1, 2)
    assert held and cluster.elect(3, among=[2, 4, 5])
    for voter in (3, 4, 5):
        cluster.join(1, voter)
    cluster.settle(6, 3)
    cluster.kill(3)
    cluster.links.clear(1, 2)
    assert cluster.elect(1, among=[4, 5])
    for i in range(5):
        cluster.propose(1, f"new{i}")
    cluster.nodes[1].tick()
    cluster.links.clear(1, 2)
    for frame in held:
        cluster.nodes[1].on_message(2, frame)
    believed = core_of(cluster.nodes[1]).match_index[2]
    end = cluster.nodes[2].status().last_log_index
    return [f"matches up to {believed} of {end}"] if believed > end else []


def t5_damaged_snapshot_acknowledged() -> Wrong:
    """Send a follower a corrupt snapshot, and report a violation if the follower acknowledges it."""
    cluster = elected(trailing_entries=0)
    cluster.isolate(1)
    for i in range(40):
        cluster.propose(1, f"diverging{i}")
    cluster.nodes[1].tick()
    assert cluster.elect(2, among=[3])
    for i in range(10):
        cluster.propose(2, f"ok{i}")
    cluster.settle(6, 2, 3)
    cluster.nodes[2].snapshot_soon()
    cluster.settle(3, 2, 3)
    cluster.kill(3)
    cluster.join(1, 2)
    outcomes = cluster.propose(2, "important")
    with patch("quorumlog.raft.engine.follower.parse_snapshot", side_effect=ValueError("damaged on the way")):
        for _ in range(8):
            cluster.nodes[2].tick()
            cluster.deliver(2, 1)
            cluster.deliver(1, 2)
    is_confirmed = core_of(cluster.nodes[2]).match_index[1] > 2 or outcomes
    return ["a follower confirmed a snapshot it does not have"] if is_confirmed else []


def t6_diverged_tail_never_converges() -> Wrong:
    """Reconnect a follower with a long diverged tail, and report a violation if it does not catch up.

    Many frames are in flight, and the rejection of each one names a different index.
    """
    cluster = elected(append_batch_bytes=100, command_bytes_max=60)
    cluster.isolate(1)
    for i in range(30):
        cluster.propose(1, f"diverging{i}" + "." * 40)
    cluster.nodes[1].tick()
    assert cluster.elect(2, among=[3])
    for i in range(60):
        cluster.propose(2, f"ok{i}" + "." * 40)
    cluster.settle(10, 2, 3)
    cluster.kill(2)
    cluster.start(2)
    cluster.cut(1, 2)
    assert cluster.elect(3, among=[2])  # a new leader begins behind its own end, far from where the two logs part
    cluster.settle(2, 2, 3)
    cluster.join(1, 3)
    for _ in range(100):
        cluster.tick(3, 2, 1, seconds=0.02)
        cluster.deliver_all()
    return [] if cluster.items(1) == cluster.items(2) else ["still diverged after 100 exchanges"]


def s2_promise_before_sync() -> Wrong:
    """Commit a command, and report each follower that acknowledged it without an fsync."""
    cluster = elected()
    outcomes = cluster.propose(1, "promised")
    cluster.tick(1)
    for voter in (2, 3):
        cluster.deliver(1, voter)
        cluster.deliver(voter, 1)
    cluster.tick(1)
    assert outcomes == [COMMITTED]
    lost = [voter for voter in (2, 3) if cluster.stores[voter].unsynced_count() or _journal_is_dirty(cluster, voter)]
    return [f"voter {voter} promised what it may lose" for voter in lost]


def _journal_is_dirty(cluster: RaftCluster, voter: int) -> bool:
    return bool(journal_of(cluster.nodes[voter])._batch)


def s8_callback_raises() -> Wrong:
    """Propose a command whose callback raises, and report a violation if the command is applied more than once."""
    cluster = elected()

    def raising(outcome: ProposeOutcome, index: int) -> None:
        raise RuntimeError("a bug in a callback")

    cluster.nodes[1].propose(b"once", raising)
    try:
        cluster.settle(4)
    except RuntimeError:
        cluster.settle(4)
    return [] if cluster.items(1) == ["once"] else cluster.items(1)


def s9_prefix_without_snapshot() -> Wrong:
    """Cut a voter's power after it has trimmed its log, and report a violation if it loses state."""
    cluster = elected(trailing_entries=0)
    for i in range(5):
        cluster.propose(1, f"a{i}")
    cluster.settle(4)
    cluster.nodes[2].snapshot_soon()
    cluster.settle(2)
    assert cluster.nodes[2].status().first_log_index > 1
    cluster.kill(2, power=True)
    cluster.start(2)
    cluster.settle(6)
    return [] if cluster.items(2) == cluster.items(1) else cluster.items(2)


def s11_stale_read() -> Wrong:
    """Request a read barrier on a leader that was replaced unnoticed, and report a violation unless it fails."""
    cluster = elected()
    cluster.isolate(1)
    assert cluster.elect(2, among=[3], after_s=0.6)
    outcomes = cluster.propose(2, "newer")
    for _ in range(4):
        cluster.tick(2, 3, seconds=0.02)
        cluster.deliver_all()
    assert outcomes == [COMMITTED] and cluster.leads(1)
    answers: list[bool] = []
    cluster.nodes[1].read_barrier(answers.append)
    cluster.nodes[1].tick()
    cluster.run(2.0)
    return [] if answers == [False] else [f"answered {answers}"]


def s12_commit_index_from_disk() -> Wrong:
    """Restart the leader after a power cut, and report a violation if it trusts its old commit index."""
    cluster = elected()
    cluster.propose(1, "a")
    cluster.settle(4)
    commit = cluster.nodes[1].status().commit_index
    cluster.kill(1, power=True)
    restarted = cluster.start(1).status().commit_index
    return [f"starts at {restarted} of {commit}"] if restarted > 1 else []


SCHEDULES: list[tuple[Schedule, str]] = [
    (t1_late_frame_truncates, "g4"),
    (t2_snapshot_frame_commits, "g5"),
    (t3e_vote_counted_twice, "g3"),
    (t3g_lonely_voter_unseats, "s10"),
    (t3h_two_leaders_for_long, "s10c"),
    (t4_acknowledgment_of_an_old_term, "g2"),
    (t5_damaged_snapshot_acknowledged, "g5"),
    (t6_diverged_tail_never_converges, "g6"),
    (s2_promise_before_sync, "s2"),
    (s8_callback_raises, "s8"),
    (s9_prefix_without_snapshot, "s9"),
    (s11_stale_read, "s11"),
    (s12_commit_index_from_disk, "s12"),
]
by_name = pytest.mark.parametrize(("schedule", "guard"), SCHEDULES, ids=[schedule.__name__ for schedule, _ in SCHEDULES])


@by_name
def test_a_schedule_is_harmless_with_all_guards(schedule: Schedule, guard: str) -> None:
    """With all guards enabled, no scripted Raft scenario causes a violation."""
    assert schedule() == []


@pytest.mark.planted
@by_name
def test_a_schedule_fails_without_its_guard(schedule: Schedule, guard: str) -> None:
    """With its guard disabled, each scripted Raft scenario causes a violation or raises Fatal."""
    try:
        with unguarded(guard):
            wrong = schedule()
    except Fatal:
        return
    assert wrong


class RaisingMachine(ListMachine):
    def apply(self, index: int, term: int, command: bytes) -> None:
        raise ArithmeticError("a bug in the state machine")


@pytest.mark.parametrize(("off", "error"), [((), Fatal), pytest.param(("s8",), ArithmeticError, marks=pytest.mark.planted)])
def test_a_state_machine_that_raises_stops_the_process(off: tuple[str, ...], error: type[BaseException]) -> None:
    """An exception from the state machine is Fatal, so that the entry is not retried for ever."""
    cluster = RaftCluster(1)
    cluster.make_machine = lambda voter: RaisingMachine()
    cluster.start_all()
    cluster.run(0.2)
    cluster.propose(1, "a")
    with unguarded(*off):
        for _ in range(2):
            with pytest.raises(error):
                cluster.run(0.2)
