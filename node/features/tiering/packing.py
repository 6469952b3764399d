"""Makes an object of a part of the leader's local log."""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from quorumlog.host.ports import Buffer
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.producers.aborted import AbortedTransaction
from quorumlog.partitions.remote.layout import Stamp
from quorumlog.partitions.remote.segment_object import PackedSegment, batches_between, pack
from quorumlog.wire.ids import Offset

from ...leading.scan import ScanMode, SlowRead
from .context import TieringContext


async def pack_local(
    shared: TieringContext, partition: Partition, start: Offset, end: Offset, *, stamp: Stamp, bytes_max: int
) -> PackedSegment | None:
    """Build a segment object from the local batches from `start` to below `end`.

    Return None if nothing was read. It reads as a `read_committed` consumer does, which checks each batch. The object ends early
    at `bytes_max`, or if the disk is slow. Raises ClusterError.
    """
    buffers: list[Buffer] = []
    aborted: dict[AbortedTransaction, None] = {}
    scans = shared.leading.scans.with_cold_reads(shared.thread)
    scan = scans.scan(partition, start, end, ScanMode.STABLE_STORED, bytes_max=bytes_max)
    with suppress(SlowRead):  # the object has what was read
        async for read in scan:
            buffers += read.buffers if read.next_offset <= end else await shared.thread.run(partial(_below, read.buffers, end))
            aborted |= dict.fromkeys(read.aborted)
    if not any(map(len, buffers)):
        return None
    ended = sorted(
        (transaction for transaction in aborted if transaction.first_offset < end),
        key=lambda transaction: transaction.last_offset,
    )
    uploaded_ms = shared.leading.agreed_clock.wall_ms()  # records without timestamps expire by it
    return await shared.thread.run(partial(pack, start, buffers, ended, stamp=stamp, wall_ms=uploaded_ms))


def _below(buffers: Sequence[Buffer], end: Offset) -> list[Buffer]:
    """Return the buffers without the batches that begin at or above `end`."""
    return [batches_between(buffer, 0, end) for buffer in buffers]
