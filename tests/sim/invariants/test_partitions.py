"""Tests that the simulator's partition invariants accept correct behaviour and report each violation by name."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

import pytest

from quorumlog.metadata.image import NO_LEADER
from quorumlog.partitions.partition import PartitionSettings
from quorumlog.partitions.repair.health import DamageKind
from quorumlog.partitions.results import Damage
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.records.rewriting import filler
from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import TINY, TP, batch_of, changed, joined

from .sight import Violation
from .stage import KEY, ReplicaSetHarness, image_of


def expect_violation(name: str, scene: ReplicaSetHarness, act: Callable[[], object] | None = None) -> str:
    """Assert that `act`, or by default the next check, violates the invariant `name`, and return the message."""
    with pytest.raises(Violation) as caught:
        (act or scene.look)()
    assert caught.value.name == name, caught.value
    return caught.value.message


def test_a_healthy_partition_violates_no_invariant() -> None:
    """Commits, a crash, an election and a restart cause no violation, and the checker sees every commit."""
    scene = ReplicaSetHarness()
    for text in "abc":
        scene.commit(text)
        scene.look()
    scene.crash(1)
    scene.decide(leader=2, leader_epoch=2, isr=(2, 3))
    scene.learn(2, 3)
    scene.look()
    scene.fetch(3, 2)
    scene.acknowledge(3, 2)
    scene.produce(2, "d", followers=(3,))
    scene.look()
    scene.start(1)
    scene.learn(1)
    scene.fetch(1, 2)
    scene.hosts[1].flush(scene.partitions[1])
    scene.acknowledge(1, 2)
    scene.decide(isr=(1, 2, 3))
    scene.partitions[2].replica.isr_proposed((1, 2, 3), 0.0)
    scene.look()
    scene.learn()
    scene.finish()
    assert scene.watch.model.ledgers[KEY].end == 4
    assert scene.watch.excuses == []


def test_checking_invariants_has_no_side_effects() -> None:
    """Checking the invariants changes neither the disk counters nor the positions of the replicas."""
    scene = ReplicaSetHarness()
    scene.commit()
    before = [(disk.read_bytes, disk.sync_count, disk.appended_bytes) for disk in scene.disks.values()]
    positions = [partition.follower.position() for partition in scene.partitions.values()]
    scene.look()
    scene.finish()
    assert [(disk.read_bytes, disk.sync_count, disk.appended_bytes) for disk in scene.disks.values()] == before
    assert [partition.follower.position() for partition in scene.partitions.values()] == positions


def test_the_model_reports_only_changed_replicas() -> None:
    """The model reports no changes for an unchanged cluster, which keeps the frequent checks cheap."""
    scene = ReplicaSetHarness()
    scene.commit()
    scene.look()
    assert scene.watch.model.look(scene.sight()) is None
    scene.produce()
    news = scene.watch.model.look(scene.sight())
    assert news is not None
    assert [copy.node_id for copy in news.copies] == [1]


# --- leaders


def test_two_leaders_in_one_epoch_are_a_violation() -> None:
    """A second node that acts as the leader in the same epoch violates `one-leader-an-epoch`."""
    scene = ReplicaSetHarness()
    scene.partitions[2].replica.lead(leader_epoch=1, replicas=(1, 2, 3), isr=(1, 2, 3), now=0.0)
    scene.partitions[2].status.role = scene.partitions[1].role
    assert "node 1 (process 1)" in expect_violation("one-leader-an-epoch", scene)


def test_leading_the_same_epoch_after_a_restart_is_a_violation() -> None:
    """A restarted node that resumes leading in its old epoch violates `one-leader-an-epoch`."""
    scene = ReplicaSetHarness()
    scene.crash(1)
    scene.start(1)
    scene.learn(1)
    assert "node 1 (process 2)" in expect_violation("one-leader-an-epoch", scene)


def test_a_new_leader_without_a_committed_record() -> None:
    """Electing a replica that lacks a committed record violates `leader-is-complete`."""
    scene = ReplicaSetHarness()
    scene.decide(isr=(1, 2))
    scene.learn()
    scene.produce(1, "a", followers=(2,))
    scene.look()
    scene.decide(leader=3, leader_epoch=2, isr=(3,))
    scene.learn(3)
    assert "up to 0 of 1" in expect_violation("leader-is-complete", scene)


def test_a_leader_that_was_replaced_may_lack_records() -> None:
    """No invariant fails when a deposed leader lacks the records that its successor has committed."""
    scene = ReplicaSetHarness()
    scene.decide(leader=2, leader_epoch=2, isr=(2, 3))
    scene.learn(2, 3)
    scene.fetch(3, 2)
    scene.acknowledge(3, 2)
    scene.produce(2, "a", followers=(3,))
    scene.look()
    assert scene.watch.model.ledgers[KEY].end == 1


def test_a_falling_high_watermark_is_a_violation() -> None:
    """A leader that lowers its high watermark violates `high-watermark-rises`."""
    scene = ReplicaSetHarness()
    scene.commit()
    scene.look()
    scene.partitions[1].replica.high_watermark = 0
    expect_violation("high-watermark-rises", scene)


def test_a_high_watermark_beyond_what_the_leader_has_flushed() -> None:
    """A leader that commits a record before it has synced it violates `high-watermark-rises`."""
    scene = ReplicaSetHarness()
    inspect_and_append(scene.partitions[1], batch_of([b"a"]), acks=1, now=0.0, wall_ms=1000)
    scene.partitions[1].replica.high_watermark = 1
    expect_violation("high-watermark-rises", scene)


def test_a_log_that_starts_beyond_what_is_committed() -> None:
    """Deleting uncommitted records from the start of a log violates `high-watermark-rises`."""
    scene = ReplicaSetHarness()
    scene.produce(1)
    scene.partitions[1].log.raise_start(1)
    expect_violation("high-watermark-rises", scene)


def test_records_deleted_below_the_high_watermark_are_allowed() -> None:
    """Deleting committed records causes no violation, even after a failover and a restart."""
    scene = ReplicaSetHarness()
    for text in ("a" * 400, "b" * 400, "c" * 400, "d" * 400):
        scene.commit(text)
    scene.look()
    scene.partitions[1].appender.delete_records(3)
    scene.look()
    scene.crash(1)
    scene.decide(leader=2, leader_epoch=2)
    scene.start(1)
    scene.learn()
    scene.look()
    assert scene.partitions[1].log_start_offset == 3
    scene.finish()


def test_batches_deleted_right_after_their_commit_count_as_committed() -> None:
    """The checker counts batches that are committed and deleted between two checks, as after a node's pause."""
    scene = ReplicaSetHarness()
    scene.produce(1, "a" * 900)
    scene.produce(1, "b" * 900)
    scene.look()
    for follower in (2, 3):
        scene.fetch(follower)
        scene.hosts[follower].flush(scene.partitions[follower])
        scene.acknowledge(follower)
    scene.produce(1, "c" * 900)
    scene.partitions[1].appender.delete_records(2)
    scene.look()
    assert scene.partitions[1].log.segments[0].base_offset == 2
    assert scene.watch.model.ledgers[KEY].end == 2
    for follower in (2, 3):
        scene.fetch(follower)
        scene.hosts[follower].flush(scene.partitions[follower])
        scene.acknowledge(follower)
    scene.look()
    assert scene.watch.model.ledgers[KEY].end == 3
    scene.finish()


# --- logs


def test_a_follower_with_other_content_below_its_high_watermark() -> None:
    """A follower with a different record below its high watermark violates `committed-stays`."""
    scene = ReplicaSetHarness()
    scene.produce(1, "a")
    twin = ReplicaSetHarness()
    twin.produce(1, "b")
    data = twin.partitions[1].reader.read(0, max_bytes=1000, up_to_end=True).buffers[0]
    scene.decide(isr=(1, 3))
    scene.learn()
    scene.partitions[2].follower.apply(1, data, high_watermark=0, log_start_offset=0, wall_ms=1000)
    scene.fetch(3)
    scene.hosts[3].flush(scene.partitions[3])
    scene.acknowledge(3)
    scene.look()  # it is out of sync, and claims nothing
    scene.partitions[2].replica.high_watermark = 1
    expect_violation("committed-stays", scene)


@pytest.mark.parametrize("log_start", [0, 1])
def test_an_empty_batch_may_replace_only_records_below_the_log_start(log_start) -> None:
    """A repair fills a corrupt range of deleted records with an empty batch. Above the log start, that is a loss."""
    scene = ReplicaSetHarness()
    scene.decide(isr=(1, 3))
    scene.learn()
    for text in "ab":
        scene.produce(1, text, followers=(3,))
    scene.look()
    second = joined(scene.partitions[1].reader.read(1, max_bytes=1000).buffers)
    follower = scene.partitions[2].follower
    scene.partitions[1].leader.on_position(2, follower.position(), 0.0)
    follower.apply(1, bytes(filler(0, 1, 1)) + second, high_watermark=2, log_start_offset=log_start, wall_ms=1000)
    scene.hosts[2].flush(scene.partitions[2])
    scene.partitions[2].replica.high_watermark = 2
    if log_start == 0:
        expect_violation("committed-stays", scene)
    else:
        scene.finish()


def test_truncating_a_committed_record_is_a_violation() -> None:
    """A follower that truncates its log below its high watermark violates `committed-stays`."""
    scene = ReplicaSetHarness()
    scene.commit()
    scene.fetch(2)
    scene.look()
    scene.decide(isr=(1, 3))
    scene.partitions[2].log.truncate(0)
    assert "its log ends at 0" in expect_violation("committed-stays", scene)


def test_corruption_is_a_violation_unless_it_was_injected() -> None:
    """A corrupt batch on disk is a violation, unless the simulator has injected the corruption."""
    for is_injected in (False, True):
        scene = ReplicaSetHarness()
        scene.commit()
        scene.look()
        path = scene.partitions[3].log.active.path
        scene.hosts[3].disk.corrupt(path, 65)
        if is_injected:
            scene.watch.on_rot(3, path)
            scene.finish()
        else:
            assert "CRC" in expect_violation("stored-is-sound", scene, scene.finish)


def test_committed_records_are_not_taken_from_a_corrupt_batch() -> None:
    """If a leader's batch is corrupted before its commit, the checker takes the records from a follower."""
    scene = ReplicaSetHarness(config=replace(TINY, quorumlog_dedup_window_ms=1000))
    scene.produce(1)
    scene.fetch(2)
    scene.fetch(3)
    scene.look()
    path = scene.partitions[1].log.active.path
    scene.watch.on_rot(1, path)
    scene.hosts[1].disk.corrupt(path, 67)
    for follower in (2, 3):
        scene.hosts[follower].flush(scene.partitions[follower])
        scene.acknowledge(follower)
    assert scene.partitions[1].high_watermark == 1
    scene.look()
    assert scene.watch.model.ledgers[KEY].end == 0
    scene.partitions[2].replica.high_watermark = 1
    scene.look()
    assert scene.watch.model.ledgers[KEY].end == 1


def test_a_corrupt_base_offset_is_not_mistaken_for_a_gap() -> None:
    """The checker recognizes a corrupted base offset as damage, even in a log that allows offset gaps."""
    scene = ReplicaSetHarness()
    scene.partitions[1].log.allow_gaps()
    scene.look()
    scene.commit()
    path = scene.partitions[1].log.active.path
    scene.watch.on_rot(1, path)
    scene.hosts[1].disk._files[path].live[4] ^= 1
    scene.look()
    assert "the log ends at 1" in str(scene.watch.model.copies[KEY][1].fault)


def test_lost_synced_bytes_are_a_violation_unless_injected() -> None:
    """An in-sync replica that has lost synced bytes is a violation, unless the simulator damaged its disk."""
    for is_injected in (False, True):
        scene = ReplicaSetHarness()
        scene.commit("a" * 100)
        scene.commit("b" * 100)
        scene.look()
        path = scene.partitions[3].log.active.path
        scene.crash(3, power=False)
        content = scene.disks[3]._files[path]
        del content.live[100:]
        if is_injected:
            scene.watch.on_rot(3, path)
        scene.start(3)
        assert scene.partitions[3].damage is not None
        if is_injected:
            scene.look()
        else:
            expect_violation("in-sync-is-complete", scene)


def test_a_replica_that_declares_itself_damaged() -> None:
    """A replica that reports damage although its disk is intact violates `damage-has-a-cause`."""
    scene = ReplicaSetHarness()
    scene.commit()
    scene.look()
    scene.partitions[3].status.damage = Damage(0, "the leader ends below the high watermark")
    expect_violation("damage-has-a-cause", scene)


def crashed_with_damage(*, damaged: list[int], torn_at: int, followers: tuple[int, ...] = (), is_injected: bool = True):
    """Commit offsets 0 to 2, damage some of them on node 1, and let that node lead again with the log below `torn_at`.

    Only `followers` have copies of offsets 1 and 2.
    """
    scene = ReplicaSetHarness()
    scene.commit("a")
    scene.decide(isr=(1, *followers))
    scene.learn()
    for text in "bc":
        scene.produce(1, text, followers=followers)
    scene.decide(isr=(1,))
    scene.look()
    segment = scene.partitions[1].log.active
    if is_injected:
        scene.watch.on_rot(1, segment.path)
    for offset in damaged:
        scene.disks[1].corrupt(segment.path, (offset + 1) * segment.size // 3 - 1)
    scene.crash(1)
    scene.start(1)
    scene.partitions[1].status.damage = Damage(torn_at, "the CRC is another", DamageKind.TORN_TAIL)
    scene.decide(leader=1, leader_epoch=2)
    scene.learn(1)
    assert scene.partitions[1].log_end_offset == torn_at
    return scene


@pytest.mark.parametrize("damaged", [[2], [1, 2]])
def test_batches_whose_only_copy_is_damaged_may_be_lost(damaged):
    scene = crashed_with_damage(damaged=damaged, torn_at=damaged[0])
    scene.look()
    assert scene.watch.model.ledgers[KEY].lost_ranges == [range(damaged[0], 3)]
    assert scene.watch.model.allowances.counts()["no-valid-copy"] == len(damaged)


@pytest.mark.parametrize(
    "loss",
    [
        pytest.param({"damaged": [2], "torn_at": 1}, id="an earlier batch"),
        pytest.param({"damaged": [1], "torn_at": 1}, id="a later batch"),
        pytest.param({"damaged": [2], "torn_at": 2, "followers": (2,)}, id="a batch with another copy"),
        pytest.param({"damaged": [2], "torn_at": 2, "is_injected": False}, id="without a fault"),
    ],
)
def test_a_loss_outside_the_damaged_range_is_a_violation(loss):
    expect_violation("leader-is-complete", crashed_with_damage(**loss))


def test_a_partition_is_still_checked_after_it_has_lost_a_damaged_batch():
    scene = crashed_with_damage(damaged=[2], torn_at=2)
    scene.produce(1, "d")
    scene.look()
    assert scene.watch.model.ledgers[KEY].end == 3
    scene.partitions[1].log.truncate(2)
    expect_violation("committed-stays", scene)


def test_committed_sequences_must_be_contiguous() -> None:
    """Consecutive producer sequences pass, but a gap, a duplicate or an older producer epoch is a violation."""
    scene = ReplicaSetHarness()
    for sequence, epoch, producer in ((0, 0, 5), (1, 0, 5), (0, 0, 6), (0, 1, 5)):
        scene.commit(producer_id=producer, base_sequence=sequence, producer_epoch=epoch)
        scene.look()
    for sequence, epoch in ((2, 1), (0, 1), (2, 0)):
        broken = ReplicaSetHarness()
        for at, of in ((0, 0), (0, 1)):
            broken.commit(producer_id=5, base_sequence=at, producer_epoch=of)
        broken.look()
        for partition in broken.partitions.values():
            # The bug: the producer is forgotten far too early, and of one that was forgotten anything is taken.
            partition.log.producers.expire(1 << 50)
        broken.commit(producer_id=5, base_sequence=sequence, producer_epoch=epoch)
        expect_violation("sequences-go-on", broken)


def test_a_producer_may_start_after_the_batches_that_it_gave_up() -> None:
    """A producer's first committed sequence may be above 0 only if it has given up all earlier batches."""
    for given_up, is_fine in (((range(2), range(2, 3)), True), ((range(2),), False), ((range(1, 3),), False), ((), False)):
        scene = ReplicaSetHarness()
        for sequences in given_up:
            scene.watch.on_given_up("orders", 0, 5, sequences)
        scene.watch.on_given_up("orders", 0, 6, range(3))
        scene.watch.on_given_up("orders", 1, 5, range(3))
        for _ in range(2):  # it is sent back once
            with suppress(ClusterError):
                scene.commit(producer_id=5, base_sequence=3)
        if is_fine:
            scene.look()
        else:
            assert "has sequence 3" in expect_violation("sequences-go-on", scene)


def test_a_wrong_max_timestamp_is_a_violation() -> None:
    """A committed batch whose maximum timestamp is below that of its first record is a violation."""
    scene = ReplicaSetHarness()
    batch = changed(batch_of([b"a"]), max_timestamp=-1)
    inspect_and_append(scene.partitions[1], batch, acks=1, now=0.0, wall_ms=1000, by_coordinator=True)
    scene.commit("b")
    assert "the greatest timestamp is -1" in expect_violation("headers-tell-the-time", scene)


# --- ISRs


def test_an_in_sync_member_without_a_committed_record() -> None:
    """Committing a record that an ISR member has not received violates `in-sync-is-complete`."""
    scene = ReplicaSetHarness()
    scene.produce(1, "a", followers=(2,))
    scene.partitions[1].leader.on_position(3, scene.partitions[3].follower.position(), 0.0)
    scene.partitions[1].leader.on_acknowledged(3, 1, 1, 0.0)
    assert "node 3" in expect_violation("in-sync-is-complete", scene)


def test_an_in_sync_member_that_has_not_synced() -> None:
    """A follower that acknowledges a record before its fsync violates `in-sync-is-complete`."""
    scene = ReplicaSetHarness()
    scene.produce(1, "a", followers=(2,))
    scene.fetch(3)
    scene.partitions[1].leader.on_acknowledged(3, 1, 1, 0.0)
    assert "on its disk up to 0" in expect_violation("in-sync-is-complete", scene)


def test_unsynced_commits_are_allowed_without_fsync() -> None:
    """With `flush.policy=os`, unsynced records may be committed, and a power cut may lose them."""
    scene = ReplicaSetHarness(settings=PartitionSettings(fsync=False))
    scene.produce(1, "a")
    for follower in (2, 3):
        scene.fetch(follower)
        scene.acknowledge(follower)
    scene.look()
    assert scene.watch.model.ledgers[KEY].end == 1
    scene.crash(3, power=True)
    assert scene.watch.excuses == [], "the other replicas must keep the record"
    scene.start(3)
    scene.learn(3)
    scene.look()
    assert scene.watch.model.allowances.counts() == {"unsynced-commits": 1}
    for node_id in (1, 2):
        scene.crash(node_id, power=True)
    assert len(scene.watch.excuses) == 1


def test_an_excuse_ends_when_every_replica_has_all_records_again():
    scene = ReplicaSetHarness(settings=PartitionSettings(fsync=False))
    scene.commit()
    scene.look()
    for node_id in (1, 2, 3):
        scene.crash(node_id, power=True)
    assert len(scene.watch.excuses) == 1
    for node_id in (1, 2, 3):
        scene.start(node_id)
    scene.decide(leader_epoch=2)
    scene.learn()
    scene.look()
    assert (scene.watch.excuses, len(scene.watch.model.excused)) == ([], 1)
    scene.partitions[3].status.damage = Damage(0, "the leader ends below the high watermark")
    expect_violation("damage-has-a-cause", scene)


@pytest.mark.parametrize("is_repaired", [True, False])
def test_a_replica_counts_as_rotten_until_its_files_are_sound_and_it_is_in_sync(is_repaired):
    scene = ReplicaSetHarness()
    scene.commit()
    scene.look()
    path = scene.partitions[3].log.active.path
    scene.watch.on_rot(3, path)
    scene.disks[3]._files[path].live[-1] ^= 1
    scene.decide(isr=(1, 2))
    scene.learn()
    scene.look()
    if is_repaired:
        scene.disks[3]._files[path].live[-1] ^= 1
    assert scene.watch.model.is_rotten(3, KEY)
    scene.decide(isr=(1, 2, 3))
    scene.learn()
    scene.look()
    assert scene.watch.model.is_rotten(3, KEY) is not is_repaired


def test_the_disk_of_a_crashed_isr_member_must_be_complete() -> None:
    """Adding a crashed node to the ISR is a violation if its disk lacks a committed record."""
    scene = ReplicaSetHarness()
    scene.commit()
    scene.look()
    scene.crash(3)
    scene.look()
    scene.decide(elr=(), isr=(1, 2))
    scene.learn(1, 2)
    scene.produce(1, "b", followers=(2,))
    scene.look()  # it has left the set
    scene.decide(isr=(1, 2, 3))
    scene.partitions[1].replica.isr_proposed((1, 2, 3), 0.0)
    expect_violation("in-sync-is-complete", scene)


def test_an_eligible_member_must_be_complete() -> None:
    """An ELR member that lacks a committed record violates `in-sync-is-complete`, as an ISR member does."""
    scene = ReplicaSetHarness()
    scene.decide(isr=(1, 2))
    scene.learn()
    scene.produce(1, "a", followers=(2,))
    scene.look()
    scene.decide(isr=(1, 2), elr=(3,))
    expect_violation("in-sync-is-complete", scene)


def test_an_empty_disk_in_the_isr_is_a_violation_after_registration() -> None:
    """A node with a replaced, empty disk may be in the ISR only until it has registered that disk."""
    scene = ReplicaSetHarness()
    scene.commit()
    scene.look()
    scene.wipe(3)
    scene.look()
    scene.decide(leader=2, leader_epoch=2)
    scene.look()
    scene.storage[3] = 33
    scene.decide(isr=(1, 2))
    scene.look()
    scene.decide(isr=(1, 2, 3))
    scene.learn(1, 2)
    assert "without a log" in expect_violation("in-sync-is-complete", scene)


def test_all_complete_replicas_lose_their_disks() -> None:
    """If all complete replicas lose their disks, the checker permits data loss and records the reason."""
    scene = ReplicaSetHarness()
    scene.decide(isr=(1,))
    scene.learn()
    scene.commit()
    scene.look()
    scene.wipe(1)
    scene.storage[1] = 11
    scene.decide(isr=(), leader=NO_LEADER, leader_epoch=2)
    scene.learn(2, 3)
    scene.look()
    scene.decide(isr=(3,), leader=3, leader_epoch=3)
    scene.learn(2, 3)
    scene.look()
    assert scene.watch.excuses == ["orders-0: all complete replicas, [1], lost a disk"]


@pytest.mark.parametrize(("allowed", "asked"), [(True, False), (False, True), (False, False)])
def test_an_unclean_election_must_be_enabled_or_requested(allowed: bool, asked: bool) -> None:
    """An incomplete leader is a violation, unless the topic allows unclean elections or an operator requested one."""
    scene = ReplicaSetHarness()
    scene.unclean = allowed
    scene.decide(isr=(1, 2))
    scene.learn()
    scene.produce(1, "a", followers=(2,))
    scene.look()
    if asked:
        scene.watch.on_unclean_election(TP.topic)
    scene.decide(leader=3, leader_epoch=2, isr=(3,))
    scene.learn()
    if allowed or asked:
        scene.look()
        assert scene.watch.excuses == ["orders-0: node 3 was elected uncleanly in epoch 2"]
    else:
        expect_violation("leader-is-complete", scene)


@pytest.mark.parametrize("changes", [{"isr": (2, 3)}, {"isr": ()}, {"isr": (1, 4)}, {"isr": (1, 2), "elr": (2,)}])
def test_an_invalid_isr_is_a_violation(changes: dict[str, tuple[int, ...]]) -> None:
    """An ISR is invalid if it lacks the leader, is empty, contains a non-replica, or overlaps the ELR."""
    scene = ReplicaSetHarness()
    scene.decide(**changes)
    expect_violation("in-sync-is-valid", scene)


def test_a_leader_that_ignores_an_isr_member_is_a_violation() -> None:
    """A leader that forgets an ISR expansion that the controller has accepted violates `leader-counts-all`."""
    scene = ReplicaSetHarness()
    scene.decide(isr=(1, 2))
    scene.learn()
    scene.look()
    scene.partitions[1].replica.isr_proposed((1, 2, 3), 0.0)
    scene.decide(isr=(1, 2, 3))
    scene.look()
    scene.partitions[1].replica._forget_proposals()
    assert "counts [1, 2]" in expect_violation("leader-counts-all", scene)


# --- acknowledgments and deleted topics


def test_an_acknowledged_offset_must_be_committed() -> None:
    """An acknowledged offset that is not committed at the next check is a violation."""
    scene = ReplicaSetHarness()
    scene.commit()
    scene.watch.on_acknowledged("orders", 0, 0)
    scene.look()
    scene.watch.on_acknowledged("orders", 0, 1)
    assert "offset 1" in expect_violation("acknowledged-is-committed", scene)


def test_a_leader_that_dies_right_after_it_committed() -> None:
    """The checker sees a commit that a leader makes just before it crashes, so the acknowledgment is valid."""
    scene = ReplicaSetHarness()
    scene.look()
    scene.commit()
    scene.crash(1)
    scene.watch.on_acknowledged("orders", 0, 0)
    scene.look()
    assert scene.watch.model.ledgers[KEY].end == 1


def test_a_deleted_topic_is_not_checked() -> None:
    """The invariants ignore leftover replicas and late acknowledgments of a deleted topic."""
    scene = ReplicaSetHarness()
    scene.commit()
    scene.look()
    scene.index += 1
    scene.show(image_of(scene.index, storage=scene.storage))
    scene.look()
    scene.partitions[1].replica.high_watermark = 0
    scene.watch.on_acknowledged("orders", 0, 7)
    scene.look()
    scene.finish()
    assert scene.watch.model.states == {}


def test_replicas_that_lack_records_at_the_end() -> None:
    """The final check fails if a running replica lacks a committed record."""
    scene = ReplicaSetHarness()
    scene.decide(isr=(1, 2))
    scene.learn()
    scene.produce(1, "a", followers=(2,))
    scene.look()
    assert "node 3" in expect_violation("committed-stays", scene, scene.finish)
