"""Removes duplicate records from a batch, on the leader of a topic with deduplication.

- If some records remain, they keep their offsets, sequences and timestamps. Readers see a gap where a duplicate was.
- If none remains, an empty batch is stored for an idempotent producer, so that its sequence continues. For other producers
  nothing is stored. The acknowledgment has the offset of the first record's original. It waits until all originals are
  committed, because an uncommitted one can still be truncated.
"""

from quorumlog.compiled.walk import RawRecord
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.batches import BatchHeader, Buffer, read_header
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.rewriting import emptied, with_only
from quorumlog.wire.values import Value

from ..checks.topic_rules import level_of, wanted_compression
from ..producers.states import ProducerBatch
from .dedup import Dedup, Events
from .event_ids import Pair


class OriginalOffsets(Value, frozen=True):
    """The offsets of the earlier records with the same event ids, for a batch that consists only of duplicates."""

    first: int  # of the first record's original
    last: int  # the greatest


class DeduplicatedBatch(Value, frozen=True):
    """The part of a batch that remains to be appended after its duplicate records are removed."""

    records: Buffer
    header: BatchHeader
    new_event_ids: list[Pair]  # its event ids, with their future offsets
    originals: OriginalOffsets | None = None  # if no record remains


def drop_duplicates(
    batch: Buffer,
    header: BatchHeader,
    events: Events,
    known: dict[bytes, Offset],
    dedup: Dedup,
    config: TopicConfig,
    *,
    end_offset: Offset,
) -> DeduplicatedBatch:
    """Return a batch that will be appended at `end_offset` without its duplicate records, and count these in `dedup.dropped`.

    A record is a duplicate if `find_originals` has put it into `known`, or if it repeats an earlier one of the same batch. The
    new ids are returned, and not yet remembered.
    """
    if not any(events.ids):
        return DeduplicatedBatch(batch, header, [])
    offsets_by_id = dict(known)
    kept: list[RawRecord] = []
    learned: list[Pair] = []
    originals: list[int] = []
    for record, event_id in zip(events.records, events.ids, strict=True):
        if event_id is None:
            kept.append(record)
        elif event_id in offsets_by_id:
            originals.append(offsets_by_id[event_id])
        else:
            offsets_by_id[event_id] = end_offset + record.offset_delta
            learned.append((event_id, offsets_by_id[event_id]))
            kept.append(record)
    learned = events.with_keys(learned, has_ids_alone=dedup.has_ids_alone)
    if not originals:
        return DeduplicatedBatch(batch, header, learned)
    dedup.dropped += len(originals)
    if not kept:
        remaining = emptied(header)
        return DeduplicatedBatch(remaining, read_header(remaining), [], OriginalOffsets(originals[0], max(originals)))
    wanted = wanted_compression(config)
    remaining = with_only(header, kept, compression=wanted, level=None if wanted is None else level_of(wanted, config))
    return DeduplicatedBatch(remaining, read_header(remaining), learned)


def originals_of_repeat(events: Events, originals: dict[bytes, Offset], known: ProducerBatch) -> OriginalOffsets:
    """Return the offsets with which to acknowledge a batch that an idempotent producer has resent.

    They are those of `known`, its first copy. If all its records were dropped as duplicates, the first offset is instead that of
    the earlier record with the first event id.
    """
    first_copy = OriginalOffsets(known.first_offset, known.last_offset)
    ids = [event_id for event_id in events.ids if event_id is not None]
    is_known = 0 < len(events.ids) == len(ids) and all(event_id in originals for event_id in ids)
    if not is_known or any(first_copy.first <= offset <= first_copy.last for offset in originals.values()):
        return first_copy
    return OriginalOffsets(originals[ids[0]], max(first_copy.last, *originals.values()))
