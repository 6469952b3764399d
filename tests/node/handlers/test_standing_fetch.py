"""Tests of the fetch of a consumer that keeps up: a commit answers it from memory, and no decision of it is cached."""

import asyncio
from dataclasses import replace
from unittest.mock import patch

import pytest

from quorumlog.partitions.reading import PartitionReader
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import TopicPartition
from tests.fakes.virtual_time import run
from tests.node.kafka.repeated_fetches import DENY_READING_A, harness_with, request_of
from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import batch_of

with_and_without_a_session = pytest.mark.parametrize("has_session", [False, True])


async def standing_fetch(scene, has_session):
    """Return the task of a consumer's repeated fetch, which waits at the end of a-0."""
    for _ in range(2):  # the first batch creates the journal
        await scene.append("a", 0)
        await asyncio.sleep(0.1)
    body = request_of([("a", 0, 2, -1)], scene.ids, session_epoch=0 if has_session else -1)
    first = await scene.ask(ApiKey.FETCH, 16, body)
    if has_session:
        body |= {"session_id": first["session_id"], "session_epoch": 1, "topics": []}
    waiting = asyncio.create_task(scene.fetch(16, body | {"max_wait_ms": 60_000}))
    await asyncio.sleep(0.1)
    assert not waiting.done()
    return waiting


async def answer_of(waiting):
    ((_, answer),) = await asyncio.wait_for(waiting, 1)
    return answer


@with_and_without_a_session
def test_a_commit_answers_from_memory(has_session):
    async def script():
        async with harness_with(1) as scene:
            waiting = await standing_fetch(scene, has_session)
            with patch.object(PartitionReader, "read", side_effect=AssertionError("an ordinary read")):
                await scene.append("a", 0)
                answer = await answer_of(waiting)
            assert (answer["high_watermark"], b"value" in bytes(answer["records"])) == (3, True)

    run(script())


def test_a_batch_that_is_in_memory_but_not_committed_is_not_read():
    async def script():
        async with harness_with(1) as scene:
            waiting = await standing_fetch(scene, has_session=False)
            partition = scene.node.replicas.partitions[TopicPartition("a", 0)]
            batch = inspect_and_append(partition, batch_of([b"value"]), acks=-1, now=0.0, wall_ms=partition.log.wall_ms)
            how = {"max_bytes": 1000, "leader_epoch": -1, "last_fetched_epoch": -1, "isolation_committed": False}
            assert (partition.log.end_offset, partition.reader.read_tail(2, **how).size) == (3, 0)
            scene.node.replicas.effects.perform(partition, [batch])
            assert (await answer_of(waiting))["records"]

    run(script())


@with_and_without_a_session
def test_a_consumer_that_loses_its_permission_while_it_waits_gets_no_further_record(has_session):
    async def script():
        async with harness_with(1) as scene:
            waiting = await standing_fetch(scene, has_session)
            await scene.ask(ApiKey.CREATE_ACLS, 2, {"creations": [DENY_READING_A]})
            await scene.append("a", 0)
            answer = await answer_of(waiting)
            assert (answer["error_code"], bool(answer["records"])) == (ErrorCode.topic_authorization_failed, False)

    run(script())


@with_and_without_a_session
def test_the_first_quota_applies_to_a_fetch_that_is_waiting(has_session):
    async def script():
        async with harness_with(1) as scene:
            waiting = await standing_fetch(scene, has_session)
            rate = {"key": "consumer_byte_rate", "value": 1.0, "remove": False}
            quota = {"entity": [{"entity_type": "user", "entity_name": None}], "ops": [rate]}
            await scene.ask(ApiKey.ALTER_CLIENT_QUOTAS, 1, {"entries": [quota], "validate_only": False})
            await scene.append("a", 0)
            assert (await answer_of(waiting))["records"]
            assert scene.node.services.throttling.throttled_s["consumer_byte_rate"] > 1

    run(script())


@with_and_without_a_session
def test_a_change_of_the_leader_ends_the_wait(has_session):
    async def script():
        async with harness_with(1) as scene:
            waiting = await standing_fetch(scene, has_session)
            partition = scene.node.replicas.partitions[TopicPartition("a", 0)]
            epochs = {"leader_epoch": partition.leader_epoch + 1, "partition_epoch": partition.partition_epoch + 1}
            partition.apply_state(replace(scene.node.cluster.image.partition("a", 0), leader=-1, **epochs), 0.0)
            scene.node.replicas.effects.perform(partition)
            assert (await answer_of(waiting))["error_code"] == ErrorCode.not_leader_or_follower

    run(script())
