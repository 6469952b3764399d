"""Tests of the pysyncobj-based Raft core in isolation: its decisions, and the order of its callbacks."""

import random
from collections.abc import Iterator
from pathlib import Path

import pytest

import quorumlog.raft.pysyncobj_core
from quorumlog.host.ports import WriteBatch
from quorumlog.raft.config import QuorumConfig
from quorumlog.raft.journal import RaftJournal, begin_journal
from quorumlog.raft.messages import AppendOutcome, AppendReply, Message, RequestVote, TimeoutNow, Vote
from quorumlog.raft.ports import RaftRole
from quorumlog.raft.pysyncobj_core import AT_ONCE, Core
from quorumlog.raft.pysyncobj_guard import use_clock_and_rng
from tests.fakes.clock import SimClock
from tests.fakes.store import SimStore
from tests.support.sources import code_mentions


class Owner:
    """A fake Raft engine that records the callbacks and messages of the core."""

    def __init__(self, journal: RaftJournal) -> None:
        self._journal = journal
        self.calls: list[tuple[str, int]] = []  # each with the end of the log at that time
        self.sent: list[tuple[int, Message]] = []

    def _note(self, name: str) -> None:
        self.calls.append((name, self._journal.last.index))

    def send(self, peer: int, message: Message) -> bool:
        self.sent.append((peer, message))
        return True

    def may_campaign(self) -> bool:
        return True

    def on_elected(self) -> None:
        self._note("elected")

    def on_deposed(self) -> None:
        self._note("deposed")

    def replicate(self) -> None:
        self._note("replicate")

    def apply_committed(self) -> bool:
        return False

    def compact_log(self) -> None:
        pass


class RaftCoreHarness:
    """The Raft core of voter 1 of three, with a fake engine and a clock that the test advances."""

    def __init__(self) -> None:
        store, batch = SimStore(random.Random(1)), WriteBatch()
        begin_journal(batch)
        store.write(batch)
        self.clock, self.journal = SimClock(start_s=100.0), RaftJournal(store)
        self.owner = Owner(self.journal)
        self.core = Core(QuorumConfig(node_id=1, voters=(1, 2, 3)), self.journal, self.clock, self.owner)

    def elect(self) -> None:
        self.core.schedule_election(AT_ONCE)
        self.core.tick()
        self.core.on_vote(2)


@pytest.fixture
def stage() -> Iterator[RaftCoreHarness]:
    with use_clock_and_rng(SimClock(), random.Random(1)):
        stage = RaftCoreHarness()
    with use_clock_and_rng(stage.clock, random.Random(1)):
        yield stage


def test_a_majority_of_votes_elects(stage: RaftCoreHarness) -> None:
    """A candidate with a majority becomes leader, calls `on_elected`, and then appends and replicates its first entry."""
    stage.core.schedule_election(AT_ONCE)
    stage.core.tick()
    assert sorted(stage.owner.sent) == [(2, RequestVote(1, 0)), (3, RequestVote(1, 0))]
    assert (stage.core.role, stage.core.term, stage.core.leader) == (RaftRole.CANDIDATE, 1, None)
    stage.core.on_vote(3)
    assert (stage.core.role, stage.core.term, stage.core.leader) == (RaftRole.LEADER, 1, 1)
    assert stage.owner.calls == [("elected", 1), ("replicate", 2)]


def test_a_majority_of_acknowledgments_commits(stage: RaftCoreHarness) -> None:
    """The leader of three voters commits an entry once one follower has acknowledged it."""
    stage.elect()
    stage.core.tick()
    assert (stage.core.match_index, stage.core.commit_index) == ({2: 0, 3: 0}, 1)
    stage.core.on_append_reply(3, 3, matches=True)
    stage.core.tick()
    assert (stage.core.match_index, stage.core.next_index[3], stage.core.commit_index) == ({2: 0, 3: 2}, 3, 2)


def test_a_leader_that_no_majority_answers_is_deposed(stage: RaftCoreHarness) -> None:
    stage.elect()
    stage.clock.advance(5.0)
    stage.core.tick()
    assert (stage.core.role, stage.core.leader) == (RaftRole.FOLLOWER, None)
    assert stage.owner.calls[-1] == ("deposed", 2)


def test_a_voter_has_one_vote_in_a_term(stage: RaftCoreHarness) -> None:
    """A voter refuses a second candidate in the same term, and votes for that candidate in the next term."""
    for candidate, term in ((2, 1), (3, 1), (3, 2)):
        stage.core.on_vote_request(candidate, term, RequestVote(1, 0))
    assert stage.owner.sent == [(2, Vote()), (3, Vote())]
    assert (stage.journal.term, stage.journal.vote) == (2, 3)


def test_a_follower_acknowledges_what_it_appends(stage: RaftCoreHarness) -> None:
    """A follower acknowledges each append, and replaces conflicting entries after the previous index."""
    first = stage.journal.first
    for term in (1, 2):
        entries = [first._replace(index=2, term=term), first._replace(index=3, term=term)][: 3 - term]
        stage.core.on_append(2, term, 1, first, entries)
    assert [(entry.index, entry.term) for entry in stage.journal[:]] == [(1, 0), (2, 2)]
    matches = AppendOutcome.MATCHES
    assert stage.owner.sent == [(2, AppendReply(4, matches)), (2, AppendReply(3, matches))]


def test_leadership_goes_to_a_follower_with_the_whole_log(stage: RaftCoreHarness) -> None:
    stage.elect()
    stage.core.connected.add(2)
    assert not stage.core.transfer_leadership()
    stage.core.on_append_reply(2, 3, matches=True)
    assert stage.core.transfer_leadership()
    assert stage.owner.sent[-1] == (2, TimeoutNow())


def test_no_other_module_uses_the_private_names_of_the_library() -> None:
    """Only pysyncobj_core.py uses the private names of pysyncobj, so replacing the core changes one file."""
    core = Path(quorumlog.raft.pysyncobj_core.__file__)
    packages = [marker.parent for marker in core.parents[1].glob("*/py.typed")]
    assert core.parent in packages
    modules = [module for package in packages for module in package.rglob("*.py")]
    assert [module for module in modules if code_mentions(module, "_SyncObj__")] == [core]
