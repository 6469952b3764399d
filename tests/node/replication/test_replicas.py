"""Tests of how a node opens, repairs and deletes its replicas when the cluster image changes."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from uuid import UUID

from quorumlog.host.ports import WriteBatch
from quorumlog.metadata.image import Image, Topic
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.repair.stray_names import parse_reasons
from quorumlog.node.replication.replicas import Replicas
from quorumlog.partitions.keys import Keys, stored_partitions
from quorumlog.partitions.partition import ReplicaRole
from quorumlog.partitions.repair.health import Event, Health, Step
from quorumlog.partitions.results import Damage
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.node.replication.single_node import BEFORE, NOW, TOPIC_ID, TP, image_of, make_replicas, set_strays_aside
from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import batch_of


def test_a_restarted_node_does_not_resume_the_leadership_of_its_old_process() -> None:
    """A restarted node ignores replayed metadata that names its previous process as the leader.

    Leading in the same epoch without that process's unsynced records would give followers two different records at one offset.
    """

    async def run() -> None:
        replicas = make_replicas()
        replicas.on_image(Image("c"), image_of(BEFORE, leader=1, leader_epoch=5), None)
        assert TP not in replicas.partitions
        replicas.on_image(Image("c"), image_of(NOW, leader=1, leader_epoch=6), ())
        partition = replicas.partitions[TP]
        assert (partition.role, partition.leader_epoch) == (ReplicaRole.LEADER, 6)
        await replicas.close()

    asyncio.run(run())


def test_a_damaged_replica_is_not_truncated_while_it_is_eligible_to_lead() -> None:
    """A damaged replica in the ELR is not truncated, because its election would then lose committed records."""

    async def run() -> None:
        replicas = make_replicas()
        replicas.on_image(Image("c"), image_of(NOW, leader=2, leader_epoch=6, isr=(2,), elr=(1,)), None)
        partition = replicas.partitions[TP]
        partition.status.note_damage(Damage(0, "rotten"))
        replicas.on_image(Image("c"), image_of(NOW, leader=2, leader_epoch=7, isr=(2,), elr=(1,)), None)
        partition.status.on_event(Event.COPIES_SECURED)
        assert (partition.follower.repair(), partition.status.health) == (False, Health.UNREPORTED)
        replicas.on_image(Image("c"), image_of(NOW, leader=2, leader_epoch=8, isr=(2,)), None)
        partition.status.on_event(Event.COPIES_SECURED)
        replicas.on_image(Image("c"), image_of(NOW, leader=2, leader_epoch=9, isr=(2,)), None)
        assert not partition.follower.repair(), "only the leader of another epoch has checked its log"
        partition.status.on_event(Event.COPIES_SECURED)
        assert partition.follower.repair(), "the leader counts it no more"
        assert partition.damage is None
        await replicas.close()

    asyncio.run(run())


def test_a_damaged_replica_outside_the_isr_is_repaired_at_once() -> None:
    """A damaged replica that is already outside the ISR is repaired without waiting for a metadata change."""

    async def run() -> None:
        replicas = make_replicas()
        replicas.on_image(Image("c"), image_of(NOW, leader=2, leader_epoch=6, isr=(2,)), None)
        partition = replicas.partitions[TP]
        partition.status.note_damage(Damage(0, "rotten"))
        assert (partition.follower.repair(), partition.status.repair_step) == (False, Step.SECURE_LOG_END)
        partition.status.on_event(Event.COPIES_SECURED)
        assert partition.follower.repair()
        assert partition.damage is None
        await replicas.close()

    asyncio.run(run())


def test_logs_of_unassigned_partitions_are_moved_to_the_stray_directory() -> None:
    """The log of a topic that was deleted while the node was down is moved to `stray/` once the image is current."""

    async def run() -> None:
        replicas = make_replicas()
        replicas.on_image(Image("c"), image_of(NOW, leader=1, leader_epoch=6), None)
        inspect_and_append(replicas.partitions[TP], batch_of([b"a"]), acks=1, now=0.0, wall_ms=1000)
        disk = replicas._disk
        stray = f"gone-0-{UUID(int=99).hex}"
        disk.make_directory(f"logs/{stray}")
        disk.write_atomic(f"logs/{stray}/00000000000000000000.log", b"x")
        checkpoint = Keys(UUID(int=99), 0).checkpoint
        known = WriteBatch()
        known.put(checkpoint, b"old")
        known.put(Keys(UUID(int=99), 1).checkpoint, b"of a log without files")
        replicas._store.write(known)
        await set_strays_aside(replicas)
        assert disk.list("logs") == [f"orders-0-{TOPIC_ID.hex}"]
        assert disk.list("stray") == [stray, "reasons.json"]
        assert parse_reasons(disk.read_file("stray/reasons.json"))[stray]["reason"] == "the topic was deleted"
        assert replicas._store.get(checkpoint) is None, "a replica that comes back begins anew, and is not taken for damaged"
        assert list(stored_partitions(replicas._store)) == [(TOPIC_ID, 0)]
        await replicas.close()

    asyncio.run(run())


class HeldWorker:
    """A worker that runs each job only after the test releases the `may_go_on` semaphore."""

    def __init__(self) -> None:
        self.may_go_on = asyncio.Semaphore(0)

    async def run[T](self, work: Callable[[], T]) -> T:
        await self.may_go_on.acquire()
        return work()

    def close(self) -> None:
        """Do nothing, because this worker has no resources to release."""


async def append_and_sync(replicas: Replicas) -> None:
    """Append one record, and let its fsync begin unless another fsync is running."""
    partition = replicas.partitions[TP]
    appended = inspect_and_append(partition, batch_of([b"a"]), acks=1, now=0.0, wall_ms=0)
    replicas.effects.perform(partition, [appended])
    await asyncio.sleep(0)


def test_a_partition_deleted_during_its_fsync_is_not_synced_again() -> None:
    """A partition that is written and then deleted during an fsync gets no further flush round.

    That round would still be running when the files are deleted.
    """

    async def run() -> None:
        worker, fatal = HeldWorker(), list[BaseException]()
        replicas, image = make_replicas(worker, fatal), image_of(NOW, leader=1, leader_epoch=6)
        replicas.on_image(Image("c"), image, ())
        for _ in range(2):
            await append_and_sync(replicas)
        replicas.on_image(image, replace(image, index=7, topics=PersistentMap(), topic_names=PersistentMap()), None)
        worker.may_go_on.release()
        for _ in range(10):
            await asyncio.sleep(0)
        assert (fatal, replicas._disk.list("logs"), worker.may_go_on.locked()) == ([], [], True)
        assert replicas.effects.flusher.rounds == 1
        await replicas.close()

    asyncio.run(run())


def test_a_log_that_is_being_deleted_is_not_set_aside() -> None:
    """The log of a deleted topic is not moved to `stray/` while a running fsync still needs its files."""

    async def run() -> None:
        worker, fatal = HeldWorker(), list[BaseException]()
        replicas, image = make_replicas(worker, fatal), image_of(NOW, leader=1, leader_epoch=6)
        replicas.on_image(Image("c"), image, ())
        await append_and_sync(replicas)
        replicas.on_image(image, replace(image, index=7, topics=PersistentMap(), topic_names=PersistentMap()), None)
        await set_strays_aside(replicas)
        assert replicas._disk.list("logs") == [f"orders-0-{TOPIC_ID.hex}"]
        worker.may_go_on.release()
        for _ in range(10):
            await asyncio.sleep(0)
        assert (fatal, replicas._disk.list("logs"), replicas._disk.list("stray")) == ([], [], [])
        await replicas.close()

    asyncio.run(run())


def moved_away(image: Image) -> Image:
    """Return a copy of `image` in which node 2 is the partition's only replica."""
    state = replace(image.topics["orders"].partitions[0], replicas=(2,), isr=(2,), leader=2, leader_epoch=7, partition_epoch=7)
    return replace(image, index=7, topics=PersistentMap({"orders": Topic("orders", TOPIC_ID, PersistentMap({0: state}))}))


def moved_back(image: Image) -> Image:
    """Return a copy of `image` in which node 1 is a replica again, as a follower of node 2."""
    state = replace(image.topics["orders"].partitions[0], replicas=(2, 1), partition_epoch=8)
    return replace(image, index=8, topics=PersistentMap({"orders": Topic("orders", TOPIC_ID, PersistentMap({0: state}))}))


def test_a_replica_that_is_moved_away_and_back_starts_empty() -> None:
    """A replica that is moved away and back during an fsync is reopened empty after its old files are deleted.

    If it were opened earlier, the deletion would remove its new files. The reopening needs no further image.
    """

    async def run() -> None:
        worker, fatal = HeldWorker(), list[BaseException]()
        replicas, image = make_replicas(worker, fatal), image_of(NOW, leader=1, leader_epoch=6)
        replicas.on_image(Image("c"), image, ())
        await append_and_sync(replicas)
        waiting = replicas.committed.wait_for(TP, 1)
        away = moved_away(image)
        replicas.on_image(image, away, None)
        replicas.on_image(away, moved_back(away), None)
        assert replicas.partitions == {}
        error = waiting.exception()
        assert isinstance(error, ClusterError) and error.code is ErrorCode.not_leader_or_follower
        worker.may_go_on.release()
        for _ in range(10):
            await asyncio.sleep(0)
        anew = replicas.partitions[TP]
        assert (anew.role, anew.leader_id, anew.log_end_offset, fatal) == (ReplicaRole.FOLLOWER, 2, 0, [])
        assert replicas._disk.list("logs") == []
        worker.may_go_on.release()  # what the store has of the new log is synced as well
        await replicas.close()

    asyncio.run(run())


def test_pending_commits_survive_a_new_epoch_of_the_same_leader() -> None:
    """A pending write is still committed if the removal of a follower starts a new epoch with the same leader."""

    async def run() -> None:
        replicas = make_replicas()
        image = image_of(NOW, leader=1, leader_epoch=6, isr=(1, 2))
        replicas.on_image(Image("c"), image, ())
        appended = inspect_and_append(replicas.partitions[TP], batch_of([b"a"]), acks=-1, now=0.0, wall_ms=0)
        replicas.effects.perform(replicas.partitions[TP], [appended])
        waiting = replicas.committed.wait_for(TP, 1)
        replicas.on_image(image, image_of(NOW, leader=1, leader_epoch=7), None)
        await waiting
        await replicas.close()

    asyncio.run(run())
