"""Gives the steps of a repair what they need of their node."""

import asyncio
from collections.abc import Callable, Iterable

from quorumlog.host.ports import Clock
from quorumlog.host.sleep import sleep
from quorumlog.partitions.log.segment import Segment
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.repair.ports import RepairNode

from ..replication.live.removed_files import restore_removed
from ..replication.replicas import Replicas
from .strays import Strays

SEARCHES_MAX = 4  # at once; each may hold the fetched bytes of one segment


class RepairingNode(RepairNode):
    """The implementation of `RepairNode` on a running node. `RangeRepairs` owns it."""

    def __init__(self, replicas: Replicas, strays: Strays, clock: Clock) -> None:
        self._replicas = replicas
        self._clock = clock
        self.strays = strays
        self.searches = asyncio.Semaphore(SEARCHES_MAX)
        self.patched_file = asyncio.Lock()

    async def in_thread[T](self, blocking: Callable[[], T], /) -> T:
        return await self._replicas.cold_reads.run(blocking)

    async def sleep(self, seconds: float) -> None:
        await sleep(seconds)

    def wall_ms(self) -> int:
        return self._clock.wall_ms()

    def notify(self, partition: Partition) -> None:
        self._replicas.effects.perform(partition)

    def wake_readers(self, partition: Partition) -> None:
        self._replicas.reads.wake(partition.tp)

    def follow_again(self, partition: Partition) -> None:
        self._replicas.effects.follow_again(partition)

    def open_again(self, partition: Partition) -> None:
        self._replicas.open_again(partition)

    def restore_removed(self, partition: Partition, segments: Iterable[Segment]) -> None:
        restore_removed(partition, segments)
