"""Runs each rule of a fetch through each of its four paths: permission, topic id, leader and size."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from unittest.mock import Mock, patch
from uuid import UUID

import pytest

from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import TopicPartition
from tests.fakes.virtual_time import run
from tests.node.kafka.repeated_fetches import DENY_READING_A, harness_with, request_of
from tests.partitions.stage import batch_of
from tests.support.counted_calls import counting_calls

OFFSET = 2  # the consumer's position
NEW_BATCHES = 3  # after it; they are committed, and still in memory
BATCH_BYTES = len(batch_of([b"value"]))
MOST_SPECIFIC_FIRST = ("StandingFetch", "SessionFetch", "RepeatedFetch", "Fetch")


@dataclass(frozen=True)
class FetchPath:
    """The class that receives a request, and the fields of the request that select it."""

    name: str
    first_epoch: int  # 0 opens a session
    keeps_session: bool
    min_bytes: int


each_path = pytest.mark.parametrize(
    "path",
    [
        pytest.param(FetchPath("Fetch", first_epoch=0, keeps_session=False, min_bytes=1), id="Fetch"),
        pytest.param(FetchPath("SessionFetch", first_epoch=0, keeps_session=True, min_bytes=2), id="SessionFetch"),
        pytest.param(FetchPath("RepeatedFetch", first_epoch=-1, keeps_session=False, min_bytes=2), id="RepeatedFetch"),
        pytest.param(FetchPath("StandingFetch", first_epoch=0, keeps_session=True, min_bytes=1), id="StandingFetch-session"),
        pytest.param(
            FetchPath("StandingFetch", first_epoch=-1, keeps_session=False, min_bytes=1), id="StandingFetch-sessionless"
        ),
    ],
)


class Consumer:
    """A consumer at OFFSET of a-0, whose requests after the first one take one path."""

    def __init__(self, scene, path):
        self.scene = scene
        self.path = path
        self.session = {"session_epoch": path.first_epoch}
        self.served_by = []  # the classes that have worked on the last request

    @property
    def partition(self):
        return self.scene.node.replicas.partitions[TopicPartition("a", 0)]

    async def send(self, *, leader_epoch=-1, partition_max_bytes=1000, **fields):
        body = request_of(
            [("a", 0, OFFSET, leader_epoch)], self.scene.ids, min_bytes=self.path.min_bytes, **self.session, **fields
        )
        body["topics"][0]["partitions"][0]["partition_max_bytes"] = partition_max_bytes
        response = await self.scene.ask(ApiKey.FETCH, 16, body)
        if self.path.keeps_session:
            self.session = {"session_id": response["session_id"], "session_epoch": self.session["session_epoch"] + 1}
        return response

    async def fetch(self, **fields):
        """Fetch on the consumer's path, and return the error code and the number of batches."""
        with counting_calls() as calls:
            response = await self.send(**fields)
        called = {code.co_qualname for code in calls}
        self.served_by = [name for name in MOST_SPECIFIC_FIRST if f"{name}.__init__" in called]
        assert self.served_by[0] == self.path.name
        ((answer,),) = [topic["partitions"] for topic in response["responses"]]
        return answer["error_code"], len(list(iterate_headers(bytes(answer["records"] or b""))))


async def append(scene, count):
    for _ in range(count):
        await scene.append("a", 0)


@asynccontextmanager
async def consumer_on(path, **settings):
    """Yield a consumer that has fetched at the end of the log, before NEW_BATCHES were appended."""
    async with harness_with(1, **settings) as scene:
        await append(scene, OFFSET)
        await asyncio.sleep(0.1)  # the first batch creates the journal
        consumer = Consumer(scene, path)
        await consumer.send()
        await append(scene, NEW_BATCHES)
        yield consumer


@each_path
def test_a_request_within_the_rules_gets_all_new_batches(path):
    async def script():
        async with consumer_on(path) as consumer:
            assert await consumer.fetch(leader_epoch=consumer.partition.leader_epoch) == (ErrorCode.none, NEW_BATCHES)
            if path.name == "StandingFetch":
                assert consumer.served_by == ["StandingFetch"], "so in the other tests, only a rule withholds the batches"

    run(script())


@each_path
def test_a_client_without_the_permission_is_refused_and_audited_once(path):
    async def script():
        async with consumer_on(path) as consumer:
            scene = consumer.scene
            await scene.ask(ApiKey.CREATE_ACLS, 2, {"creations": [DENY_READING_A]})
            with patch.object(scene.node.services.authorizer, "on_denied", Mock()) as on_denied:
                assert await consumer.fetch() == (ErrorCode.topic_authorization_failed, 0)
            on_denied.assert_called_once_with(scene.client, Operation.READ, ResourceType.TOPIC, "a")

    run(script())


@each_path
def test_the_id_of_a_deleted_topic_does_not_reach_a_new_topic_of_that_name(path):
    async def script():
        async with consumer_on(path) as consumer:
            scene = consumer.scene
            await scene.ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["a"], "timeout_ms": 1000})
            await scene.create("a")
            await append(scene, OFFSET + NEW_BATCHES)
            assert await consumer.fetch() == (ErrorCode.unknown_topic_id, 0)

    run(script())


@each_path
def test_a_replica_with_another_topic_id_is_not_read(path):
    async def script():
        async with consumer_on(path) as consumer:
            with patch.object(consumer.partition, "topic_id", UUID(int=99)):
                assert await consumer.fetch() == (ErrorCode.inconsistent_topic_id, 0)

    run(script())


@each_path
@pytest.mark.parametrize(
    ("leader", "epochs_ahead", "code"),
    [
        (-1, None, ErrorCode.not_leader_or_follower),
        (1, -1, ErrorCode.fenced_leader_epoch),
        (1, 1, ErrorCode.unknown_leader_epoch),
    ],
    ids=["no-leader", "older-epoch", "newer-epoch"],
)
def test_only_the_leader_of_the_requested_epoch_returns_records(path, leader, epochs_ahead, code):
    async def script():
        async with consumer_on(path) as consumer:
            node = consumer.scene.node
            partition = consumer.partition
            epochs = {"leader_epoch": partition.leader_epoch + 1, "partition_epoch": partition.partition_epoch + 1}
            partition.apply_state(replace(node.cluster.image.partition("a", 0), leader=leader, **epochs), 0.0)
            node.replicas.effects.perform(partition)
            requested_epoch = -1 if epochs_ahead is None else partition.leader_epoch + epochs_ahead
            assert await consumer.fetch(leader_epoch=requested_epoch) == (code, 0)

    run(script())


@each_path
@pytest.mark.parametrize("field", ["max_bytes", "partition_max_bytes"])
@pytest.mark.parametrize(("limit", "batch_count"), [(2 * BATCH_BYTES, 2), (1, 1)], ids=["two-batches", "one-byte"])
def test_a_response_keeps_the_limits_of_the_request_but_has_at_least_one_batch(path, field, limit, batch_count):
    async def script():
        async with consumer_on(path) as consumer:
            assert await consumer.fetch(**{field: limit}) == (ErrorCode.none, batch_count)

    run(script())


@each_path
def test_a_response_keeps_the_limit_of_the_node(path):
    async def script():
        async with consumer_on(path, fetch_bytes_max="1024") as consumer:
            await append(consumer.scene, 1024 // BATCH_BYTES)
            assert await consumer.fetch(partition_max_bytes=10_000) == (ErrorCode.none, 1024 // BATCH_BYTES)

    run(script())


@each_path
def test_a_response_keeps_the_burst_of_a_quota(path):
    async def script():
        async with consumer_on(path) as consumer:
            rate = {"key": "consumer_byte_rate", "value": 1.0, "remove": False}
            quota = {"entity": [{"entity_type": "user", "entity_name": None}], "ops": [rate]}
            await consumer.scene.ask(ApiKey.ALTER_CLIENT_QUOTAS, 1, {"entries": [quota], "validate_only": False})
            assert await consumer.fetch() == (ErrorCode.none, 1)

    run(script())
