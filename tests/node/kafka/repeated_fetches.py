"""A node with two topics, for tests of the fetches that a consumer repeats."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import groupby
from uuid import UUID

from quorumlog.wire.codes import ApiKey
from quorumlog.wire.ids import TopicPartition
from tests.node.features.shares.stage import QueueHarness
from tests.node.handlers.stage import NodeHarness
from tests.partitions.stage import batch_of

ANY_ID = {"a": UUID(int=1), "b": UUID(int=2)}
DENY_READING_A = {
    "resource_type": 2,
    "resource_name": "a",
    "resource_pattern_type": 3,
    "principal": "User:*",
    "host": "*",
    "operation": 3,
    "permission_type": 2,
}


def request_of(wanted, ids=ANY_ID, **fields):
    """Build a sessionless Fetch body from (topic, partition, offset, leader epoch) tuples."""
    names = ("partition", "fetch_offset", "current_leader_epoch")
    topics = [
        {
            "topic": topic,
            "topic_id": ids[topic],
            "partitions": [dict(zip(names, one[1:], strict=True), partition_max_bytes=1000) for one in some],
        }
        for topic, some in groupby(wanted, key=lambda one: one[0])
    ]
    return {"max_wait_ms": 0, "min_bytes": 1, "max_bytes": 10_000, "session_epoch": -1, "topics": topics} | fields


class RepeatedFetchHarness(QueueHarness):
    async def fetch(self, version, body):
        topics = (await self.ask(ApiKey.FETCH, version, body))["responses"]
        found = [(str(topic.get("topic") or topic["topic_id"]), one) for topic in topics for one in topic["partitions"]]
        return sorted(found, key=lambda pair: (pair[0], pair[1]["partition_index"]))

    async def append(self, topic, partition):
        await self.node.forwarder.append(TopicPartition(topic, partition), batch_of([b"value"]))

    async def change(self, rng, topic, index):
        replicas = self.node.replicas
        partition = replicas.partitions[TopicPartition(topic, index)]
        match rng.choice(["append"] * 4 + ["delete", "elect", "create again", "deny", "allow", "nothing"]):
            case "append" if partition.leader_id == 1:
                await self.append(topic, index)
            case "delete" if partition.leader_id == 1:
                partition.appender.delete_records(-1)
            case "elect":
                epochs = {"leader_epoch": partition.leader_epoch + 1, "partition_epoch": partition.partition_epoch + 1}
                state = self.node.cluster.image.partition(topic, index)
                partition.apply_state(replace(state, leader=rng.choice((1, 1, -1)), **epochs), 0.0)
            case "create again":
                await self.allow_all()
                await self.ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": [topic], "timeout_ms": 1000})
                self.ids[topic] = rng.choice((await self.create(topic, 3), self.ids[topic]))
            case "deny":
                await self.ask(ApiKey.CREATE_ACLS, 2, {"creations": [DENY_READING_A | {"resource_name": topic}]})
            case "allow":
                await self.allow_all()
        replicas.effects.perform(partition)
        await asyncio.sleep(0.01)

    async def allow_all(self):
        kinds = dict.fromkeys(("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), 1)
        await self.ask(
            ApiKey.DELETE_ACLS,
            2,
            {"filters": [kinds | dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter"))]},
        )


@asynccontextmanager
async def harness_with(partitions, **settings):
    stage = NodeHarness(authorization="acl", allow_everyone_if_no_acl_found="true", **settings)
    await stage.start()
    scene = RepeatedFetchHarness(stage)
    scene.ids = {topic: await scene.create(topic, partitions) for topic in "ab"}
    yield scene
    await stage.node.stop()
    assert stage.fatal == []
