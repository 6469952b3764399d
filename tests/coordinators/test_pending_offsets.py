"""Tests that offsets committed in a transaction take effect only when the transaction commits (KIP-98, KIP-447)."""

from typing import Any

import pytest

from quorumlog.coordinators.results import Body, GroupRequest, TransactionalWriter
from quorumlog.wire.codec import decode_request, encode_request
from tests.coordinators.offsets_harness import OffsetsHarness

NONE = (-1, -1, "")


class TransactionalOffsetsHarness(OffsetsHarness):
    """A group coordinator harness that also logs and replays transactional offset commits and their markers."""

    def commit_as(self, producer_id: int, topics: Body, **fields: Any) -> list[tuple[str, int, str]]:
        body = {
            "transactional_id": f"x{producer_id}",
            "group_id": "g",
            "producer_id": producer_id,
            "producer_epoch": 0,
            "topics": [
                {
                    "name": name,
                    "partitions": [
                        {"partition_index": index, "committed_offset": offset, "committed_leader_epoch": 4}
                        for index, offset in parts.items()
                    ],
                }
                for name, parts in topics.items()
            ],
            **fields,
        }
        message = decode_request(28, 3, encode_request(28, 3, body))
        writer = TransactionalWriter(producer_id, 0, None)
        result = self.shard.commit_in_transaction(GroupRequest(1, 3, message), writer, self.wall_ms)
        assert result.writer is writer or not result.records
        self.events += [(producer_id, record) for record in result.records]
        return [
            (topic["name"], partition["partition_index"], partition["error_code"].name)
            for topic in result.replies[0].body["topics"]
            for partition in topic["partitions"]
        ]

    def end(self, producer_id: int, *, commit: bool) -> None:
        self.events.append((producer_id, commit))
        self.shard.replay_end(producer_id, is_commit=commit)

    def stable(self, topics: dict[str, list[int]] | None, group: str = "g") -> list[str]:
        """Fetch offsets with `require_stable`, and return each partition's error name."""
        named = topics and [{"name": name, "partition_indexes": parts} for name, parts in topics.items()]
        body = {"group_id": group, "topics": named, "member_id": None, "member_epoch": -1}
        message = decode_request(9, 9, encode_request(9, 9, {"groups": [body], "require_stable": True})).groups[0]
        result = self.shard.fetch_offsets(GroupRequest(1, 9, message), self.now, requires_stable=True)
        return [partition["error_code"].name for topic in result.replies[0].body["topics"] for partition in topic["partitions"]]

    def _take(self, result: Any) -> None:
        self.events = [*getattr(self, "events", []), *((-1, record) for record in result.records)]
        super()._take(result)

    def reload(self) -> None:
        """Replace the shard with a new one that replays all records and transaction markers in order."""
        events, self.events = self.events, []
        self.shard = self._new_shard()
        for producer_id, event in events:
            if isinstance(event, bool):
                self.shard.replay_end(producer_id, is_commit=event)
            elif producer_id < 0:
                self.shard.replay(event.key, event.value)
            else:
                self.shard.replay_for(producer_id, event.key, event.value)
        self._take(self.shard.on_loaded(self.image, self.now, self.wall_ms))
        self.events = events + self.events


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
