"""Tests of Kafka requests for a tiered topic, on a complete node."""

import asyncio
import json

import pytest

from quorumlog.local.memory.objects import MemoryObjects, ObjectFaults
from quorumlog.security.client import Client
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from tests.cluster.raw import values_of
from tests.fakes.virtual_time import run
from tests.node.handlers.stage import NodeHarness
from tests.partitions.stage import batch_of

CLIENT = Client("10.0.0.1", "PLAINTEXT")
CONFIGS = {"remote.storage.enable": "true", "local.retention.ms": "1", "retention.ms": "-1"}
TOPIC, BROKER = 2, 4
EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING = -2, -4, -5, -6


def on_node(test):
    """Turn an async scenario into a test that runs on a node with a tiered topic of three partitions.

    Each partition has the offsets 0 to 9 only in the object store, and offset 10 only on the disk.
    """

    def play() -> None:
        async def main() -> None:
            settings = {"remote_storage_url": "s3://bucket", "retention_check_interval_ms": "1000"}
            stage = NodeHarness(object_store=MemoryObjects(), **settings)
            await stage.start()
            configs = [{"name": name, "value": value} for name, value in CONFIGS.items()]
            topic = {"name": "t", "num_partitions": 3, "replication_factor": 1, "configs": configs}
            await stage.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [topic], "timeout_ms": 1000})
            for number in range(11):
                await asyncio.sleep(65 if number == 10 else 0)
                for partition in range(3):
                    await produce(stage, partition, number)
            await test(stage)
            await stage.node.stop()
            assert stage.fatal == []

        run(main())

    return play


async def produce(stage: NodeHarness, partition: int, number: int) -> None:
    data = [{"index": partition, "records": batch_of([b"%d" % number], timestamp=1000 * number)}]
    body = {"transactional_id": None, "acks": -1, "timeout_ms": 1000, "topic_data": [{"name": "t", "partition_data": data}]}
    answer = await stage.ask_as(CLIENT, ApiKey.PRODUCE, 9, body)
    assert answer["responses"][0]["partition_responses"][0]["error_code"] == 0


async def fetch(stage: NodeHarness, offsets: dict[int, int], **how) -> dict:
    wanted = [
        {"partition": partition, "fetch_offset": offset, "partition_max_bytes": 1 << 20, "current_leader_epoch": -1}
        | {"last_fetched_epoch": -1, "log_start_offset": -1}
        for partition, offset in offsets.items()
    ]
    body = {"replica_id": -1, "max_wait_ms": 5000, "min_bytes": 1, "max_bytes": 1 << 20, "isolation_level": 0, "rack_id": ""}
    body |= {"session_id": 0, "session_epoch": -1, "topics": [{"topic": "t", "partitions": wanted}] if wanted else []}
    return await stage.ask_as(CLIENT, ApiKey.FETCH, 12, body | how)


def counts(answer: dict) -> list[int]:
    return [len(values_of(one["records"])) for topic in answer["responses"] for one in topic["partitions"]]


async def offset_at(stage: NodeHarness, timestamp: int) -> int:
    wanted = [{"name": "t", "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": timestamp}]}]
    answer = await stage.ask(ApiKey.LIST_OFFSETS, 11, {"replica_id": -1, "isolation_level": 0, "topics": wanted})
    return answer["topics"][0]["partitions"][0]["offset"]


async def state(stage: NodeHarness, kind: int, name: str, key: str):
    body = {"resources": [{"resource_type": kind, "resource_name": name, "configuration_keys": [key]}]}
    return json.loads((await stage.ask_as(CLIENT, ApiKey.DESCRIBE_CONFIGS, 4, body))["results"][0]["configs"][0]["value"])


@on_node
async def test_offsets_are_listed_as_in_kafka(stage: NodeHarness) -> None:
    wanted = EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING, 3500, 9500, -3
    assert [await offset_at(stage, timestamp) for timestamp in wanted] == [0, 10, 9, 10, 4, 10, 10]


@on_node
async def test_one_fetch_downloads_all_its_partitions_together(stage: NodeHarness) -> None:
    stage.node.host.object_store.faults = ObjectFaults(delay_s=1.0)
    async with asyncio.timeout(1.5):
        assert counts(await fetch(stage, {0: 0, 1: 0, 2: 0}, min_bytes=1500)) == [10, 10, 10]


@on_node
async def test_a_hanging_store_does_not_delay_recent_records_in_the_same_fetch(stage: NodeHarness) -> None:
    stage.node.host.object_store.faults = ObjectFaults(hanging=1.0)
    async with asyncio.timeout(0.01):
        assert counts(await fetch(stage, {0: 0, 1: 10})) == [0, 1]
    waiting = asyncio.ensure_future(fetch(stage, {0: 0, 1: 11}))
    await asyncio.sleep(0.1)
    async with asyncio.timeout(0.1):
        await produce(stage, 1, 11)
        assert counts(await waiting) == [0, 1]


@on_node
async def test_a_consumer_that_does_not_wait_for_new_records_waits_a_little_for_the_store(stage: NodeHarness) -> None:
    stage.node.host.object_store.faults = ObjectFaults(delay_s=0.2)
    assert counts(await fetch(stage, {0: 0}, max_wait_ms=0)) == [10]


@on_node
async def test_a_session_gets_the_records_when_their_object_has_arrived(stage: NodeHarness) -> None:
    stage.node.host.object_store.faults = ObjectFaults(delay_s=1.0)
    first = await fetch(stage, {0: 0}, session_epoch=0, max_wait_ms=100)
    async with asyncio.timeout(1.0):
        assert (counts(first), counts(await fetch(stage, {}, session_id=first["session_id"], session_epoch=1))) == ([0], [10])


@on_node
async def test_records_are_deleted_while_the_store_is_down(stage: NodeHarness) -> None:
    store = stage.node.host.object_store
    store.faults = ObjectFaults(failing=1.0)
    for offset in (4, 11):
        body = {"topics": [{"name": "t", "partitions": [{"partition_index": 0, "offset": offset}]}], "timeout_ms": 1000}
        (answer,) = (await stage.ask(ApiKey.DELETE_RECORDS, 2, body))["topics"][0]["partitions"]
        assert (answer["error_code"], answer["low_watermark"], await offset_at(stage, EARLIEST)) == (0, offset, offset)
        refused = (await fetch(stage, {0: offset - 1}))["responses"][0]["partitions"][0]
        assert refused["error_code"] == ErrorCode.offset_out_of_range
    store.faults = ObjectFaults()
    await asyncio.sleep(20)
    assert [key for key in store.objects if "/0/segments/" in key] == []


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("is_down", [False, True])
def test_clients_can_request_sizes_lag_and_health(is_down: bool) -> None:
    @on_node
    async def check(stage: NodeHarness) -> None:
        stage.node.host.object_store.faults = ObjectFaults(failing=float(is_down))
        await asyncio.sleep(70 if is_down else 10)
        first = (await state(stage, TOPIC, "t", "quorumlog.remote.state"))[0]
        size = len(batch_of([b"0"]))
        assert (first["start_offset"], first["local_start_offset"], first["remote_end_offset"]) == (0, 10, 10)
        assert (first["remote_bytes"], first["lag_bytes"], first["error"] is not None) == (10 * size, size + 1, is_down)
        node = await state(stage, BROKER, "1", "quorumlog.remote.store")
        assert node["state"] == ("failing" if is_down else "ok")
        assert (node["lag_bytes"], node["lag_ms"] > 60_000) == (3 * size + 3, is_down)

    check()
