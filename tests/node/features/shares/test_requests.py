"""Tests of share groups through raw requests: sessions, membership, settings, and dead-letter records."""

import asyncio
import re
from base64 import b64decode
from unittest.mock import ANY, Mock

import pytest

from quorumlog.coordinators.groups.offsets import CopiedOffset
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record
from tests.node.handlers.requests_of_all import JOIN

from .stage import ACCEPT, GROUP, LETTERS, REJECT, RELEASE, RENEW, TOPIC, deliveries, on_a_queue, partitions_in

FETCH, ACKNOWLEDGE = ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE
ENABLE = "errors.deadletterqueue.group.enable"


# --- sessions and members


@on_a_queue(group_share_max_share_sessions="1")
async def test_invalid_share_session_requests_get_specific_error_codes(queue):
    await queue.produce(3)
    a, b = await queue.member("a/+="), await queue.member("b")  # any text is a member id (KAFKA-19846)

    async def code(member, key, acknowledgments=(), **fields):
        return ErrorCode((await member.request(key, acknowledgments, **fields))["error_code"]).name

    assert await code(a, FETCH, share_session_epoch=1) == "share_session_not_found"
    assert await code(a, ACKNOWLEDGE) == "invalid_share_session_epoch"
    assert await code(a, FETCH, [(0, 0, ACCEPT)]) == "invalid_request"
    assert await code(a, FETCH, member_id="") == "invalid_request"
    assert await a.fetch() == [(0, 2, 1)]
    assert await code(b, FETCH) == "share_session_limit_reached"
    assert await code(a, FETCH, share_session_epoch=5) == "invalid_share_session_epoch"
    assert await code(a, FETCH, [(0, 0, RENEW)], is_renew_ack=True) == "invalid_request"
    for wrong in ((0, 2, ACCEPT, ACCEPT), (0, 0, 9), (0, 0, RENEW), (2, 1, ACCEPT), (0, 0)):
        assert await a.acknowledge(wrong) == ErrorCode.invalid_request
    assert await a.fetch([(1, 1, RENEW)], is_renew_ack=True, max_wait_ms=0, min_bytes=0, max_bytes=0, max_records=0) == []
    assert await a.acknowledge((0, 1, ACCEPT, RELEASE), share_session_epoch=-1) == ErrorCode.none
    assert await b.fetch() == [(1, 2, 2)]


@on_a_queue({"share.renew.acknowledge.enable": "false"})
async def test_a_group_can_forbid_renewals(queue):
    await queue.produce(1)
    member = await queue.member()
    await member.fetch()
    assert await member.acknowledge((0, 0, RENEW), is_renew_ack=True) == ErrorCode.invalid_record_state


@on_a_queue()
async def test_acquired_ranges_end_with_the_batch_that_reaches_the_batch_size(queue):
    for count in (2, 2, 5, 1):
        await queue.produce(count)
    member = await queue.member()
    assert await member.fetch(batch_size=3) == [(0, 3, 1), (4, 8, 1), (9, 9, 1)]
    assert await member.fetch([(0, 9, RELEASE)], batch_size=3, share_acquire_mode=1) == [(0, 9, 2)]


@on_a_queue(partitions=3, group_share_max_size="2")
async def test_members_join_are_fenced_and_expire(queue):
    a, b, c = [await queue.member(name, joins=False) for name in "abc"]
    first = await a.heartbeat(0)
    assert first["member_epoch"] == 2
    assert first["assignment"]["topic_partitions"] == [{"topic_id": queue.topic_id, "partitions": [0, 1, 2]}]
    assert (await b.heartbeat(0))["assignment"]["topic_partitions"][0]["partitions"] == [2]
    assert (await c.heartbeat(0))["error_code"] == ErrorCode.group_max_size_reached
    assert (await c.heartbeat(1))["error_code"] == ErrorCode.unknown_member_id
    assert (await a.heartbeat(9))["error_code"] == ErrorCode.fenced_member_epoch
    for _ in range(2):  # the first response is lost
        assert (await a.heartbeat(first["member_epoch"]))["member_epoch"] == 3
    await asyncio.sleep(40)
    await a.heartbeat(3)
    await asyncio.sleep(10)
    (group,) = (await queue.ask(ApiKey.SHARE_GROUP_DESCRIBE, 1, {"group_ids": ["workers"]}))["groups"]
    assert [(one["member_id"], one["assignment"]["topic_partitions"][0]["partitions"]) for one in group["members"]] == [
        ("a", [0, 1, 2])
    ]


@on_a_queue(offsets_retention_minutes="1", offsets_retention_check_interval_ms="60000")
async def test_an_empty_group_keeps_its_name_and_position_until_it_is_deleted(queue):
    await queue.produce(2)
    member = await queue.member()
    await member.fetch()
    await member.acknowledge((0, 0, ACCEPT), share_session_epoch=-1)
    await member.heartbeat(-1)
    join = await queue.ask(ApiKey.JOIN_GROUP, 9, JOIN | {"group_id": "workers"})
    assert join["error_code"] == ErrorCode.inconsistent_group_protocol
    await asyncio.sleep(130)
    assert list(queue.node.services.shares) == []  # unloaded, because nobody reads
    assert await queue.offsets() == [(1, 1)]
    listed = (await queue.ask(ApiKey.LIST_GROUPS, 5, {"types_filter": ["Share"]}))["groups"]
    assert listed == [{"group_id": "workers", "protocol_type": "share", "group_state": "Empty", "group_type": "share"}]
    assert (await queue.ask(ApiKey.DELETE_GROUPS, 2, {"groups_names": ["workers"]}))["results"][0]["error_code"] == 0
    assert await queue.offsets() == []
    stranger = await queue.member("b", joins=False)
    assert await stranger.fetch() == []
    assert partitions_in(stranger.last)[0]["error_code"] == ErrorCode.unknown_topic_or_partition


@on_a_queue({"share.record.lock.duration.ms": "3600000"})
async def test_a_connection_that_holds_a_record_is_not_idle(queue):
    await queue.produce(1)
    member, closed = await queue.member(), []
    connection = Mock(client=member.client, received_at=-3_000.0, is_waiting=False, refuse=closed.append)
    queue.node.clients.connections[connection] = None
    await member.fetch()
    queue.node.clients.close_idle(600_000)
    assert closed == []
    await member.acknowledge((0, 0, ACCEPT))
    queue.node.clients.close_idle(600_000)
    assert len(closed) == 1
    del queue.node.clients.connections[connection]


# --- fetching


@on_a_queue(partitions=3)
async def test_no_partition_starves_and_a_small_budget_is_not_zero(queue):
    """Fetches with `max_bytes=1` still get records, from each partition in turn (KAFKA-21344 and KAFKA-19823)."""
    for partition in (0, 0, 0, 1, 1, 1, 2, 2, 2):
        await queue.produce(1, partition)
    member, served = await queue.member(), []
    member.partitions = [0, 1, 2]
    await member.fetch(max_records=0)
    for _ in range(6):
        await member.fetch(max_bytes=1)
        served += [one["partition_index"] for one in partitions_in(member.last) if one["acquired_records"]]
    assert sorted(served[:3]) == sorted(served[3:]) == [0, 1, 2]


@on_a_queue()
async def test_a_fetch_waits_for_records_and_for_min_bytes(queue):
    member, now = await queue.member(), asyncio.get_running_loop().time
    for fields, waits_s in (({}, 1), ({"min_bytes": 100_000}, 5)):
        began, fetch = now(), asyncio.ensure_future(member.fetch(max_wait_ms=5_000, **fields))
        await asyncio.sleep(1)
        offset = await queue.produce(1)
        assert (await fetch, round(now() - began)) == ([(offset, offset, 1)], waits_s)


@on_a_queue({"share.auto.offset.reset": "by_duration:PT10S"})
async def test_by_duration_starts_a_group_at_the_first_recent_record(queue):
    for _ in range(3):
        await queue.produce(2)
        await asyncio.sleep(6)
    assert await (await queue.member()).fetch() == [(4, 5, 1)]


@on_a_queue({"share.auto.offset.reset": "latest"})
async def test_an_added_partition_is_read_from_its_start(queue):
    member = await queue.member()
    assert await queue.offsets() == [(0, 0)], "the start is fixed when the group subscribes"
    await member.fetch()
    await queue.ask(
        ApiKey.CREATE_PARTITIONS, 3, {"topics": [{"name": "jobs", "count": 2, "assignments": None}], "timeout_ms": 1000}
    )
    await queue.produce(2, 1)
    member.partitions = [1]
    assert await member.fetch() == [(0, 1, 1)]


@on_a_queue()
async def test_a_position_beyond_the_log_continues_at_its_end(queue):
    await queue.produce(2)
    assert await queue.reset(50) == ErrorCode.none
    member = await queue.member()
    await member.fetch()
    await queue.produce(1)
    assert await member.fetch() == [(2, 2, 1)]


@on_a_queue({"share.record.expiry.header": "expires"})
async def test_a_record_whose_expiry_header_has_passed_is_not_delivered(queue):
    now = queue.node.host.clock.wall_ms()
    times = [b"%d" % (now - 1), b"%d" % (now + 60_000), b"2001-01-01T00:00:00Z", b"2001-01-01T00:00:00", b"60", b"\xff", None]
    await queue.produce([Record(0, now, None, b"", (("expires", time),)) for time in times], compression=Compression.ZSTD)
    assert await (await queue.member()).fetch() == [(1, 1, 1), (3, 6, 1)]
    assert (await deliveries(queue))[0]["expired"] == 2


@on_a_queue({"share.ordering": "key"})
async def test_a_hot_key_is_named_and_others_go_on(queue):
    hot = b"h" * 200
    await queue.produce([hot] * 3_000 + [hot + b"other"])
    assert await (await queue.member()).fetch() == [(0, 0, 1), (3_000, 3_000, 1)]
    (partition,) = await deliveries(queue)
    (key,) = partition["blocking_keys"]
    assert b64decode(key.pop("key_base64")) == hot[:64]
    assert key == {"offset": 0, "waiting": 2_999, "state": "acquired", "member_id": "a"}
    assert (partition["acquired"], partition["lag"], partition["oldest_lock"]["offset"]) == (2, 3_001, 0)


@on_a_queue()
async def test_the_stored_state_does_not_grow_behind_a_slow_record(queue):
    member = await queue.member()
    for first in range(0, 20_000, 1_000):
        await queue.produce(1_000)
        await member.fetch()
        await member.acknowledge((max(1, first), first + 999, ACCEPT))
    assert await queue.offsets() == [(0, 1)]
    assert max(len(record.value) for record in queue.records("__consumer_offsets")) < 100


@pytest.mark.extended
@on_a_queue({"share.ordering": "key"})
async def test_a_fetch_decompresses_a_bounded_amount_at_a_time(queue):
    for number in range(10):
        await queue.produce([Record(0, 1, b"%d" % number, bytes(10 << 20))], compression=Compression.ZSTD)
    assert await (await queue.member()).fetch() == [(0, 1, 1)]


# --- dead-letter records


@on_a_queue(LETTERS, topic={"max.message.bytes": "2000"})
async def test_a_dead_letter_may_exceed_the_message_size_limit_of_its_topic(queue):
    assert await queue.configure({"max.message.bytes": "100", "compression.type": "gzip"}, TOPIC, "dlq.jobs") is None
    await queue.produce([Record(0, 5, b"key", b"v" * 1_500, (("own", b"1"), ("own", None)))])
    member = await queue.member()
    await member.fetch()
    await member.fetch([(0, 0, REJECT)])
    (letter,) = queue.records("dlq.jobs")
    assert (letter.key, letter.value, letter.headers[:2]) == (b"key", b"v" * 1_500, (("own", b"1"), ("own", None)))
    assert {name.removeprefix("__dlq.errors."): value.decode() for name, value in letter.headers[2:]} == {
        "topic": "jobs",
        "partition": "0",
        "offset": "0",
        "group": "workers",
        "delivery.count": "1",
        "message": "Offset rejected by client.",
        "id": f"{queue.topic_id.hex}-0-0-workers",
        "leader.epoch": "0",
        "position.id": ANY,
        "copied": "true",
        "timestamp": "5",
    }


@on_a_queue(LETTERS)
async def test_a_new_leader_writes_pending_dead_letters_without_any_member(queue):
    """Pending dead-letter records survive a failover, and are written once their topic exists (KAFKA-20672)."""
    await queue.produce(1_200)
    member = await queue.member()
    await member.fetch()
    await queue.ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["dlq.jobs"], "timeout_ms": 1_000})
    assert await member.acknowledge((0, 1_199, REJECT)) == ErrorCode.none
    await asyncio.sleep(1)
    (partition,) = await deliveries(queue)
    assert (partition["archiving"], partition["lag"]) == (1_200, 1_200)
    assert "it does not exist" in partition["dead_letters_problem"]
    await member.heartbeat(-1)
    assert await queue.reset(0) == ErrorCode.non_empty_group
    queue.fail_over()
    await queue.create("dlq.jobs", **{ENABLE: "true"})
    await asyncio.sleep(11)
    assert [int(dict(letter.headers)["__dlq.errors.offset"]) for letter in queue.records("dlq.jobs")] == list(range(1_200))
    assert await queue.offsets() == [(1_200, 0)]


@on_a_queue({"errors.deadletterqueue.topic.name": "dlq.new"}, errors_deadletterqueue_auto_create_topics_enable="true")
async def test_a_dead_letter_topic_is_auto_created_and_values_are_not_copied_by_default(queue):
    await queue.produce([b"secret"])
    member = await queue.member()
    await member.fetch()
    await member.acknowledge((0, 0, REJECT))
    await asyncio.sleep(2)
    (letter,) = queue.records("dlq.new")
    assert (letter.key, letter.value, dict(letter.headers)["__dlq.errors.copied"]) == (None, None, b"false")
    assert queue.node.replicas.partitions[TopicPartition("dlq.new", 0)].config.errors_deadletterqueue_group_enable


@on_a_queue(LETTERS)
async def test_an_unusable_topic_is_refused_when_it_is_set(queue):
    await queue.create("dlq.plain")
    await queue.create("dlq.compacted", **{ENABLE: "true", "cleanup.policy": "compact"})
    problems = {
        "letters": "must begin with 'dlq.'",
        "dlq.none": "does not exist",
        "dlq.plain": ENABLE,
        "dlq.compacted": "compaction",
    }
    for topic, problem in problems.items():
        assert problem in await queue.configure({"errors.deadletterqueue.topic.name": topic})
    for setting in ({ENABLE: None}, {"quorumlog.dedup.window.ms": "1000"}, {"quorumlog.delay.enable": "true"}):
        assert re.search(
            "dead-letter records of group 'workers'|both dead-letter", await queue.configure(setting, TOPIC, "dlq.jobs")
        )


# --- settings and levels


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize(
    ("name", "allowed", "refused"),
    [
        ("share.record.lock.duration.ms", "3600000", "14999"),
        ("share.delivery.count.limit", "10", "11"),
        ("share.partition.max.record.locks", "4000", "4001"),
        ("share.auto.offset.reset", "by_duration:P1DT0.5S", "by_duration:PT"),
        ("share.auto.offset.reset", "by_duration:pt2h", "by_duration:-PT1H"),
        ("share.record.expiry.ms", "1", "0"),
    ],
)
def test_share_group_settings_out_of_bounds_are_refused(name, allowed, refused):
    @on_a_queue({name: allowed})
    async def scenario(queue):
        assert (await queue.configure({name: refused})).startswith(f"{name} is ")

    scenario()


@on_a_queue(LETTERS)
async def test_a_mirror_advances_a_position_whose_dead_letters_wait_but_not_one_that_is_being_read(queue):
    """A mirror advances an empty share group despite pending dead letters, but not a group that has members.

    During a failback the dead-letter topic is read-only, so those records would wait until the promotion.
    """

    async def copy(offset):
        offsets = [CopiedOffset("jobs", 0, offset, "")]
        await queue.node.services.groups.submit("workers", lambda shard, waiter: shard.copy_positions("workers", offsets, waiter))
        return (await queue.offsets())[0][0]

    await queue.produce(5)
    member = await queue.member()
    await member.fetch()
    await queue.ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["dlq.jobs"], "timeout_ms": 1_000})
    await member.acknowledge((0, 0, ACCEPT), (1, 1, REJECT))
    assert await copy(4) == 1
    await member.heartbeat(-1)
    assert [await copy(offset) for offset in (0, 4, 3)] == [1, 4, 3]


# --- repeated entries


@on_a_queue()
async def test_a_group_that_is_named_twice_is_described_with_the_topics_of_both_entries(queue):
    groups = [{"group_id": "workers", "topics": [{"topic_name": name, "partitions": [0]}]} for name in ("jobs", "other", "jobs")]
    (group,) = (await queue.ask(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, 1, {"groups": groups}))["groups"]
    assert [(topic["topic_name"], len(topic["partitions"])) for topic in group["topics"]] == [("jobs", 1), ("other", 1)]


@on_a_queue()
async def test_a_resource_that_is_named_twice_is_described_with_the_settings_of_both_entries(queue):
    async def names(*key_lists):
        resources = [{"resource_type": GROUP, "resource_name": "workers", "configuration_keys": keys} for keys in key_lists]
        (result,) = (await queue.ask(ApiKey.DESCRIBE_CONFIGS, 4, {"resources": resources}))["results"]
        return sorted(entry["name"] for entry in result["configs"])

    await queue.member()
    setting, report = "share.isolation.level", "quorumlog.share.deliveries"
    assert await names([setting], [report], [report]) == [report, setting]
    assert await names([report], None) == sorted([report, *await names(None)])
