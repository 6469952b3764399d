"""Tests of the simulator's checks of consumer group assignments, epochs and commits."""

import pytest

from .groups import EVERYBODY, GroupBook
from .sight import Violation

KEY = ("t", 0)
OTHER = ("t", 1)


def assign(book: GroupBook, member: str, at: float, *, node_id: int = 1, asked_at: float | None = None) -> None:
    book.on_partitions_granted(member, [KEY], node_id=node_id, asked_at=at - 0.1 if asked_at is None else asked_at, now=at)


def test_confirming_the_old_owner_after_a_reassignment_is_a_violation() -> None:
    """A response that confirms the old owner after its partition was reassigned is a violation."""
    book = GroupBook("g")
    assign(book, "a", 1.0)
    assign(book, "b", 2.0)
    book.on_ownership_confirmed("a", node_id=1, asked_at=1.5)
    assert book.owners(KEY) == ["a", "b"]
    with pytest.raises(Violation, match=r"one-owner-at-a-time: group g: b was told at 2.000 s that it has t-0; a has it since"):
        book.on_ownership_confirmed("a", node_id=1, asked_at=2.5)


def test_a_classic_heartbeat_proves_ownership_only_after_the_load() -> None:
    book = GroupBook("g")
    assign(book, "a", 1.0)
    assign(book, "b", 2.0)
    book.note_loading(1, is_loading=True, now=3.0)
    book.on_classic_heartbeat("a", node_id=1, asked_at=3.1)
    book.note_loading(1, is_loading=False, now=4.0)
    book.on_classic_heartbeat("a", node_id=1, asked_at=3.9)
    book.note_loading(1, is_loading=False, now=5.0)
    with pytest.raises(Violation, match="one-owner-at-a-time"):
        book.on_classic_heartbeat("a", node_id=1, asked_at=4.1)


def test_the_partition_of_a_silent_member_may_be_reassigned() -> None:
    """A partition may get a new owner if no later response confirms the old one, which may have been expelled."""
    book = GroupBook("g")
    assign(book, "a", 1.0)
    book.on_ownership_confirmed("a", node_id=1, asked_at=1.9)
    assign(book, "b", 2.0)
    book.on_ownership_confirmed("b", node_id=1, asked_at=3.0)


def test_a_member_no_longer_owns_a_revoked_partition() -> None:
    book = GroupBook("g")
    assign(book, "a", 1.0)
    book.on_given_up("a", [KEY])
    assign(book, "b", 2.0)
    book.on_ownership_confirmed("a", node_id=1, asked_at=2.5)
    assert book.owners(KEY) == ["b"]


def test_a_heartbeat_at_a_deposed_coordinator_does_not_prove_ownership() -> None:
    """A heartbeat at a deposed coordinator does not prove double ownership, but a logged commit does."""
    book = GroupBook("g")
    assign(book, "a", 1.0, node_id=1)
    assign(book, "b", 2.0, node_id=2)
    book.on_ownership_confirmed("a", node_id=1, asked_at=2.5)
    with pytest.raises(Violation, match="one-owner-at-a-time"):
        book.on_ownership_confirmed("a", node_id=EVERYBODY, asked_at=2.5)


def test_concurrent_assignments_conflict_only_when_both_are_confirmed() -> None:
    """Two concurrent assignments of a partition are a violation only when both owners are confirmed later.

    Either member may have received the partition first, and lost it since.
    """
    book = GroupBook("g")
    assign(book, "a", 1.0, asked_at=0.5)
    assign(book, "b", 1.1, asked_at=0.6)
    book.on_ownership_confirmed("a", node_id=EVERYBODY, asked_at=1.5)
    with pytest.raises(Violation, match="one-owner-at-a-time"):
        book.on_ownership_confirmed("b", node_id=EVERYBODY, asked_at=1.5)


def test_assignments_of_a_generation_are_disjoint() -> None:
    """Assigning a partition to two members is a violation within one generation, but not across generations.

    Repeating an assignment, as for a restarted static member, is allowed.
    """
    book = GroupBook("g")
    book.on_assigned("a", 1, [KEY], node_id=1, asked_at=1.0, now=1.1)
    book.on_assigned("a", 1, [KEY], node_id=1, asked_at=2.0, now=2.1)
    book.on_assigned("b", 2, [KEY], node_id=1, asked_at=3.0, now=3.1)
    with pytest.raises(Violation, match="one-owner-a-generation: group g: in generation 2 both b and a were assigned t-0"):
        book.on_assigned("a", 2, [OTHER, KEY], node_id=1, asked_at=4.0, now=4.1)


def test_a_member_has_one_assignment_in_a_generation() -> None:
    """Changing a member's assignment within a generation is a violation, even if a static member has restarted."""
    book = GroupBook("g")
    book.on_assigned("a", 1, [KEY], node_id=1, asked_at=1.0, now=1.1)
    with pytest.raises(Violation, match=r"one-assignment-a-generation: .* a was assigned t-0, and later nothing"):
        book.on_assigned("a", 1, [], node_id=1, asked_at=2.0, now=2.1)


def test_a_decreasing_generation_at_one_node_is_a_violation() -> None:
    """A lower generation is a violation only if the same node had returned a higher one before the request."""
    book = GroupBook("g")
    book.on_assigned("a", 5, [], node_id=1, asked_at=1.0, now=1.1)
    book.on_assigned("b", 4, [], node_id=1, asked_at=1.0, now=1.2)
    book.on_assigned("b", 4, [], node_id=2, asked_at=2.0, now=2.2)
    with pytest.raises(Violation, match=r"generation 4 was told to one that asked at 2\.000 s, after 5"):
        book.on_assigned("b", 4, [], node_id=1, asked_at=2.0, now=2.2)


def test_a_decreasing_member_epoch_is_a_violation() -> None:
    """A decreasing member epoch is a violation, and so is a join with an outdated epoch at any node.

    A join is logged, so a deposed coordinator cannot complete it.
    """
    book = GroupBook("g")
    book.on_joined("a", 3, node_id=1, asked_at=1.0, now=1.1)
    book.on_epoch("a", 4, node_id=1, now=2.0)
    book.on_joined("b", 3, node_id=1, asked_at=1.0, now=3.0)
    with pytest.raises(Violation, match="generations-rise: group g: epoch 3"):
        book.on_joined("c", 3, node_id=2, asked_at=2.5, now=3.0)
    with pytest.raises(Violation, match="a was in epoch 4 and is told 3"):
        book.on_epoch("a", 3, node_id=2, now=3.0)


def test_a_commit_of_an_old_generation_is_refused() -> None:
    book = GroupBook("g")
    book.on_assigned("a", 5, [], node_id=1, asked_at=1.0, now=1.1)
    book.on_processed(KEY, [0])
    book.on_commit(KEY, "x", 1, is_of_member=True, now=1.05)
    book.on_committed(KEY, "x", generation=4, asked_at=1.05, now=2.0)
    book.on_commit(KEY, "y", 1, is_of_member=True, now=1.5)
    with pytest.raises(Violation, match="old-generations-are-refused"):
        book.on_committed(KEY, "y", generation=4, asked_at=1.5, now=2.0)


def test_a_commit_beyond_unprocessed_records_is_a_violation() -> None:
    """Committing an offset is a violation until the members of the group have processed all earlier records."""
    book = GroupBook("g")
    book.on_processed(KEY, [2, 3])
    book.on_processed(KEY, [0])
    with pytest.raises(Violation, match=r"nothing-is-skipped: .* of which all was processed below 1 only"):
        book.on_commit(KEY, "x", 4, is_of_member=True, now=1.0)
    book.on_processed(KEY, [1])
    book.on_commit(KEY, "x", 4, is_of_member=True, now=1.0)


def test_a_lost_commit_is_a_violation() -> None:
    """A lost offset commit is reported both at the fetch and by the final check."""
    book = GroupBook("g")
    book.on_commit(KEY, "x", 4, is_of_member=False, now=1.0)
    book.on_committed(KEY, "x", generation=-1, asked_at=1.0, now=1.1)
    book.on_fetched(KEY, "x", 4, asked_at=2.0, now=2.1)
    book.finish()
    with pytest.raises(Violation, match="commits-stay: group g, t-0: asked at 2"):
        book.on_fetched(KEY, "", -1, asked_at=2.0, now=2.1)
    with pytest.raises(Violation, match="commits-stay: group g, t-0"):
        book.finish()
