"""Tests that offsets committed in a transaction take effect only when the transaction commits (KIP-98, KIP-447)."""

import pytest

from tests.coordinators.transactional_harness import TransactionalOffsetsHarness

NONE = (-1, -1, "")


@pytest.mark.parametrize("commit", [True, False])
@pytest.mark.parametrize("reload_at", [0, 1, 2])
def test_transactional_offsets_take_effect_only_when_the_transaction_commits(commit: bool, reload_at: int) -> None:
    """Transactional offsets stay invisible until the commit, even across a coordinator failover.

    Until the transaction ends, a fetch with `require_stable` gets UNSTABLE_OFFSET_COMMIT.
    """
    desk = TransactionalOffsetsHarness()
    desk.commit({"t": {0: 5}})
    desk.commit_as(7, {"t": {0: 9, 1: 3}})
    if reload_at == 1:
        desk.reload()
    assert desk.fetch({"t": [0, 1]}) == {("t", 0): (5, 4, ""), ("t", 1): NONE}
    assert desk.stable({"t": [0, 1, 2]}) == ["unstable_offset_commit", "unstable_offset_commit", "none"]
    assert desk.stable(None) == ["unstable_offset_commit"]
    desk.end(7, commit=commit)
    if reload_at == 2:
        desk.reload()
    expected = {("t", 0): (9, 4, ""), ("t", 1): (3, 4, "")} if commit else {("t", 0): (5, 4, ""), ("t", 1): NONE}
    assert desk.fetch({"t": [0, 1]}) == expected
    assert desk.stable({"t": [0, 1]}) == ["none", "none"]


def test_of_several_offsets_the_one_that_was_logged_last_counts() -> None:
    """The offset that was written to the log last wins, whichever transaction commits last."""
    desk = TransactionalOffsetsHarness()
    desk.commit_as(1, {"t": {0: 10, 1: 10}})
    desk.commit_as(2, {"t": {0: 20}})
    desk.commit({"t": {1: 30}})
    desk.end(2, commit=True)
    desk.end(1, commit=True)
    assert desk.fetch({"t": [0, 1]}) == {("t", 0): (20, 4, ""), ("t", 1): (30, 4, "")}
    again = desk.fetch({"t": [0, 1]})
    desk.reload()
    assert desk.fetch({"t": [0, 1]}) == again


def test_pending_offsets_keep_a_group_from_expiring_and_are_deleted_with_it() -> None:
    """A group with pending transactional offsets does not expire, and deleting the group discards those offsets."""
    desk = TransactionalOffsetsHarness(offsets_retention_minutes=1, offsets_retention_check_interval_ms=60_000)
    desk.commit_as(7, {"t": {0: 9}})
    desk.pass_time(300)
    assert [group["group_id"] for group in desk.shard.groups()] == ["g"]
    desk._take(desk.shard.delete_group("g", 1))
    desk.end(7, commit=True)
    assert desk.fetch({"t": [0]}) == {("t", 0): NONE}


def test_a_transactional_commit_is_validated_only_if_it_names_a_member() -> None:
    """TxnOffsetCommit may omit the member, as old producers do, but a given member id and generation must be current."""
    desk = TransactionalOffsetsHarness()
    assert desk.commit_as(7, {"t": {0: 1}}, generation_id_or_member_epoch=3, member_id="m") == [("t", 0, "illegal_generation")]
    assert desk.commit_as(7, {"t": {0: 1, 9: 1}}) == [("t", 0, "none"), ("t", 9, "unknown_topic_or_partition")]
    member_id = desk.join("t")
    assert desk.commit_as(7, {"t": {0: 2}}) == [("t", 0, "none")]
    assert desk.commit_as(7, {"t": {0: 2}}, generation_id_or_member_epoch=1, member_id=member_id) == [("t", 0, "none")]
    assert desk.commit_as(7, {"t": {0: 2}}, generation_id_or_member_epoch=0, member_id=member_id) == [
        ("t", 0, "illegal_generation")
    ]
    assert desk.commit_as(7, {"t": {0: 2}}, generation_id_or_member_epoch=1, member_id="nobody") == [
        ("t", 0, "unknown_member_id")
    ]
