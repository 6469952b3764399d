"""Tests that `GroupWatch` reports each kind of violation, and accepts similar sequences that are valid."""

import pytest

from quorumlog.checker.history import Operation, Outcome, Send
from tests.sim.invariants.groups import Key

from .group_watch import GroupWatch

KEY: Key = ("t", 0)
OTHER: Key = ("t", 1)


class Clock:
    now = 0.0

    def __call__(self) -> float:
        """Advance the clock by a hundredth of a second, and return the new time."""
        self.now += 0.01
        return self.now


@pytest.fixture
def watch() -> GroupWatch:
    return GroupWatch("g", "t", 2, Clock())


def read(watch: GroupWatch, member: str, *offsets: int) -> None:
    watch.processed(member, KEY, [(offset, f"v{offset}") for offset in offsets])


def commit(watch: GroupWatch, member: str, token: str, offset: int) -> None:
    asked_at = watch.committing(token, {KEY: offset})
    watch.committed(member, token, {KEY: offset}, asked_at)


def test_a_clean_handover_of_a_partition_is_accepted(watch: GroupWatch) -> None:
    """A partition's new owner may start at the previous owner's committed offset, and reread uncommitted records."""
    watch.on_assigned("a", [KEY])
    read(watch, "a", 0, 1, 2)
    commit(watch, "a", "a.1", 2)
    watch.given_up("a", [KEY])
    watch.on_assigned("b", [KEY])
    read(watch, "b", 2, 3)
    commit(watch, "b", "b.1", 4)
    watch.on_offset_fetched(KEY, "b.1", 4, watch.now())
    assert watch.missing({KEY: 4}) is None
    assert watch.finish() == []


def test_two_simultaneous_owners_are_reported(watch: GroupWatch) -> None:
    """Two owners of a partition are reported only if both have commits accepted after the second assignment.

    A member that has not committed since may have been removed from the group.
    """
    for member in ("a", "b"):
        watch.on_assigned(member, [KEY])
    read(watch, "a", 0)
    read(watch, "b", 0)
    commit(watch, "b", "b.1", 1)
    assert watch.complaints == []
    commit(watch, "a", "a.1", 1)
    assert "one-owner-at-a-time" in watch.finish()[0]


def test_starting_below_the_committed_offset_is_reported(watch: GroupWatch) -> None:
    watch.on_assigned("a", [KEY])
    read(watch, "a", 0, 1)
    commit(watch, "a", "a.1", 2)
    watch.given_up("a")
    watch.on_assigned("b", [KEY])
    read(watch, "b", 0)
    assert watch.finish() == ["group g: b begins at offset 0 of t-0, of which 2 was committed before"]


def test_starting_beyond_the_processed_records_is_reported(watch: GroupWatch) -> None:
    watch.on_assigned("a", [KEY])
    read(watch, "a", 3)
    assert watch.finish() == ["group g: a begins at offset 3 of t-0, of which all was processed below 0 only"]


@pytest.mark.parametrize("offset", [0, 1, 3])
def test_a_skipped_or_repeated_offset_is_reported(watch: GroupWatch, offset: int) -> None:
    """A member that skips or repeats an offset without a new assignment is reported."""
    watch.on_assigned("a", [KEY])
    read(watch, "a", 0, 1, offset)
    assert watch.finish() == [f"group g: a reads offset {offset} of t-0 where 2 comes next"]


def test_a_commit_beyond_the_processed_records_is_reported(watch: GroupWatch) -> None:
    watch.on_assigned("a", [KEY])
    read(watch, "a", 0)
    commit(watch, "a", "a.1", 2)
    assert "nothing-is-skipped" in watch.finish()[0]


def test_a_lost_commit_is_reported(watch: GroupWatch) -> None:
    """A violation is reported if an offset fetch after an accepted commit returns an older commit, or none."""
    watch.on_assigned("a", [KEY])
    read(watch, "a", 0, 1)
    commit(watch, "a", "a.1", 1)
    commit(watch, "a", "a.2", 2)
    watch.on_offset_fetched(KEY, "a.1", 1, watch.now())
    assert "commits-stay" in watch.complaints[0]
    watch.on_offset_fetched(KEY, "", -1, watch.now())
    assert "commits-stay" in watch.complaints[1]


@pytest.mark.parametrize(
    ("pause_s", "duration_s", "may_be_resent"), [(0.0, 1.6, True), (1.0, 1.3, True), (0.5, 1.3, False), (9.0, 0.0, False)]
)
def test_a_commit_that_was_sent_twice_may_come_again(watch: GroupWatch, pause_s, duration_s, may_be_resent) -> None:
    """A slow commit may reappear after a newer one, because its first copy may have been stuck in a broken connection."""
    watch.on_assigned("a", [KEY])
    commit(watch, "a", "a.0", 0)
    read(watch, "a", 0, 1, 2)
    watch.now.now += pause_s
    asked_at = watch.committing("a.1", {KEY: 1})
    watch.now.now += duration_s
    watch.committed("a", "a.1", {KEY: 1}, asked_at)
    commit(watch, "a", "a.2", 3)
    watch.on_offset_fetched(KEY, "a.1", 1, watch.now())
    watch.given_up("a")
    watch.on_assigned("b", [KEY])
    read(watch, "b", 1)
    assert (watch.finish() == []) is may_be_resent


def test_missing_reports_unprocessed_before_uncommitted_offsets(watch: GroupWatch) -> None:
    """`missing` reports a partition's unprocessed records first, and otherwise its uncommitted ones."""
    watch.on_assigned("a", [KEY, OTHER])
    read(watch, "a", 0, 1)
    assert watch.missing({KEY: 3, OTHER: 0}) == "t-0 is processed to offset 2 of 3"
    assert watch.missing({KEY: 2, OTHER: 0}) == "t-0 is committed to offset 0 of 2"


def test_an_acknowledged_record_that_no_member_processed_is_reported(watch: GroupWatch) -> None:
    """An unprocessed record is reported only if it was acknowledged and belongs to the group's topic."""
    watch.on_assigned("a", [KEY])
    read(watch, "a", 0)
    sends = [("t-0", "v0", Outcome.OK), ("t-0", "v1", Outcome.OK), ("t-0", "v2", Outcome.UNKNOWN), ("u-0", "v3", Outcome.OK)]
    operations = [Operation(0, "send", 0.0, 1.0, outcome, (Send(key, value),)) for key, value, outcome in sends]
    assert watch.unprocessed(operations) == ["group g: 1 acknowledged records were never processed: ['v1 of t-0']"]
