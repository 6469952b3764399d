"""Each invariant of Raft: silent over crashes and elections of production voters, and named when a bug is planted."""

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


def fires(name: str, act: Callable[[], object]) -> str:
    with pytest.raises(Violation) as caught:
        act()
    assert caught.value.name == name, caught.value
    return caught.value.message


def led(**options: Any) -> WatchedVoters:
    """Three voters, led by the first, with a few entries committed."""
    voters = WatchedVoters(**options)
    voters.start_all()
    assert voters.elect(1, (2, 3))
    voters.propose(1, "a")
    voters.propose(1, "b")
    voters.settle()
    return voters


@pytest.mark.parametrize("seed", range(2))
def test_voters_that_crash_and_come_back(seed: int) -> None:
    """Leaders die, with power and without, snapshots are taken, logs are trimmed: nothing is broken."""
    voters = led(seed=seed, snapshot_every_entries=5, trailing_entries=2)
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


def make_believe_to_lead(core: Core, monkeypatch: pytest.MonkeyPatch) -> None:
    leads: Callable[[Core], bool] = vars(Core)["is_leader"].fget
    monkeypatch.setattr(Core, "is_leader", property(lambda one: one is core or leads(one)))


def test_two_leaders_in_one_term(monkeypatch: pytest.MonkeyPatch) -> None:
    """Another voter believes that it leads in the leader's term."""
    voters = led()
    make_believe_to_lead(core_of(voters.nodes[2]), monkeypatch)
    assert "leads in term" in fires("one-raft-leader-a-term", voters.shown.look)


def test_a_committed_entry_that_is_another_elsewhere() -> None:
    """One voter holds other content at a committed index, and commits it."""
    voters = led()
    voters.cut(1, 3)
    voters.propose(1, "c")
    voters.settle(3, 1, 2)
    journal = journal_of(voters.nodes[3])
    last = journal.last
    journal._entries.append(Entry(b"\x00other", last.index + 1, last.term))
    core_of(voters.nodes[3]).commit_index = last.index + 1
    assert "that was committed" in fires("committed-entries-stay", voters.shown.look)


def test_a_commit_index_that_falls() -> None:
    """A process takes back what it has committed."""
    voters = led()
    core_of(voters.nodes[2]).commit_index -= 1
    core_of(voters.nodes[2]).applied_index -= 1
    assert "back to" in fires("committed-entries-stay", voters.shown.look)


def test_a_leader_without_a_committed_entry(monkeypatch: pytest.MonkeyPatch) -> None:
    """A voter that missed an entry comes to lead."""
    voters = led()
    voters.cut(1, 3)
    voters.propose(1, "c")
    voters.settle(3, 1, 2)
    core = core_of(voters.nodes[3])
    core.adopt_term(core.term + 1)
    make_believe_to_lead(core, monkeypatch)
    assert "without the committed entry" in fires("committed-entries-stay", voters.shown.look)


def test_promises_that_a_power_cut_takes() -> None:
    """A voter comes back without its vote, its term or the end of its log."""

    def until_found() -> None:
        for seed in range(10):
            voters = led(seed=seed)
            voters.kill(2, power=True)
            voters.start(2)

    with find("raft-skips-the-sync").planted():
        fires("raft-promises-survive", until_found)


def test_what_a_failing_store_did_not_keep_was_no_promise() -> None:
    """The store refuses a write, and the voter stops with a term in memory that is not on its disk."""
    voters = led()
    voters.stores[2].fail_next("write")
    core_of(voters.nodes[2]).schedule_election(AT_ONCE)
    with pytest.raises(Fatal):
        voters.elect(2, (3,), after_s=5.0)
    voters.shown.look()
    voters.kill(2)
    voters.start(2)
    assert core_of(voters.nodes[2]).term < 3


@pytest.mark.parametrize("keeps_quorum", [False, True])
def test_a_replaced_disk_holds_no_promise(keeps_quorum: bool) -> None:
    """A voter whose disk was replaced has nothing to keep, unless the quorum's part of it was spared."""
    voters = led()
    voters.kill(2)
    voters.shown.watch.on_wipe(2, keeps_quorum=keeps_quorum)
    voters.replace_disk(2, "new")
    if keeps_quorum:
        fires("raft-promises-survive", lambda: voters.start(2))
    else:
        voters.start(2)
        voters.run(1.0)
        assert core_of(voters.nodes[2]).term == core_of(voters.nodes[1]).term
