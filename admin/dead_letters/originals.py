"""Finds the originals of dead-letter records. An offset may be deleted, or belong to another record by now."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace

from confluent_kafka import Message

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import NotFound, if_permitted, partly
from quorumlog.admin.records.history import NO_EPOCH, Diverged, StoredPosition, resume
from quorumlog.admin.records.letters import LEADER_EPOCH, Letter, PartitionOffset
from quorumlog.admin.records.positions import Span
from quorumlog.admin.records.reading import SKIPS_DELETED, Reader, low_memory_settings
from quorumlog.wire.ids import TopicPartition

Sources = dict[PartitionOffset, tuple[TopicPartition, int]]  # by the partition and offset of the dead-letter record


def existing(admin: Admin, letters: Sequence[Letter]) -> Sources:
    """Return the location of each dead-letter record's original, if it still exists. Raises AdminError.

    Only originals in compacted topics are read to find that out.
    """
    sources = _in_logs(admin, letters)
    compacted = {topic for topic in {partition.topic for partition, _ in sources.values()} if _is_compacted(admin, topic)}
    in_compacted = {letter_place: source for letter_place, source in sources.items() if source[0].topic in compacted}
    removed = in_compacted.keys() - _read(admin, in_compacted).keys()
    return {letter_place: source for letter_place, source in sources.items() if letter_place not in removed}


def with_records(admin: Admin, letters: Sequence[Letter]) -> list[Letter]:
    """Fetch the original of each dead-letter record that only refers to it. Raises AdminError if an original no longer exists."""
    references = [letter for letter in letters if not letter.has_record]
    originals = _read(admin, _in_logs(admin, references))
    for letter in references:
        if letter.place not in originals:
            raise NotFound(
                f"dead-letter record {letter.place[0]}:{letter.place[1]} only names its original, "
                f"and {letter.shown_origin} does not exist any more; "
                "choose the other records with --from or --record"
            )
    return [letter if letter.has_record else replace(letter, original=originals[letter.place]) for letter in letters]


def _in_logs(admin: Admin, letters: Sequence[Letter]) -> Sources:
    """Return the locations of the originals whose offsets are still in their logs, and were not reused by other records."""
    by_history = defaultdict[tuple[TopicPartition, str, int | None], dict[PartitionOffset, int]](dict)
    for letter in letters:
        source = letter.source
        if source is not None:
            by_history[source[0], letter.topic_id, letter.number(LEADER_EPOCH)][letter.place] = source[1]
    sources: Sources = {}
    for (partition, topic_id, epoch), offsets in by_history.items():
        end = max(offsets.values()) + 1
        kept = _kept(admin, partition, StoredPosition(end, topic_id, NO_EPOCH if epoch is None else epoch, end))
        sources |= {letter_place: (partition, offset) for letter_place, offset in offsets.items() if offset in kept}
    return sources


def _kept(admin: Admin, partition: TopicPartition, position: StoredPosition) -> range:
    """Return the offsets before `position` that are still in the log, and were not reused after a loss."""
    error = partly(lambda: resume(admin, partition.topic, {partition.partition: position}))[1].get(partition.partition)
    if error is not None and not isinstance(error, Diverged):
        raise error
    end = position.offset if error is None else error.offset
    if not end:
        return range(0)
    log = admin.topics.watermarks([partition])[partition]
    return range(log.start, min(log.end, end))


def _is_compacted(admin: Admin, topic: str) -> bool:
    return "compact" in (if_permitted(lambda: admin.configs.of_topic(topic)) or {}).get("cleanup.policy", "")


def _read(admin: Admin, sources: Sources) -> dict[PartitionOffset, Message]:
    """Read the originals at these locations. Those that were deleted or compacted are missing from the result."""
    if not sources:
        return {}
    with Reader(admin.servers, low_memory_settings(admin.servers) | SKIPS_DELETED) as reader:
        return {
            letter_place: message
            for letter_place, (partition, offset) in sources.items()
            for message in reader.read({partition: Span(offset, offset + 1)})
        }
