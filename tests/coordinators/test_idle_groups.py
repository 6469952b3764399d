"""Tests of which groups are idle, of their deletion, and of what they cost."""

from unittest.mock import patch

import pytest

from quorumlog.coordinators.groups.offsets import CommittedOffsets
from quorumlog.wire.actions import IdleGroup
from tools.bench import groups_memory

from .consumer_stage import CONSUMER_GROUP_HEARTBEAT
from .offsets_harness import WALL_MS, OffsetsHarness
from .transactional_harness import TransactionalOffsetsHarness

DAY_S = 86_400


def beat(desk: OffsetsHarness, epoch: int) -> None:
    """Let a member of KIP-848 join with the epoch 0, or leave with -1."""
    body = {"group_id": "g", "member_id": "m", "member_epoch": epoch}
    if epoch == 0:
        body |= {"rebalance_timeout_ms": 1_000, "subscribed_topic_names": ["t"], "topic_partitions": []}
    desk._ask(CONSUMER_GROUP_HEARTBEAT, 1, body, lambda request: desk.shard.consumer_heartbeat(request, desk.now))


def delete(desk: OffsetsHarness, groups: list[IdleGroup]) -> dict[str, str]:
    result = desk.shard.delete_idle_groups(groups, 1)
    desk._take(result)
    return {group: code.name for group, code in result.replies[0].body["codes"].items()}


@pytest.mark.parametrize("join", [lambda desk: desk.join("t"), lambda desk: beat(desk, 0)])
def test_a_group_with_an_old_commit_is_idle_only_since_its_last_member_has_left(join):
    desk = OffsetsHarness()
    desk.commit({"t": {0: 1}})
    assert desk.shard.idle_groups() == [IdleGroup("g", WALL_MS)]
    for _ in range(2):
        desk.pass_time(DAY_S)
        joined_ms = desk.wall_ms
        join(desk)
        assert desk.shard.idle_groups() == []
        desk.pass_time(DAY_S)
        desk.reload()
        (idle,) = desk.shard.idle_groups()
        assert joined_ms < idle.idle_since_ms < joined_ms + 700_000


@pytest.mark.parametrize(
    "use",
    [
        lambda desk: desk.commit({"t": {0: 1}}),
        lambda desk: desk.commit_as(1, {"t": {0: 2}}),
        lambda desk: desk.join("t"),
        lambda desk: (desk.join("t"), desk.pass_time(60)),
        lambda desk: (beat(desk, 0), beat(desk, -1)),
    ],
)
def test_a_group_that_is_used_after_the_listing_is_not_deleted(use):
    desk = TransactionalOffsetsHarness()
    desk.commit({"t": {0: 1}})
    desk.commit({"t": {0: 1}}, group="unused")
    desk.pass_time(DAY_S)
    idle = desk.shard.idle_groups()
    use(desk)
    desk.reload()
    assert delete(desk, idle) == {"g": "non_empty_group", "unused": "none"}
    assert delete(desk, idle) == {"g": "non_empty_group", "unused": "group_id_not_found"}
    assert (desk.fetch(None), desk.fetch(None, group="unused")) == ({("t", 0): (1, 4, "")}, {})


def test_a_share_group_is_never_idle():
    desk = OffsetsHarness()
    desk._take(desk.shard.copy_positions("g", [], 1))
    desk.pass_time(DAY_S)
    assert (desk.shard.idle_groups(), delete(desk, [IdleGroup("g", desk.wall_ms)])) == ([], {"g": "non_empty_group"})


def test_the_periodic_check_reads_no_offset_of_an_idle_group():
    desk = OffsetsHarness()
    desk.commit({"t": {0: 1}})
    desk.commit({"t": {0: 1}}, group="classic")
    beat(desk, 0)
    desk.pass_time(3_600)
    with patch.object(CommittedOffsets, "of_group") as of_group:
        desk.pass_time(DAY_S)
    of_group.assert_not_called()


def test_an_idle_group_with_twelve_offsets_takes_less_than_1500_bytes():
    records = [record for number in range(300) for record in groups_memory.offsets_of(f"group-{number}", 12)]
    assert groups_memory.growth(groups_memory.loaded(records), 300) < 1_500
