"""A harness for share group tests: a node on virtual time, and group members that send it raw requests."""

import asyncio
import json
from contextlib import asynccontextmanager

from quorumlog.security.client import Client
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record, build_batch, iterate_records
from tests.fakes.virtual_time import run
from tests.node.handlers.stage import NodeHarness

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
TOPIC, GROUP = 2, 32
LETTERS = {"errors.deadletterqueue.topic.name": "dlq.jobs", "errors.deadletterqueue.copy.record.enable": "true"}


class QueueHarness:
    """A test client that produces to the topic `jobs` and administers a share group through one node."""

    def __init__(self, stage, group="workers"):
        self.group = group
        self.stage, self.node = stage, stage.node
        self.client = Client("10.0.0.1", "PLAINTEXT")

    async def ask(self, key, version, body):
        return await self.stage.ask_as(self.client, key, version, body)

    async def create(self, name, partitions=1, **settings):
        configs = [{"name": key, "value": value} for key, value in settings.items()]
        topic = {"name": name, "num_partitions": partitions, "replication_factor": 1, "configs": configs}
        response = await self.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [topic], "timeout_ms": 1_000})
        assert response["topics"][0]["error_code"] == 0, response
        return response["topics"][0]["topic_id"]

    async def configure(self, settings, kind=GROUP, name="workers"):
        """Alter settings, by default the group's, and return the error message or None. A value of None deletes."""
        changes = [{"name": key, "config_operation": int(value is None), "value": value} for key, value in settings.items()]
        body = {"resources": [{"resource_type": kind, "resource_name": name, "configs": changes}]}
        return (await self.ask(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, body))["responses"][0]["error_message"]

    async def produce(self, records, partition=0, **how):
        """Append one batch to `jobs`, and return its base offset. `records` is a count, a list of keys, or records."""
        now = self.node.host.clock.wall_ms()
        items = [None] * records if isinstance(records, int) else records
        built = [item if isinstance(item, Record) else Record(0, now, item, b"value") for item in items]
        batch = build_batch(
            [Record(index, item.timestamp, item.key, item.value, item.headers) for index, item in enumerate(built)], **how
        )
        return await self.node.forwarder.append(TopicPartition("jobs", partition), batch)

    def records(self, topic, partition=0):
        data = b"".join(self.node.replicas.partitions[TopicPartition(topic, partition)].reader.read(0, max_bytes=1 << 30).buffers)
        return records_in(data)

    async def member(self, name="a", joins=True):
        member = Member(self, name)
        if joins:
            assert (await member.heartbeat(0))["error_code"] == 0
        return member

    async def offsets(self):
        """Return the share group's start offset and lag for each partition."""
        await asyncio.sleep(0.1)
        response = await self.ask(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, 1, {"groups": [{"group_id": self.group, "topics": None}]})
        return [
            (partition["start_offset"], partition["lag"])
            for topic in response["groups"][0]["topics"]
            for partition in topic["partitions"]
        ]

    async def reset(self, offset):
        topics = [{"topic_name": "jobs", "partitions": [{"partition_index": 0, "start_offset": offset}]}]
        return (await self.ask(ApiKey.ALTER_SHARE_GROUP_OFFSETS, 0, {"group_id": self.group, "topics": topics}))["error_code"]

    def fail_over(self):
        """Imitate a leader failover by discarding the node's in-memory share partitions."""
        self.node.services.shares.unload()


class Member:
    """A share group member that sends raw requests, and tracks the epoch of its share session."""

    def __init__(self, queue, name):
        self.queue, self.name, self.epoch = queue, name, 0
        self.client = Client("10.0.0.2", "PLAINTEXT")
        self.partitions = [0]

    async def heartbeat(self, epoch):
        body = {"group_id": self.queue.group, "member_id": self.name, "member_epoch": epoch, "subscribed_topic_names": ["jobs"]}
        return await self.queue.ask(ApiKey.SHARE_GROUP_HEARTBEAT, 1, body)

    async def request(self, key, acknowledgments=(), details=None, **fields):
        """Send a ShareFetch or ShareAcknowledge request in this member's session, and return the response.

        Each acknowledgment is (first offset, last offset, *types), and applies to the member's first partition.
        """
        batches = [
            {"first_offset": first, "last_offset": last, "acknowledge_types": kinds, **(details or {})}
            for first, last, *kinds in acknowledgments
        ]
        partitions = [
            {"partition_index": partition, "acknowledgement_batches": [] if index else batches}
            for index, partition in enumerate(self.partitions)
        ]
        body = {"group_id": self.queue.group, "member_id": self.name, "share_session_epoch": self.epoch}
        body["topics"] = [{"topic_id": self.queue.topic_id, "partitions": partitions}]
        if key == ApiKey.SHARE_FETCH:
            body |= {"max_wait_ms": 100, "min_bytes": 1, "max_bytes": 1 << 24, "max_records": 500}
        response = await self.queue.stage.ask_as(self.client, key, 2, body | fields)
        self.epoch += response["error_code"] == 0
        return response

    async def fetch(self, acknowledgments=(), **fields):
        """Send a ShareFetch, and return the acquired ranges as (first offset, last offset, delivery count)."""
        self.last = await self.request(ApiKey.SHARE_FETCH, acknowledgments, **fields)
        assert self.last["error_code"] == 0, self.last
        return [tuple(acquired.values()) for partition in partitions_in(self.last) for acquired in partition["acquired_records"]]

    async def acknowledge(self, *acknowledgments, **fields):
        """Send a ShareAcknowledge, and return the error code of the first partition."""
        return partitions_in(await self.request(ApiKey.SHARE_ACKNOWLEDGE, acknowledgments, **fields))[0]["error_code"]

    def disconnect(self):
        self.queue.node.clients.on_left(self.client)


def partitions_in(answer):
    return [partition for topic in answer["responses"] for partition in topic["partitions"]]


def records_in(data):
    batches = [
        iterate_records(data[position:], header, decompressed_bytes_max=1 << 30) for position, header in iterate_headers(data)
    ]
    return [record for records in batches for record in records]


@asynccontextmanager
async def queue_with(settings=None, *, partitions=1, topic=None, **of_node):
    harness = NodeHarness(**of_node)
    await harness.start()
    queue = QueueHarness(harness)
    queue.topic_id = await queue.create("jobs", partitions, **(topic or {}))
    await queue.create("dlq.jobs", **{"errors.deadletterqueue.group.enable": "true"})
    await queue.ask(ApiKey.FIND_COORDINATOR, 4, {"key_type": 0, "coordinator_keys": ["workers"]})
    await asyncio.sleep(1)
    assert await queue.configure({"share.auto.offset.reset": "earliest", **(settings or {})}) is None
    yield queue
    await harness.node.stop()
    assert harness.fatal == []


def on_a_queue(settings=None, **how):
    """Return a decorator that turns an async scenario into a test, run on a new queue with these group settings."""

    def decorate(scenario):
        async def main():
            async with queue_with(settings, **how) as queue:
                await scenario(queue)

        def test():  # pytest cannot put a mark on a lambda
            run(main())

        return test

    return decorate


async def deliveries(queue):
    resource = {"resource_type": GROUP, "resource_name": "workers", "configuration_keys": ["quorumlog.share.deliveries"]}
    (result,) = (await queue.ask(ApiKey.DESCRIBE_CONFIGS, 4, {"resources": [resource]}))["results"]
    return json.loads(result["configs"][0]["value"])
