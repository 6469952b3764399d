"""Finds the transactions that the cut cannot check, because the bucket has no note of them. No I/O.

docs/architecture/restore.md#in-doubt-transactions has the rules and their limits.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from heapq import nlargest
from sys import maxsize

from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from quorumlog.wire.ids import TopicIdPartition

from .copied import CopiedPartition
from .survey import Survey


@dataclass(frozen=True, slots=True)
class InDoubtTransactions:
    """The partitions involved in transactions that may be restored in part, and that the cut cannot check."""

    may_have_part: list[TopicIdPartition]  # the partitions that may have their part of such a transaction
    may_lack_part: list[TopicIdPartition]  # the partitions that may lack their part, because their uploads are not confirmed


def unchecked_commits(survey: Survey, partitions: Sequence[CopiedPartition]) -> InDoubtTransactions | None:
    """Return the partitions that may have or lack parts of transactions whose commit markers have no usable note.

    Such markers were written below level 4, or by another cluster. Returns None if no partition may lack a part.
    """
    return _in_doubt(
        {copied.source.partition_id: copied.progress.trace.unchecked_ms for copied in partitions}, _confirmed_ms(survey)
    )


def expired_markers(survey: Survey, partitions: Sequence[CopiedPartition]) -> InDoubtTransactions | None:
    """Return the partitions that may have or lack parts of transactions whose commit markers have expired.

    Delayed records and deletions of keys can outlast the markers of this cluster's transactions. Returns None if no partition may
    lack a part.
    """
    mirrored = {source.partition_id for source in survey.sources if source.topic in survey.image.mirrored}
    logs = [
        source.log
        for source in survey.sources
        if source.log and source.partition_id in survey.markers_expired_until_ms and source.partition_id not in mirrored
    ]
    committed_ms = max((log.committed_ms or 0 for log in logs), default=0)
    if TRANSACTIONS_TOPIC not in survey.image.topics and not committed_ms:
        return None
    confirmed_ms = {partition: time_ms for partition, time_ms in _confirmed_ms(survey).items() if partition not in mirrored}
    if survey.coverage is None:
        return _in_doubt(survey.markers_expired_until_ms | _compacted_ms(partitions), confirmed_ms)
    # If the watermarks themselves are out of date, only a marker or its recorded time shows that there were later decisions.
    decided_ms = max({copied.progress.doubted_ms for copied in partitions} - {maxsize} | {committed_ms})
    behind = {
        partition: time_ms
        for partition, time_ms in confirmed_ms.items()
        if survey.coverage.is_behind(partition) or time_ms < decided_ms
    }
    return _in_doubt(survey.markers_expired_until_ms, behind)


def _in_doubt(
    kept_ms: Mapping[TopicIdPartition, int], confirmed_ms: Mapping[TopicIdPartition, int]
) -> InDoubtTransactions | None:
    """Find the partitions whose uploads are confirmed only up to a time before another partition's last unchecked commit.

    `kept_ms` has the time of that commit for each partition. A partition is not compared with itself, because its records precede
    their marker. Returns None if no partition is late.
    """
    newest = nlargest(2, kept_ms, key=kept_ms.__getitem__)
    late = [
        partition
        for partition, time_ms in confirmed_ms.items()
        if any(time_ms < kept_ms[keeper] for keeper in newest if keeper != partition)
    ]
    if not late:
        return None
    since_ms = min(confirmed_ms[partition] for partition in late)
    return InDoubtTransactions([partition for partition, time_ms in kept_ms.items() if time_ms > since_ms], late)


def _confirmed_ms(survey: Survey) -> dict[TopicIdPartition, int]:
    """Return, for each uploaded partition, the time up to which its uploads are confirmed; 0 without upload watermarks."""
    return (
        {source.partition_id: 0 for source in survey.sources if source.is_uploaded}
        if survey.coverage is None
        else survey.coverage.confirmed_ms()
    )


def _compacted_ms(partitions: Sequence[CopiedPartition]) -> dict[TopicIdPartition, int]:
    """Return the time of the backup of each partition that compaction has changed, except those of `__consumer_offsets`.

    Below level 4, a backup does not say how far it is compacted. The sign of compaction is that it has fewer records than
    offsets.
    """
    return {
        copied.source.partition_id: backup.written_ms
        for copied in partitions
        if (backup := copied.source.backup) and copied.source.topic != OFFSETS_TOPIC
        if copied.progress.trace.record_count < sum(piece.end_offset - piece.base_offset for piece in backup.pieces)
    }
