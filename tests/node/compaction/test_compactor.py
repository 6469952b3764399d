"""Tests of how `Compactor` schedules compaction passes, with real partitions on a simulated disk and virtual time."""

import asyncio
import random
from collections.abc import Callable
from dataclasses import replace
from typing import Any
from unittest.mock import Mock
from uuid import UUID

from quorumlog.host.pausable import run_to_end
from quorumlog.host.ports import Volume
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.node.clocks.agreed_clock import AgreedClock
from quorumlog.node.compaction.cleaner import InlineCleaner
from quorumlog.node.compaction.compactor import FAILURE_BACKOFF_S, Compactor
from quorumlog.node.replication.node_health.disk_space import DiskSpace
from quorumlog.node.replication.schedule import ChangedPartitions
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.log.directory import directory_name
from quorumlog.partitions.partition import Partition, begin_deletion
from quorumlog.wire.ids import TopicPartition
from tests.fakes.virtual_time import LoopClock, run
from tests.partitions.compaction.stage import COMPACT, put, records
from tests.partitions.stage import SETTINGS, Host, state_of
from tests.sim.runners import SlowWorker
from tests.support.races import change_during
from tests.support.waiting import async_wait_until

Drive = Callable[["CompactorHarness"], Any]


class CompactorHarness:
    """A harness that runs a `Compactor`, and stands in for the `Replicas` that holds its partitions."""

    def __init__(self, **settings: str) -> None:
        self.host = Host(config=COMPACT)
        self.by_id: dict[tuple[UUID, int], Partition] = {}
        self.effects = self
        self.settings = {
            "log.cleaner.threads": "1",
            "log.cleaner.backoff.ms": "1000",
            "log.cleaner.dedupe.buffer.size": "1048576",
            "log.cleaner.io.buffer.load.factor": "0.9",
            "log.cleaner.io.max.bytes.per.second": "1e300",
        } | {name.replace("_", "."): value for name, value in settings.items()}
        self.fatal: list[BaseException] = []
        self.damaged: list[Partition] = []
        self.tasks = Tasks(self.fatal.append)
        self.pause_s = 0.01
        self.free_bytes = 1 << 29
        self.space = DiskSpace(self.volume)
        self.changes = ChangedPartitions(self, LoopClock(), part_size=10)
        self.compactor = Compactor(
            self,  # type: ignore[arg-type]
            self.changes,
            self.host.store,
            AgreedClock(LoopClock()),
            self.tasks,
            make_cleaner=lambda: InlineCleaner(self.host.disk, lambda: self.pause_s, volume=self.volume),
            make_worker=lambda _: SlowWorker(random.Random(1), lambda: 0.001),
            setting=self.settings.__getitem__,
            space=self.space,
        )

    def volume(self) -> Volume:
        return Volume(1 << 30, self.free_bytes)

    def subscribe(self, compactor: Compactor) -> None:
        """Ignore the subscription, because this harness emits no partition events."""

    def perform(self, partition: Partition) -> None:
        if partition.status.take_corruption():
            self.damaged.append(partition)
        elif partition.flushes.is_due:
            self.flush(partition)

    def add(self, number: int, *, values: int, config: TopicConfig = COMPACT) -> Partition:
        topic_id = UUID(int=number)
        partition = Partition.open(
            TopicPartition(f"t{number}", 0), topic_id, node_id=1, disk=self.host.disk, store=self.host.store, config=config,
            settings=SETTINGS, wall_ms=1000,
        )  # fmt: skip
        partition.apply_state(state_of(leader=1, leader_epoch=1, partition_epoch=1, topic_id=topic_id), 0.0)
        self.by_id[topic_id, 0] = partition
        for value in range(values):
            put(partition, [(b"k", b"%d" % value * 20)])
        self.flush(partition)
        return partition

    def flush(self, partition: Partition) -> None:
        self.host.flush(partition)
        self.changes.note(partition)

    async def close(self) -> None:
        await self.compactor.close()
        await self.tasks.close()
        assert not self.fatal


def run_scenario(drive: Drive, **settings: str) -> None:
    async def main() -> None:
        harness = CompactorHarness(**settings)
        await drive(harness)
        await harness.close()

    run(main())


def test_dirty_logs_are_compacted_one_after_the_other() -> None:
    """After the first backoff, the compactor cleans each dirty log, and skips topics that are not compacted."""

    async def drive(stage: CompactorHarness) -> None:
        ended = []
        stage.compactor.on_done = lambda partition, done: ended.append(partition)  # type: ignore[method-assign]
        deleting = stage.add(1, values=60, config=replace(COMPACT, cleanup_policy="delete"))
        both = [stage.add(number, values=60) for number in (2, 3)]
        whole = [len(records(partition)) for partition in (deleting, *both)]
        assert whole == [60, 60, 60]
        stage.compactor.start()
        await asyncio.sleep(0.9)
        assert ended == []
        await asyncio.sleep(2)
        assert ended[:2] == both
        assert len(records(deleting)) == 60
        assert all(len(records(partition)) < 20 for partition in both)

    run_scenario(drive)


def test_the_log_with_the_largest_dirty_share_is_chosen_first() -> None:
    async def drive(stage: CompactorHarness) -> None:
        partly_clean = stage.add(1, values=60)
        stage.compactor.start()
        await asyncio.sleep(3)
        for value in range(60):
            put(partly_clean, [(b"k", b"%d" % value * 20)])
        stage.flush(partly_clean)
        assert stage.compactor.dirtiest() is partly_clean
        never_compacted = stage.add(2, values=60)
        assert stage.compactor.dirtiest() is never_compacted

    run_scenario(drive)


def test_a_compaction_request_starts_a_pass_at_once() -> None:
    """A compaction request starts a pass without waiting for the backoff, and includes the active segment."""

    async def drive(stage: CompactorHarness) -> None:
        partition = stage.add(1, values=3, config=replace(COMPACT, min_cleanable_dirty_ratio=1.0))
        stage.compactor.start()
        await asyncio.sleep(0.01)
        partition.apply_config(replace(COMPACT, quorumlog_compaction_request=7))
        stage.compactor.on_settings_changed()
        await asyncio.sleep(0.5)
        assert partition.compaction.request_met == 7
        assert [record.offset for record in records(partition)] == [2]
        assert stage.compactor.passes == 1

    run_scenario(drive, log_cleaner_backoff_ms="100000")


def test_a_log_that_fails_lets_others_go_first() -> None:
    """A failed compaction does not block other logs, and is retried after a backoff. A corrupt log is reported."""

    async def drive(stage: CompactorHarness) -> None:
        broken, damaged, sound = (stage.add(number, values=60) for number in (1, 2, 3))
        directory = directory_name(damaged.tp, damaged.topic_id)
        stage.host.disk.corrupt(f"{directory}/{stage.host.disk.list(directory)[1]}", 70)
        stage.host.disk.fail_next("append", path=directory_name(broken.tp, broken.topic_id))
        stage.compactor.start()
        await asyncio.sleep(5)
        assert len(records(broken)) == 60
        assert stage.damaged == [damaged]
        assert len(records(sound)) < 20
        assert stage.compactor.failures == 2
        await asyncio.sleep(FAILURE_BACKOFF_S + 5)
        assert len(records(broken)) < 20

    run_scenario(drive)


def test_compaction_stops_before_its_partition_is_deleted() -> None:
    """Before a partition is deleted, its running compaction is stopped and its temporary files are removed."""

    async def drive(stage: CompactorHarness) -> None:
        stage.pause_s = 1.0
        partition = stage.add(1, values=60)
        stage.compactor.start()
        await asyncio.sleep(3.5)
        assert any(runner.partition is partition for runner in stage.compactor._runners)
        del stage.by_id[partition.topic_id, 0]
        partition.status.retire()
        await stage.compactor.before_deletion(partition)
        directory = directory_name(partition.tp, partition.topic_id)
        assert not [name for name in stage.host.disk.list(directory) if not name.endswith(".log")]
        run_to_end(begin_deletion([partition]))
        await asyncio.sleep(10)
        assert stage.compactor.passes == 0

    run_scenario(drive)


def test_a_pass_that_retention_overtakes_is_no_failure() -> None:
    async def drive(stage: CompactorHarness) -> None:
        partition = stage.add(1, values=60)
        stage.compactor.start()
        await asyncio.sleep(50)
        partition.log.raise_start(partition.log.segments[1].base_offset)
        await async_wait_until(lambda: partition.compaction.was_abandoned, "the pass ends", timeout_s=50_000, pause_s=100)
        assert stage.compactor.failures == 0

    run_scenario(drive, log_cleaner_io_max_bytes_per_second="1")


def test_a_new_rate_limit_applies_to_the_running_pass() -> None:
    """Changing the compaction rate limit restarts the running pass, which does not count as a failure."""

    async def drive(stage: CompactorHarness) -> None:
        partition = stage.add(1, values=60)
        stage.compactor.start()
        await asyncio.sleep(50)
        assert stage.compactor.passes == 0
        stage.settings["log.cleaner.io.max.bytes.per.second"] = "1e300"
        stage.compactor.on_settings_changed()
        await asyncio.sleep(1300)
        assert len(records(partition)) < 20
        assert (stage.compactor.passes, stage.compactor.failures) == (1, 0)

    run_scenario(drive, log_cleaner_io_max_bytes_per_second="1")


def test_as_many_logs_at_a_time_as_there_are_threads() -> None:
    """The number of concurrent compactions follows `log.cleaner.threads`, which can change at runtime."""

    async def drive(stage: CompactorHarness) -> None:
        stage.pause_s = 1.0
        for number in range(1, 5):
            stage.add(number, values=60)
        stage.compactor.start()
        await asyncio.sleep(2)
        assert [runner.partition is not None for runner in stage.compactor._runners] == [True]
        stage.settings["log.cleaner.threads"] = "3"
        await asyncio.sleep(60)
        assert len(stage.compactor._runners) == 3
        for partition in stage.by_id.values():
            for value in range(60):
                put(partition, [(b"k", b"%d" % value * 20)])
            stage.flush(partition)
        await asyncio.sleep(3)
        assert sum(runner.partition is not None for runner in stage.compactor._runners) == 3
        stage.settings["log.cleaner.threads"] = "0"
        await asyncio.sleep(60)
        assert all(runner.partition is None for runner in stage.compactor._runners)

    run_scenario(drive)


def test_a_partition_that_leaves_during_a_pass_is_neither_changed_nor_reported() -> None:
    async def drive(stage: CompactorHarness) -> None:
        partition = stage.add(1, values=60)
        stage.compactor.back_off_after_failure = Mock()
        with change_during(InlineCleaner, "next", stage.by_id.clear):
            stage.compactor.start()
            await asyncio.sleep(10)
        assert partition.log.swaps == 0
        stage.compactor.back_off_after_failure.assert_not_called()

    run_scenario(drive)


def test_a_low_disk_has_the_active_segment_compacted() -> None:
    async def drive(stage: CompactorHarness) -> None:
        partition = stage.add(1, values=0, config=replace(COMPACT, segment_bytes=1 << 30, min_cleanable_dirty_ratio=0.5))
        for _ in range(100):
            put(partition, [(b"k", bytes(1000))])
        stage.flush(partition)
        stage.compactor.start()
        await asyncio.sleep(5)
        assert len(records(partition)) == 100
        stage.free_bytes = stage.space.last_floor + 5000
        stage.space.check()
        await asyncio.sleep(5)
        assert len(records(partition)) == 1

    run_scenario(drive)


def test_a_pass_without_room_is_a_problem_until_one_succeeds() -> None:
    async def drive(stage: CompactorHarness) -> None:
        partition = stage.add(1, values=60)
        stage.free_bytes = 0
        stage.compactor.start()
        await asyncio.sleep(30)
        assert (stage.compactor.failures, len(records(partition))) == (1, 60)
        assert "the disk has no room" in stage.compactor.problem_of(partition)
        stage.free_bytes = 1 << 29
        await asyncio.sleep(60)
        assert (stage.compactor.problems, stage.compactor.passes) == ({}, 1)

    run_scenario(drive)
