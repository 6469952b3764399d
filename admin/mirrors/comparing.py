"""Finds the offset up to which a partition is the same in two clusters.

A batch is identified by its offsets and its checksum, which covers its timestamps and its producer. Two logs that have a batch in
common have the same history before it. Compaction may have removed different parts of that history.
"""

from collections.abc import Iterator, Mapping
from functools import partial

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, InvalidInput, Refused, Unavailable
from quorumlog.admin.fetching import fetch, fetch_from
from quorumlog.admin.metadata import leaders
from quorumlog.admin.topics import Watermarks
from quorumlog.admin.transport import Node, in_parallel
from quorumlog.admin.wording import some_of
from quorumlog.wire.batches import HEADER_SIZE, BatchError, BatchHeader, is_old_format, read_header
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.ids import TopicPartition

FIRST_WINDOW = 64  # offsets


def diverged_from(admin: Admin, source: Admin, place: TopicPartition, here: Watermarks, there: Watermarks) -> int | None:
    """Return the offset at which this cluster's log diverges from the source's, or None if the source continues it.

    `here` and `there` are the watermarks in this cluster and in the source. Raises AdminError.

    The search goes backward in windows of growing size, so that it reads little more than what has diverged. For example, this
    log has the offsets 0 to 999 in batches of one record, and differs from 900 on. The window 936-999 has no common batch. The
    next one, 808-935, has its last common batch at 899, so the result is 900.
    """
    first_own, common_end, end, window = None, here.start, here.end, FIRST_WINDOW
    while end > here.start:
        start = max(here.start, end - window)
        theirs = _batches(source, place, max(start, there.start), min(end, there.end))
        their, has_common, own = next(theirs, None), False, None
        for batch in _batches(admin, place, start, end):
            while their is not None and their.base_offset < batch.base_offset:
                their = next(theirs, None)
            if their is not None and batch.placed(batch.base_offset, their.leader_epoch) == their:
                has_common, own, common_end = True, None, batch.next_offset
            elif own is None:
                own = max(here.start, batch.base_offset)
        first_own = first_own if own is None else own
        if has_common:
            break
        end, window = start, window * 2
    if first_own is not None:
        return first_own
    # This log may end with delayed records or dropped duplicates, which a reader gets as empty batches.
    if (their := next(_batches(source, place, max(common_end, there.start), min(here.end, there.end)), None)) is not None:
        return their.base_offset
    return there.end if here.end > there.end else None


def check_readable(admin: Admin, place: TopicPartition, offset: int) -> None:
    """Raise AdminError if the user may not read the topic."""
    admin.transport.persist(partial(fetch, admin, place, offset))


def check_formats(admin: Admin, marks: Mapping[TopicPartition, Watermarks]) -> None:
    """Raise InvalidInput if a partition begins with an old message format that a mirror cannot copy. Raises AdminError."""

    def is_old(node: Node, place: TopicPartition) -> bool | AdminError:
        try:
            return is_old_format(fetch_from(admin, node, place, marks[place].start, HEADER_SIZE))
        except Refused as error:
            return False if error.code is ErrorCode.offset_out_of_range else error  # retention has just deleted them

    def send(node: Node, places: list[TopicPartition]) -> dict[TopicPartition, bool | AdminError]:
        return dict(zip(places, in_parallel(partial(is_old, node), places), strict=True))

    filled = [place for place, log in marks.items() if log.start < log.end]
    found = admin.transport.scatter(filled, send, partial(leaders, admin.transport))
    if old := [place for place in filled if found[place]]:
        raise InvalidInput(
            f"a mirror cannot copy the message format of Kafka 0.10 or earlier at the start of {some_of(old)}. "
            "Delete these records at the source, or move their topics with `quorumlog backup`"
        )


def _batches(admin: Admin, place: TopicPartition, start: int, end: int) -> Iterator[BatchHeader]:
    """Yield the headers of the non-empty batches that overlap the offsets from `start` to before `end`."""
    while start < end:
        for header in admin.transport.persist(partial(_headers, admin, place, start)):
            if header.base_offset >= end:
                return
            if header.record_count:
                yield header
            start = header.next_offset


def _headers(admin: Admin, place: TopicPartition, offset: int) -> list[BatchHeader]:
    """Fetch once from an offset, and return the headers of the batches. The result has at least one."""
    data, position, headers = fetch(admin, place, offset), 0, []
    try:
        while position + HEADER_SIZE <= len(data):  # the last batch may be incomplete; its header is enough
            headers.append(read_header(data, position))
            position += headers[-1].size
    except BatchError as error:
        raise AdminError(f"cannot compare {place} at {admin.servers}: {error}") from None
    if not headers or headers[-1].next_offset <= offset:
        raise Unavailable(f"{place} at {admin.servers} returns no batch for offset {offset}")
    return headers
