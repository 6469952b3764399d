"""Reads a partition in the background. Every such read of the node passes through here.

    async for read in scans.scan(partition, start, end, ScanMode.STORED): ...

A read waits for the disk or the object store beside the event loop, reports the damage that it finds, and lets other work have
its turn before the next read.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from enum import Enum, auto
from functools import partial
from sys import maxsize

from quorumlog.host.ports import Clock
from quorumlog.host.sleep import sleep
from quorumlog.partitions.log.residence import PrefetchedRanges
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.results import CacheMiss, ReadResult
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, Offset

from ..replication.cold_reads import ColdReads
from ..replication.effects import Effects

READ_BYTES = 1 << 20  # before the event loop does other work; a larger batch is read whole
TURN_STEPS, TURN_S = 50, 0.005  # a turn ends at either limit; simulated time stands still during one


class SlowRead(ClusterError):
    """Raised if the disk or the object store has not delivered records in time. The read can be repeated."""


class ScanMode(Enum):
    """The kind of a scan, which decides which batches it returns and what happens at deleted records."""

    READABLE = auto()  # as a consumer gets them, also from the object store. Deleted records are skipped
    COMMITTED = auto()  # as READABLE, for a consumer of committed transactions
    STABLE_STORED = auto()  # as STORED, for a consumer of committed transactions
    STORED = auto()  # as they are in the local log, with the entries of delayed records. Deleted records are an error


class Scans:
    """The entry point for background reads of the partitions that this node leads.

    A read raises ClusterError if this node does not lead or the log is damaged, and SlowRead after a timeout. The node owns it.
    """

    def __init__(self, effects: Effects, clock: Clock, cold_reads: ColdReads) -> None:
        self._effects = effects
        self._clock = clock
        self._cold_reads = cold_reads

    def with_cold_reads(self, cold_reads: ColdReads) -> Scans:
        """Return a copy that reads on the threads of `cold_reads`, for reads that must not delay followers and coordinators."""
        return Scans(self._effects, self._clock, cold_reads)

    def scan(
        self,
        partition: Partition,
        start: Offset,
        end: Offset,
        view: ScanMode,
        *,
        read_bytes: int = READ_BYTES,
        bytes_max: int = maxsize,
        leader_epoch: LeaderEpoch = -1,
    ) -> Scan:
        """Return an asynchronous iterator over the batches from `start` to `end`, which stops after `bytes_max` bytes.

        With `leader_epoch`, a read fails unless this node leads in that epoch.
        """

        def attempt(offset: Offset, size: int, prefetched: PrefetchedRanges) -> ReadResult | CacheMiss:
            partition.status.check_leads(leader_epoch)
            read = _read(partition, offset, end, view, min(read_bytes, bytes_max - size), prefetched)
            return read if read.size or read.miss is None else read.miss

        return Scan(lambda offset, size: self._read(partition, partial(attempt, offset, size)), start, end, bytes_max)

    async def repeat(self, partition: Partition, step: Callable[[PrefetchedRanges], bool | CacheMiss]) -> None:
        """Call `step`, which reads the partition's log by itself, until it returns False.

        Its cache misses are prefetched, and other tasks run in between. Nothing is awaited after the last call.
        """
        while True:
            turn_ends = self._clock.now() + TURN_S
            for _ in range(TURN_STEPS):
                if not await self._read(partition, step):
                    return
                if self._clock.now() > turn_ends:
                    break
            await sleep(0)

    async def _read[T](self, partition: Partition, attempt: Callable[[PrefetchedRanges], T | CacheMiss]) -> T:
        """Call `attempt` until it returns a result, and prefetch the data of each cache miss in between."""
        prefetched = PrefetchedRanges()
        try:
            while isinstance(result := attempt(prefetched), CacheMiss):
                if not await self._cold_reads.prefetch([result], prefetched):
                    raise SlowRead(ErrorCode.offset_not_available, f"{partition.tp}: its records were not delivered in time")
        except ClusterError:
            self._effects.perform(partition)  # the read may have found damage
            raise
        return result


class Scan(AsyncIterator[ReadResult]):
    """An asynchronous iterator over the reads of one range of a partition's log.

    It ends early where nothing can be read yet; `offset` then says how far it has come. This is a class because a generator that
    is left half way would be closed by the garbage collector, at no certain time.
    """

    def __init__(self, read: Callable[[Offset, int], Awaitable[ReadResult]], start: Offset, end: Offset, bytes_max: int) -> None:
        self._read = read
        self._end = end
        self._bytes_max = bytes_max
        self.offset = start
        self.size = 0

    async def __anext__(self) -> ReadResult:
        if self.size:
            await sleep(0)
        if self.offset >= self._end or self.size >= self._bytes_max:
            raise StopAsyncIteration
        read = await self._read(self.offset, self.size)
        self.offset, self.size = max(self.offset, read.next_offset), self.size + read.size
        if not read.size:
            raise StopAsyncIteration
        return read


def _read(
    partition: Partition, offset: Offset, end: Offset, view: ScanMode, max_bytes: int, prefetched: PrefetchedRanges
) -> ReadResult:
    reader = partition.reader
    if view in (ScanMode.READABLE, ScanMode.COMMITTED):
        start = max(offset, partition.log_start_offset)
        return reader.read(start, max_bytes=max_bytes, isolation_committed=view is ScanMode.COMMITTED, prefetched=prefetched)
    if offset < partition.tier.local_from:
        raise ClusterError(ErrorCode.offset_out_of_range, f"{partition.tp}: offset {offset} was deleted during a scan")
    if view is ScanMode.STABLE_STORED:
        return reader.read(offset, max_bytes=max_bytes, isolation_committed=True, with_entries=True, prefetched=prefetched)
    return reader.read_stored(offset, end=end, max_bytes=max_bytes, prefetched=prefetched)
