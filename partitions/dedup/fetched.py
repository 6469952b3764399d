"""The event ids of the compressed batches that a follower receives. They are read before the append, perhaps by a thread."""

from contextlib import suppress

from quorumlog.wire.batches import BatchError, iterate_headers

from .dedup import ids_in, may_have_ids
from .event_ids import Pair

AT_ONCE_EXPANSION_MAX = 16  # on the event loop: this limits the work for a whole message, however many batches it has

FetchedIds = dict[int, list[Pair]]  # by the position of the batch


def fetched_ids_if_small(data: memoryview, bytes_max: int, *, has_ids_alone: bool) -> FetchedIds | None:
    """Read the event ids of the compressed batches in `data`, if that is cheap enough for the event loop.

    Return None if a batch expands too much, or is damaged: then `fetched_ids` must read them.
    """
    try:
        return {
            position: ids_in(
                data[position:], header, min(bytes_max, AT_ONCE_EXPANSION_MAX * header.size), has_ids_alone=has_ids_alone
            )
            for position, header in iterate_headers(data)
            if header.compression and may_have_ids(header)
        }
    except BatchError:
        return None


def fetched_ids(data: memoryview, bytes_max: int, *, has_ids_alone: bool) -> FetchedIds:
    """Read the event ids of the compressed batches in `data`, by the position of each batch.

    Safe to call from any thread. A batch that cannot be read has no ids, as in `Dedup.apply_batch`.
    """
    ids_by_position: FetchedIds = {}
    with suppress(BatchError):  # the append refuses what is no batch
        for position, header in iterate_headers(data):
            if header.compression and may_have_ids(header):
                ids_by_position[position] = []
                with suppress(BatchError):
                    ids_by_position[position] = ids_in(data[position:], header, bytes_max, has_ids_alone=has_ids_alone)
    return ids_by_position
