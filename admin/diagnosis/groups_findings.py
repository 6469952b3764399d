"""Derives findings about why a consumer group lags. The cluster sees only commits, so most causes are guesses."""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from quorumlog.admin.units import age
from quorumlog.admin.wording import amount, join_limited
from quorumlog.metadata.growth import finishing_command
from quorumlog.wire.ids import TopicPartition

from .findings import Finding, Severity, by_severity
from .groups import Description, Owner, PartitionLag, lag_of

NAMED_MAX = 5
STUCK_S = 60.0  # without progress, although records are waiting
COMPARABLE = 0.25  # of the time without progress: a younger backlog in another partition does not explain it
MOST = 0.5
STABLE = ("stable", "empty")

# Why an offset does not change. {} is the partition's member.
BUSY = Finding(
    "busy", "info", "Member {} advances in the backlog of another partition.", guess="the member reads that backlog first."
)
STARTING = Finding("starting", "info", "A member has joined in the last minute.", guess="the consumers are still starting.")
PAUSED = Finding(
    "stuck", "warning", "Member {} advances in other partitions.", guess="the member has paused this one, or retries a record."
)
STUCK = Finding(
    "stuck",
    "warning",
    "Member {} has advanced in no partition in the last minute.",
    guess="the member hangs, fails at a record from this offset on, or its commits are rare or refused.",
    advice="Check its log.",
)
VISIBLE = "the topics that this user may see"


@dataclass(frozen=True, slots=True)
class TimedLag(PartitionLag):
    """A group's lag in one partition, with the ages of its commits, its first unread record and any open transaction.

    Times are seconds before now. Unknown values are None.
    """

    log_start: int | None
    stable_end: int | None  # the last stable offset: where the first open transaction begins
    waiting_s: float | None
    last_commit_s: float | None
    has_leader: bool
    is_drained: bool = False  # no committed record follows the group's offset
    unchanged_s: float | None = None  # since the current offset was first committed; a client may commit it repeatedly
    rejoined_s: float | None = None  # since a member first joined after that commit
    transaction_s: float | None = None  # the age of the oldest open transaction

    @property
    def has_records(self) -> bool:
        """True if the lag contains records that a consumer can read."""
        return bool(self.lag) and not self.is_drained

    @property
    def advances(self) -> bool:
        """True if the committed offset has changed in the last minute."""
        return self.unchanged_s is not None and self.unchanged_s <= STUCK_S

    @property
    def still_s(self) -> float:
        """The seconds for which the offset has not changed although a record was waiting."""
        return min(self.unchanged_s or 0, self.waiting_s or 0)

    @property
    def stands_still(self) -> bool:
        """True if records have waited for over a minute without a change of the committed offset."""
        return self.has_records and self.still_s > STUCK_S

    @property
    def is_at_transaction(self) -> bool:
        """True if the group has read up to an open transaction.

        A group that has passed the start of an open transaction reads uncommitted records, and does not wait.
        """
        if self.stable_end is None or self.stable_end >= (self.log_end or 0):
            return False
        if self.committed is None:
            return self.is_drained
        return self.committed == self.stable_end or (self.committed < self.stable_end and not self.has_records)


@dataclass(frozen=True, slots=True)
class TimedOwner(Owner):
    """A group member with its total lag, and the ages of its oldest unread record and of its newest commit."""

    lag: int
    waiting_s: float | None
    last_commit_s: float | None


TimedGroup = Description[TimedOwner, TimedLag]
Kind = str  # of a finding
Rows = Sequence[TimedLag]


def findings(group: TimedGroup) -> list[str]:
    """Return the text of each finding about a consumer group's lag, the most important first."""
    return [finding.text for finding in reasons(group)]


def reasons(group: TimedGroup, withheld: Mapping[TopicPartition, bool] | None = None) -> list[Finding]:
    """Return the findings about a consumer group's lag, the most important first. `withheld` is as in `growth_reasons`."""
    rows = group.partitions
    withheld = withheld or {}
    problems = [*lost_records(group), *_ahead(rows), *open_transactions(rows)]
    if not group.members:
        problems += _no_members(rows)
    else:
        problems += growth_reasons(group, withheld) or [*_rebalance(group), *_idle(group)]  # a growth explains both
        problems += _not_owned(group, [row for row in rows if row.place not in withheld])
        problems += [*_without_progress(rows), *_most_lag(group), *_without_commit(rows)]
    return by_severity(problems) or [Finding("fine", "ok", _fine(group))]


def _fine(group: TimedGroup) -> str:
    """Return the sentence that describes a group in which no problem was found."""
    if any(row.has_records for row in group.partitions):
        return f"{amount(group.lag, 'record waits', 'records wait')}, and no problem is visible."
    if group.lag:
        return f"No record waits. The lag of {group.lag:,} counts markers, duplicates, or aborted, delayed or deleted records."
    if group.members:
        return "The group has read everything." if group.partitions else f"The group reads nothing in {VISIBLE}."
    if all(row.committed is None for row in group.partitions):
        return (
            f"The group has no members, and has committed no offsets in {VISIBLE}. If it should run, read the application's log."
        )
    return f"The group has no members, and has read everything.{_last_commit(group.partitions)}"


# --- findings for groups of all types


def lost_records(group: TimedGroup) -> list[Finding]:
    """Return findings about partitions without a leader, and about records deleted before the group read them."""
    return [*no_leader(group.partitions), *deleted_unread(group.partitions)]


def no_leader(rows: Rows) -> Iterator[Finding]:
    if leaderless := [row for row in rows if not row.has_leader]:
        observed = f"No leader responds for {_named(leaderless)}, so the lag there is not known."
        yield _about(
            leaderless, Finding("no_leader", "error", observed, command=f"quorumlog cluster explain {leaderless[0].place}")
        )


def deleted_unread(rows: Rows) -> Iterator[Finding]:
    """Yield a finding if committed offsets are below the log start, so that unread records may have been deleted.

    A consumer that has read a whole transaction may commit the offset of its marker, which retention deletes later.
    """
    gone = [row for row in rows if row.committed is not None and row.committed < (row.log_start or 0)]
    if not gone:
        return
    count = sum((row.log_start or 0) - (row.committed or 0) for row in gone)
    observed = f"{amount(count, 'uncommitted offset was', 'uncommitted offsets were')} deleted: {_named(gone)}."
    if count == len(gone):
        guess = "a single offset is the marker of a transaction. If the topic has no transactions, it was a record."
        yield _about(gone, Finding("deleted", "info", observed, guess=guess))
    else:
        guess = "retention deleted the records before the group read them."
        yield _about(gone, Finding("deleted", "error", observed, guess=guess, advice="Check the retention."))


def open_transactions(rows: Rows) -> Iterator[Finding]:
    """Yield a finding if the group has reached an open transaction in any partition."""
    if blocked := [row for row in rows if row.is_at_transaction]:
        open_s = max((row.transaction_s for row in blocked if row.transaction_s is not None), default=None)
        observed = f"The group has reached an open transaction in {_named(blocked)}."
        observed += " Its age is not known." if open_s is None else f" It has been open for {age(open_s)}."
        severity: Severity = "warning" if (open_s or 0) > STUCK_S else "info"
        guess = "the group reads only committed records, and waits for the end of the transaction."
        command = "quorumlog transactions list --state Ongoing"
        yield _about(blocked, Finding("transaction", severity, observed, guess=guess, command=command))


def growth_reasons(group: TimedGroup, withheld: Mapping[TopicPartition, bool]) -> list[Finding]:
    """Return a finding about new partitions that the group cannot read yet, because their topic grows in key order.

    `withheld` maps each such partition to whether its topic is still growing.
    """
    rows = [row for row in group.partitions if row.place in withheld]
    if growing := [row for row in rows if withheld[row.place]]:
        topic = growing[0].topic
        count = sum(row.topic == topic for row in group.partitions)
        return [unfinished_growth(topic, count, [row.place for row in growing if row.topic == topic])]
    observed = f"The group gets {_named(rows)} when it has committed the earlier records of their keys in the old partitions."
    return [_about(rows, Finding("growth", "info", observed))] if rows else []


def unfinished_growth(topic: str, count: int, children: Sequence[TopicPartition]) -> Finding:
    """Return the finding about the new partitions of a topic whose growth to `count` partitions is open."""
    observed = f"No group gets {join_limited(children, NAMED_MAX)} until the growth of {topic} is finished."
    advice = "If it has stopped, finish it."
    return Finding("growth", "warning", observed, advice=advice, command=finishing_command(topic, count), partitions=children)


# --- findings about offsets


def _ahead(rows: Rows) -> Iterator[Finding]:
    """Yield an error if a committed offset is beyond the end of its log."""
    if ahead := [row for row in rows if row.log_end is not None and (row.committed or 0) > row.log_end]:
        observed = f"The committed offset is beyond the end of the log: {_named(ahead)}."
        guess = "the offsets come from another cluster, or the log has lost records."
        advice = "Reset the offsets, or a consumer may skip the records up to this offset."
        yield _about(ahead, Finding("ahead", "error", observed, guess=guess, advice=advice))


def _without_progress(rows: Rows) -> Iterator[Finding]:
    """Yield findings about partitions whose offset does not change although records wait, one for each likely cause.

    A member may only be busy: a client delivers what it has prefetched of one partition before it continues with the next.
    """
    backlogs_s: dict[str | None, float] = {}  # the age of the oldest backlog in which each member advances
    for row in rows:
        if row.advances:
            age_s = math.inf if row.waiting_s is None and row.has_records else row.waiting_s or 0
            backlogs_s[row.member] = max(age_s, backlogs_s.get(row.member, 0))
    cases: dict[Finding, list[TimedLag]] = {}
    for row in rows:
        if row.member is not None and row.stands_still:
            is_new = row.rejoined_s is not None and row.rejoined_s <= STUCK_S
            is_busy = backlogs_s.get(row.member, 0) > COMPARABLE * row.still_s
            case = BUSY if is_busy else STARTING if is_new else PAUSED if row.member in backlogs_s else STUCK
            cases.setdefault(case, []).append(row)
    for case, stalled in cases.items():
        worst = max(stalled, key=lambda row: row.lag or 0)
        observed = (
            f"The offset of {worst.place} has been {worst.committed:,} for {age(worst.unchanged_s)}, although records wait. "
            f"The first is {age(worst.waiting_s)} old by its timestamp, which its producer may have set."
        )
        others = f" Also without progress: {_named([row for row in stalled if row is not worst])}." if len(stalled) > 1 else ""
        yield _about(stalled, replace(case, observed=f"{observed} {case.observed.format(worst.member)}{others}"))


def _without_commit(rows: Rows) -> Iterator[Finding]:
    if new := [row for row in rows if row.member is not None and row.has_records and row.committed is None]:
        observed = f"The group has committed nothing in {_named(new)}, so all records there count as lag."
        guess = "the members have just begun, have begun at the end, or store their offsets elsewhere."
        yield _about(new, Finding("no_commit", "info", observed, guess=guess))


def _most_lag(group: TimedGroup) -> Iterator[Finding]:
    """Yield a finding about the member with the most lag. That member need not be slow: it may receive the most records."""
    member = max(group.members, key=lambda candidate: candidate.lag)
    member_rows = [row for row in group.partitions if row.member == member.member and row.has_records]
    if not member_rows:
        return
    observed = f"Member {member.member} ({member.host}) has {member.lag:,} of {amount(group.lag, 'waiting record')}."
    if all(row.unchanged_s is None for row in member_rows) and any(row.committed is not None for row in member_rows):
        observed += " Whether it advances is not known, because too few of its commits were found."
    heaviest = max(member_rows, key=lambda row: row.lag or 0)
    has_siblings = sum(row.topic == heaviest.topic for row in group.partitions) > 1
    if has_siblings and heaviest.advances and (heaviest.lag or 0) > MOST * group.lag:
        guess = "this partition gets more records than the others, or the member has died and its session has not expired yet."
        command = f"quorumlog partitions hot {heaviest.topic}"
        yield _about(
            member_rows, Finding("slowest", "info", f"{observed} Most are in {heaviest.place}.", guess=guess, command=command)
        )
    else:
        yield _about(member_rows, Finding("slowest", "info", observed))


# --- findings about members


def _no_members(rows: Rows) -> Iterator[Finding]:
    waiting = [row for row in rows if row.has_records]
    if not waiting:
        return
    observed = f"The group has no members, and {amount(lag_of(waiting), 'record waits', 'records wait')}.{_last_commit(rows)}"
    if any(row.advances or (row.unchanged_s is None and row.last_commit_s is not None) for row in rows):
        guess = "its consumers have just stopped, or assign their partitions themselves, as Flink does."
        yield _about(waiting, Finding("no_members", "info", observed, guess=guess))
    else:
        yield _about(waiting, Finding("no_members", "warning", observed, guess="its consumers have stopped."))


def _rebalance(group: TimedGroup) -> Iterator[Finding]:
    if group.state in STABLE:
        return
    if group.state == "not_ready":
        guess = "a source topic is missing, an internal topic cannot be created, or partition counts do not match."
        advice = "The log of the application names the topic and the cause."
        yield Finding("not_ready", "warning", "The streams group cannot assign any task.", guess=guess, advice=advice)
        return
    observed = f"The group is changing its assignment ({group.state.replace('_', ' ')})."
    stalled = [row for row in group.partitions if row.stands_still and (row.rejoined_s or 0) > STUCK_S]
    if stalled and not any(row.advances for row in group.partitions):
        guess = "a member joins and leaves again and again, or does not give up its partitions."
        yield _about(stalled, Finding("rebalance", "warning", f"{observed} No progress: {_named(stalled)}.", guess=guess))
    else:
        yield Finding("rebalance", "info", observed)


def _not_owned(group: TimedGroup, rows: Rows) -> Iterator[Finding]:
    if group.state not in STABLE or not (unassigned := [row for row in rows if row.member is None]):
        return
    guess = advice = None
    if {row.topic for row in rows if row.member is not None}.isdisjoint(row.topic for row in unassigned):
        guess = "the members no longer subscribe to this topic, or those that do have stopped."
        advice = "If the group no longer needs the topic, delete its offsets there, or they keep counting as lag."
    elif group.type == "classic":
        guess = "the partitions are new. The group's leader assigns them after its next refresh of the metadata."
    severity: Severity = "warning" if any(row.has_records for row in unassigned) else "info"
    yield _about(unassigned, Finding("not_owned", severity, f"No member reads {_named(unassigned)}.", guess=guess, advice=advice))


def _idle(group: TimedGroup) -> Iterator[Finding]:
    if group.state in STABLE and (idle := [member.member for member in group.members if not member.assigned]):
        observed = f"{len(idle):,} of {amount(len(group.members), 'member')} {'has' if len(idle) == 1 else 'have'} no partition."
        guess = None if group.partitions else "the subscribed topics do not exist, or your user may not see them."
        yield Finding("idle_members", "info", observed, guess=guess, members=idle)


def _about(rows: Rows, finding: Finding) -> Finding:
    """Return the finding with the partitions and members of these rows attached."""
    members = sorted({row.member for row in rows if row.member is not None})
    return replace(finding, partitions=[row.place for row in rows], members=members)


def _last_commit(rows: Iterable[TimedLag]) -> str:
    ages_s = [row.last_commit_s for row in rows if row.last_commit_s is not None]
    return f" It last committed an offset {age(min(ages_s))} ago." if ages_s else ""


def _named(rows: Rows) -> str:
    return join_limited([row.place for row in rows], NAMED_MAX)
