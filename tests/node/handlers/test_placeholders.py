"""Tests of which readers get a placeholder batch instead of stored batches that have no records."""

import asyncio

import pytest

from quorumlog.local.memory.objects import MemoryObjects
from quorumlog.node.handlers.fetch import handle_fetch
from quorumlog.node.kafka.api import Call
from quorumlog.partitions.log.log import Log
from quorumlog.security.client import Client
from quorumlog.wire.batches import CONTROL, TRANSACTIONAL, iterate_headers, read_header
from quorumlog.wire.codec import encode_request
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.fetch import decode_fetch
from quorumlog.wire.records import Record, build_batch
from quorumlog.wire.records.rewriting import emptied
from tests.cluster.raw import fetch_body
from tests.fakes.virtual_time import run
from tests.node.handlers.stage import NodeHarness

CLIENT = Client("10.0.0.1", "PLAINTEXT")
DELAYED = {"quorumlog.delay.enable": "true"}, ("deliver-after-ms", b"3600000")
DUPLICATES = {"quorumlog.dedup.window.ms": "3600000"}, ("event-id", b"the same")
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "1"}


async def started(configs, header) -> NodeHarness:
    """Start a node whose topic has one visible record at offset 0, followed by batches without visible records."""
    stage = NodeHarness(object_store=MemoryObjects(), remote_storage_url="s3://bucket", retention_check_interval_ms="1000")
    await stage.start()
    given = [{"name": name, "value": value} for name, value in (configs | {"retention.ms": "-1"}).items()]
    topic = {"name": "t", "num_partitions": 1, "replication_factor": 1, "configs": given}
    await stage.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [topic], "timeout_ms": 1000})
    for sequence, headers in enumerate([(DUPLICATES[1],), (header,), (header,)]):
        batch = build_batch([Record(value=b"v", headers=headers)], producer_id=7, producer_epoch=0, base_sequence=sequence)
        data = [{"name": "t", "partition_data": [{"index": 0, "records": batch}]}]
        body = {"transactional_id": None, "acks": -1, "timeout_ms": 1000, "topic_data": data}
        answer = await stage.ask_as(CLIENT, ApiKey.PRODUCE, 9, body)
        assert answer["responses"][0]["partition_responses"][0]["error_code"] == 0
    return stage


async def fetched(stage, offset, *, version=12, client_id="rdkafka", end=None, **how):
    """Fetch from the offset, and return (is control batch, record count) for each batch.

    Checks that the batches reach `end`, or else the high watermark.
    """
    frame = encode_request(ApiKey.FETCH, version, fetch_body("t", offset, **{"max_wait_ms": 500, **how}))
    response = handle_fetch(stage.node.services, Call(version, decode_fetch(version, frame), client_id, CLIENT))
    (partition,) = (await response if asyncio.iscoroutine(response) else response).topics[0].partitions
    headers = [header for _, header in iterate_headers(b"".join(partition.records))]
    assert headers[-1].next_offset == (end or partition.high_watermark)
    return [(header.is_control, header.record_count) for header in headers]


@pytest.mark.parametrize(
    ("configs", "header"), [DELAYED, DUPLICATES, (DUPLICATES[0] | TIERED, DUPLICATES[1])], ids=["delayed", "duplicates", "tiered"]
)
def test_a_consumer_gets_a_record_in_each_response(configs, header):
    async def main():
        stage = await started(configs, header)
        await asyncio.sleep(65)
        for how in ({}, {"version": 11}, {"isolation_level": 1}, {"session_epoch": 0}, {"min_bytes": 0}, {"max_wait_ms": 0}):
            assert await fetched(stage, 1, **how) == [(True, 1)], how
        for version in (4, 10):
            assert await fetched(stage, 1, version=version) == [(False, 1)]
        for version in (4, 12):
            assert await fetched(stage, 0, version=version, end=1) == [(False, 1)]
        await stage.node.stop()

    run(main())


@pytest.mark.parametrize(
    "how",
    [{"client_id": "quorumlog-mirror-2"}, {"min_bytes": 0, "max_wait_ms": 0}],
    ids=["a mirror", "a comparison of logs"],
)
def test_other_readers_get_the_empty_batches(how):
    async def main():
        stage = await started(*DUPLICATES)
        assert await fetched(stage, 1, **how) == [(False, 0), (False, 0)]
        await stage.node.stop()

    run(main())


def test_only_a_read_committed_consumer_gets_fillers_for_emptied_markers(monkeypatch):
    read = Log.read

    def read_as_copied_from_kafka(*arguments, **how):
        found = read(*arguments, **how)
        data = b"".join(found.buffers)
        batches = [data[position : position + header.size] for position, header in iterate_headers(data)]
        marker = emptied(read_header(batches.pop())._replace(attributes=CONTROL | TRANSACTIONAL))
        return found._replace(buffers=[b"".join([*batches, marker])])

    async def main():
        stage = await started(*DUPLICATES)
        monkeypatch.setattr(Log, "read", read_as_copied_from_kafka)
        stored = await fetched(stage, 0, isolation_level=1, min_bytes=0, max_wait_ms=0)
        assert stored == [(False, 1), (False, 0), (False, 0)]
        assert await fetched(stage, 1, isolation_level=1) == [(True, 1)]
        assert await fetched(stage, 0, client_id="quorumlog-mirror-2") == [(False, 1), (False, 0), (True, 0)]
        monkeypatch.undo()
        await stage.node.stop()

    run(main())
