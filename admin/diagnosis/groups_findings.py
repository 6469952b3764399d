"""Why a group lags, as sentences. Each one names what it is about and what to do."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from quorumlog.admin.units import age
from quorumlog.admin.wording import counted, some_of
from quorumlog.wire.ids import TopicPartition

from .groups import Description, Owner, PartitionLag

NAMED_MAX = 5
STUCK_S = 60.0  # without a commit, although records are waiting
MOST = 0.5
STABLE = ("stable", "empty")


@dataclass(frozen=True, slots=True)
class TimedLag(PartitionLag):
    """`stable_end` is where the first open transaction begins. Times are seconds before now. What is not known is None.

    With `is_drained`, the lag consists of offsets that have no record to read.
    """

    log_start: int | None
    stable_end: int | None
    waiting_s: float | None
    last_commit_s: float | None
    has_leader: bool
    is_drained: bool = False


@dataclass(frozen=True, slots=True)
class TimedOwner(Owner):
    """A member with the sum of its lag, its oldest unread record and its newest commit."""

    lag: int
    waiting_s: float | None
    last_commit_s: float | None


TimedGroup = Description[TimedOwner, TimedLag]
Kind = Literal[
    "no_leader",
    "deleted",
    "ahead",
    "rebalance",
    "not_owned",
    "growth",
    "transaction",
    "stuck",
    "idle_members",
    "slowest",
    "no_members",
    "fine",
    "dead_letters",
    "blocking_key",
    "limit",
    "old_lock",
    "busy_member",
    "backing_off",
    "failed",
]


@dataclass(frozen=True, slots=True)
class Reason:
    """A finding, with the partitions and the ids of the members that it is about."""

    kind: Kind
    text: str
    partitions: Sequence[TopicPartition] = ()
    members: Sequence[str] = ()


def findings(group: TimedGroup) -> list[str]:
    """The most important sentence comes first."""
    return [one.text for one in reasons(group)]


def reasons(group: TimedGroup, withheld: Mapping[TopicPartition, bool] | None = None) -> list[Reason]:
    """The same findings, each with what it is about. `withheld` is as in `growth_reasons`."""
    members, partitions = group.members, group.partitions
    found = [*lost_records(group), *_ahead(partitions)]
    only_gaps = bool(group.lag) and all(row.is_drained for row in partitions if row.lag)
    if members:
        growth = growth_reasons(group, withheld or {})  # it explains a changing assignment and idle members
        found += growth or _rebalance(group)
        found += _not_owned(group, [row for row in partitions if row.place not in (withheld or {})])
        found += [*_blocked(partitions), *_stuck(partitions), *([] if growth else _idle(members))]
        found += [] if only_gaps else _slowest(group)
    if only_gaps:
        text = f"No record waits. The lag of {group.lag} counts markers, duplicates, or aborted, delayed or deleted records."
        found.append(Reason("fine", text))
    elif not members and group.lag:
        waiting = counted(group.lag, "waiting record")
        text = f"The group has no members, so nothing reads its {waiting}.{_last_commit(partitions)}"
        found += _about("no_members", text, [row for row in partitions if row.lag])
    elif not members and not any(one.kind == "ahead" for one in found):
        found.append(Reason("fine", f"The group has no members, and has read everything.{_last_commit(partitions)}"))
    fine = "The group reads, and no problem is visible." if group.lag else "The group has read everything."
    return found or [Reason("fine", fine)]


def lost_records(group: TimedGroup) -> list[Reason]:
    """Records that no group of any type can read."""
    return [*_no_leader(group.partitions), *_deleted(group.partitions)]


def growth_reasons(group: TimedGroup, withheld: Mapping[TopicPartition, bool]) -> list[Reason]:
    """`withheld` has the new partitions that the group cannot get yet, and whether their topic is still growing."""
    rows = [row for row in group.partitions if row.place in withheld]
    if growing := [row for row in rows if withheld[row.place]]:
        text = (
            f"No group gets {_named(growing)} until `quorumlog topics grow --keep-order` ends. If it has stopped, run it again."
        )
        return _about("growth", text, growing)
    text = f"The group gets {_named(rows)} when it has committed the earlier records of their keys in the old partitions."
    return _about("growth", text, rows)


def _about(kind: Kind, text: str, rows: Sequence[TimedLag]) -> list[Reason]:
    """No reason if there are no rows."""
    members = sorted({row.member for row in rows if row.member is not None})
    return [Reason(kind, text, [row.place for row in rows], members)] if rows else []


def _no_leader(partitions: Sequence[TimedLag]) -> list[Reason]:
    headless = [row for row in partitions if not row.has_leader]
    if not headless:
        return []
    text = f"No leader: {_named(headless)}. Nothing can read there; see `quorumlog cluster explain {_place(headless[0])}`."
    return _about("no_leader", text, headless)


def _deleted(partitions: Sequence[TimedLag]) -> list[Reason]:
    """Records that retention deleted before the group has read them."""
    gone = [row for row in partitions if row.committed is not None and row.committed < (row.log_start or 0)]
    count = sum((row.log_start or 0) - (row.committed or 0) for row in gone)
    text = (
        f"{counted(count, 'record was', 'records were')} deleted before the group has read "
        f"{'it' if count == 1 else 'them'}: {_named(gone)}. Check the retention."
    )
    return _about("deleted", text, gone)


def _ahead(partitions: Sequence[TimedLag]) -> list[Reason]:
    """As after offsets were copied from another cluster. The lag is 0 there."""
    ahead = [row for row in partitions if row.log_end is not None and (row.committed or 0) > row.log_end]
    text = (
        f"The committed offset is beyond the end of the log: {_named(ahead)}. A consumer starts where its auto.offset.reset "
        "says, or skips the records up to this offset once they exist. Reset the offsets."
    )
    return _about("ahead", text, ahead)


def _rebalance(group: TimedGroup) -> list[Reason]:
    if group.state in STABLE:
        return []
    state = group.state.replace("_", " ")
    text = f"The group is changing its assignment ({state}). If this lasts, a member joins and leaves again, or hangs."
    return [Reason("rebalance", text)]


def _not_owned(group: TimedGroup, partitions: Sequence[TimedLag]) -> list[Reason]:
    free = [row for row in partitions if row.member is None]
    text = f"No member reads {_named(free)}."
    read = {row.topic for row in partitions if row.member is not None}
    if group.type == "classic" and group.state in STABLE and any(row.topic in read for row in free):
        text += " The group's leader assigns new partitions after its next refresh of the metadata, or when it is restarted."
    return _about("not_owned", text, free)


def _blocked(partitions: Sequence[TimedLag]) -> list[Reason]:
    """Everything up to an open transaction is read."""
    open_ones = [row for row in partitions if row.lag and row.stable_end is not None and _is_at(row, row.stable_end)]
    text = f"An open transaction holds back {_named(open_ones)}; see `quorumlog transactions list --state Ongoing`."
    return _about("transaction", text, open_ones)


def _is_at(row: TimedLag, stable_end: int) -> bool:
    return row.committed is not None and row.committed >= stable_end and stable_end < (row.log_end or 0)


def _stuck(partitions: Sequence[TimedLag]) -> list[Reason]:
    """An owner that commits nothing, although records have been waiting for longer than that."""
    stuck = [row for row in partitions if row.member is not None and row.lag and _is_old(row)]
    if not stuck:
        return []
    worst = max(stuck, key=lambda row: row.last_commit_s or 0)
    text = (
        f"No progress: {_named(stuck)}. The offset of {_place(worst)} has been {worst.committed} for "
        f"{age(worst.last_commit_s)}: member {worst.member} hangs, or fails at the record with this offset."
    )
    return _about("stuck", text, stuck)


def _is_old(row: TimedLag) -> bool:
    return min(row.last_commit_s or 0, row.waiting_s or 0) > STUCK_S


def _idle(members: Sequence[TimedOwner]) -> list[Reason]:
    idle = [member for member in members if not member.assigned]
    if not idle:
        return []
    text = f"{len(idle)} of {len(members)} members have no partition: more members than partitions do not help."
    return [Reason("idle_members", text, members=[member.member for member in idle])]


def _slowest(group: TimedGroup) -> list[Reason]:
    """The member with most of the lag, and its partition with most of it."""
    if not group.lag:
        return []
    member = max(group.members, key=lambda one: one.lag)
    if not member.lag:
        return []
    name = f"{member.member} ({member.host})"
    found = f"The slowest member is {name}: it has {member.lag} of {group.lag} waiting records."
    lagging = [row for row in group.partitions if row.member == member.member and row.lag]
    heaviest = max(lagging, key=_lag)
    if len(group.partitions) > 1 and _lag(heaviest) > MOST * group.lag:
        found += f" Most are in {_place(heaviest)}; see `quorumlog partitions hot {heaviest.topic}`."
    return _about("slowest", found, lagging)


def _lag(row: TimedLag) -> int:
    return row.lag or 0


def _last_commit(partitions: Iterable[TimedLag]) -> str:
    known = [row.last_commit_s for row in partitions if row.last_commit_s is not None]
    return f" It last committed an offset {age(min(known))} ago." if known else ""


def _named(rows: Sequence[TimedLag]) -> str:
    return some_of([_place(row) for row in rows], NAMED_MAX)


def _place(row: TimedLag) -> str:
    return f"{row.topic}:{row.partition}"
