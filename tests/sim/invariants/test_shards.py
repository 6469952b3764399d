"""Tests of the simulator's checks of group coordinator state."""

from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, cast
from uuid import UUID

import pytest

from quorumlog.coordinators.groups.codec import encode_record
from quorumlog.coordinators.groups.consumer.group import ConsumerGroup
from quorumlog.coordinators.groups.consumer.records import (
    ConsumerGroupMetadata,
    CurrentAssignment,
    GroupMember,
    MemberAssignment,
    MemberSubscription,
    TargetEpoch,
)
from quorumlog.coordinators.groups.records import CommittedOffset, GroupMetadata, GroupState, MemberMetadata, OffsetCommit
from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.metadata.configs.group import GroupConfig
from quorumlog.metadata.image import Image
from quorumlog.node.coordination.led_groups import LedGroups
from quorumlog.node.coordination.shard_log import batches_of

from .shards import check_group, check_replayed
from .sight import Violation

TOPIC = UUID(int=1)


def group_of(**positions: MemberAssignment) -> ConsumerGroup:
    group = ConsumerGroup("g")
    group.replay(ConsumerGroupMetadata("g", 5))
    group.replay(TargetEpoch("g", 5))
    for name, position in positions.items():
        group.replay(GroupMember("g", name, MemberSubscription()))
        group.replay(CurrentAssignment("g", name, position))
    return group


def having(*partitions: int, epoch: int = 5) -> MemberAssignment:
    return MemberAssignment(epoch, assigned={TOPIC: dict.fromkeys(partitions, epoch)})


def test_partitions_with_one_owner_each_are_accepted() -> None:
    check_group("g", group_of(a=having(0, 1), b=having(2, epoch=4)))


def test_two_owners_are_a_violation() -> None:
    """A partition with two owners is a violation, even if one of them is revoking it."""
    giving_up = MemberAssignment(4, revoking={TOPIC: {1: 4}})
    for other in (having(1, 2), giving_up):
        with pytest.raises(Violation, match="one-owner-at-a-time: g: a and b both have"):
            check_group("g", group_of(a=having(0, 1), b=other))


def test_a_member_epoch_above_the_group_epoch_is_a_violation() -> None:
    with pytest.raises(Violation, match="epochs-follow: g: epoch 5, that of the targets 5, of a 6"):
        check_group("g", group_of(a=having(0, epoch=6)))


def test_a_target_epoch_above_the_group_epoch_is_a_violation() -> None:
    group = group_of(a=having(0))
    group.replay(TargetEpoch("g", 6))
    with pytest.raises(Violation, match="epochs-follow"):
        check_group("g", group)


# --- a shard and its log


@dataclass
class FakeLog:
    """A fake partition that serves each of `records` as one batch."""

    records: list[Any]
    log_start_offset: int = 0

    @property
    def log_end_offset(self) -> int:
        return len(self.records)

    @property
    def reader(self) -> FakeLog:
        return self

    def read(self, offset: int, **_: Any) -> Any:
        (batch,) = batches_of([encode_record(self.records[offset])], wall_ms=0, bytes_max=1 << 20)
        return SimpleNamespace(buffers=[batch], next_offset=offset + 1)


def new_shard() -> GroupShard:
    return GroupShard(Image(cluster_id="c"), config_of=lambda _: GroupConfig(), new_uuid=lambda: TOPIC)


def check(held: list[Any], logged: list[Any]) -> None:
    """Compare a shard built from the records `held` with a log of the records `logged`. Raise Violation if they differ."""
    shard = new_shard()
    for record in held:
        encoded = encode_record(record)
        shard.replay(encoded.key, encoded.value)
    led = SimpleNamespace(partition=FakeLog(logged), _shard=shard, _make_shard=lambda _: new_shard())
    check_replayed("here", cast(LedGroups, led))


def commit(offset: int, metadata: str = "") -> OffsetCommit:
    return OffsetCommit("g", "t", 0, CommittedOffset(offset, 0, metadata, 1))


def classic(generation: int, instance_id: str | None = None) -> GroupMetadata:
    member = MemberMetadata("m", instance_id, "c", "h", 1, 1, b"", b"")
    return GroupMetadata("g", GroupState("consumer", generation, "range", "m", 0, (member,)))


RECORDS = [
    (commit(1), commit(2)),
    (classic(1), classic(2)),
    (classic(1, "i"), classic(1)),
    (ConsumerGroupMetadata("g", 5), ConsumerGroupMetadata("g", 6)),
]


@pytest.mark.parametrize(("one", "other"), RECORDS)
def test_a_shard_that_differs_from_its_log_is_a_violation(one: Any, other: Any) -> None:
    """A shard with different, extra or missing state compared with its log is a violation."""
    check([one], [one])
    check([other, one], [other, one])
    for held, logged in (([one], [other]), ([one], []), ([], [one])):
        with pytest.raises(Violation, match=r"shards-are-their-logs: here: (offsets of|group) g is"):
            check(held, logged)


def test_offsets_are_the_same_however_they_are_kept() -> None:
    """Committed offsets compare equal whether the shard stores them in the full or the compact form.

    The compact form is used from a topic's second commit on, if it has no metadata.
    """
    check([commit(1), commit(2)], [commit(1), commit(2)])
    check([commit(1, "x"), commit(2)], [commit(2)])
    with pytest.raises(Violation, match="shards-are-their-logs"):
        check([commit(1), commit(2)], [commit(1), commit(3)])
