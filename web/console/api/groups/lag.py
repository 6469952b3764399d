"""Consumer groups: their lag, their members, and what holds them back."""

import time
from collections.abc import Sequence
from dataclasses import dataclass

from fastapi import APIRouter

from quorumlog.admin import previews
from quorumlog.admin.diagnosis.findings import Finding
from quorumlog.admin.diagnosis.groups import PartitionLag, first_unread, unread_offsets, waiting_s
from quorumlog.admin.diagnosis.groups_explained import explain_group
from quorumlog.admin.resets import offsets_of
from quorumlog.web.console.api.common import Int64, Pinned, Viewing
from quorumlog.web.console.api.findings import ShownFinding, shown_fields
from quorumlog.web.console.api.polled import PARTITIONS_PER_S, TREND_POINTS, Name, all_groups, one_group
from quorumlog.web.console.history import Point

router = APIRouter()

EXPLAINED_S = 15.0  # an explanation reads records
TIMED_S = 15.0
DELIVERIES_S = 2.0
TIMED_MAX = 10  # groups, of which each needs a consumer
TIMING_MAX_S = 5.0
PICTURED_MAX = 6  # partitions of one finding


@dataclass(frozen=True, slots=True)
class GroupRow:
    """A consumer group in the list of groups.

    `members` is null if the user may not describe the group. `trend` has the last lags.
    """

    name: str
    type: str
    state: str
    members: int | None
    topics: Sequence[str]
    lag: Int64
    is_lag_partial: bool  # some partitions do not respond
    trend: Sequence[float | None]


@dataclass(frozen=True, slots=True)
class GroupWaiting:
    """A group's lag in seconds: `waiting_s` is the age of its oldest unread record, by the record's timestamp."""

    name: str
    waiting_s: float | None


@dataclass(frozen=True, slots=True)
class GroupMember:
    id: str
    instance: str | None
    client: str
    host: str
    assigned: Sequence[str]
    standby: Sequence[str]  # in a streams group: the input partitions of its standby tasks


@dataclass(frozen=True, slots=True)
class GroupPosition:
    """A group's committed offset and lag in one partition. Without a leader, `start`, `end` and `lag` are null."""

    topic: str
    partition: int
    member: str | None
    start: Int64 | None
    committed: Int64 | None
    end: Int64 | None
    lag: Int64 | None


@dataclass(frozen=True, slots=True)
class GroupDetails:
    """A consumer group with its members, its positions and its lag history.

    `lags` is the lag in records over time. `lags_s` has the ages of the oldest unread record, since the first request.
    """

    name: str
    type: str
    state: str
    assignor: str
    coordinator: int | None
    lag: Int64
    lags: Sequence[Point]
    lags_s: Sequence[Point]
    members: Sequence[GroupMember]
    partitions: Sequence[GroupPosition]


@dataclass(frozen=True, slots=True)
class FoundPosition(GroupPosition):
    """A group's position in a partition that a finding is about.

    `stable_end` is where the first open transaction begins. Times are seconds before now.
    """

    stable_end: Int64 | None
    waiting_s: float | None
    last_commit_s: float | None


@dataclass(frozen=True, slots=True)
class GroupFinding(ShownFinding):
    """A finding about a group. It concerns `partition_count` partitions, of which `partitions` has those with the most lag."""

    partition_count: int
    partitions: Sequence[FoundPosition]


@dataclass(frozen=True, slots=True)
class GroupExplanation:
    """The diagnosis of a group's lag, with the most important finding first.

    `waiting_s` is the age of the oldest unread record, by its timestamp.
    """

    findings: Sequence[GroupFinding]
    waiting_s: float | None
    last_commit_s: float | None


@dataclass(frozen=True, slots=True)
class ShareDeliveries:
    """The unfinished records of a share group in one partition, by their state. `failed` and `expired` are sums."""

    topic: str
    partition: int
    in_flight: int
    backing_off: int
    waiting_for_key: int
    archiving: int
    failed: Int64
    expired: Int64
    oldest_lock_s: float | None
    oldest_lock_member: str | None


@dataclass(frozen=True, slots=True)
class GroupRemoval:
    """What the deletion of a group would delete: its committed offsets in so many partitions and topics."""

    partitions: int
    topics: int
    pin: str


@router.get("/groups")
def list_groups(viewer: Viewing) -> list[GroupRow]:
    """List the consumer groups with their lag."""
    rows = []
    for summary, positions in all_groups(viewer)[0]:
        topics = sorted({position.topic for position in positions})
        trend = [point.value for point in viewer.history.group_lag_series(summary.group)[-TREND_POINTS:]]
        is_partial = any(position.lag is None for position in positions)
        rows.append(GroupRow(summary.group, summary.type, summary.state, summary.members, topics, summary.lag, is_partial, trend))
    return rows


@router.get("/groups/waiting")
def list_waiting_times(viewer: Viewing) -> list[GroupWaiting]:
    """List the lag in seconds of the ten groups that lag most, by reading their first unread records."""

    def read() -> list[GroupWaiting]:
        (groups, logs), deadline_s = all_groups(viewer), time.monotonic() + TIMING_MAX_S
        waiting_groups = []
        for summary, positions in sorted(groups, key=lambda group: -group[0].lag)[:TIMED_MAX]:
            if summary.lag and time.monotonic() < deadline_s:
                written_ms = first_unread(viewer.servers, unread_offsets(positions, logs))
                waiting_groups.append(GroupWaiting(summary.group, waiting_s(positions, written_ms, time.time())))
        return waiting_groups

    return viewer.cache("waiting groups", TIMED_S, read)


@router.get("/group")
def describe_group(viewer: Viewing, name: Name) -> GroupDetails:
    """Describe a group: its members, its position in each partition, and its lag over time."""
    group, logs = one_group(viewer, name)

    def position(row: PartitionLag) -> GroupPosition:
        return GroupPosition(
            row.topic, row.partition, row.member, logs.starts.get(row.place), row.committed, row.log_end, row.lag
        )

    return GroupDetails(
        name=name,
        type=group.type,
        state=group.state,
        assignor=group.assignor,
        coordinator=group.coordinator,
        lag=group.lag,
        lags=viewer.history.group_lag_series(name),
        lags_s=viewer.history.group_lag_seconds_series(name),
        members=[
            GroupMember(
                member.member, member.instance, member.client, member.host, member.assigned, getattr(member, "standby", ())
            )
            for member in group.members
        ],
        partitions=[position(row) for row in group.partitions],
    )


@router.get("/group/deliveries")
def describe_deliveries(viewer: Viewing, name: Name) -> list[ShareDeliveries]:
    """List the records of a share group that are in flight or wait. The list is empty for Apache Kafka."""
    return [
        ShareDeliveries(
            *(
                delivery.topic,
                delivery.partition,
                delivery.in_flight,
                delivery.backing_off,
                delivery.waiting_for_key,
                delivery.archiving,
                delivery.failed,
                delivery.expired,
            ),
            *((delivery.oldest_lock.age_s, delivery.oldest_lock.member) if delivery.oldest_lock else (None, None)),
        )
        for delivery in viewer.cache(("deliveries", name), DELIVERIES_S, lambda: viewer.admin.shares.deliveries(name))
    ]


@router.get("/group/explanation")
def explain(viewer: Viewing, name: Name) -> GroupExplanation:
    """Say what holds a group back, from its offsets, its last commits and its first unread records."""
    now, _ = one_group(viewer, name)
    key = "explanation", name, now.state, len(now.members), now.lag > 0  # such a change is explained at once
    age_s = max(EXPLAINED_S, 2 * len(now.partitions) / PARTITIONS_PER_S)
    explanation = viewer.cache(key, age_s, lambda: explain_group(viewer.admin, name))
    group = explanation.group
    rows = {row.place: row for row in group.partitions}

    def finding(reason: Finding) -> GroupFinding:
        worst = sorted(
            (rows[partition] for partition in reason.partitions if partition in rows), key=lambda row: -(row.lag or 0)
        )[:PICTURED_MAX]
        partitions = [
            FoundPosition(
                *(row.topic, row.partition, row.member, row.log_start, row.committed, row.log_end, row.lag),
                *(row.stable_end, row.waiting_s, row.last_commit_s),
            )
            for row in worst
        ]
        return GroupFinding(**shown_fields(reason), partition_count=len(reason.partitions), partitions=partitions)

    waiting = [row.waiting_s for row in group.partitions if row.lag and row.waiting_s is not None]
    commits = [row.last_commit_s for row in group.partitions if row.last_commit_s is not None]
    waiting_s = max(waiting, default=None) if group.lag else 0.0
    return GroupExplanation([finding(reason) for reason in explanation.reasons], waiting_s, min(commits, default=None))


@router.get("/group/removal")
def preview_group_removal(viewer: Viewing, name: Name) -> GroupRemoval:
    """Say what the deletion of a group would delete. A group with members, and that of a queue, are refused."""
    admin = viewer.admin
    admin.queues.refuse_deletion_of_group(name)
    if not admin.groups.require_idle(name):
        raise admin.groups.not_found(name)
    pin = previews.of_groups(admin, [name])
    offsets = offsets_of(admin, name)
    return GroupRemoval(len(offsets), len({partition.topic for partition in offsets}), pin.state)


@router.delete("/group")
def delete_group(viewer: Viewing, name: Name, pin: Pinned = None) -> None:
    """Delete a group that has no members, and its committed offsets."""
    viewer.admin.queues.refuse_deletion_of_group(name)
    previews.of_groups(viewer.admin, [name]).require(pin)
    viewer.admin.groups.delete(name)
