"""Decides which topics return, and whether a copy can continue onto them without a wrong result. No I/O."""

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple
from uuid import UUID

from quorumlog.admin.errors import AdminError
from quorumlog.admin.wording import join_limited
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC, is_internal
from quorumlog.wire.batches import BatchHeader
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.lineage import STILL_COPIED, Fork, inherited

from .progress import Head

JOURNAL_TOPIC = "_quorumlog_copy_progress"
BEGIN_AGAIN = "To copy the whole topic again, delete it at the target, and repeat the command"


class CannotContinue(AdminError):
    """The copy of a topic would lose, double or mix up records."""


class Overtaken(AdminError):
    """The target has records that another run of the command has sent meanwhile."""


class StoredBatch(NamedTuple):
    """The header of a batch in a log, and whether the batch is a marker that aborts a transaction."""

    header: BatchHeader
    is_abort: bool = False


def matching(names: Iterable[str], patterns: Sequence[str]) -> list[str]:
    """Return the sorted names that match one of the regular expressions as a whole."""
    return sorted(name for name in names if any(re.fullmatch(pattern, name) for pattern in patterns))


def selected_topics(names: Iterable[str], patterns: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the topics to copy, and those that match but are left out: a name that begins with _ must be given exactly."""
    candidates = [name for name in matching(names, patterns) if not is_internal(name) and name != JOURNAL_TOPIC]
    left_out = [name for name in candidates if name == SCHEMAS_TOPIC or (name.startswith("_") and name not in patterns)]
    return [name for name in candidates if name not in left_out], left_out


def promotion_offset(partition: TopicPartition, forks: Sequence[Fork], target_id: UUID | None, target_end: int) -> int:
    """Return the offset below which a partition has the same records as at the target. Raises CannotContinue.

    An empty partition of the target gets all records. `target_id` is None if the topic does not exist there.
    """
    if forks and STILL_COPIED in forks[-1].ends:
        raise CannotContinue(f"{partition.topic}: a mirror still copies it; promote the mirror first")
    prefix = None if target_id is None else inherited(forks, partition.partition, target_id, -1)
    if prefix is None:
        if target_end:
            raise CannotContinue(
                f"{partition.topic}: it was not promoted from the target's topic of this name, which has records. {BEGIN_AGAIN}"
            )
        return 0
    require_records(partition, needed_end=prefix.end, target_end=target_end)
    return prefix.end


def require_records(partition: TopicPartition, *, needed_end: int, target_end: int) -> None:
    """Raise CannotContinue if the target has lost records that it had."""
    if target_end < needed_end:
        raise CannotContinue(f"{partition}: the target has lost offsets {target_end} to {needed_end - 1}. {BEGIN_AGAIN}")


def check_unused(partition: TopicPartition, offsets: range, batches: Iterable[StoredBatch]) -> None:
    """Raise CannotContinue unless the target has only aborted transactions at these offsets, which follow the promotion.

    A transaction that was open at the promotion is aborted in both clusters, and its marker is harmless.
    """
    foreign: list[range] = []
    undecided: dict[int, list[range]] = {}  # by producer id
    next_offset = offsets.start
    for header, is_abort in batches:
        foreign.append(range(next_offset, header.base_offset))  # what retention or compaction has removed is unknown
        next_offset = header.next_offset
        if is_abort:
            undecided.pop(header.producer_id, None)
        elif header.is_transactional and not header.is_control:
            undecided.setdefault(header.producer_id, []).append(range(header.base_offset, next_offset))
        else:
            foreign += [*undecided.pop(header.producer_id, ()), range(header.base_offset, next_offset)]
    foreign += [range(next_offset, offsets.stop), *(batch for batches in undecided.values() for batch in batches)]
    if any(foreign):
        raise _written_by_others(partition, foreign)


def check_own(partition: TopicPartition, head: Head, offsets: range, batches: Iterable[StoredBatch]) -> None:
    """Raise CannotContinue unless the target has the planned records at these offsets, which follow the confirmed ones."""
    headers = [batch.header for batch in batches]
    foreign = [range(header.base_offset, header.next_offset) for header in headers if header.producer_id != head.producer_id]
    if foreign:
        raise _written_by_others(partition, foreign)
    # A batch at another offset than planned, or a missing last one, shows that foreign records were removed.
    is_shifted = any(header.base_sequence != head.sequence(header.base_offset) for header in headers)
    if is_shifted or not headers or headers[-1].next_offset < offsets.stop:
        raise CannotContinue(
            f"{partition}: the target has removed records from offset {offsets.start} on, which may not have been the copied "
            f"ones. {BEGIN_AGAIN}"
        )
    if len(offsets) > len(head.planned):
        raise Overtaken(f"{partition}: another `quorumlog copy --since-promotion` writes to the target")


def has_removed_records(offsets: range, batches: Iterable[StoredBatch]) -> bool:
    """Return whether compaction or retention has removed a record at these offsets, given the batches that are left."""
    next_offset = offsets.start
    for header, _ in batches:
        if header.base_offset > next_offset or header.record_count <= header.last_offset_delta:
            return True
        next_offset = header.next_offset
    return next_offset < offsets.stop


def missed_deletions(partition: TopicPartition) -> CannotContinue:
    """Return the error for a compacted partition whose uncopied records may have lost a tombstone."""
    return CannotContinue(
        f"{partition}: tombstones may have been removed before they were copied, so deleted keys would return at the target. "
        f"{BEGIN_AGAIN}; that copy must take less than the topic's delete.retention.ms"
    )


def _written_by_others(partition: TopicPartition, ranges: Iterable[range]) -> CannotContinue:
    merged: list[range] = []
    for offsets in sorted(filter(None, ranges), key=lambda offsets: offsets.start):
        start = merged.pop().start if merged and merged[-1].stop == offsets.start else offsets.start
        merged.append(range(start, offsets.stop))
    named = join_limited([f"{offsets.start} to {offsets.stop - 1}" if len(offsets) > 1 else offsets.start for offsets in merged])
    return CannotContinue(
        f"{partition}: another client has written to the target since the promotion, at offsets {named}. "
        f"Stop that client, and save the records that you need. {BEGIN_AGAIN}"
    )
