"""Tests that large numbers of partitions are opened and deleted in chunks, with few fsyncs."""

import asyncio
import random
from collections.abc import Callable
from dataclasses import replace
from unittest.mock import AsyncMock, Mock, patch

import pytest

from quorumlog.host.pausable import run_to_end
from quorumlog.host.ports import PeerGone
from quorumlog.metadata.image import Image, Topic
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.metadata.records import PartitionRecord, RemoveTopic
from quorumlog.node.loop_budget import TURN_S
from quorumlog.node.repair.scrubber import Scrubber
from quorumlog.node.replication.follower_side import FollowerSide
from quorumlog.node.replication.replicas import STEPS_FOR_A_PARTITION, Replicas
from quorumlog.node.slices import PAUSE_S, SlicedWork, SliceLimit
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.keys import stored_partitions
from quorumlog.partitions.partition import PartitionSettings, ReplicaRole
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from tests.fakes.clock import SimClock
from tests.fakes.disk import SimDisk
from tests.fakes.store import SimStore
from tests.fakes.virtual_time import InlineWorker, LoopClock, run, turns
from tests.node.replication.single_node import NOW, TOPIC_ID, image_of, set_strays_aside
from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import batch_of
from tests.sorting import slow_except

AT_ONCE_MAX = PartitionSettings().opened_at_once_max
SETTLED_S = 1.0  # of virtual time
COUNT = 2 * AT_ONCE_MAX + 1
LAST = TopicPartition("orders", COUNT - 1)
ONE = image_of(NOW, leader=1, leader_epoch=6)
STATES = {number: replace(ONE.topics["orders"].partitions[0], partition=number) for number in range(COUNT)}
WITH_TOPIC = replace(ONE, topics=PersistentMap({"orders": Topic("orders", TOPIC_ID, PersistentMap(STATES))}))
WITHOUT = replace(ONE, topics=PersistentMap(), topic_names=PersistentMap())


class Machine:
    """A simulated disk and store on which a test starts, crashes and restarts a node's `Replicas`."""

    def __init__(self, seed: int = 1) -> None:
        rng = random.Random(seed)
        self.disk, self.store = SimDisk(rng), SimStore(rng)

    def start(self, image: Image, settings: PartitionSettings | None = None) -> Replicas:
        replicas = Replicas(
            node_id=1, disk=self.disk, store=self.store, clock=SimClock(), flush_worker=InlineWorker(),
            settings=settings or PartitionSettings(), broker_defaults={}, incarnation_id=NOW,
            tasks=Tasks(lambda error: pytest.fail(repr(error))),
        )  # fmt: skip
        replicas.on_image(Image("c"), image, None)
        return replicas

    def create(self) -> Replicas:
        replicas = self.start(WITHOUT)
        replicas.on_image(WITHOUT, WITH_TOPIC, tuple(map(PartitionRecord, STATES.values())))
        return replicas

    async def fill(self) -> Replicas:
        """Create the topic, and append one unsynced record to each partition."""
        replicas = self.create()
        await asyncio.sleep(SETTLED_S)
        for partition in replicas.by_id.values():
            inspect_and_append(partition, batch_of([b"a"]), acks=1, now=0.0, wall_ms=0)
        return replicas

    def crash(self, *, power: bool) -> None:
        self.disk.crash(power=power)
        self.store.crash(power=power)
        self.store.reopen()


def test_a_large_topic_opens_in_chunks_but_a_requested_partition_opens_at_once() -> None:
    async def main() -> None:
        replicas = Machine().create()
        await asyncio.sleep(0)
        assert (len(replicas.by_id), replicas.is_opening) == (AT_ONCE_MAX, True)
        last = replicas.get(LAST, WITH_TOPIC)
        assert last.role is ReplicaRole.LEADER
        await asyncio.sleep(SETTLED_S)
        assert (len(replicas.by_id), replicas.is_opening) == (COUNT, False)
        assert replicas.partitions[LAST] is last

    run(main())


def test_a_new_topic_takes_one_durable_write_and_no_reads() -> None:
    async def main() -> None:
        machine = Machine()
        with patch.object(machine, "store", wraps=machine.store) as store:
            replicas = machine.create()
            await asyncio.sleep(SETTLED_S)
            await replicas.close()
        assert [call[0] for call in store.method_calls] == ["write", "sync"]
        assert (len(list(stored_partitions(machine.store))), machine.disk.list("logs")) == (COUNT, [])

    run(main())


def test_empty_partitions_are_opened_again_without_a_write() -> None:
    async def main() -> None:
        machine = Machine()
        machine.create()
        await asyncio.sleep(SETTLED_S)
        machine.crash(power=True)
        with patch.object(machine.store, "write") as write:
            replicas = machine.start(WITH_TOPIC)
            await asyncio.sleep(SETTLED_S)
        assert (len(replicas.by_id), write.call_count) == (COUNT, 0)

    run(main())


@pytest.mark.parametrize("seed", slow_except([0], range(3)))
def test_logs_that_are_recovered_together_are_durable(seed: int) -> None:
    """Unsynced records that recovery counts as flushed after a process crash survive a later power cut."""

    async def main() -> None:
        machine = Machine(seed)
        await machine.fill()
        machine.crash(power=False)
        with patch.object(machine.store, "sync", wraps=machine.store.sync) as sync:
            replicas = machine.start(WITH_TOPIC)
            await asyncio.sleep(0)
        assert (len(replicas.by_id), sync.call_count) == (AT_ONCE_MAX, 1)
        assert {partition.flushed_offset for partition in replicas.by_id.values()} == {1}
        replicas._openings.waiting.clear()
        for partition in replicas.by_id.values():  # the flusher must not help
            replicas.effects.flusher.forget(partition)
        machine.crash(power=True)
        again = machine.start(WITH_TOPIC)
        await asyncio.sleep(SETTLED_S)
        assert {(again.by_id[key].log_end_offset, again.by_id[key].damage) for key in replicas.by_id} == {(1, None)}

    run(main())


def test_a_log_that_waits_for_its_recovery_is_not_served_and_is_no_stray() -> None:
    async def main() -> None:
        machine = Machine()
        await machine.fill()
        machine.crash(power=False)
        replicas = machine.start(WITH_TOPIC)
        with pytest.raises(ClusterError) as refused:
            replicas.get(LAST, WITH_TOPIC)
        assert refused.value.code is ErrorCode.not_leader_or_follower
        await set_strays_aside(replicas)
        await asyncio.sleep(SETTLED_S)
        assert [partition.log_end_offset for partition in replicas.by_id.values()] == [1] * COUNT

    run(main())


def test_a_check_that_was_requested_before_the_start_begins_when_the_logs_are_open() -> None:
    """A scrub requested before startup runs once the logs are open, even if periodic scrubbing is off."""

    async def main() -> None:
        machine = Machine()
        await machine.fill()
        machine.crash(power=False)
        replicas = machine.start(Image("c"))
        scrubber = Scrubber(replicas, LoopClock(), InlineWorker(), replicas._openings._tasks, interval_s=0, bytes_per_s=1e9)
        requested = replace(WITH_TOPIC, topic_configs=PersistentMap({"orders": PersistentMap({"quorumlog.scrub.request": "5"})}))
        replicas.on_image(Image("c"), requested, None)
        await asyncio.sleep(1)
        assert [partition.scrubbing.is_requested for partition in replicas.by_id.values()] == [False] * COUNT
        await scrubber.close()

    run(main())


def test_a_node_that_stops_does_not_follow_the_partitions_that_are_still_opened() -> None:
    """A stopping node does not start to replicate partitions that are still being opened.

    Their records would keep the flusher from stopping, or arrive after it has stopped.
    """

    async def main() -> None:
        replicas, peers = Machine().start(Image("c")), Mock(connect=AsyncMock(side_effect=PeerGone))
        side = FollowerSide(replicas, peers, Mock(), LoopClock(), replicas._openings._tasks, ping_s=0.5)
        followed = {number: replace(state, replicas=(1, 2), isr=(2,), leader=2) for number, state in STATES.items()}
        replicas.on_image(
            Image("c"), replace(ONE, topics=PersistentMap({"orders": Topic("orders", TOPIC_ID, PersistentMap(followed))})), None
        )
        await side.close()
        await asyncio.sleep(SETTLED_S)
        assert (len(replicas.by_id), peers.connect.call_count) == (COUNT, 0)

    run(main())


def test_a_topic_that_is_deleted_while_it_is_opened_is_not_opened_further() -> None:
    async def main() -> None:
        machine = Machine()
        replicas = machine.create()
        await asyncio.sleep(0)
        replicas.on_image(WITH_TOPIC, WITHOUT, (RemoveTopic(TOPIC_ID),))
        await asyncio.sleep(SETTLED_S)
        assert (replicas.by_id, replicas.is_opening) == ({}, False)
        await set_strays_aside(replicas)
        assert list(stored_partitions(machine.store)) == []

    run(main())


def test_a_large_topic_is_deleted_in_parts_and_a_stop_deletes_the_rest() -> None:
    async def main() -> None:
        machine = Machine()
        replicas = await machine.fill()
        replicas.on_image(WITH_TOPIC, WITHOUT, (RemoveTopic(TOPIC_ID),))
        await turns(2)
        assert 0 < len(machine.disk.list("logs")) < COUNT
        await replicas.close()
        assert (machine.disk.list("logs"), list(stored_partitions(machine.store))) == ([], [])

    run(main())


def test_a_stray_that_is_assigned_again_during_the_search_stays() -> None:
    async def main() -> None:
        machine = Machine()
        await (await machine.fill()).close()
        replicas = machine.start(WITHOUT, PartitionSettings(handled_at_once_max=10, opened_at_once_max=COUNT))
        search = asyncio.create_task(set_strays_aside(replicas))
        await asyncio.sleep(30 * PAUSE_S)
        assert not search.done()
        replicas.on_image(WITHOUT, WITH_TOPIC, None)
        await search
        assert len(list(stored_partitions(machine.store))) == len(machine.disk.list("logs")) == COUNT

    run(main())


# --- one log with many segments

SEGMENTS = 100
SLICED = PartitionSettings(handled_at_once_max=1)
STEPS_MAX = STEPS_FOR_A_PARTITION
KEY = (TOPIC_ID, 0)


async def aged_machine() -> Machine:
    """Return a stopped machine with one partition, whose segments have one record each."""
    machine = Machine()
    replicas = machine.start(ONE)
    partition = replicas.by_id[KEY]
    for _ in range(SEGMENTS):
        inspect_and_append(partition, batch_of([b"a"]), acks=1, now=0.0, wall_ms=0)
        partition.log.roll(0)
    await replicas.close()
    return machine


def segment_count(machine: Machine) -> int:
    return len(machine.disk.files("logs"))


def test_a_slice_ends_when_its_time_is_spent() -> None:
    done = []
    work = (done.append(step) for step in range(100))
    assert not SlicedWork(work, SliceLimit(lambda: len(done) * TURN_S / 4, steps_max=1000)).run_slice()
    assert len(done) == 4


def test_one_log_with_many_segments_is_opened_in_slices_and_gets_the_newest_metadata() -> None:
    async def main() -> None:
        machine = await aged_machine()
        with patch.object(machine.disk, "open", wraps=machine.disk.open) as opened:
            replicas = machine.start(ONE, SLICED)
            newer = replace(image_of(NOW, leader=1, leader_epoch=7), topic_configs={"orders": {"retention.bytes": "77"}})
            replicas.on_image(ONE, newer, None)
            await set_strays_aside(replicas)
            while replicas.is_opening:
                assert opened.call_count <= 2 * STEPS_MAX
                opened.reset_mock()
                await asyncio.sleep(PAUSE_S)
        partition = replicas.by_id[KEY]
        assert (partition.log_end_offset, partition.leader_epoch, partition.config.retention_bytes) == (SEGMENTS, 7, 77)

    run(main())


def test_a_log_whose_topic_is_deleted_during_its_recovery_is_deleted() -> None:
    async def main() -> None:
        machine = await aged_machine()
        replicas = machine.start(ONE, SLICED)
        replicas.on_image(ONE, WITHOUT, (RemoveTopic(TOPIC_ID),))
        await asyncio.sleep(SETTLED_S)
        assert (replicas.by_id, machine.disk.list("logs"), list(stored_partitions(machine.store))) == ({}, [], [])

    run(main())


def test_a_stop_during_a_recovery_leaves_the_log_as_it_was() -> None:
    async def main() -> None:
        machine = await aged_machine()
        replicas = machine.start(ONE, SLICED)
        await asyncio.sleep(15 * PAUSE_S)
        assert replicas.is_opening
        await replicas.close()
        assert machine.start(ONE).by_id[KEY].log_end_offset == SEGMENTS

    run(main())


@pytest.mark.parametrize("what", ["records", "topic"])
def test_files_are_deleted_by_the_worker_in_slices_after_a_sync_of_the_store(what: str) -> None:
    async def main() -> None:
        machine = await aged_machine()
        replicas = machine.start(ONE, SLICED)
        await asyncio.sleep(SETTLED_S)
        deleted_counts = []

        async def run_job(_: InlineWorker, work: Callable[[], object]) -> object:
            before = segment_count(machine)
            result = work()
            deleted_counts.append(before - segment_count(machine))
            assert not deleted_counts[-1] or not machine.store.unsynced_count()
            return result

        with patch.object(InlineWorker, "run", run_job):
            if what == "records":
                replicas.by_id[KEY].appender.delete_records(SEGMENTS)
            else:
                replicas.on_image(ONE, WITHOUT, (RemoveTopic(TOPIC_ID),))
            await asyncio.sleep(SETTLED_S)
        assert max(deleted_counts) <= STEPS_MAX
        assert sum(deleted_counts) == SEGMENTS + (what == "topic")

    run(main())


def test_a_late_deletion_spares_a_new_segment_with_the_name_of_an_obsolete_one() -> None:
    async def main() -> None:
        machine = await aged_machine()
        partition = machine.start(ONE).by_id[KEY]
        partition.log.raise_start(SEGMENTS)
        late_deletion = partition.log.obsolete.deletion()
        partition.log.reset(5)
        run_to_end(late_deletion)
        await asyncio.sleep(SETTLED_S)
        assert machine.disk.files("logs") == [partition.log.active.path]

    run(main())


def test_a_start_deletes_the_obsolete_segments_that_a_crash_has_left() -> None:
    async def main() -> None:
        machine = await aged_machine()
        log = machine.start(ONE).by_id[KEY].log
        log.obsolete.on_added = lambda: None
        log.raise_start(SEGMENTS - 1)
        machine.crash(power=False)
        assert (machine.start(ONE).by_id[KEY].log_start_offset, segment_count(machine)) == (SEGMENTS - 1, 2)

    run(main())
