"""Decides whether a cut needs records that the cluster has deleted before the run could read them. No I/O.

Kafka Streams *purges* a repartition topic: it deletes the records as soon as it has committed their offsets. A purge between
the cut and the copy removes records that the offsets of the cut have not passed, and whose results the cut does not have.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from quorumlog.wire.ids import TopicPartition

from .cut import Offsets
from .cutting import Commits, Cut

REPARTITION, CHANGELOG = "-repartition", "-changelog"  # the endings of the internal topics of Kafka Streams


class MissedRecords(NamedTuple):
    """Offsets of a partition that a group has yet to read in a cut, and that the backup lacks."""

    group: str
    partition: TopicPartition
    offsets: range

    def __str__(self) -> str:
        return (
            f"{self.partition}: the cluster deleted offsets {self.offsets.start} to {self.offsets.stop - 1} during the run, "
            f"so group {self.group!r} would skip them after a restore"
        )


def missed_records(
    cut: Cut, deleted: Mapping[TopicPartition, Sequence[range]], *, log_starts: Offsets, later_commits: Commits
) -> list[MissedRecords]:
    """Return the parts of the unread, `deleted` offsets that the groups of a cut still need.

    `log_starts` are from before the cut: what was deleted by then is missing at the source too. `later_commits` are from after
    the copy, and show the groups that had not committed an offset at the cut.
    """
    missed = []
    for group in sorted({*cut.commits, *later_commits}):
        commits = cut.commits.get(group, {})
        for partition in sorted(deleted.keys() & cut.ends.keys() & {*commits, *later_commits.get(group, {})}):
            first_needed = max(log_starts.get(partition, 0), commits[partition].offset if partition in commits else 0)
            for offsets in deleted[partition]:
                if needed := range(max(offsets.start, first_needed), min(offsets.stop, cut.ends[partition])):
                    missed.append(MissedRecords(group, partition, needed))
    return missed


def streams_applications(groups: Iterable[str], topics: Collection[str]) -> list[str]:
    """Return those of the groups for which one of the topics is named like an internal topic of Kafka Streams."""
    internal = [topic for topic in topics if topic.endswith((REPARTITION, CHANGELOG))]
    return [group for group in groups if any(topic.startswith(f"{group}-") for topic in internal)]
