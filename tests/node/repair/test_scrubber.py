"""Tests of the scrubber's rate limit and its handling of corrupt batches, on virtual time."""

import asyncio
import random
from dataclasses import replace
from unittest.mock import patch
from uuid import UUID

import pytest

from quorumlog.node.repair.scrubber import Scrubber
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.repair.scrubbing import SegmentCheck
from tests.fakes.virtual_time import LoopClock, run
from tests.partitions.stage import TOPIC_ID, Host, send
from tests.sim.runners import SlowWorker

INTERVAL_S = 10.0


class ScrubberHarness:
    """A running scrubber with one partition, for which this class acts as a fake `Replicas`."""

    def __init__(self, *, bytes_per_s: float = 1e9, interval_s: float = INTERVAL_S) -> None:
        self.host = Host()
        self.partition = self.host.leader()
        for number in range(60):
            send(self.partition, [b"value %d" % number])
        self.host.flush(self.partition)
        self.by_id: dict[tuple[UUID, int], Partition] = {(TOPIC_ID, 0): self.partition}
        self.effects = self
        self.is_opening = False
        self.performed: list[Partition] = []
        self.fatal: list[BaseException] = []
        self.tasks = Tasks(self.fatal.append)
        self.scrubber = Scrubber(
            self,  # type: ignore[arg-type]
            LoopClock(),
            SlowWorker(random.Random(1), lambda: 0.001),
            self.tasks,
            interval_s=interval_s,
            bytes_per_s=bytes_per_s,
        )
        self.scrubber.start()

    def subscribe(self, _scrubber: Scrubber) -> None:
        """Ignore the subscription, because this harness sends no notifications of changed settings."""

    def perform(self, partition: Partition) -> None:
        self.performed.append(partition)

    def rot(self) -> None:
        self.host.disk.corrupt(self.partition.log.segments[1].path, 70)

    @property
    def size(self) -> int:
        return self.partition.size

    async def close(self) -> None:
        await self.scrubber.close()
        await self.tasks.close()
        assert not self.fatal


def test_an_invalid_batch_is_noted_for_the_repair() -> None:
    """A corrupt batch that the scrubber finds is recorded as a failed read, as if a consumer had found it."""

    async def drive() -> None:
        harness = ScrubberHarness()
        harness.rot()
        await asyncio.sleep(INTERVAL_S)
        assert harness.performed == [harness.partition]
        assert list(harness.partition.status.failed_reads) == [harness.partition.log.segments[1].base_offset]
        assert harness.scrubber.damaged == 1
        await harness.close()

    run(drive())


@pytest.mark.parametrize("removal", ["truncation", "retention"])
def test_an_invalid_batch_that_has_left_the_log_is_no_damage(removal) -> None:
    async def drive() -> None:
        harness = ScrubberHarness()
        harness.rot()
        log = harness.partition.log
        rotten = log.segments[1]
        step = SegmentCheck.step

        def remove_meanwhile(check):
            try:
                return step(check)
            except DamagedBatch:
                if removal == "truncation":
                    log.truncate(1)
                else:
                    log.raise_start(rotten.next_offset)
                raise

        with patch.object(SegmentCheck, "step", remove_meanwhile):
            await asyncio.sleep(INTERVAL_S)
        assert (rotten in log.segments, harness.performed, harness.scrubber.damaged) == (False, [], 0)
        await harness.close()

    run(drive())


def test_the_rate_is_limited() -> None:
    """The scrubber reads at a limited rate, and closing it does not wait until the segment has been read."""

    async def drive() -> None:
        harness = ScrubberHarness(bytes_per_s=100.0)
        await asyncio.sleep(INTERVAL_S)
        assert 0 < harness.scrubber.bytes_read < harness.size
        assert 0 < harness.scrubber.left_bytes() <= harness.size
        async with asyncio.timeout(0.1):
            await harness.close()

    run(drive())


def test_a_requested_check_continues_behind_a_corrupt_segment() -> None:
    async def drive() -> None:
        harness = ScrubberHarness(interval_s=0)
        partition = harness.partition
        harness.rot()
        harness.host.disk.corrupt(partition.log.segments[3].path, 70)
        partition.apply_config(replace(partition.config, quorumlog_scrub_request=1))
        harness.scrubber.on_settings_changed()
        await asyncio.sleep(1)
        assert partition.scrubbing.damaged == 2
        assert not partition.scrubbing.is_requested
        await harness.close()

    run(drive())
