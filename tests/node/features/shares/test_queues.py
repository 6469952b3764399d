"""Tests of queues on one node: response sizes, stored state, per-key backlogs, and delivery counts."""

import asyncio
import json
import os

import pytest

from quorumlog.coordinators.groups.codec import decode_record
from quorumlog.coordinators.groups.share.records import ShareChange
from quorumlog.node.offline.bucket_restore.batches import GroupRecords
from quorumlog.wire.batches import read_header
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.interventions import replay_member_id
from quorumlog.wire.records.record import Compression, Record, with_crc
from quorumlog.wire.reports import BUSY_WORKERS

from .interventions import intervene
from .stage import ACCEPT, RELEASE, deliveries, on_a_queue, partitions_in, records_in

ONE = {"share.member.max.record.locks": "1"}
ORDERED = {"share.ordering": "key", "share.partition.max.waiting.records": "100"}
BACKOFF = {"share.backoff.ms": "100000"}


def offsets_in(ranges):
    return [offset for first, last, _ in ranges for offset in range(first, last + 1)]


async def accept_all(member):
    done = []
    while ranges := await member.fetch():
        assert await member.acknowledge(*[(first, last, ACCEPT) for first, last, _ in ranges]) == 0
        done += offsets_in(ranges)
    return done


def stored(queue):
    return queue.records("__consumer_offsets", queue.node.services.groups.partition_of("workers"))


def compacted(queue):
    last = {one.key: one.value for one in stored(queue)}
    return [decode_record(key, value) for key, value in last.items() if value is not None]


async def release_every_other(queue, member, count):
    await queue.produce(count)
    ((first, last, _),) = await member.fetch()
    assert await member.acknowledge((first, last, *[RELEASE, ACCEPT] * (count // 2))) == 0


async def run_jobs(queue, member, count):
    """Produce, fetch and accept `count` records one by one, and return the bytes that the coordinator stored."""
    before = len(stored(queue))
    for _ in range(count):
        offset = await queue.produce(1)
        assert await member.fetch() == [(offset, offset, 1)]
        assert await member.acknowledge((offset, offset, ACCEPT)) == 0
    return sum(len(one.key) + len(one.value or b"") for one in stored(queue)[before:])


async def delete_before(queue, offset):
    topics = [{"name": "jobs", "partitions": [{"partition_index": 0, "offset": offset}]}]
    await queue.ask(ApiKey.DELETE_RECORDS, 2, {"topics": topics, "timeout_ms": 1_000})


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("compression", [Compression.NONE, Compression.ZSTD])
@pytest.mark.parametrize("settings", [ONE, ORDERED])
def test_a_member_gets_only_its_records_of_a_batch(settings, compression):
    @on_a_queue(settings)
    async def scenario(queue):
        await queue.produce([Record(0, at, b"key", os.urandom(99), (("h", b"v"),)) for at in range(20)], compression=compression)
        member = await queue.member()
        for record in queue.records("jobs"):
            await member.fetch()
            batch = bytes(partitions_in(member.last)[0]["records"])
            assert (records_in(batch), with_crc(batch), read_header(batch).size) == ([record], batch, len(batch))
            await member.acknowledge((record.offset, record.offset, ACCEPT))

    scenario()


@pytest.mark.extended
@on_a_queue(BACKOFF)
async def test_stored_bytes_do_not_grow_with_the_records_that_back_off(queue):
    member = await queue.member()
    quiet = await run_jobs(queue, member, 100)
    for count in (100, 8_000):
        await release_every_other(queue, member, count)
        assert await run_jobs(queue, member, 100) < 2 * quiet
    queue.fail_over()
    await asyncio.sleep(100)
    assert await accept_all(member) == [*range(100, 200, 2), *range(300, 8_300, 2)]


@on_a_queue(BACKOFF)
async def test_a_restore_applies_the_changes_and_a_deletion_removes_them(queue):
    member, backup = await queue.member(), GroupRecords()
    await release_every_other(queue, member, 400)
    await run_jobs(queue, member, 3)
    assert any(isinstance(one, ShareChange) for one in compacted(queue))
    for one in stored(queue):
        backup.replay(one.key, one.value)
    records, _, ahead = backup.restored({(queue.topic_id, 0): 402}, 0)
    progress = decode_record(records[-1].key, records[-1].value).value.progress
    assert (progress.end_offset, progress.unfinished, ahead) == (402, 200, {"workers"})
    await member.heartbeat(-1)
    await queue.ask(ApiKey.DELETE_GROUPS, 2, {"groups_names": ["workers"]})
    assert compacted(queue) == []


@on_a_queue(ORDERED)
async def test_the_backlog_of_a_key_blocks_no_other_key(queue):
    for batch in range(10):
        await queue.produce([key for at in range(20) for key in (b"large", b"%d-%d" % (batch, at))])
    slow, quick = await queue.member("slow"), await queue.member("quick")
    assert await slow.fetch(max_records=1, share_acquire_mode=1) == [(0, 0, 1)]
    assert await accept_all(quick) == list(range(1, 400, 2))
    (report,) = await deliveries(queue)
    assert (report["lag"], report["waiting_for_key"], report["blocking_keys"][0]["waiting"]) == (200, 199, 199)
    queue.fail_over()
    await queue.produce([b"large"])
    assert await accept_all(quick) == list(range(0, 401, 2))
    assert await queue.offsets() == [(401, 0)]


async def with_backlog(queue):
    """Leave the even offsets below 100 unfinished as the backlog of one key, and return a connected member."""
    await queue.produce([key for at in range(50) for key in (b"large", b"%d" % at)])
    slow, member = await queue.member("slow"), await queue.member()
    await slow.fetch(max_records=1, share_acquire_mode=1)
    await accept_all(member)
    slow.disconnect()
    await asyncio.sleep(0.1)
    return member


@on_a_queue(ORDERED)
async def test_a_key_backlog_is_delivered_after_key_ordering_is_disabled(queue):
    member = await with_backlog(queue)
    await queue.configure({"share.ordering": "none"})
    assert await accept_all(member) == list(range(0, 100, 2))


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("deleted_to", [10, 60, 104])
def test_unfinished_records_that_retention_deletes_are_counted(deleted_to):
    @on_a_queue(ORDERED)
    async def scenario(queue):
        member = await with_backlog(queue)
        await queue.produce(10)
        await delete_before(queue, deleted_to)
        left = await accept_all(member)
        assert sorted(left) == [one for one in [*range(0, 100, 2), *range(100, 110)] if one >= deleted_to]
        queue.fail_over()
        (report,) = await deliveries(queue)
        assert (report["accepted"], report["deleted"], report["lag"]) == (50 + len(left), 60 - len(left), 0)

    scenario()


@on_a_queue(partitions=2)
async def test_the_assignor_all_gives_each_partition_to_each_member(queue):
    members = [await queue.member(name) for name in "ab"]
    for assignor, expected in (("simple", [[0], [1]]), ("all", [[0, 1], [0, 1]])):
        await queue.configure({"share.assignor": assignor})
        answers = [await one.heartbeat(0) for one in members]
        assert [list(one["assignment"]["topic_partitions"][0]["partitions"]) for one in answers] == expected


@on_a_queue({"share.auto.offset.reset": "latest"})
async def test_a_group_gets_all_that_is_sent_after_it_has_subscribed(queue):
    await queue.produce(1)
    member = await queue.member()
    await asyncio.sleep(0.1)
    await queue.produce(1)
    assert await accept_all(member) == [1]
    await queue.ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["jobs"], "timeout_ms": 1_000})
    await member.heartbeat(0)
    queue.topic_id = await queue.create("jobs")
    await queue.produce(2)
    assert await (await queue.member("b")).fetch() == [(0, 1, 1)]


@on_a_queue(ONE)
async def test_a_lost_acknowledgment_does_not_keep_a_worker_from_working(queue):
    await queue.produce(1)
    member = await queue.member()
    member.client.software = "librdkafka", "2"
    assert [await member.fetch(), await member.fetch()] == [[(0, 0, 1)], [(0, 0, 2)]]


@pytest.mark.extended
@on_a_queue(ORDERED)
async def test_replayed_records_of_one_key_hold_back_no_other_key_and_no_new_partition(queue):
    await queue.produce([b"failed"] * 120)
    await accept_all(member := await queue.member())
    assert await intervene(queue, replay_member_id(1), ["release", "0-119"]) == ""
    queue.fail_over()
    await queue.produce([b"other"])
    assert await member.fetch() == [(0, 0, 1), (120, 120, 1)]
    assert queue.node.services.groups.require_led_shard("workers").require_loaded()._position("workers", "jobs", 0) == 120


@on_a_queue(ONE)
async def test_a_leader_passes_deleted_offsets_without_a_member(queue):
    await (await queue.member()).fetch()
    await queue.produce(3)
    await delete_before(queue, 2)
    await asyncio.sleep(6)
    assert await queue.offsets() == [(2, 1)]


@on_a_queue(ONE)
async def test_a_hung_worker_counts_as_busy_until_its_lock_ends(queue):
    await queue.produce(1)
    await (await queue.member()).fetch()
    resource = {"resource_type": 4, "resource_name": "", "configuration_keys": [BUSY_WORKERS.name]}
    for total in (1, 0):
        await asyncio.sleep(20)
        (result,) = (await queue.ask(ApiKey.DESCRIBE_CONFIGS, 4, {"resources": [resource]}))["results"]
        assert json.loads(result["configs"][0]["value"]) == {"total": total, "moved": 0}
