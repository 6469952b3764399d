"""Why a group lags, as sentences. Each one names what it is about and what to do."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from quorumlog.admin.units import age
from quorumlog.admin.wording import some_of

NAMED_MAX = 5
STUCK_S = 60.0  # without a commit, although records are waiting
MOST = 0.5
STABLE = ("stable", "empty")

Row = Mapping[str, Any]


def findings(group: Row) -> list[str]:
    """`group` is what `groups explain` prints as JSON. The most important sentence comes first."""
    members, partitions = group["members"], group["partitions"]
    found = [*_no_leader(partitions), *_deleted(partitions)]
    if members:
        found += [*_rebalance(group), *_not_owned(partitions), *_blocked(partitions), *_stuck(partitions), *_idle(members)]
        found += _slowest(group)
    elif group["lag"]:
        found.append(f"The group has no members, so nothing reads its {group['lag']} waiting records.{_last_commit(partitions)}")
    else:
        found.append(f"The group has no members, and has read everything.{_last_commit(partitions)}")
    return found or ["The group has read everything." if not group["lag"] else "The group reads, and no problem is visible."]


def _no_leader(partitions: Sequence[Row]) -> list[str]:
    headless = [row for row in partitions if not row["has_leader"]]
    if not headless:
        return []
    return [f"No leader: {_named(headless)}. Nothing can read there; see `quorumlog cluster explain {_place(headless[0])}`."]


def _deleted(partitions: Sequence[Row]) -> list[str]:
    """Records that retention deleted before the group has read them."""
    gone = [row for row in partitions if None not in (row["committed"], row["log_start"]) and row["committed"] < row["log_start"]]
    count = sum(row["log_start"] - row["committed"] for row in gone)
    return [f"{count} records were deleted before the group has read them: {_named(gone)}. Check the retention."] if gone else []


def _rebalance(group: Row) -> list[str]:
    if group["state"] in STABLE:
        return []
    state = group["state"].replace("_", " ")
    return [f"The group is changing its assignment ({state}). If this lasts, a member joins and leaves again, or hangs."]


def _not_owned(partitions: Sequence[Row]) -> list[str]:
    free = [row for row in partitions if row["member"] is None]
    return [f"No member reads {_named(free)}."] if free else []


def _blocked(partitions: Sequence[Row]) -> list[str]:
    """Everything up to an open transaction is read."""
    open_ones = [row for row in partitions if row["lag"] and row["stable_end"] is not None and _is_at(row, row["stable_end"])]
    if not open_ones:
        return []
    return [f"An open transaction holds back {_named(open_ones)}; see `quorumlog transactions list --state Ongoing`."]


def _is_at(row: Row, stable_end: int) -> bool:
    return row["committed"] is not None and row["committed"] >= stable_end and stable_end < row["log_end"]


def _stuck(partitions: Sequence[Row]) -> list[str]:
    """An owner that commits nothing, although records have been waiting for longer than that."""
    stuck = [row for row in partitions if row["member"] is not None and row["lag"] and _is_old(row)]
    if not stuck:
        return []
    worst = max(stuck, key=lambda row: float(row["last_commit_s"]))
    return [
        f"No progress: {_named(stuck)}. The offset of {_place(worst)} has been {worst['committed']} for "
        f"{age(worst['last_commit_s'])}: member {worst['member']} hangs, or fails at the record with this offset."
    ]


def _is_old(row: Row) -> bool:
    return min(row["last_commit_s"] or 0, row["waiting_s"] or 0) > STUCK_S


def _idle(members: Sequence[Row]) -> list[str]:
    idle = [member for member in members if not member["assigned"]]
    if not idle:
        return []
    return [f"{len(idle)} of {len(members)} members have no partition: more members than partitions do not help."]


def _slowest(group: Row) -> list[str]:
    """The member with most of the lag, and its partition with most of it."""
    if not group["lag"]:
        return []
    member = max(group["members"], key=lambda one: int(one["lag"]))
    if not member["lag"]:
        return []
    name = f"{member['member']} ({member['host']})"
    found = f"The slowest member is {name}: it has {member['lag']} of {group['lag']} waiting records."
    heaviest = max((row for row in group["partitions"] if row["member"] == member["member"]), key=_lag)
    if len(group["partitions"]) > 1 and heaviest["lag"] > MOST * group["lag"]:
        found += f" Most are in {_place(heaviest)}; see `quorumlog partitions hot {heaviest['topic']}`."
    return [found]


def _lag(row: Row) -> int:
    return int(row["lag"] or 0)


def _last_commit(partitions: Iterable[Row]) -> str:
    known = [row["last_commit_s"] for row in partitions if row["last_commit_s"] is not None]
    return f" It last committed an offset {age(min(known))} ago." if known else ""


def _named(rows: Sequence[Row]) -> str:
    return some_of([_place(row) for row in rows], NAMED_MAX)


def _place(row: Row) -> str:
    return f"{row['topic']}:{row['partition']}"
