"""Reads the positions of the groups that return, and sets them at the target."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass

from quorumlog.admin.client import Admin
from quorumlog.admin.groups import Commit
from quorumlog.admin.shares import SHARE
from quorumlog.admin.wording import counted, join_limited
from quorumlog.wire.ids import TopicPartition

from .checks import matching
from .progress import Progress

Positions = Mapping[TopicPartition, Commit]


@dataclass(frozen=True, slots=True)
class GroupState:
    """A group in both clusters. `positions` are those in the copied topics; of a share group, they are its start offsets."""

    id: str
    is_share: bool
    positions: Positions
    target_positions: Positions
    member_count: int
    target_member_count: int


def read_groups(
    admin: Admin, to_admin: Admin, patterns: Sequence[str], topics: Collection[str], notify: Callable[[str], None]
) -> list[GroupState]:
    """Return the selected groups that read one of these topics, and report their other topics. Raises AdminError."""
    listings = admin.groups.all()
    ids = matching(listings, patterns)
    shares = {group for group in ids if listings[group].type == SHARE}
    described = admin.groups.find_each(ids)  # before the positions: a member that leaves may commit once more
    positions = _positions(admin, ids, shares)
    known = sorted(to_admin.groups.all().keys() & set(ids))
    target_described = to_admin.groups.find_each(known)
    target_positions = _positions(to_admin, known, shares)
    states = []
    for group in ids:
        here, there = described[group], target_described.get(group)
        read_topics = {partition.topic for partition in (*positions[group], *(here.owners if here else ()))}
        if read_topics.isdisjoint(topics):
            continue
        if others := sorted(read_topics.difference(topics)):
            notify(f"group {group!r} also reads {join_limited(others)}, where its offsets are not moved")
        state = GroupState(
            group,
            is_share=group in shares,
            positions={partition: commit for partition, commit in positions[group].items() if partition.topic in topics},
            target_positions=target_positions.get(group, {}),
            member_count=len(here.members) if here else 0,
            target_member_count=len(there.members) if there else 0,
        )
        states.append(state)
    if not states:
        notify(f"no group that reads the copied topics matches {join_limited(list(map(repr, patterns)))}")
    return states


def obstacles(group: GroupState, partitions: Mapping[TopicPartition, Progress]) -> list[str]:
    """Return the reasons for which a group cannot be moved now."""
    reasons = []
    if group.member_count:
        reasons.append(f"group {group.id!r} has {counted(group.member_count, 'member')} in this cluster; stop them")
    if group.target_member_count:
        reasons.append(f"group {group.id!r} has {counted(group.target_member_count, 'member')} at the target; stop them")
    # Below the first copied record, a greater offset at the target only means that the group was reset after the promotion.
    ahead = [
        partition
        for partition, commit in translated(group, partitions).items()
        if group.target_positions.get(partition, commit).offset > max(commit.offset, partitions[partition].head.first)
    ]
    if ahead:
        reasons.append(
            f"group {group.id!r} has read further at the target, in {join_limited(ahead)}; "
            "leave it out of --groups, or delete it there to repeat those records"
        )
    return reasons


def translated(group: GroupState, partitions: Mapping[TopicPartition, Progress]) -> dict[TopicPartition, Commit]:
    """Return the positions at the target from which the group reads the same records as here."""
    return {
        partition: Commit(partitions[partition].translate(commit.offset), commit.metadata)
        for partition, commit in sorted(group.positions.items())
        if partition in partitions
    }


def move_groups(to_admin: Admin, groups: Sequence[GroupState], partitions: Mapping[TopicPartition, Progress]) -> None:
    """Set the translated positions of the groups at the target. It can be repeated. Raises AdminError."""
    for group in groups:
        positions = translated(group, partitions)
        if group.is_share:
            to_admin.shares.reset(group.id, {partition: commit.offset for partition, commit in positions.items()})
        else:
            to_admin.groups.commit(group.id, positions)


def _positions(admin: Admin, groups: Sequence[str], shares: Collection[str]) -> dict[str, dict[TopicPartition, Commit]]:
    positions = admin.groups.commits([group for group in groups if group not in shares])
    for group, starts in admin.shares.starts([group for group in groups if group in shares]).items():
        positions[group] = {partition: Commit(start.offset) for partition, start in starts.items()}
    return positions
