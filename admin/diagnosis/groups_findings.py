"""Why a group lags, as sentences. Each one names what it is about and what to do."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from quorumlog.admin.units import age
from quorumlog.admin.wording import some_of

from .groups import Description, Owner, Position

NAMED_MAX = 5
STUCK_S = 60.0  # without a commit, although records are waiting
MOST = 0.5
STABLE = ("stable", "empty")


@dataclass(frozen=True, slots=True)
class TimedPosition(Position):
    """`stable_end` is where the first open transaction begins. Times are seconds before now. What is not known is None."""

    log_start: int | None
    stable_end: int | None
    waiting_s: float | None
    last_commit_s: float | None
    has_leader: bool


@dataclass(frozen=True, slots=True)
class TimedOwner(Owner):
    """A member with the sum of its lag, its oldest unread record and its newest commit."""

    lag: int
    waiting_s: float | None
    last_commit_s: float | None


TimedGroup = Description[TimedOwner, TimedPosition]


def findings(group: TimedGroup) -> list[str]:
    """The most important sentence comes first."""
    members, partitions = group.members, group.partitions
    found = [*_no_leader(partitions), *_deleted(partitions)]
    if members:
        found += [*_rebalance(group), *_not_owned(partitions), *_blocked(partitions), *_stuck(partitions), *_idle(members)]
        found += _slowest(group)
    elif group.lag:
        found.append(f"The group has no members, so nothing reads its {group.lag} waiting records.{_last_commit(partitions)}")
    else:
        found.append(f"The group has no members, and has read everything.{_last_commit(partitions)}")
    return found or ["The group has read everything." if not group.lag else "The group reads, and no problem is visible."]


def _no_leader(partitions: Sequence[TimedPosition]) -> list[str]:
    headless = [row for row in partitions if not row.has_leader]
    if not headless:
        return []
    return [f"No leader: {_named(headless)}. Nothing can read there; see `quorumlog cluster explain {_place(headless[0])}`."]


def _deleted(partitions: Sequence[TimedPosition]) -> list[str]:
    """Records that retention deleted before the group has read them."""
    gone = [row for row in partitions if row.committed is not None and row.committed < (row.log_start or 0)]
    count = sum((row.log_start or 0) - (row.committed or 0) for row in gone)
    return [f"{count} records were deleted before the group has read them: {_named(gone)}. Check the retention."] if gone else []


def _rebalance(group: TimedGroup) -> list[str]:
    if group.state in STABLE:
        return []
    state = group.state.replace("_", " ")
    return [f"The group is changing its assignment ({state}). If this lasts, a member joins and leaves again, or hangs."]


def _not_owned(partitions: Sequence[TimedPosition]) -> list[str]:
    free = [row for row in partitions if row.member is None]
    return [f"No member reads {_named(free)}."] if free else []


def _blocked(partitions: Sequence[TimedPosition]) -> list[str]:
    """Everything up to an open transaction is read."""
    open_ones = [row for row in partitions if row.lag and row.stable_end is not None and _is_at(row, row.stable_end)]
    if not open_ones:
        return []
    return [f"An open transaction holds back {_named(open_ones)}; see `quorumlog transactions list --state Ongoing`."]


def _is_at(row: TimedPosition, stable_end: int) -> bool:
    return row.committed is not None and row.committed >= stable_end and stable_end < (row.log_end or 0)


def _stuck(partitions: Sequence[TimedPosition]) -> list[str]:
    """An owner that commits nothing, although records have been waiting for longer than that."""
    stuck = [row for row in partitions if row.member is not None and row.lag and _is_old(row)]
    if not stuck:
        return []
    worst = max(stuck, key=lambda row: row.last_commit_s or 0)
    return [
        f"No progress: {_named(stuck)}. The offset of {_place(worst)} has been {worst.committed} for "
        f"{age(worst.last_commit_s)}: member {worst.member} hangs, or fails at the record with this offset."
    ]


def _is_old(row: TimedPosition) -> bool:
    return min(row.last_commit_s or 0, row.waiting_s or 0) > STUCK_S


def _idle(members: Sequence[TimedOwner]) -> list[str]:
    idle = [member for member in members if not member.assigned]
    if not idle:
        return []
    return [f"{len(idle)} of {len(members)} members have no partition: more members than partitions do not help."]


def _slowest(group: TimedGroup) -> list[str]:
    """The member with most of the lag, and its partition with most of it."""
    if not group.lag:
        return []
    member = max(group.members, key=lambda one: one.lag)
    if not member.lag:
        return []
    name = f"{member.member} ({member.host})"
    found = f"The slowest member is {name}: it has {member.lag} of {group.lag} waiting records."
    heaviest = max((row for row in group.partitions if row.member == member.member), key=_lag)
    if len(group.partitions) > 1 and _lag(heaviest) > MOST * group.lag:
        found += f" Most are in {_place(heaviest)}; see `quorumlog partitions hot {heaviest.topic}`."
    return [found]


def _lag(row: TimedPosition) -> int:
    return row.lag or 0


def _last_commit(partitions: Iterable[TimedPosition]) -> str:
    known = [row.last_commit_s for row in partitions if row.last_commit_s is not None]
    return f" It last committed an offset {age(min(known))} ago." if known else ""


def _named(rows: Sequence[TimedPosition]) -> str:
    return some_of([_place(row) for row in rows], NAMED_MAX)


def _place(row: TimedPosition) -> str:
    return f"{row.topic}:{row.partition}"
