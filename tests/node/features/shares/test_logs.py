"""Tests of share groups combined with transactions, delays, deduplication, tiered storage and failovers."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from quorumlog.node.features.shares.dead_letters import BATCH_BYTES
from quorumlog.security.client import Client
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Record
from tests.fakes.virtual_time import run
from tests.node.cluster import GROUP, cluster_of
from tests.partitions.delays.stage import record
from tests.partitions.stage import stored

from .log_changes import COMMITTED, COMPACTED, delete_records, partition_of, transact
from .stage import ACCEPT, LETTERS, REJECT, RELEASE, QueueHarness, on_a_queue, partitions_in, records_in

pytestmark = pytest.mark.slow

LONG_LOCKS = {"share.record.lock.duration.ms": "3600000"}
BY_KEY = {"share.ordering": "key", "share.backoff.ms": "5000", "share.backoff.max.ms": "5000"}


async def values(member, **fields):
    """Fetch, and return the values of the acquired records."""
    acquired = {offset for first, last, _ in await member.fetch(**fields) for offset in range(first, last + 1)}
    data = b"".join(bytes(one["records"] or b"") for one in partitions_in(member.last))
    found = {one.offset: one.value for one in records_in(data)}
    return [found[offset] for offset in sorted(acquired)]


def letters(queue, topic="dlq.jobs", partition=0):
    return [(int(dict(one.headers)["__dlq.errors.offset"]), one.value) for one in queue.records(topic, partition)]


# --- transactions


@pytest.mark.parametrize(
    ("settings", "expected"),
    [(COMMITTED, [b"before", b"beside", b"after"]), ({}, [b"before", b"aborted", b"beside", b"aborted", b"after", b"aborted"])],
)
def test_an_abort_hides_only_the_records_of_its_own_transaction(settings, expected):
    @on_a_queue(settings)
    async def scenario(queue):
        await transact(queue, (1, b"before"), (1, True), (1, b"aborted"), (2, b"beside"), (1, b"aborted"), (1, False), (2, True))
        await transact(queue, (1, b"after"), (1, True), (1, b"aborted"), (1, False))
        assert await values(await queue.member()) == expected

    scenario()


@on_a_queue(COMMITTED)
async def test_an_open_transaction_holds_back_later_records_and_markers_are_no_lag(queue):
    member = await queue.member()
    await transact(queue, (1, b"open"))
    await queue.produce(1)
    assert await values(member) == []
    await transact(queue, (1, True))
    assert await values(member) == [b"open", b"value"]
    await member.fetch([(0, 1, ACCEPT)])
    assert await queue.offsets() == [(3, 0)]


@on_a_queue(COMMITTED | {"share.auto.offset.reset": "latest"})
async def test_a_group_that_begins_at_the_end_gets_the_transaction_that_is_open(queue):
    await queue.produce(1)
    await transact(queue, (1, b"open"))
    member = await queue.member()
    assert await values(member) == []
    await transact(queue, (1, True))
    assert await values(member) == [b"open"]


@on_a_queue()
async def test_a_new_isolation_level_applies_to_a_group_that_is_reading(queue):
    member = await queue.member()
    await member.fetch()
    await queue.configure(COMMITTED)
    await transact(queue, (1, b"aborted"), (1, False), (1, b"committed"), (1, True))
    assert await values(member) == [b"committed"]


# --- delayed records and duplicates


@on_a_queue(topic={"quorumlog.delay.enable": "true"})
async def test_a_delayed_record_is_delivered_when_it_is_due_and_leaves_no_lag(queue):
    member = await queue.member()
    await queue.produce([record(b"later", deliver_after_ms=1_000)])
    assert await values(member) == []
    assert await values(member, max_wait_ms=2_000) == [b"later"]
    await member.fetch([(3, 3, ACCEPT)])
    assert await queue.offsets() == [(4, 0)]


@on_a_queue(topic={"quorumlog.dedup.window.ms": "60000"})
async def test_a_duplicate_is_not_delivered(queue):
    for names in ("a", "a", "bac"):
        await queue.produce([record(name.encode(), event_id=name) for name in names])
    member = await queue.member()
    await member.fetch()
    assert [one.value for one in records_in(bytes(partitions_in(member.last)[0]["records"]))] == [b"a", b"b", b"c"]


# --- compaction and time


@on_a_queue(topic=COMPACTED, log_cleaner_backoff_ms="1000")
async def test_the_batch_after_a_hole_is_delivered(queue):
    for key in (b"a", b"b", b"c", b"b", b"d"):
        await queue.produce([key])
        await asyncio.sleep(2)
    assert [one.offset for one in queue.records("jobs")] == [0, 2, 3, 4]
    assert await (await queue.member()).fetch() == [(0, 0, 1), (2, 4, 1)]


@on_a_queue({"share.auto.offset.reset": "by_duration:PT1S"})
async def test_a_group_that_begins_by_time_gets_no_record_if_all_are_older(queue):
    await queue.produce(2)
    await asyncio.sleep(2)
    assert await (await queue.member()).fetch() == []
    assert await queue.offsets() == [(2, 0)]


# --- sessions and resets


@pytest.mark.parametrize("opens_again", [False, True])
def test_locks_follow_a_member_to_its_new_connection(opens_again):
    @on_a_queue()
    async def scenario(queue):
        await queue.produce(1)
        member, other = await queue.member("a"), await queue.member("b")
        await member.fetch()
        old, member.client, member.epoch = member.client, Client("10.0.0.2", "PLAINTEXT"), int(not opens_again)
        await member.fetch()
        queue.node.clients.on_left(old)
        assert await other.fetch() == []
        member.disconnect()
        assert await other.fetch() == [(0, 0, 2)]

    scenario()


@on_a_queue()
async def test_a_leader_notices_a_reset_although_no_session_opens(queue):
    await queue.produce(1)
    member = await queue.member()
    await member.fetch()
    await member.acknowledge((0, 0, ACCEPT))
    await member.heartbeat(-1)
    assert await queue.reset(50) == ErrorCode.none
    assert await queue.offsets() == [(50, 0)]
    assert await queue.reset(0) == ErrorCode.none
    await member.heartbeat(0)
    assert await member.fetch(max_wait_ms=6_000) == [(0, 0, 1)]


# --- limits and settings


@on_a_queue()
async def test_the_batches_of_a_response_share_its_bytes(queue):
    for _ in range(4):
        await queue.produce([record(bytes(400))])
    assert await (await queue.member()).fetch(max_bytes=1_000) == [(0, 1, 1)]


@on_a_queue()
async def test_order_by_key_applies_to_a_group_that_is_reading(queue):
    member = await queue.member()
    await member.fetch()
    await queue.configure(BY_KEY)
    await queue.produce([b"a", b"a", b"b"])
    assert await member.fetch() == [(0, 0, 1), (2, 2, 1)]


@on_a_queue(LONG_LOCKS)
async def test_a_partition_with_a_lock_is_not_unloaded(queue):
    await queue.produce(1)
    member = await queue.member()
    await member.fetch()
    for _ in range(2):
        await asyncio.sleep(35)
        await member.heartbeat(2)
    assert await member.acknowledge((0, 0, ACCEPT)) == ErrorCode.none


# --- dead letters


@on_a_queue(LETTERS)
async def test_dead_letters_keep_their_values_when_split_into_several_batches(queue):
    sent = [bytes([number]) * 100_000 for number in range(8)]
    for first in (0, 4):
        await queue.produce([Record(0, 1, None, value) for value in sent[first : first + 4]])
    member = await queue.member()
    await member.fetch()
    queue.node.host.disk.drop_caches()
    await member.acknowledge((0, 0, REJECT), (1, 1, ACCEPT), (2, 7, REJECT))
    assert await queue.offsets() == [(8, 0)]
    assert letters(queue) == [(offset, sent[offset]) for offset in (0, 2, 3, 4, 5, 6, 7)]
    assert max(len(batch) for _, _, batch in stored(partition_of(queue, "dlq.jobs"))) < BATCH_BYTES + 101_000


@on_a_queue(LETTERS | BY_KEY)
async def test_a_rejected_record_blocks_its_key_while_its_dead_letter_is_pending(queue):
    await queue.produce([b"a", b"a"])
    member = await queue.member()
    await member.fetch()
    await queue.ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["dlq.jobs"], "timeout_ms": 1_000})
    assert await member.fetch([(0, 0, REJECT)]) == []
    queue.fail_over()
    assert await member.fetch() == []
    await queue.configure({"errors.deadletterqueue.topic.name": None})
    assert await member.fetch(max_wait_ms=3_000) == [(1, 1, 1)]


@on_a_queue(LETTERS)
async def test_the_dead_letter_of_a_deleted_record_has_its_offset_but_no_value(queue):
    for _ in range(3):
        await queue.produce(1)
    member = await queue.member()
    await member.fetch()
    await delete_records(queue, 2)
    await member.acknowledge((0, 0, REJECT), (1, 1, ACCEPT), (2, 2, REJECT))
    assert await queue.offsets() == [(3, 0)]
    assert letters(queue) == [(0, None), (2, b"value")]


@on_a_queue(LETTERS)
async def test_a_recreated_topic_without_the_dlq_setting_gets_no_dead_letters(queue):
    await queue.ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["dlq.jobs"], "timeout_ms": 1_000})
    await queue.create("dlq.jobs")
    await queue.produce(1)
    member = await queue.member()
    await member.fetch()
    await member.fetch([(0, 0, REJECT)])
    assert (letters(queue), await queue.offsets()) == ([], [(0, 1)])


@on_a_queue(partitions=4)
async def test_the_source_partition_determines_the_dead_letter_partition(queue):
    await queue.create("dlq.two", 2, **{"errors.deadletterqueue.group.enable": "true"})
    await queue.configure(LETTERS | {"errors.deadletterqueue.topic.name": "dlq.two"})
    await queue.produce(1, 3)
    member = await queue.member()
    member.partitions = [3]
    await member.fetch()
    await member.fetch([(0, 0, REJECT)])
    assert [letters(queue, "dlq.two", index) for index in (0, 1)] == [[], [(0, b"value")]]


# --- several nodes


@asynccontextmanager
async def queues_on(replicas, settings=None, *, topic=None, **of_nodes):
    """Start a cluster with a queue, and yield the cluster and a function that returns a node's queue harness.

    Node 1 is the group coordinator.
    """
    async with cluster_of(1, **of_nodes) as cluster:
        await cluster[1].ask(ApiKey.FIND_COORDINATOR, 4, {"key_type": 0, "coordinator_keys": ["workers"]})
        await cluster.create("dlq.jobs", [1], settings={"errors.deadletterqueue.group.enable": "true"})
        for node_id in sorted(set(replicas) - {1}):
            await cluster.add(node_id)
        topic_id = await cluster.create("jobs", replicas, settings=topic)
        await cluster.configure(GROUP, "workers", {"share.auto.offset.reset": "earliest", **(settings or {})})

        def queue_on(node_id):
            queue = QueueHarness(cluster[node_id])
            queue.topic_id = topic_id
            return queue

        await queue_on(1).member()
        yield cluster, queue_on


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("new_count", [1, 3, 5])
def test_records_that_replace_finished_ones_after_an_unclean_election_are_delivered(new_count):
    async def main():
        async with queues_on([2, 3], topic={"unclean.leader.election.enable": "true"}) as (cluster, queue_on):
            await cluster[2].produce("jobs", [record(b"kept")] * 2)
            await cluster[3].stop()
            await cluster[2].produce("jobs", [record(b"lost")] * 3)
            member = await queue_on(2).member(joins=False)
            assert await member.fetch() == [(0, 4, 1)]
            assert await member.acknowledge((0, 3, ACCEPT)) == 0
            await cluster[2].stop()
            await cluster[3].start()
            await asyncio.sleep(1)
            await cluster[3].produce("jobs", [record(b"new")] * new_count)
            assert await cluster[3].produce("jobs", [record(b"last")]) == 0
            assert await values(await queue_on(3).member(joins=False)) == [b"new"] * new_count + [b"last"]

    run(main())


def test_a_clean_election_keeps_what_is_finished_and_the_keys_that_back_off():
    async def main():
        async with queues_on([2, 3], BY_KEY) as (cluster, queue_on):
            await queue_on(2).produce([b"a", b"b", b"a", b"b"])
            member = await queue_on(2).member(joins=False)
            assert await member.fetch() == [(0, 1, 1)]
            await member.acknowledge((0, 0, RELEASE), (1, 1, ACCEPT))
            await cluster[2].stop()
            await asyncio.sleep(0.1)
            member = await queue_on(3).member(joins=False)
            assert await member.fetch() == [(3, 3, 1)]
            assert await member.fetch(max_wait_ms=6_000) == [(0, 0, 2)]
            assert await queue_on(1).offsets() == [(0, 3)]

    run(main())


def test_a_record_is_neither_delivered_nor_lag_before_it_is_committed():
    async def main():
        async with queues_on([2, 3], {"share.auto.offset.reset": "latest"}) as (cluster, queue_on):
            cluster.network.cut(3, 2)
            await cluster[2].write_uncommitted("jobs", [record(b"v")])
            member = await queue_on(2).member(joins=False)
            assert await member.fetch(max_wait_ms=20) == []
            assert await queue_on(1).offsets() == [(0, 0)]
            cluster.network.heal()
            assert await values(member) == [b"v"]

    run(main())


def test_a_rejection_and_its_dead_letter_wait_until_the_coordinator_has_the_state():
    async def main():
        async with queues_on([2], LETTERS) as (cluster, queue_on):
            await cluster.create("dlq.near", [2], settings={"errors.deadletterqueue.group.enable": "true"})
            await cluster.configure(GROUP, "workers", {"errors.deadletterqueue.topic.name": "dlq.near"})
            await queue_on(2).produce(1)
            member = await queue_on(2).member(joins=False)
            await member.fetch()
            cluster.network.cut(2, 1)
            rejection = asyncio.ensure_future(member.acknowledge((0, 0, REJECT)))
            await asyncio.sleep(0.5)
            assert (rejection.done(), cluster[2].values("dlq.near")) == (False, [])
            cluster.network.heal()
            assert await rejection == 0
            assert await queue_on(1).offsets() == [(1, 0)]
            assert cluster[2].values("dlq.near") == [b"value"]

    run(main())


def test_an_acknowledgment_is_not_answered_for_an_earlier_state():
    async def main():
        async with queues_on([2]) as (cluster, queue_on):
            members = [await queue_on(2).member(name, joins=False) for name in "ab"]
            for member in members:
                await queue_on(2).produce(1)
                await member.fetch()
            cluster.network.delay_s = 0.02
            first = asyncio.ensure_future(members[0].acknowledge((0, 0, ACCEPT)))
            await asyncio.sleep(0.01)
            second = asyncio.ensure_future(members[1].acknowledge((1, 1, ACCEPT)))
            assert await first == ErrorCode.none
            cluster.network.cut(2, 1)
            await asyncio.sleep(0.01)
            assert not second.done()
            cluster.network.heal()
            assert await second == ErrorCode.none

    run(main())


def test_an_acknowledgment_fails_in_time_if_the_coordinator_is_silent():
    async def main():
        async with queues_on([2], session_timeout_ms="60000") as (cluster, queue_on):  # the node goes on leading
            await queue_on(2).produce(1)
            member = await queue_on(2).member(joins=False)
            await member.fetch()
            cluster.network.cut(2, 1)
            assert await asyncio.wait_for(member.acknowledge((0, 0, ACCEPT)), 25) == ErrorCode.request_timed_out
            cluster.network.heal()

    run(main())


def test_a_group_that_begins_at_the_end_gets_what_comes_while_its_position_is_loaded():
    async def main():
        async with queues_on([2], {"share.auto.offset.reset": "latest"}) as (cluster, queue_on):
            await queue_on(2).produce(1)
            member = await queue_on(2).member(joins=False)
            cluster.network.delay_s = 0.02
            fetch = asyncio.ensure_future(member.fetch(max_wait_ms=1_000))
            await asyncio.sleep(0.01)
            await queue_on(2).produce(1)
            assert await fetch == [(1, 1, 1)]

    run(main())


def test_a_node_that_leads_again_continues_where_the_other_leader_has_stopped():
    async def main():
        async with queues_on([2, 3]) as (cluster, queue_on):
            for offset, replicas in enumerate(([2, 3], [3, 2], [2, 3])):
                await cluster.elect("jobs", replicas)
                await queue_on(replicas[0]).produce(1)
                member = await queue_on(replicas[0]).member(f"member-{offset}", joins=False)
                assert await member.fetch() == [(offset, offset, 1)]
                assert await member.acknowledge((offset, offset, ACCEPT)) == ErrorCode.none

    run(main())


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("rejects", [False, True])
def test_remote_records_are_delivered_and_copied_into_dead_letters(rejects):
    async def main():
        topic = {"remote.storage.enable": "true", "local.retention.ms": "1", "retention.ms": "-1"}
        settings = {"remote_storage_url": "s3://bucket", "remote_upload_interval_ms": "1000"}
        async with queues_on([1], LETTERS | LONG_LOCKS, topic=topic, **settings) as (cluster, queue_on):
            queue, holder = queue_on(1), await queue_on(1).member("holder")
            await queue.produce(1)
            await holder.fetch()
            await queue.produce(1)
            while cluster[1].partition("jobs").size:
                assert cluster[1].clock.now() < 120, "the records stay on the disk"
                await asyncio.sleep(1)
            if rejects:
                await holder.acknowledge((0, 0, REJECT))
                assert await queue.offsets() == [(1, 1)]
                assert letters(queue) == [(0, b"value")]
            assert await values(holder, max_wait_ms=1_000) == [b"value"]

    run(main())
