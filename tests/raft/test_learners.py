"""A voter is known by its id and its disk: with another disk it counts when the others have admitted it, not before."""

import copy

import pytest

from quorumlog.host.ports import WriteBatch
from quorumlog.raft.engine.learners import Learners
from quorumlog.raft.errors import DiskRolledBack, Fatal, StorageRefused
from quorumlog.raft.identity import allow_old_cluster
from quorumlog.raft.journal import ADMITTED, NO_OP, _entry_value, _parse_entry
from quorumlog.raft.recovery import admit_disks, stored_voter
from quorumlog.raft.voter_configuration import VoterConfiguration
from tests.raft.cluster import Cluster, journal_of
from tests.raft.lagging_voter import written_without


def storages(cluster: Cluster, voter: int) -> dict[int, str]:
    admitted = cluster.nodes[voter].status().admitted
    return {} if admitted is None else dict(admitted.voters)


def lack(cluster: Cluster, voter: int) -> str:
    return cluster.nodes[voter].status().unadmitted_reason or ""


def test_a_new_cluster_begins_when_all_voters_have_met() -> None:
    """Voters that were formatted one by one learn each other's disks from the first election, in which all of them take part."""
    cluster = Cluster(strangers=True)
    cluster.start(1)
    cluster.start(2)
    cluster.run(5.0)
    assert not cluster.leaders()
    assert "missing: 3" in lack(cluster, 1)
    cluster.start(3)
    cluster.run(2.0)
    (leader,) = cluster.leaders()
    assert [storages(cluster, voter) for voter in (1, 2, 3)] == [{1: "s1", 2: "s2", 3: "s3"}] * 3
    assert [lack(cluster, voter) for voter in (1, 2, 3)] == ["", "", ""]
    cluster.kill(leader)
    cluster.run(3.0)
    assert len(cluster.leaders()) == 1, "from now on a majority is enough"


def test_a_replaced_disk_elects_nobody_who_lacks_what_it_had() -> None:
    """Voter 3 was away when something was committed, voter 1 lost its disk: the two would be a majority that knows nothing of
    it.
    """
    cluster = written_without(3)
    cluster.replace_disk(1, "new")
    cluster.start(1)
    cluster.start(3)
    cluster.run(10.0)
    assert not cluster.leaders()
    assert "storage id new" in lack(cluster, 1)
    assert "start them" in lack(cluster, 1)
    cluster.start(2)
    cluster.run(10.0)
    assert len(cluster.leaders()) == 1
    assert [cluster.items(voter) for voter in (1, 2, 3)] == [["precious"]] * 3
    assert [storages(cluster, voter) for voter in (1, 2, 3)] == [{1: "new", 2: "s2", 3: "s3"}] * 3
    assert not lack(cluster, 1)


def test_two_replaced_disks_begin_no_new_cluster() -> None:
    """Two blank disks are a majority, and the third voter has all the data."""
    cluster = written_without(3, strangers=True)
    for voter in (1, 3):
        cluster.replace_disk(voter, f"new{voter}")
        cluster.start(voter)
    cluster.run(10.0)
    assert not cluster.leaders()
    cluster.start(2)
    cluster.run(10.0)
    assert not cluster.leaders()
    assert cluster.log_of(2)[-1][0] > 2
    assert "lost" in lack(cluster, 1)


def test_a_disk_replaced_under_a_living_leader_is_admitted_when_it_has_caught_up() -> None:
    """The remaining voters decide it; from then on the voter elects and commits as before."""
    cluster = Cluster().start_all()
    assert cluster.elect(2, [1, 3])
    cluster.settle()
    for number in range(5):
        cluster.propose(2, f"v{number}")
    cluster.settle()
    cluster.kill(1)
    cluster.replace_disk(1, "new")
    cluster.start(1)
    cluster.run(4.0)
    assert storages(cluster, 2) == {1: "new", 2: "s2", 3: "s3"}
    assert cluster.items(1) == cluster.items(2) == [f"v{number}" for number in range(5)]
    cluster.kill(3)
    outcome = cluster.propose(2, "after")
    cluster.run(1.0)
    assert [one.name for one in outcome] == ["COMMITTED"]


def test_a_learner_does_not_commit() -> None:
    """Voter 3 is away: what only the leader and a blank disk have is not committed."""
    cluster = Cluster().start_all()
    assert cluster.elect(2, [1, 3])
    cluster.settle()
    cluster.kill(1)
    cluster.kill(3)
    cluster.replace_disk(1, "new")
    cluster.start(1)
    outcome = cluster.propose(2, "lonely")
    cluster.run(0.5)
    assert not any(one.name == "COMMITTED" for one in outcome)
    cluster.run(5.0)
    assert not cluster.leaders()


def test_while_the_admitted_disk_lives_another_one_with_its_id_is_not_let_in() -> None:
    """Two nodes with one id are an operator's mistake; the one that the cluster knows goes on."""
    cluster = Cluster().start_all()
    assert cluster.elect(2, [1, 3])
    cluster.settle()
    learners = cluster.nodes[2]._engine._membership._learners
    for _ in range(50):
        cluster.run(0.1)
        learners.on_message(1, "other", journal_of(cluster.nodes[2]).last.index)
    assert storages(cluster, 2) == {1: "s1", 2: "s2", 3: "s3"}


def test_a_cluster_from_before_storage_ids_learns_them() -> None:
    """Its log names nobody. The first leader admits those that elected it, then the others; a blank disk has no vote there."""
    cluster = Cluster().start_all()
    assert cluster.elect(2, [1, 3])
    cluster.propose(2, "old")
    cluster.settle()
    for voter in (1, 2, 3):
        cluster.kill(voter)
        make_older(cluster, voter)
    cluster.replace_disk(3, "new")
    cluster.start(1)
    cluster.start(3)
    cluster.run(5.0)
    assert not cluster.leaders()
    cluster.start(2)
    cluster.run(10.0)
    assert [cluster.items(voter) for voter in (1, 2, 3)] == [["old"]] * 3
    assert storages(cluster, 3) == {1: "s1", 2: "s2", 3: "new"}


def test_a_disk_for_new_clusters_only_takes_no_place_in_an_old_one() -> None:
    """As a container's empty volume: somebody has to say that the loss is known."""
    cluster = Cluster(strangers=True).start_all()
    cluster.run(3.0)
    for voter in (1, 2, 3):
        assert not lack(cluster, voter)
    cluster.kill(1)
    cluster.replace_disk(1, "new", only_new_cluster=True)
    cluster.start(1)
    cluster.run(5.0)
    assert "formatted for a new cluster only" in lack(cluster, 1)
    assert storages(cluster, cluster.leaders()[0])[1] == "s1"
    cluster.kill(1)
    cluster.stores[1].reopen()
    allow_old_cluster(cluster.stores[1])
    cluster.start(1)
    cluster.run(5.0)
    assert not lack(cluster, 1)


def test_disks_for_new_clusters_only_begin_one() -> None:
    """The first start of containers."""
    cluster = Cluster(strangers=True)
    for voter in cluster.voters:
        cluster.replace_disk(voter, f"s{voter}", only_new_cluster=True)
    cluster.start_all().run(3.0)
    assert len(cluster.leaders()) == 1
    assert [lack(cluster, voter) for voter in cluster.voters] == ["", "", ""]


def test_an_operator_lets_new_disks_in_when_most_are_lost() -> None:
    """From the one that has kept its data. The quorum does not decide that by itself: it cannot know what is lost."""
    cluster = written_without(3)
    for voter in (1, 3):
        cluster.replace_disk(voter, f"new{voter}")
    cluster.stores[2].reopen()
    assert stored_voter(cluster.stores[2]).committed > 2
    with pytest.raises(StorageRefused, match="no voters"):
        admit_disks(cluster.stores[2], {7: "new7"})
    with pytest.raises(StorageRefused, match="empty disk itself"):
        cluster.stores[1].reopen()
        admit_disks(cluster.stores[1], {3: "new3"})
    admit_disks(cluster.stores[2], {1: "new1", 3: "new3"})
    cluster.start_all().run(5.0)
    assert cluster.leaders() == [2]
    assert [cluster.items(voter) for voter in cluster.voters] == [["precious"]] * 3
    assert [lack(cluster, voter) for voter in cluster.voters] == ["", "", ""]


def test_a_learner_is_admitted_only_when_it_has_caught_up() -> None:
    """First it is committed that the voter does not count. Its log must then reach the end that the leader's had at that time."""
    learners, everybody = Learners(), VoterConfiguration.of({1: "s1", 2: "s2", 3: "s3"})
    assert learners.on_message(1, "new", last_index=8)
    assert learners.next_change(everybody, (1, 2, 3), silent=set()) is None, "the disk that the cluster knows may still be there"
    without = learners.next_change(everybody, (1, 2, 3), silent={1})
    assert without == VoterConfiguration.of({2: "s2", 3: "s3"})
    learners.on_changed(everybody, without, last_index=9)
    for index in (1, 8):
        learners.on_match(1, index)
        assert learners.next_change(without, (1, 2, 3), silent={1}) is None
    learners.on_match(1, 9)
    assert learners.next_change(without, (1, 2, 3), silent={1}) == everybody.with_disk(1, "new")


def set_back(cluster: Cluster, voter: int, older: tuple[object, object]) -> None:
    """The copy of a disk takes the place of the disk."""
    cluster.kill(voter)
    cluster.stores[voter], cluster.disks[voter] = copy.deepcopy(older)  # type: ignore[assignment]
    cluster.start(voter)


@pytest.mark.parametrize("trailing_entries", [0, 1000])
def test_a_voter_that_is_set_back_counts_again_when_it_has_caught_up(trailing_entries: int) -> None:
    """The leader remembers what the voter had acknowledged; it comes back by the log, or by a snapshot where that is trimmed."""
    cluster = Cluster(trailing_entries=trailing_entries).start_all()
    assert cluster.elect(2, [1, 3])
    cluster.propose(2, "a")
    cluster.settle()
    older = copy.deepcopy((cluster.stores[1], cluster.disks[1]))
    cluster.propose(2, "b")
    cluster.settle()
    cluster.nodes[2].snapshot_soon()
    cluster.settle()
    set_back(cluster, 1, older)
    with pytest.raises(DiskRolledBack, match="lacks entries that it had acknowledged"):
        cluster.run(1.0)
    cluster.kill(1)
    cluster.start(1)
    changes = [storages(cluster, 2)]
    for _ in range(100):
        cluster.run(0.02)
        if changes[-1] != storages(cluster, 2):
            changes.append(storages(cluster, 2))
    assert [sorted(change) for change in changes] == [[2, 3], [1, 2, 3]]
    assert changes[-1][1] != "s1", "it counts as another disk, also for the partitions on it"
    assert cluster.leaders() == [2]
    assert cluster.items(1) == ["a", "b"]
    assert not lack(cluster, 1)


@pytest.mark.parametrize("arrive_first", range(5))
def test_a_voter_with_an_uncommitted_tail_is_not_taken_for_set_back(arrive_first: int) -> None:
    """It answers a conflict with the beginning of the term, which is before what it has acknowledged to the new leader. It still
    has all that, however many frames are lost after the first ones.
    """
    cluster = with_uncommitted_tail(leader=3, voter=1)
    cluster.join(1, 3)
    for lost in [0] * arrive_first + [1] * 20:
        for _ in range(lost):
            cluster.tick(3)
            cluster.cut(1, 3)
            cluster.join(1, 3)
        cluster.tick(3)
        cluster.deliver(3, 1)
        cluster.deliver(1, 3)
    assert storages(cluster, 3) == {1: "s1", 2: "s2", 3: "s3"}
    cluster.run(1.0)
    assert cluster.log_of(1) == cluster.log_of(3)


def with_uncommitted_tail(*, leader: int, voter: int) -> Cluster:
    """The leader does not know yet what is committed. The voter, which is cut off, led before; a part of its last term is in the
    leader's log, a long tail is not. The third voter is down.
    """
    (third,) = {1, 2, 3} - {leader, voter}
    cluster = Cluster(append_batch_bytes=100, command_bytes_max=60).start_all()
    assert cluster.elect(voter, [leader, third])
    cluster.settle()
    propose_many(cluster, voter, 7)
    cluster.deliver(voter, leader)
    cluster.deliver(voter, third)
    cluster.isolate(voter)
    propose_many(cluster, voter, 30)
    assert cluster.elect(third, [leader])
    propose_many(cluster, third, 20)
    cluster.settle(10, leader, third)
    for other in (leader, third):
        cluster.kill(other)
        cluster.start(other)
    assert cluster.elect(leader, [third])
    cluster.kill(third)
    return cluster


def propose_many(cluster: Cluster, voter: int, count: int) -> None:
    for number in range(count):
        cluster.propose(voter, f"{voter}-{number}" + "." * 40)
    cluster.nodes[voter].tick()


def test_a_vote_cast_on_an_older_copy_does_not_count() -> None:
    """Voter 3 was away when something was committed. But it knows that voter 1 had more once than it has now."""
    cluster = Cluster().start_all()
    assert cluster.elect(2, [1, 3])
    cluster.settle()
    older = copy.deepcopy((cluster.stores[1], cluster.disks[1]))
    cluster.propose(2, "seen by all")
    cluster.run(2.0)
    cluster.kill(3)
    cluster.propose(2, "precious")
    cluster.run(2.0)
    cluster.kill(1)
    cluster.kill(2)
    cluster.stores[1], cluster.disks[1] = older
    cluster.start(1)
    cluster.start(3)
    cluster.run(10.0)
    assert not cluster.leaders()
    cluster.start(2)
    with pytest.raises(DiskRolledBack):
        cluster.run(10.0)
    cluster.kill(1)
    cluster.start(1)
    cluster.run(10.0)
    assert [cluster.items(voter) for voter in cluster.voters] == [["seen by all", "precious"]] * 3


def test_a_voter_refuses_a_leader_that_lacks_what_was_committed() -> None:
    """An older copy and a voter that was away cannot know better. The one that has the entry keeps it and says what happened."""
    cluster = Cluster().start_all()
    assert cluster.elect(2, [1, 3])
    cluster.settle()
    older = copy.deepcopy((cluster.stores[1], cluster.disks[1]))
    cluster.kill(3)
    outcome = cluster.propose(2, "precious")
    cluster.run(2.0)
    assert [one.name for one in outcome] == ["COMMITTED"]
    cluster.kill(1)
    cluster.kill(2)
    cluster.stores[1], cluster.disks[1] = older
    cluster.start(1)
    cluster.start(3)
    cluster.run(5.0)
    (leader,) = cluster.leaders()
    cluster.propose(leader, "other")
    cluster.run(1.0)
    with pytest.raises(Fatal, match="most voters work on disks that were replaced or set back"):
        cluster.start(2)
        cluster.run(2.0)


def make_older(cluster: Cluster, voter: int) -> None:
    """As a version wrote it that knew nothing of storage ids in the log."""
    store = cluster.stores[voter]
    store.reopen()
    batch = WriteBatch()
    batch.delete(b"raft/admitted")
    for key, value in store.scan(b"raft/entry/", b"raft/entry0"):
        entry = _parse_entry(key, value)
        if entry.command[0] == ADMITTED:
            batch.put(key, _entry_value(entry._replace(command=bytes([NO_OP]))))
    store.write(batch)
    store.sync()
