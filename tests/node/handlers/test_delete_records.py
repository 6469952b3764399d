"""Tests that DeleteRecords responds only when all in-sync replicas have synced the new log start."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from quorumlog.node.handlers.delete_records import RecordsDeletion, handle_delete_records
from quorumlog.node.handlers.shared import timeouts
from quorumlog.node.kafka.api import Call
from quorumlog.security.client import Client
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from tests.node.cluster import CLIENT, on_nodes
from tests.node.replication.stream_harness import FOLLOWER, LEADER, Node, ReplicaStreamHarness, image_of, play
from tests.partitions.delays.stage import record
from tests.support.races import change_during


def delete(
    stage: ReplicaStreamHarness, *offsets: int, timeout_ms: int = 5000, partition: int = 0, audit_topic: str = ""
) -> asyncio.Task[Any]:
    """Send DeleteRecords to the leader, and return a task that yields (error code, low watermark) for each offset."""
    config = SimpleNamespace(broker_defaults={"quorumlog.audit.topic": audit_topic})
    services = SimpleNamespace(replicas=stage.leader.replicas, image=stage.leader.replicas.image, config=config)
    wanted = [SimpleNamespace(partition_index=partition, offset=offset) for offset in offsets]
    message = SimpleNamespace(topics=[SimpleNamespace(name="orders", partitions=wanted)], timeout_ms=timeout_ms)

    async def ask() -> list[tuple[ErrorCode, int]]:
        body: Any = await handle_delete_records(services, Call(2, message, None, Client("10.0.0.1")))  # type: ignore[arg-type]
        return [(one["error_code"], one["low_watermark"]) for one in body["topics"][0]["partitions"]]

    return asyncio.create_task(ask())


async def filled(stage: ReplicaStreamHarness) -> None:
    """Append a batch of ten records, and wait until both replicas know it is committed."""
    stage.show(image_of())
    end = stage.append(*(b"%d" % number for number in range(10)))
    await stage.until(lambda: stage.leader.partition.high_watermark == stage.follower.partition.high_watermark == end)


def durable_log_start(node: Node) -> int:
    """Return the log start offset that the node would have after a power cut now."""
    unsynced = [list(undo) for undo in node.replicas._store._unsynced]  # type: ignore[attr-defined]
    start = node.partition.log.durable.start_offset
    key = node.partition.log.keys.log_start
    assert not any(key == changed for undo in unsynced for changed, _ in undo), "the log start can be lost"
    return start


@pytest.mark.parametrize("offset", [8, 10, -1])
def test_a_deletion_is_answered_when_both_disks_have_it(offset: int) -> None:
    """When DeleteRecords responds, both replicas have synced the new log start, even in the middle of a batch."""

    async def script(stage: ReplicaStreamHarness) -> None:
        await filled(stage)
        start = 10 if offset == -1 else offset
        assert await delete(stage, offset) == [(ErrorCode.none, start)]
        assert [durable_log_start(node) for node in stage.nodes.values()] == [start, start]

    play(script)


def test_a_deletion_waits_for_a_follower_that_does_not_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    """DeleteRecords times out while an in-sync follower is unreachable, and succeeds once the follower is back."""

    async def script(stage: ReplicaStreamHarness) -> None:
        await filled(stage)
        stage.network.cut_both(LEADER, FOLLOWER)
        with monkeypatch.context() as patched:
            patched.setattr(timeouts, "REQUEST_TIMEOUT_MIN_S", 0.05)
            assert await delete(stage, 8, timeout_ms=1) == [(ErrorCode.request_timed_out, 0)]
            assert await delete(stage, 0, timeout_ms=1) == [(ErrorCode.none, 0)]
        stage.network.break_streams(LEADER, FOLLOWER)
        stage.network.heal()
        assert await delete(stage, 8) == [(ErrorCode.none, 8)]
        assert stage.follower.partition.log_start_offset == 8

    play(script)


def test_a_deletion_ends_with_the_leadership() -> None:
    """A pending DeleteRecords fails with NOT_LEADER_OR_FOLLOWER at a failover, since the new leader may lack it."""

    async def script(stage: ReplicaStreamHarness) -> None:
        await filled(stage)
        stage.network.cut_both(LEADER, FOLLOWER)
        answer = delete(stage, 8)
        await asyncio.sleep(0.05)
        stage.show(image_of(leader=FOLLOWER, epoch=1), LEADER)
        assert await answer == [(ErrorCode.not_leader_or_follower, -1)]

    play(script)


def test_the_records_of_the_audit_topic_are_protected() -> None:
    async def script(stage: ReplicaStreamHarness) -> None:
        await filled(stage)
        assert await delete(stage, 5, audit_topic="orders") == [(ErrorCode.policy_violation, -1)]
        assert durable_log_start(stage.leader) == 0

    play(script)


def test_each_partition_has_its_own_answer() -> None:
    """An out-of-range offset in DeleteRecords fails only its own entry."""

    async def script(stage: ReplicaStreamHarness) -> None:
        await filled(stage)
        done = await delete(stage, 3, 11, 5, -2)
        assert [code for code, _ in done] == [
            ErrorCode.none, ErrorCode.offset_out_of_range, ErrorCode.none, ErrorCode.offset_out_of_range
        ]  # fmt: skip
        assert await delete(stage, 1) == [(ErrorCode.none, 5)]

    play(script)


@on_nodes(1)
async def test_a_partition_behind_a_waiting_one_spares_a_topic_that_was_created_again(cluster):
    async def create_again():
        await cluster[1].ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["t"], "timeout_ms": 1_000})
        await cluster.create("t", [1])
        await cluster[1].produce("t", [record(b"new")])

    for name in ("waiting", "t"):
        await cluster.create(name, [1])
    topics = [{"name": name, "partitions": [{"partition_index": 0, "offset": -1}]} for name in ("waiting", "t")]
    with change_during(RecordsDeletion, "_release_delayed", create_again):
        response = await cluster[1].ask_as(CLIENT, ApiKey.DELETE_RECORDS, 2, {"topics": topics, "timeout_ms": 5_000})
    codes = [topic["partitions"][0]["error_code"] for topic in response["topics"]]
    assert codes == [ErrorCode.none, ErrorCode.unknown_topic_or_partition]
    assert cluster[1].partition("t").log_start_offset == 0
