"""The step that computes the digest of a part of a replica's log, segment by segment."""

from collections.abc import Awaitable, Callable
from contextlib import closing

from ..partition import Partition
from .digests import Digest, Digester, Part, SegmentDigest
from .scrubbing import ScrubbedAmount
from .stamp import Change, Outdated
from .work import InThread, Work, call, call_in_thread


class NotComparable(Exception):
    """The digest of this replica could differ from that of an equal one. The message says why."""


def digest_part(
    partition: Partition,
    part: Part,
    *,
    in_thread: InThread,
    rest: Callable[[ScrubbedAmount], Awaitable[None]],
    is_compacting: bool,
) -> Work[Digest]:
    """Read the part, with a `rest` after each read. Raises NotComparable, TooManyKeys, DamagedBatch or StorageError.

    Retention may delete what was read before, but nothing else: below the log start, a node forgets the aborted transactions.
    """
    log = partition.log
    if log.local_start_offset > part.start:
        raise Outdated(Change.DELETION)
    can_compare = partition.compaction.touched_to <= part.end if part.is_by_keys else not log.has_gaps
    if not can_compare or is_compacting:
        raise NotComparable("it was compacted during the comparison")
    if min(partition.last_stable_offset, log.end_offset) < part.end:
        raise NotComparable("it has a transaction open that began before its leader's log")
    digester = Digester(part, decompressed_bytes_max=partition.settings.decompressed_bytes_max)
    segments = [segment for segment in log.segments if part.start < segment.next_offset and segment.base_offset < part.end]
    for segment in segments:
        with closing(SegmentDigest(log, segment, part, digester)) as reading:
            while (amount := (yield from call_in_thread(in_thread, reading.step, needed_from=reading.offset))) is not None:
                yield from call(rest, amount)
    return digester.digest
