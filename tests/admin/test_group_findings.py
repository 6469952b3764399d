"""Tests of the findings of `groups explain`, and of how it looks up the time of a commit."""

import struct
from typing import Any

import pytest

from quorumlog.admin.diagnosis.commits import committed_place, java_hash
from quorumlog.admin.diagnosis.groups import Description, lag_of, waiting_s
from quorumlog.admin.diagnosis.groups_findings import TimedGroup, TimedLag, TimedOwner, findings
from quorumlog.admin.units import age


def row(number: int, member: str | None = "m", **changes: Any) -> TimedLag:
    """Return the lag row of a fully consumed partition, with `changes` applied."""
    common = {"topic": "t", "partition": number, "committed": 100, "log_start": 0, "log_end": 100, "stable_end": 100, "lag": 0}
    times = {"waiting_s": 0.0, "last_commit_s": 1.0, "unchanged_s": 1.0, "member": member, "has_leader": True}
    fields: dict[str, Any] = common | times | changes
    return TimedLag(**fields)


def group(*partitions: TimedLag, members: tuple[str, ...] = ("m",), state: str = "stable") -> TimedGroup:
    owned = {name: [one for one in partitions if one.member == name] for name in members}
    shown = [
        TimedOwner(name, None, "c", "/h", tuple(f"t:{one.partition}" for one in ones), lag_of(ones), None, None)
        for name, ones in owned.items()
    ]
    return Description("g", state, "classic", "range", 1, lag_of(partitions), shown, partitions)


@pytest.mark.parametrize(
    ("described", "expected"),
    [
        (group(row(0)), "The group has read everything."),
        (group(members=()), "has no members, and has committed no offsets"),
        (group(row(0, None, lag=7_000), members=()), "The group has no members, and 7,000 records wait."),
        (group(row(0, None, committed=101), members=()), "beyond the end of the log: t-0"),
        (group(row(0, lag=1, is_drained=True)), "No record waits. The lag of 1 counts markers"),
        (group(row(0), row(1, None)), "No member reads t-1. Guess: the partitions are new."),
        (group(row(0), members=("m", "n")), "1 of 2 members has no partition"),
        (group(row(0, lag=5, log_end=105, stable_end=105, waiting_s=90.0, unchanged_s=600.0)), "has been 100 for 10 min"),
        (group(row(0, lag=5, log_end=105, stable_end=100)), "has reached an open transaction in t-0"),
        (
            group(row(0, log_start=130, log_end=130, stable_end=130)),
            "30 uncommitted offsets were deleted",
        ),
        (group(row(0, has_leader=False, log_end=None, stable_end=None)), "`quorumlog cluster explain t-0`"),
        (group(row(0), state="preparing_rebalancing"), "changing its assignment (preparing rebalancing)"),
    ],
)
def test_each_reason_has_a_sentence(described: TimedGroup, expected: str) -> None:
    """Each state of a group, including the healthy one, produces its expected finding exactly once."""
    (found,) = [sentence for sentence in findings(described) if expected in sentence]
    assert found


def test_the_finding_names_the_member_and_the_partition_with_most_lag() -> None:
    """The finding names the member with most lag and its worst partition, since a hot partition is the usual cause."""
    (found,) = findings(group(row(0, "a", lag=90), row(1, "a", lag=2), row(2, "b", lag=8), members=("a", "b")))
    assert found.startswith("Member a (/h) has 92 of 100 waiting records. Most are in t-0. Guess:")


def test_keys_of_committed_offsets_are_read() -> None:
    """Only the offset commit keys of the given group are decoded; other record types and groups are skipped.

    Group names are hashed as in Java, including names with a negative hash code.
    """

    def key(version: int, *texts: str) -> bytes:
        fields = b"".join(struct.pack(">h", len(text.encode())) + text.encode() for text in texts)
        return struct.pack(">h", version) + fields + struct.pack(">i", 3)

    assert committed_place(key(1, "büro", "orders"), "büro") == ("orders", 3)
    assert committed_place(key(1, "g", "orders"), "h") is None
    assert committed_place(key(2, "g"), "g") is None and committed_place(None, "g") is None
    assert [java_hash(text) for text in ("payments", "billing", "polygenelubricants")] == [1382682413, 109829509, 0]


def test_the_waiting_time_is_the_age_of_the_oldest_unread_record() -> None:
    """The waiting time is the age of the oldest unread record: None if timestamps are unknown, and 0 without lag."""
    lagging = [row(0, lag=1), row(1, lag=1), row(2)]
    assert waiting_s(lagging, {("t", 0): 5000, ("t", 1): 8000}, now_s=10) == 5
    assert waiting_s(lagging, {}, now_s=10) is None and waiting_s([row(0)], {}, now_s=10) == 0
    assert [age(seconds) for seconds in (None, 90, 600, 8000, 200_000)] == ["-", "90 s", "10 min", "2 h", "2 d"]
