"""Tests of share groups based on bug reports of other queues, and on tests of franz-go."""

import asyncio

import pytest

from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Record

from .log_changes import COMPACTED, delete_records
from .stage import ACCEPT, LETTERS, REJECT, RELEASE, TOPIC, on_a_queue, partitions_in

pytestmark = pytest.mark.slow

BY_KEY = {"share.ordering": "key"}


# --- lag and positions


@on_a_queue()
async def test_the_lag_is_known_after_a_reset_before_any_member_reads(queue):
    """A share group reports its lag after an offset reset, even before any member has fetched (KAFKA-20034)."""
    await queue.produce(10)
    assert await queue.reset(4) == 0
    assert await queue.offsets() == [(4, 6)]


@on_a_queue()
async def test_deleted_records_are_no_lag(queue):
    """Records removed by DeleteRecords do not count towards a share group's lag (Redpanda 30624)."""
    await queue.produce(10)
    member = await queue.member()
    await member.fetch()
    await member.acknowledge((2, 3, ACCEPT), share_session_epoch=-1)
    await delete_records(queue, 7)
    assert [lag for _, lag in await queue.offsets()] == [3]


@on_a_queue()
async def test_a_topic_that_is_created_again_has_nothing_of_the_old_position(queue):
    """A share group reads a recreated topic from the start, without the old topic's state (KAFKA-19695)."""
    await queue.produce(5)
    member = await queue.member()
    await member.fetch()
    await queue.ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["jobs"], "timeout_ms": 1_000})
    assert await member.acknowledge((0, 4, ACCEPT)) == ErrorCode.unknown_topic_id
    assert await queue.offsets() == []
    old, queue.topic_id = queue.topic_id, await queue.create("jobs")
    await queue.produce(2)
    assert (await member.heartbeat(2))["assignment"]["topic_partitions"] == [{"topic_id": queue.topic_id, "partitions": [0]}]
    assert await member.fetch(forgotten_topics_data=[{"topic_id": old, "partitions": [0]}]) == [(0, 1, 1)]


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("settings", [{}, BY_KEY])
def test_released_records_that_compaction_removes_are_finished(settings):
    """Released records that compaction removes do not hold back the group's start offset (KAFKA-17351)."""

    @on_a_queue(settings, topic=COMPACTED, log_cleaner_backoff_ms="1000")
    async def scenario(queue):
        await queue.produce([b"a"])
        await queue.produce([b"b", b"c", b"d"])
        member = await queue.member()
        assert await member.fetch() == [(0, 3, 1)]
        await member.acknowledge((0, 3, RELEASE))
        for keys in ([b"a", b"c"], [b"z"]):
            await asyncio.sleep(5)
            await queue.produce(keys)
        await asyncio.sleep(10)
        assert [record.offset for record in queue.records("jobs")] == [1, 3, 4, 5, 6]
        delivered = []
        while ranges := await member.fetch():
            delivered += [offset for first, last, _ in ranges for offset in range(first, last + 1)]
            assert await member.acknowledge(*[(first, last, ACCEPT) for first, last, _ in ranges]) == 0
        assert sorted(delivered) == [1, 3, 4, 5, 6]
        assert await queue.offsets() == [(7, 0)]

    scenario()


# --- order by key


@on_a_queue(BY_KEY)
async def test_a_new_member_gets_free_keys_and_returned_records_while_another_is_stuck(queue):
    """With key ordering, a stuck member blocks only the keys that it holds (Pulsar 7553, 8115 and 21656)."""
    await queue.produce([b"a", b"b"])
    stuck = await queue.member("stuck")
    assert await stuck.fetch() == [(0, 1, 1)]
    await queue.produce([b"a", b"b", b"c"])
    new = await queue.member("new")
    assert await new.fetch() == [(4, 4, 1)]
    await stuck.acknowledge((1, 1, RELEASE))
    assert await new.fetch() == [(1, 1, 2)]
    assert await new.fetch([(1, 1, ACCEPT)]) == [(3, 3, 1)]


@on_a_queue(BY_KEY | {"share.record.expiry.ms": "10000", "share.backoff.ms": "20000", "share.backoff.max.ms": "20000"})
async def test_a_key_goes_on_when_its_first_record_expires(queue):
    """With key ordering, a key's later records are delivered once its earlier records expire (Pulsar 8292)."""
    await queue.produce([b"a", b"a"])
    member = await queue.member()
    await member.fetch()
    await member.acknowledge((0, 0, RELEASE))
    await asyncio.sleep(15)
    await queue.produce([b"a"])
    assert await member.fetch(max_wait_ms=9_000) == [(2, 2, 1)]


@pytest.mark.parametrize("fails_over", [False, True])
def test_a_key_goes_on_when_retention_deletes_its_first_records(fails_over):
    """With key ordering, a key's later records are delivered once its earlier records are deleted (Pulsar 8292)."""

    @on_a_queue(BY_KEY | {"share.backoff.ms": "1000"})
    async def scenario(queue):
        await queue.produce([b"a", b"a"])
        await queue.produce([b"a", b"a"])
        member = await queue.member()
        await member.fetch()
        await member.acknowledge((0, 0, RELEASE))
        await delete_records(queue, 2)
        if fails_over:
            queue.fail_over()
        assert await member.fetch(max_wait_ms=5_000) == [(2, 2, 1)]

    scenario()


@on_a_queue(BY_KEY | LETTERS)
async def test_a_record_that_crashes_each_member_ends_and_frees_its_key(queue):
    """A record whose consumers disconnect five times is dead-lettered, which frees its key (Pulsar 5881 and 21199)."""
    await queue.produce([b"a", b"a"])
    for count in range(1, 6):
        member = await queue.member(f"member-{count}")
        assert await member.fetch() == [(0, 0, count)]
        member.disconnect()
    assert await (await queue.member()).fetch(max_wait_ms=1_000) == [(1, 1, 1)]
    assert len(queue.records("dlq.jobs")) == 1


# --- dead letters


@on_a_queue(LETTERS)
async def test_a_dead_letter_keeps_binary_empty_and_missing_keys_and_values(queue):
    """A dead-letter record keeps binary, empty and null keys and values, and all headers (Pulsar 16608 and 23181)."""
    now = queue.node.host.clock.wall_ms()
    pairs = [(b"\xff\x00", None), (b"", b""), (None, b"value")]
    await queue.produce([Record(0, now, key, value, (("twice", None), ("twice", b"2"))) for key, value in pairs])
    member = await queue.member()
    await member.fetch()
    await member.acknowledge((0, 2, REJECT))
    await asyncio.sleep(1)
    letters = queue.records("dlq.jobs")
    assert [(one.key, one.value) for one in letters] == pairs
    assert {tuple(one.headers[:2]) for one in letters} == {(("twice", None), ("twice", b"2"))}


@on_a_queue(LETTERS)
async def test_dead_letters_bypass_schema_validation(queue):
    """Schema validation on the dead-letter topic does not refuse dead-letter records (Pulsar 24663)."""
    assert await queue.configure({"confluent.value.schema.validation": "true"}, TOPIC, "dlq.jobs") is None
    await queue.produce(1)
    member = await queue.member()
    await member.fetch()
    await member.acknowledge((0, 0, REJECT))
    await asyncio.sleep(5)
    assert [one.value for one in queue.records("dlq.jobs")] == [b"value"]


@pytest.mark.extended
@on_a_queue(LETTERS)
async def test_a_member_that_does_not_fetch_uses_up_no_deliveries(queue):
    """A record's delivery count does not rise while no member fetches (Pulsar 3077)."""
    await queue.produce(1)
    member = await queue.member()
    await member.fetch()
    await asyncio.sleep(40)
    await member.heartbeat(2)
    await asyncio.sleep(200)
    assert await (await queue.member("b")).fetch() == [(0, 0, 2)]


@on_a_queue(LETTERS)
async def test_a_rejected_dead_letter_is_not_dead_lettered_again(queue):
    """Rejecting a record of the group's own dead-letter topic writes no new dead letter, which could loop forever."""
    await queue.produce(1)
    member = await queue.member()
    for topic in ("jobs", "dlq.jobs"):
        queue.topic_id = queue.node.services.image.topics[topic].topic_id
        assert await member.fetch() == [(0, 0, 1)]
        assert await member.acknowledge((0, 0, REJECT)) == 0
        await asyncio.sleep(1)
        assert len(queue.records("dlq.jobs")) == 1
    assert await queue.offsets() == [(1, 0), (1, 0)]


@on_a_queue()
async def test_a_limit_of_no_deliveries_is_refused(queue):
    """A `share.delivery.count.limit` of 0 is refused (Pulsar 14704)."""
    assert "share.delivery.count.limit" in await queue.configure({"share.delivery.count.limit": "0"})


# --- sessions


@on_a_queue()
async def test_a_fetch_can_acknowledge_in_a_partition_and_forget_it(queue):
    """One ShareFetch can acknowledge records and forget their partition, without leaking locks.

    From franz-go's ShareFetchPiggybackAckForgetNoLeak.
    """
    await queue.produce(2)
    member = await queue.member()
    await member.fetch()
    await queue.produce(1)
    assert await member.fetch([(0, 0, ACCEPT)], forgotten_topics_data=[{"topic_id": queue.topic_id, "partitions": [0]}]) == []
    assert [one["acknowledge_error_code"] for one in partitions_in(member.last)] == [0]
    assert await member.fetch(topics=[]) == []
    await member.request(ApiKey.SHARE_ACKNOWLEDGE, topics=[], share_session_epoch=-1)
    assert await (await queue.member("b")).fetch() == [(1, 1, 2), (2, 2, 1)]


@on_a_queue()
async def test_a_waiting_fetch_gets_nothing_after_its_session_has_closed(queue):
    """A pending ShareFetch acquires no records after its session is closed.

    From franz-go's ShareGroupAsyncShutdownNoHang.
    """
    member = await queue.member()
    await member.fetch()
    waiting = asyncio.create_task(member.fetch(max_wait_ms=5_000))
    await asyncio.sleep(1)
    await member.request(ApiKey.SHARE_ACKNOWLEDGE, share_session_epoch=-1)
    await queue.produce(1)
    assert await waiting == []
    assert await (await queue.member("b")).fetch() == [(0, 0, 1)]


@on_a_queue()
async def test_unknown_partitions_do_not_keep_records_from_a_member(queue):
    """A ShareFetch that names unknown partitions still gets the records of the valid partition.

    From franz-go's ShareAssignedNewPartitionStaleMetadata.
    """
    member = await queue.member()
    await member.fetch()
    await queue.produce(1)
    member.partitions = [-1, 7, 0]
    assert await member.fetch() == [(0, 0, 1)]
    errors = {one["partition_index"]: one["error_code"] for one in partitions_in(member.last)}
    assert errors[-1] == errors[7] == ErrorCode.unknown_topic_or_partition


# --- permissions


@pytest.mark.parametrize(("kind", "name"), [(ResourceType.TOPIC, "jobs"), (ResourceType.GROUP, "workers")])
def test_a_member_that_loses_one_permission_can_neither_fetch_nor_acknowledge(kind, name):
    @on_a_queue(authorization="acl", allow_everyone_if_no_acl_found="true")
    async def scenario(queue):
        await queue.produce(1)
        member = await queue.member()
        await member.fetch()
        rule = {"resource_type": kind, "resource_name": name, "resource_pattern_type": 3, "principal": "User:*"}
        allowed = rule | {"host": "*", "operation": Operation.ALL, "permission_type": 3}
        denied = rule | {"host": member.client.host, "operation": Operation.READ, "permission_type": 2}
        await queue.ask(ApiKey.CREATE_ACLS, 3, {"creations": [allowed, denied]})
        await queue.produce(1)
        code = ErrorCode[f"{kind.name.lower()}_authorization_failed"]
        for key in (ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE):
            answer = await member.request(key, [(0, 0, ACCEPT)])
            assert code in (answer["error_code"], *(one["error_code"] for one in partitions_in(answer)))
            assert not any(one.get("records") for one in partitions_in(answer))
        assert await queue.offsets() == [(0, 2)]

    scenario()
