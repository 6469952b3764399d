"""Tests that a fetch waits for `min_bytes` at the end of a log, but never while a partition has a backlog."""

import asyncio

import pytest

from quorumlog.security.client import Client
from quorumlog.wire.codes import ApiKey
from tests.fakes.virtual_time import run
from tests.node.handlers.stage import NodeHarness
from tests.partitions.stage import batch_of

CLIENT = Client("10.0.0.1", "PLAINTEXT")
BATCH = batch_of([bytes(1000)])
BATCHES_PER_PARTITION = 10
WAIT_S = 8
UNLIMITED = 1 << 20
TWO_AND_A_HALF_BATCHES = len(BATCH) * 5 // 2


async def node_with_two_partitions() -> NodeHarness:
    stage = NodeHarness()
    await stage.start()
    topic = {"name": "t", "num_partitions": 2, "replication_factor": 1, "configs": [{"name": "retention.ms", "value": "-1"}]}
    await stage.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [topic], "timeout_ms": 1000})
    for _ in range(BATCHES_PER_PARTITION):
        await produce_to_each_partition(stage)
    return stage


async def produce_to_each_partition(stage: NodeHarness) -> None:
    batches = [{"index": partition, "records": BATCH} for partition in (0, 1)]
    request = {"transactional_id": None, "acks": -1, "timeout_ms": 1000, "topic_data": [{"name": "t", "partition_data": batches}]}
    await stage.ask_as(CLIENT, ApiKey.PRODUCE, 9, request)


async def fetch(stage: NodeHarness, offsets, partition_max_bytes, **fields):
    """Fetch from the offsets, and return the response, its number of batches, and the seconds that it took."""
    partitions = [
        {"partition": partition, "fetch_offset": offset, "partition_max_bytes": partition_max_bytes}
        for partition, offset in enumerate(offsets)
    ]
    request = {"max_wait_ms": WAIT_S * 1000, "max_bytes": UNLIMITED, "topics": [{"topic": "t", "partitions": partitions}]}
    now = asyncio.get_running_loop().time
    start = now()
    response = await stage.ask_as(CLIENT, ApiKey.FETCH, 12, request | fields)
    size = sum(len(partition["records"] or b"") for topic in response["responses"] for partition in topic["partitions"])
    return response, size // len(BATCH), round(now() - start)


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("isolation_level", [0, 1])
@pytest.mark.parametrize("session_epoch", [-1, 0], ids=["without a session", "with a session"])
@pytest.mark.parametrize(
    ("offsets", "partition_max_bytes", "limits", "expected"),
    [
        pytest.param([0], TWO_AND_A_HALF_BATCHES, {"min_bytes": TWO_AND_A_HALF_BATCHES}, (2, 0), id="limit of the partition"),
        pytest.param([0], TWO_AND_A_HALF_BATCHES, {"min_bytes": UNLIMITED}, (2, 0), id="minimum above that limit"),
        pytest.param([10, 0], TWO_AND_A_HALF_BATCHES, {"min_bytes": UNLIMITED}, (2, 0), id="one of two partitions is behind"),
        pytest.param([0], UNLIMITED, {"min_bytes": UNLIMITED, "max_bytes": TWO_AND_A_HALF_BATCHES}, (2, 0), id="total limit"),
        pytest.param([8], TWO_AND_A_HALF_BATCHES, {"min_bytes": TWO_AND_A_HALF_BATCHES}, (2, WAIT_S), id="end of the log"),
        pytest.param([0, 0], UNLIMITED, {"min_bytes": UNLIMITED}, (20, WAIT_S), id="everything fits"),
        pytest.param([10, 10], UNLIMITED, {"min_bytes": 1}, (0, WAIT_S), id="nothing to read"),
    ],
)
def test_only_a_fetch_without_a_backlog_waits(offsets, partition_max_bytes, limits, expected, session_epoch, isolation_level):
    """A fetch waits for `min_bytes` only if no partition has a backlog, also when it is repeated or in a session."""

    async def main() -> None:
        stage = await node_with_two_partitions()
        fields = limits | {"isolation_level": isolation_level, "session_epoch": session_epoch}
        response, *first = await fetch(stage, offsets, partition_max_bytes, **fields)
        if session_epoch == 0:
            fields |= {"session_id": response["session_id"], "session_epoch": 1}
        _, *second = await fetch(stage, offsets, partition_max_bytes, **fields)
        assert tuple(first) == tuple(second) == expected
        await stage.node.stop()

    run(main())


def test_a_waiting_fetch_ends_when_a_partition_outgrows_its_limit() -> None:
    async def main() -> None:
        stage = await node_with_two_partitions()
        waiting = asyncio.ensure_future(fetch(stage, [8], TWO_AND_A_HALF_BATCHES, min_bytes=TWO_AND_A_HALF_BATCHES))
        await asyncio.sleep(5)
        await produce_to_each_partition(stage)
        assert (await waiting)[1:] == (2, 5)
        await stage.node.stop()

    run(main())
