"""Tests that the Raft invariants pass through crashes and elections, and fail if a bug is planted."""

from collections.abc import Callable
from typing import Any

import pytest

from quorumlog.raft.errors import Fatal
from quorumlog.raft.journal import Entry
from quorumlog.raft.pysyncobj_core import AT_ONCE, Core
from tests.raft.cluster import core_of, journal_of
from tests.sim.mutants import find

from .sight import Violation
from .stage import WatchedVoters


def expect_violation(name: str, act: Callable[[], object]) -> str:
    with pytest.raises(Violation) as caught:
        act()
    assert caught.value.name == name, caught.value
    return caught.value.message


def voters_with_leader(**options: Any) -> WatchedVoters:
    """Return three voters that have elected voter 1 and committed a few entries."""
    voters = WatchedVoters(**options)
    voters.start_all()
    assert voters.elect(1, (2, 3))
    voters.propose(1, "a")
    voters.propose(1, "b")
    voters.settle()
    return voters


@pytest.mark.parametrize("seed", range(2))
def test_voters_that_crash_and_come_back(seed: int) -> None:
    """Crashes, power cuts, snapshots and log trimming violate no Raft invariant."""
    voters = voters_with_leader(seed=seed, snapshot_every_entries=5, trailing_entries=2)
    for round_number in range(12):
        victim = voters.rng.choice(voters.voters)
        voters.kill(victim, power=voters.rng.random() < 0.5)
        voters.run(3.0)
        for leader in voters.leaders():
            voters.propose(leader, f"{round_number}")
        voters.run(0.2)
        voters.start(victim)
        voters.run(0.5)
    voters.shown.finish()
    assert all(len(voters.items(voter)) >= 12 for voter in voters.voters)


def fake_leadership(core: Core, monkeypatch: pytest.MonkeyPatch) -> None:
    leads: Callable[[Core], bool] = vars(Core)["is_leader"].fget
    monkeypatch.setattr(Core, "is_leader", property(lambda one: one is core or leads(one)))


def test_two_leaders_in_one_term(monkeypatch: pytest.MonkeyPatch) -> None:
    """A second Raft leader in the same term violates `one-raft-leader-a-term`."""
    voters = voters_with_leader()
    fake_leadership(core_of(voters.nodes[2]), monkeypatch)
    assert "leads in term" in expect_violation("one-raft-leader-a-term", voters.shown.look)


def test_conflicting_committed_entries_are_a_violation() -> None:
    """A voter that commits a different entry at an already committed index violates `committed-entries-stay`."""
    voters = voters_with_leader()
    voters.cut(1, 3)
    voters.propose(1, "c")
    voters.settle(3, 1, 2)
    journal = journal_of(voters.nodes[3])
    last = journal.last
    journal._entries.append(Entry(b"\x00other", last.index + 1, last.term))
    core_of(voters.nodes[3]).commit_index = last.index + 1
    assert "that was committed" in expect_violation("committed-entries-stay", voters.shown.look)


def test_a_commit_index_that_falls() -> None:
    """A voter that lowers its commit index violates `committed-entries-stay`."""
    voters = voters_with_leader()
    core_of(voters.nodes[2]).commit_index -= 1
    core_of(voters.nodes[2]).applied_index -= 1
    assert "back to" in expect_violation("committed-entries-stay", voters.shown.look)


def test_a_leader_without_a_committed_entry(monkeypatch: pytest.MonkeyPatch) -> None:
    """A new Raft leader that lacks a committed entry violates `committed-entries-stay`."""
    voters = voters_with_leader()
    voters.cut(1, 3)
    voters.propose(1, "c")
    voters.settle(3, 1, 2)
    core = core_of(voters.nodes[3])
    core.adopt_term(core.term + 1)
    fake_leadership(core, monkeypatch)
    assert "without the committed entry" in expect_violation("committed-entries-stay", voters.shown.look)


@pytest.mark.planted
def test_losing_raft_state_in_a_power_cut_is_a_violation() -> None:
    """The invariants detect a voter that skips its fsync and loses its term, vote or entries in a power cut."""

    def until_found() -> None:
        for seed in range(10):
            voters = voters_with_leader(seed=seed)
            voters.kill(2, power=True)
            voters.start(2)

    with find("raft-skips-the-sync").planted():
        expect_violation("raft-promises-survive", until_found)


def test_a_term_whose_write_failed_may_be_lost() -> None:
    """A voter that stops after a failed write may restart without the term that it could not persist."""
    voters = voters_with_leader()
    voters.stores[2].fail_next("write")
    core_of(voters.nodes[2]).schedule_election(AT_ONCE)
    with pytest.raises(Fatal):
        voters.elect(2, (3,), after_s=5.0)
    voters.shown.look()
    voters.kill(2)
    voters.start(2)
    assert core_of(voters.nodes[2]).term < 3


@pytest.mark.parametrize("keeps_quorum", [False, True])
def test_a_voter_with_a_replaced_disk_may_lose_its_raft_state(keeps_quorum: bool) -> None:
    """A voter may lose its Raft state with a replaced disk, unless that state was declared to be carried over."""
    voters = voters_with_leader()
    voters.kill(2)
    voters.shown.watch.on_wipe(2, keeps_quorum=keeps_quorum)
    voters.replace_disk(2, "new")
    if keeps_quorum:
        expect_violation("raft-promises-survive", lambda: voters.start(2))
    else:
        voters.start(2)
        voters.run(1.0)
        assert core_of(voters.nodes[2]).term == core_of(voters.nodes[1]).term
