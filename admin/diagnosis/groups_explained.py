"""Explains a group's lag: gathers the times of its commits and of its first unread records, and derives the findings."""

import time
from collections.abc import Sequence
from dataclasses import astuple, dataclass, replace
from typing import Any

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.admin.growth.readers import open_growths, withheld
from quorumlog.admin.retry import poll
from quorumlog.admin.shares import SHARE
from quorumlog.admin.topics import LATEST
from quorumlog.wire.ids import TopicPartition

from .commits import committed_place, java_hash, read_commits
from .findings import Finding, by_severity
from .groups import Description, Owner, PartitionLag, describe_with_logs, known_offsets, lag_of, look_ahead, unread_offsets
from .groups_findings import STUCK_S, TimedGroup, TimedLag, TimedOwner, growth_reasons, reasons, unfinished_growth
from .shares import share_reasons

__all__ = ["Explanation", "committed_place", "explain_group", "java_hash"]

WATCH_S, WATCH_PAUSE_S = 6.0, 0.5  # by default, clients commit every 5 s


@dataclass(frozen=True, slots=True)
class Explanation:
    """The diagnosis of a group's lag: the findings, the most important first, and the description that they come from.

    `findings` has only their texts, and `reasons` has the same findings as objects.
    """

    findings: Sequence[str]
    group: TimedGroup
    reasons: Sequence[Finding] = ()


def explain_group(admin: Admin, group: str) -> Explanation:
    """Diagnose why a group lags.

    An offset that looks stuck is watched for some seconds first, because a record with an old timestamp may have just arrived.
    Raises AdminError.
    """
    first = _explain(admin, group)
    stuck = {partition for finding in first.reasons if finding.kind == "stuck" for partition in finding.partitions}
    offsets = {(row.place, row.committed) for row in first.group.partitions if row.place in stuck}
    if not offsets:
        return first
    unchanged = poll(
        lambda: offsets & admin.groups.offsets(group).items(), lambda left: not left, timeout_s=WATCH_S, pause_s=WATCH_PAUSE_S
    )
    return first if unchanged == offsets else _explain(admin, group)


def _explain(admin: Admin, group: str) -> Explanation:
    """Read a group's offsets, commit times and first unread records once, and derive the findings."""
    description, logs, topics = describe_with_logs(admin, group)
    stable = known_offsets(admin, logs.ends, LATEST, committed=True)
    commits = {} if description.type == SHARE else read_commits(admin, group, topics)
    unread = unread_offsets(description.partitions, logs)
    unstable = {partition: offset for partition, offset in unread.items() if offset > stable.get(partition, offset)}
    written, ended = look_ahead(admin.servers, {partition: unread[partition] for partition in unread.keys() - unstable})
    written |= look_ahead(admin.servers, unstable, "read_uncommitted")[0]
    began = _transactions_began_ms(admin, [partition for partition, end in stable.items() if end < logs.ends[partition]])
    now_s = time.time()

    def since(time_ms: int | None) -> float | None:
        return None if time_ms is None else round(max(0.0, now_s - time_ms / 1000), 1)

    def timed(lag: PartitionLag) -> TimedLag:
        ends = logs.starts.get(lag.place), stable.get(lag.place)
        is_drained = lag.place in ended and lag.place in stable
        waiting_s = since(written.get(lag.place)) if lag.lag else 0.0
        values: list[Any] = [*astuple(lag), *ends, waiting_s, None, lag.log_end is not None]
        row = TimedLag(*values)
        row = replace(row, is_drained=is_drained, transaction_s=since(began.get(lag.place)))
        commit = commits.get(lag.place)
        if commit is None:
            return row
        unchanged_s = since(commit.first_ms) if commit.is_change or now_s - commit.first_ms / 1000 > STUCK_S else None
        return replace(row, last_commit_s=since(commit.last_ms), unchanged_s=unchanged_s, rejoined_s=since(commit.joined_ms))

    partitions = tuple(map(timed, description.partitions))
    members = tuple(
        _with_sums(member, [row for row in partitions if row.member == member.member]) for member in description.members
    )
    report = Description(
        group,
        description.state,
        description.type,
        description.assignor,
        description.coordinator,
        description.lag,
        members,
        partitions,
    )
    waiting = withheld(admin, partitions) if members else {}
    if description.type == SHARE:
        settings = admin.shares.settings([group]).get(group, {})
        findings = [*growth_reasons(report, waiting), *share_reasons(report, admin.shares.deliveries(group), settings)]
    else:
        findings = reasons(report, waiting)
    if not members and (growths := _open_growths(admin, partitions)):
        findings = by_severity([*growths, *(finding for finding in findings if finding.severity != "ok")])
    return Explanation([finding.text for finding in findings], report, findings)


def _open_growths(admin: Admin, partitions: Sequence[TimedLag]) -> list[Finding]:
    """Find the unfinished growths of a group's topics. Without members, it lists only partitions in which it has committed."""
    return [
        unfinished_growth(topic, step.after, [TopicPartition(topic, child) for child in step.children])
        for topic, step in open_growths(admin, {row.topic for row in partitions}).items()
    ]


def _with_sums(member: Owner, partitions: Sequence[TimedLag]) -> TimedOwner:
    """Return a member with the total lag, the oldest unread record and the newest commit of its partitions."""
    waiting = max((row.waiting_s for row in partitions if row.waiting_s is not None), default=None)
    commit = min((row.last_commit_s for row in partitions if row.last_commit_s is not None), default=None)
    identity = member.member, member.instance, member.client, member.host
    return TimedOwner(*identity, member.assigned, lag_of(partitions), waiting, commit)


def _transactions_began_ms(admin: Admin, partitions: Sequence[TopicPartition]) -> dict[TopicPartition, int]:
    """Return the start time of the oldest open transaction of each partition.

    If no coordinator knows a transaction, the time of its last record is used.
    """
    try:
        opened = admin.transactions.open_on(partitions) if partitions else []
        owners = admin.transactions.owners(opened)
        described = admin.transactions.describe_each(set(owners.values()))
    except AdminError:
        return {}
    times = [
        (described[owners[producer]].began_ms if producer in owners else producer.last_ms, producer.place) for producer in opened
    ]
    return {partition: time_ms for time_ms, partition in sorted(times, reverse=True) if time_ms >= 0}
