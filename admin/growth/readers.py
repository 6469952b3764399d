"""The groups that wait for new partitions of a topic."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.diagnosis.groups import PartitionLag, overview
from quorumlog.admin.errors import AdminError, partly
from quorumlog.admin.records.positions import Span
from quorumlog.admin.shares import SHARE
from quorumlog.admin.wording import join_limited
from quorumlog.metadata.growth import GROWTH, Step, finishing_command, open_step, parse_steps, waiting_children
from quorumlog.wire.ids import TopicPartition

ORDERING = "share.ordering"


@dataclass(frozen=True, slots=True)
class Waiting:
    """A group that must read `records` more records before it gets the new `partitions`.

    Without members, the group does not advance.
    """

    group: str
    members: int | None
    partitions: Sequence[int]
    records: int


def waiting_groups(admin: Admin, topic: str, steps: Sequence[Step]) -> list[Waiting]:
    """Return the groups that still wait for new partitions of the topic, as far as the user may see them. Raises AdminError."""
    if not steps:
        return []
    groups, _ = overview(admin, in_offsets=True)
    readers = [(summary, rows) for summary, all_rows in groups if (rows := [row for row in all_rows if row.topic == topic])]
    share_groups = [summary.group for summary, _ in readers if summary.type == SHARE]
    described, _ = partly(lambda: admin.configs.describe_all(map(Resource.group, share_groups), [ORDERING]))
    unordered = {group.name for group, settings in described.items() if settings[ORDERING].value != "key"}
    waiting_list = []
    for summary, rows in readers:
        positions = {row.partition: row for row in rows}
        waiting = waiting_children(steps, {number: row.committed for number, row in positions.items()}.get, steps[-1].after)
        if waiting and summary.group not in unordered:
            waiting_list.append(Waiting(summary.group, summary.members, sorted(waiting), _unread(steps, waiting, positions)))
    return waiting_list


def withheld(admin: Admin, rows: Collection[PartitionLag]) -> dict[TopicPartition, bool]:
    """Return the partitions that are withheld from a group because of a growth, each with whether the growth is still open.

    Topics whose settings cannot be read are skipped.
    """
    is_open = {}
    for topic, steps in _visible_steps(admin, {row.topic for row in rows if row.member is None}).items():
        committed = {row.partition: row.committed for row in rows if row.topic == topic}
        for child in waiting_children(steps, committed.get, len(committed)):
            is_open[TopicPartition(topic, child)] = steps[-1].ends is None
    return {row.place: is_open[row.place] for row in rows if row.member is None and row.place in is_open}


def open_growths(admin: Admin, topics: Collection[str]) -> dict[str, Step]:
    """Return the open step of each of these topics that has one. Topics whose settings cannot be read are skipped."""
    return {topic: step for topic, steps in _visible_steps(admin, topics).items() if (step := open_step(steps))}


def left_unread(admin: Admin, group: str, others: Mapping[TopicPartition, Span]) -> list[TopicPartition]:
    """Return the partitions that a member has not got, in which the group has records to read, and which no other member reads.

    Call it as a member. Raises AdminError, also if a growth that is not finished withholds such records.
    """
    committed = admin.groups.offsets(group)
    unread = [partition for partition, span in sorted(others.items()) if committed.get(partition, span.start) < span.end]
    for topic, step in open_growths(admin, {partition.topic for partition in unread}).items():
        if children := [partition for partition in unread if partition.topic == topic and partition.partition in step.children]:
            raise AdminError(
                f"no group gets the records of {join_limited(children)} until the growth of {topic} is finished. "
                f"If it has stopped, run `{finishing_command(topic, step.after)}`"
            )
    return unread if unread and len(admin.groups.describe(group).members) <= 1 else []


def _visible_steps(admin: Admin, topics: Collection[str]) -> dict[str, tuple[Step, ...]]:
    """Return the steps of those of the topics whose settings the user may read."""
    described, _ = partly(lambda: admin.configs.describe_all(map(Resource.topic, sorted(topics)), [GROWTH]))
    return {topic.name: parse_steps(settings[GROWTH].value or "") for topic, settings in described.items() if GROWTH in settings}


def _unread(steps: Sequence[Step], waiting: Collection[int], rows: Mapping[int, PartitionLag]) -> int:
    """Count the records that a group must still read in the parents of the partitions for which it waits.

    These are the records before the parents' recorded ends, or all of them while a step is open.
    """
    unread: dict[int, int] = {}
    for step in steps:
        for parent in {step.parent(child) for child in step.children if child in waiting} & rows.keys():
            row = rows[parent]
            later = 0 if step.ends is None else (row.log_end or 0) - step.ends[parent]
            unread[parent] = max(unread.get(parent, 0), (row.lag or 0) - later)
    return sum(unread.values())
