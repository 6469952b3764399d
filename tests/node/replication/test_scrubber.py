"""The scrubber on virtual time: its rate, and what follows when it finds damage."""

import asyncio
import random
from dataclasses import replace
from uuid import UUID

from quorumlog.node.replication.scrubber import Scrubber
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.partition import Partition
from tests.fakes.virtual_time import LoopClock, run
from tests.partitions.stage import TOPIC_ID, Host, send
from tests.sim.runners import SlowWorker

INTERVAL_S = 10.0


class ScrubberHarness:
    """One partition, as `Replicas` would hold it, and the scrubber."""

    def __init__(self, *, bytes_per_s: float = 1e9, is_replaceable: bool = True, interval_s: float = INTERVAL_S) -> None:
        self.host = Host()
        self.partition = self.host.leader()
        for number in range(60):
            send(self.partition, [b"value %d" % number])
        self.host.flush(self.partition)
        self.by_id: dict[tuple[UUID, int], Partition] = {(TOPIC_ID, 0): self.partition}
        self.repairs = self.effects = self
        self.is_opening = False
        self.has_other = is_replaceable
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
        """The settings do not change here."""

    def is_replaceable(self, _partition: Partition) -> bool:
        return self.has_other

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


def test_damage_is_noted_if_another_replica_is_complete() -> None:
    """What follows of it is what follows when a reader finds it."""

    async def drive() -> None:
        stage = ScrubberHarness()
        stage.rot()
        await asyncio.sleep(INTERVAL_S)
        assert stage.performed == [stage.partition]
        assert stage.partition.damage is not None
        assert stage.scrubber.damaged == 1
        await stage.close()

    run(drive())


def test_the_only_complete_replica_still_serves_what_is_valid() -> None:
    """It is taken for damaged when another one is complete, and not before."""

    async def drive() -> None:
        stage = ScrubberHarness(is_replaceable=False)
        stage.rot()
        await asyncio.sleep(3 * INTERVAL_S)
        assert stage.scrubber.damaged == 1
        assert stage.partition.damage is None
        stage.has_other = True
        await asyncio.sleep(INTERVAL_S)
        assert stage.partition.damage is not None
        await stage.close()

    run(drive())


def test_the_rate_is_limited() -> None:
    """A stop does not wait until the segment is read."""

    async def drive() -> None:
        stage = ScrubberHarness(bytes_per_s=100.0)
        await asyncio.sleep(INTERVAL_S)
        assert 0 < stage.scrubber.bytes_read < stage.size
        assert 0 < stage.scrubber.left_bytes() <= stage.size
        async with asyncio.timeout(0.1):
            await stage.close()

    run(drive())


def test_a_requested_check_continues_soon_after_a_repair() -> None:
    async def drive() -> None:
        stage = ScrubberHarness(interval_s=0)
        partition = stage.partition
        stage.rot()
        partition.apply_config(replace(partition.config, quorumlog_scrub_request=1))
        stage.scrubber.on_settings_changed()
        await asyncio.sleep(1)
        damage, partition.status.damage = partition.damage, None
        assert damage is not None
        partition.follower._truncate(damage.offset, at_damage=True)
        await asyncio.sleep(2)
        assert not partition.scrubbing.is_requested
        await stage.close()

    run(drive())
