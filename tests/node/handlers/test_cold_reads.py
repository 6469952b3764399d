"""Tests that reads of uncached records run in a worker thread, and do not block the event loop."""

import asyncio
from functools import partial

import pytest

from quorumlog.node.handlers.list_offsets import SEARCH_MAX_S
from quorumlog.node.replication import cold_reads
from quorumlog.wire.catalogue import FETCH
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.ids import TopicPartition
from tests.fakes.virtual_time import SlowWorker, run
from tests.node.handlers.acls import ALICE, permit
from tests.node.handlers.guarded_topic import NO_SESSION, READ_T, WANTED, WRITE_T, produce, run_with_acls
from tests.partitions.stage import batch_of

BATCH = batch_of([b"old"])


async def produce_cold_record(stage, disk_s):
    """Produce one record, evict it from the cache, make cold reads take `disk_s` seconds, and return the disk."""
    permit(stage, [READ_T, WRITE_T])
    assert await produce(stage, {"name": "t"}, 9, BATCH) == 0
    stage.node.replicas.partitions[TopicPartition("t", 0)].log.active.file.forget_cached(len(BATCH))
    stage.node.services.cold_reads = cold_reads.ColdReads([SlowWorker(disk_s)])
    return stage.node.host.disk


async def fetch(stage, **session):
    answer = await stage.ask_as(ALICE, FETCH, 12, {**NO_SESSION, "topics": [{"topic": "t", "partitions": [WANTED]}], **session})
    return answer, sum(len(one["records"] or b"") for topic in answer["responses"] for one in topic["partitions"])


@pytest.mark.parametrize("session_epoch", [-1, 0])
def test_a_producer_is_served_while_a_consumer_waits_for_the_disk(session_epoch) -> None:
    """A fetch waits for a slow disk, even if it would not wait for new records, and producers are served meanwhile."""

    async def main(stage, _topic_id) -> None:
        disk = await produce_cold_record(stage, 0.1)
        read_before = disk.read_bytes
        consumer = asyncio.ensure_future(fetch(stage, session_epoch=session_epoch))
        await asyncio.sleep(0.01)
        assert await produce(stage, {"name": "t"}, 9, BATCH) == 0
        assert not consumer.done() and disk.read_bytes == read_before
        assert (await consumer)[1] == len(BATCH)

    run_with_acls(main)


def test_a_disk_that_hangs_gives_an_empty_response_and_the_session_reads_again() -> None:
    async def main(stage, _topic_id) -> None:
        await produce_cold_record(stage, cold_reads.WAIT_MAX_S + 1)
        answer, size = await fetch(stage, session_epoch=0)
        assert (size, answer["responses"][0]["partitions"][0]["error_code"]) == (0, 0)
        stage.node.services.cold_reads = cold_reads.ColdReads([SlowWorker(0.1)])
        assert (await fetch(stage, session_id=answer["session_id"], session_epoch=1, topics=[]))[1] == len(BATCH)

    run_with_acls(main)


def test_a_cold_segment_behind_a_warm_one_counts_for_the_minimum_of_bytes() -> None:
    async def main(stage, _topic_id) -> None:
        permit(stage, [READ_T, WRITE_T])
        assert await produce(stage, {"name": "t"}, 9, BATCH) == 0
        stage.node.replicas.partitions[TopicPartition("t", 0)].log.roll(1000)
        await produce_cold_record(stage, 0.1)
        topics = [{"topic": "t", "partitions": [{**WANTED, "partition_max_bytes": 1000}]}]
        async with asyncio.timeout(1):
            _, size = await fetch(stage, topics=topics, max_bytes=1000, min_bytes=2 * len(BATCH), max_wait_ms=60_000)
        assert size == 2 * len(BATCH)

    run_with_acls(main)


def test_a_fetch_brings_the_index_and_then_the_segment() -> None:
    async def main(stage, _topic_id) -> None:
        await produce_cold_record(stage, 0.1)
        assert await produce(stage, {"name": "t"}, 9, BATCH) == 0
        host = stage.node.host
        host.disk.drop_caches()
        host.store.drop_caches()
        before = host.disk.cold_read_count, host.store.cold_read_count
        _, size = await fetch(stage, topics=[{"topic": "t", "partitions": [{**WANTED, "fetch_offset": 1}]}])
        assert (size, (host.disk.cold_read_count, host.store.cold_read_count)) == (len(BATCH), before)

    run_with_acls(main)


async def search(stage):
    wanted = {"partition_index": 0, "current_leader_epoch": -1, "timestamp": 0}
    body = {"replica_id": -1, "isolation_level": 0, "topics": [{"name": "t", "partitions": [wanted]}]}
    answer = (await stage.ask_as(ALICE, ApiKey.LIST_OFFSETS, 7, body))["topics"][0]["partitions"][0]
    return answer["error_code"], answer["offset"]


@pytest.mark.parametrize(("disk_s", "expected"), [(0.1, (0, 0)), (SEARCH_MAX_S + 1, (ErrorCode.request_timed_out, -1))])
def test_a_producer_is_served_during_a_search_by_time(disk_s, expected) -> None:
    async def main(stage, _topic_id) -> None:
        disk = await produce_cold_record(stage, disk_s)
        read_before = disk.read_bytes
        searching = asyncio.ensure_future(search(stage))
        await asyncio.sleep(0.01)
        assert await produce(stage, {"name": "t"}, 9, BATCH) == 0
        assert not searching.done() and disk.read_bytes == read_before
        assert await searching == expected

    run_with_acls(main)


def test_readers_use_all_workers_and_then_take_turns() -> None:
    async def main() -> None:
        reads, now = cold_reads.ColdReads([SlowWorker(1), SlowWorker(1)]), asyncio.get_running_loop().time
        start = now()
        ends = await asyncio.gather(*(reads.run(now) for _ in range(5)))
        assert [round(end - start) for end in ends] == [1, 1, 2, 2, 3]

    run(main())


def test_abandoned_reads_do_not_queue_at_a_worker() -> None:
    async def main() -> None:
        reads, begun = cold_reads.ColdReads([SlowWorker(10)]), []
        for number in range(5):
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(reads.run(partial(begun.append, number)), 1)
        await asyncio.sleep(100)
        assert begun == [0]
        assert await reads.run(lambda: "free again") == "free again"

    run(main())
