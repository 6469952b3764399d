"""Tests of adding, removing and readdressing Raft voters, one at a time, while the quorum runs."""

from typing import Any

import pytest

from quorumlog.raft.ports import AddVoter, ChangeOutcome, RemoveVoter, UpdateVoter, VoterChange
from quorumlog.raft.voter_configuration import VoterConfiguration, encode_admitted, parse_admitted, time_of
from tests.raft.cluster import RaftCluster, core_of, journal_of


def begun(size: int, learners: int, **options: Any) -> tuple[RaftCluster, int]:
    """Start a Raft cluster, commit five commands, and return the cluster and its leader."""
    cluster = RaftCluster(size, learners=learners, **options).start_all()
    cluster.run(2.0)
    (leader,) = cluster.leaders()
    for number in range(5):
        cluster.propose(leader, f"v{number}")
    cluster.run(0.5)
    return cluster, leader


def done(cluster: RaftCluster, change: VoterChange) -> None:
    """Request the voter change at the leader, and assert that it is committed."""
    (leader,) = cluster.leaders()
    outcomes = cluster.change(leader, change)
    cluster.run(1.0)
    assert [outcome for outcome, _ in outcomes] == [ChangeOutcome.COMMITTED], outcomes


def reason(cluster: RaftCluster, change: VoterChange, expected: ChangeOutcome) -> str:
    """Request a voter change, assert that it fails with the expected outcome, and return the leader's reason."""
    (leader,) = cluster.leaders()
    outcomes = cluster.change(leader, change, timeout_s=0.5)
    cluster.run(1.0)
    ((outcome, sentence),) = outcomes
    assert outcome is expected, sentence
    return sentence


def commits(cluster: RaftCluster, item: str) -> bool:
    leaders = cluster.leaders()
    outcomes = [cluster.propose(leader, item) for leader in leaders]
    cluster.run(0.5)
    return any(result.name == "COMMITTED" for outcome in outcomes for result in outcome)


def voters(cluster: RaftCluster) -> list[tuple[int, ...]]:
    """Return the voter ids that each running node reports."""
    return [cluster.nodes[node].status().voters for node in cluster.running()]


def test_a_quorum_grows_from_one_to_three_to_five_and_back() -> None:
    """A quorum grows from one to five voters and back, and a majority of the current voters can commit."""
    cluster, _ = begun(1, learners=4)
    assert voters(cluster) == [(1,)] * 5
    assert [cluster.items(node) for node in (1, 5)] == [[f"v{number}" for number in range(5)]] * 2, "learners copy the log"
    for added in (2, 3, 4, 5):
        done(cluster, AddVoter(added))
    assert voters(cluster) == [(1, 2, 3, 4, 5)] * 5
    for stopped in (1, 2):
        cluster.kill(stopped)
    cluster.run(3.0)
    assert commits(cluster, "three of five")
    for stopped in (1, 2):
        cluster.start(stopped)
    cluster.run(1.0)
    for removed in (5, 4, 3, 2):
        done(cluster, RemoveVoter(removed))
    assert voters(cluster) == [(1,)] * 5
    assert cluster.leaders() == [1]
    for stopped in (2, 3, 4, 5):
        cluster.kill(stopped)
    assert commits(cluster, "one of one")


def test_a_single_voter_that_was_left_leads_after_a_restart() -> None:
    """The last remaining voter leads alone after a restart, although its disk was formatted for three voters."""
    cluster, _ = begun(3, learners=0)
    while len(cluster.nodes[1].status().voters) > 1:
        done(cluster, RemoveVoter(cluster.nodes[1].status().voters[-1]))
    for node in cluster.running():
        cluster.kill(node)
    cluster.start(1)
    cluster.run(0.5)
    assert commits(cluster, "alone")


def test_a_dead_voter_is_replaced() -> None:
    cluster, leader = begun(3, learners=1)
    dead, living = sorted({1, 2, 3} - {leader})
    cluster.kill(dead)
    cluster.run(2.0)
    done(cluster, AddVoter(4, "s4"))
    done(cluster, RemoveVoter(dead))
    cluster.kill(living)
    cluster.run(3.0)
    assert commits(cluster, "by the leader and the new voter")


def test_a_leader_that_is_removed_hands_over() -> None:
    """A leader that removes itself commits the change without counting itself, and then transfers leadership at once."""
    cluster, leader = begun(3, learners=0)
    term = cluster.nodes[leader].status().term
    others = sorted({1, 2, 3} - {leader})
    outcomes = cluster.change(leader, RemoveVoter(leader))
    cluster.tick(seconds=0.02)
    for answering in (others, others[:1], others[:1]):  # the removal is appended after new answers of both
        for other in answering:
            cluster.deliver(leader, other)
            cluster.deliver(other, leader)
        cluster.tick(leader, seconds=0.02)
    assert leader not in cluster.nodes[leader].status().voters
    assert not outcomes, "the leader and one other are no majority of the other two"
    cluster.run(0.4)
    assert [outcome for outcome, _ in outcomes] == [ChangeOutcome.COMMITTED]
    (successor,) = cluster.leaders()
    assert successor in others
    assert cluster.nodes[successor].status().term == term + 1
    assert commits(cluster, "after")
    assert cluster.items(leader)[-1] == "after", "the node goes on as a learner"


def test_a_voter_that_was_removed_while_it_was_down_disrupts_nothing() -> None:
    """A removed voter whose log still lists it cannot start a new term while the other voters have a leader."""
    cluster, leader = begun(3, learners=0)
    removed = max({1, 2, 3} - {leader})
    cluster.kill(removed)
    cluster.run(2.0)
    done(cluster, RemoveVoter(removed))
    status = cluster.nodes[leader].status()
    cluster.start(removed)
    cluster.cut(leader, removed)
    cluster.run(5.0)
    assert (cluster.leaders(), cluster.nodes[leader].status().term) == ([leader], status.term)
    cluster.join(leader, removed)
    cluster.run(1.0)
    assert cluster.nodes[removed].status().voters == status.voters


def test_a_learner_counts_only_when_it_has_the_log() -> None:
    """Adding a voter waits until the learner has caught up, or times out with the reason."""
    cluster, leader = begun(1, learners=2, trailing_entries=0)
    cluster.kill(2)
    cluster.cut(1, 3)
    cluster.run(2.0)
    assert "node 2 does not copy the metadata log" in reason(cluster, AddVoter(2), ChangeOutcome.TIMED_OUT)
    for number in range(20):
        cluster.propose(leader, f"w{number}")
    cluster.join(1, 3)
    outcomes = cluster.change(leader, AddVoter(3))
    cluster.tick(seconds=0.02)
    assert voters(cluster)[0] == (1,)
    assert not outcomes
    cluster.run(1.0)
    assert voters(cluster) == [(1, 3)] * 2
    assert cluster.items(3)[-1] == "w19"


def test_what_would_stop_the_quorum_or_makes_no_sense_is_refused() -> None:
    cluster, leader = begun(3, learners=1)
    down, up = sorted({1, 2, 3} - {leader})
    assert "is a voter already" in reason(cluster, AddVoter(up), ChangeOutcome.IS_VOTER)
    assert "is no voter" in reason(cluster, RemoveVoter(4), ChangeOutcome.NO_VOTER)
    assert f"has the storage id s{up}, not other" in reason(cluster, RemoveVoter(up, "other"), ChangeOutcome.NO_VOTER)
    assert "has the storage id s4, not other" in reason(cluster, AddVoter(4, "other"), ChangeOutcome.REFUSED)
    assert cluster.change(up, RemoveVoter(down))[0][0] is ChangeOutcome.NOT_LEADER
    cluster.kill(down)
    cluster.run(2.0)
    assert "1 of 2 voters would be up" in reason(cluster, RemoveVoter(up), ChangeOutcome.REFUSED)
    assert voters(cluster) == [(1, 2, 3)] * 3
    alone, _ = begun(1, learners=0)
    assert "the only voter" in reason(alone, RemoveVoter(1), ChangeOutcome.REFUSED)


def test_a_new_leader_does_not_take_the_dead_one_for_live() -> None:
    """A new leader refuses to remove a live voter if the remaining majority would need the dead former leader."""
    cluster, leader = begun(3, learners=0)
    cluster.kill(leader, process_gone=True)
    while not cluster.leaders():
        cluster.run(0.02)
    (successor,) = cluster.leaders()
    (third,) = {1, 2, 3} - {leader, successor}
    while not cluster.nodes[successor].status().active:
        cluster.run(0.02)
    assert "1 of 2 voters would be up" in reason(cluster, RemoveVoter(third), ChangeOutcome.REFUSED)


def test_a_second_change_waits_for_the_first() -> None:
    """A voter change gets BUSY while another is pending, because majorities across two changes need not overlap."""
    cluster, leader = begun(3, learners=2)
    removed, remaining = sorted({1, 2, 3} - {leader})
    cluster.change(leader, RemoveVoter(removed))
    cluster.tick(leader)
    cluster.deliver(leader, remaining)
    cluster.tick(remaining, seconds=0.0)
    cluster.deliver(remaining, leader)
    cluster.tick(leader)  # appends the change
    cluster.isolate(leader)
    cluster.tick(leader)
    assert len(voters(cluster)[leader - 1]) == 2, "the new voters count at once"
    assert cluster.change(leader, AddVoter(4))[0][0] is ChangeOutcome.BUSY


def test_a_new_leader_changes_nothing_before_it_has_committed_an_entry_of_its_term() -> None:
    """A new leader refuses voter changes until it has committed an entry of its own term.

    Otherwise a change of the term before, which it does not know, could be committed as well (Ongaro, 2015).
    """
    cluster, leader = begun(3, learners=1)
    candidate = min({1, 2, 3} - {leader})
    cluster.kill(leader)
    assert cluster.elect(candidate, set(cluster.voters) - {candidate, leader})
    last_index = journal_of(cluster.nodes[candidate]).last.index
    assert core_of(cluster.nodes[candidate]).commit_index < last_index
    assert cluster.change(candidate, AddVoter(4))[0][0] is ChangeOutcome.NOT_LEADER


def test_a_disk_that_was_replaced_under_an_added_voter_comes_back() -> None:
    """An added voter with a replaced disk is readmitted, although that disk was formatted for the initial voter only."""
    cluster, _ = begun(1, learners=2)
    done(cluster, AddVoter(2))
    done(cluster, AddVoter(3))
    cluster.kill(3)
    cluster.replace_disk(3, "new")
    cluster.start(3)
    cluster.run(4.0)
    assert cluster.nodes[3].status().admitted == VoterConfiguration.of({1: "s1", 2: "s2", 3: "new"}, (1, 2, 3))
    assert cluster.nodes[3].status().unadmitted_reason is None


def test_the_first_voter_returns_with_an_empty_disk() -> None:
    """The initial single voter, back with an empty disk, joins the grown quorum instead of starting a new cluster."""
    cluster, _ = begun(1, learners=2)
    done(cluster, AddVoter(2))
    done(cluster, AddVoter(3))
    cluster.kill(1)
    cluster.run(3.0)
    cluster.replace_disk(1, "new")
    cluster.start(1)
    cluster.run(4.0)
    assert voters(cluster) == [(1, 2, 3)] * 3
    assert len(cluster.leaders()) == 1
    assert cluster.items(1) == [f"v{number}" for number in range(5)]


def test_a_voter_that_stays_alone_leads_at_once_and_adds_no_other():
    for stays_alone in (False, True):
        cluster = RaftCluster(1, strangers=True, stays_alone=stays_alone).start_all()
        cluster.run(0.2)
        assert bool(cluster.leaders()) == stays_alone
    assert "quorum_stays_alone" in reason(cluster, AddVoter(2), ChangeOutcome.REFUSED)


def test_a_learner_forgets_a_silent_leader() -> None:
    """An isolated learner forgets its leader, because it may have to search for a changed set of voters."""
    cluster, leader = begun(1, learners=1)
    assert cluster.nodes[2].status().leader == leader
    cluster.isolate(2)
    cluster.run(3.0)
    assert cluster.nodes[2].status().leader is None
    cluster.join(1, 2)
    cluster.run(1.0)
    assert cluster.nodes[2].status().leader == leader


def addresses(cluster: RaftCluster) -> list[dict[int, str]]:
    """Return the voter addresses that the listener of each running node received last."""
    voter_events = [[event for event in cluster.listeners[node].events if event[0] == "voters"] for node in cluster.running()]
    return [dict(events[-1][2:]) if events else {} for events in voter_events]


def test_a_voter_changes_its_address() -> None:
    """A voter's new address reaches all nodes, survives restarts and snapshots, and is removed with the voter."""
    cluster, leader = begun(3, learners=1, trailing_entries=0)
    moved, away = sorted({1, 2, 3} - {leader})
    cluster.kill(away)
    cluster.run(2.0)
    done(cluster, UpdateVoter(moved, f"s{moved}", "new:1"))
    assert addresses(cluster) == [{moved: "new:1"}] * 3
    cluster.propose(leader, "more")
    cluster.run(0.5)
    for node in cluster.running():
        cluster.nodes[node].snapshot_soon()
    cluster.run(0.5)
    assert journal_of(cluster.nodes[leader]).first.index > journal_of(cluster.nodes[leader]).admitted_index - 1
    cluster.start(away)
    cluster.run(2.0)
    for node in cluster.running():
        cluster.kill(node)
    cluster.start_all()
    cluster.run(3.0)
    assert addresses(cluster) == [{moved: "new:1"}] * 4
    done(cluster, AddVoter(4, address="four:1"))
    assert addresses(cluster) == [{moved: "new:1", 4: "four:1"}] * 4
    (leader,) = cluster.leaders()
    done(cluster, RemoveVoter(moved))
    assert addresses(cluster) == [{4: "four:1"}] * 4


def test_an_address_changes_once_and_only_for_a_voter() -> None:
    cluster, leader = begun(3, learners=1)
    assert "is no voter" in reason(cluster, UpdateVoter(4, address="a:1"), ChangeOutcome.NO_VOTER)
    assert "has the storage id" in reason(cluster, UpdateVoter(1, "other", "a:1"), ChangeOutcome.NO_VOTER)
    done(cluster, UpdateVoter(1, address="a:1"))
    last_index = journal_of(cluster.nodes[leader]).last.index
    done(cluster, UpdateVoter(1, address="a:1"))
    assert journal_of(cluster.nodes[leader]).last.index == last_index, "there was nothing to write"


def test_an_address_that_the_log_cannot_contain_is_refused() -> None:
    """An overlong voter address is refused, because its log entry would stop every voter."""
    cluster, leader = begun(3, learners=1)
    long = "a." * 150 + ":1"
    assert "302 characters" in reason(cluster, UpdateVoter(leader, address=long), ChangeOutcome.REFUSED)
    assert "302 characters" in reason(cluster, AddVoter(4, address=long), ChangeOutcome.REFUSED)
    assert cluster.leaders() == [leader]


def test_an_address_that_was_never_committed_is_taken_back() -> None:
    """An address change applies when it is appended, and is reverted if the next leader lacks the entry."""
    cluster, leader = begun(3, learners=0)
    others = {1, 2, 3} - {leader}
    cluster.isolate(leader)
    cluster.change(leader, UpdateVoter(min(others), address="lost:1"))
    cluster.tick(leader, seconds=0.02)
    assert addresses(cluster)[leader - 1] == {min(others): "lost:1"}
    cluster.run(3.0)
    assert commits(cluster, "by the others")
    for other in others:
        cluster.join(leader, other)
    cluster.run(2.0)
    assert addresses(cluster) == [{}] * 3


def test_a_voter_configuration_survives_encoding_and_parsing() -> None:
    """A voter configuration survives encoding and parsing, including the format of version 0.1 without a voter set."""
    assert encode_admitted(VoterConfiguration.of({1: "a"})) == bytes.fromhex("0a05 0801 1201 61"), "as version 0.1 wrote it"
    old, new = VoterConfiguration.of({1: "a"}), VoterConfiguration.of({1: "a", 3: "c"}, (1, 2, 3))
    moved = new.with_address(3, "host:1")
    assert [parse_admitted(encode_admitted(one, time_ms=5)) for one in (old, new, moved)] == [old, new, moved]
    assert time_of(encode_admitted(moved, time_ms=5)) == 5
    with pytest.raises(ValueError, match="voter set"):
        parse_admitted(encode_admitted(VoterConfiguration.of({4: "d"}, (1, 2))))
    with pytest.raises(ValueError, match="addresses"):
        parse_admitted(encode_admitted(new.with_address(4, "host:1")))
