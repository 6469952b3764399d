"""Tests of the metrics for group lag, and for unfinished jobs that retention deletes."""

import asyncio
import json
from unittest.mock import patch

import pytest

from quorumlog.node.features.lag import feature, remainders
from quorumlog.node.features.lag.feature import Lag
from quorumlog.node.features.lag.tally import Tally
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.records.record import Record
from quorumlog.wire.reports import LAGS
from tests.node.cluster import CLIENT, on_nodes
from tests.node.features.delayed_records import DELAYS, later
from tests.node.features.shares.log_changes import COMMITTED, COMPACTED, delete_records, transact
from tests.node.features.shares.stage import ACCEPT, RELEASE, deliveries, on_a_queue
from tests.partitions.delays.stage import record

pytestmark = pytest.mark.slow

RECORDS, SECONDS, UNKNOWN = "group.lag.records", "group.lag", "group.lag.unknown.partitions"


async def scrape(machine, *names, group="workers"):
    """Measure the lag, and return the group's sum for each named metric, or None for a metric without series."""
    lag = machine.node.features.get(Lag)
    await lag.measure()
    found = [[value for value, labels in lag.observers()[name]() if not labels or labels["group"] == group] for name in names]
    return [sum(values) if values else None for values in found]


async def commit(machine, offset, group="workers"):
    await machine.ask_as(CLIENT, ApiKey.FIND_COORDINATOR, 4, {"key_type": 0, "coordinator_keys": [group]})
    await asyncio.sleep(0.2)
    topics = [{"name": "jobs", "partitions": [{"partition_index": 0, "committed_offset": offset}]}]
    body = {"group_id": group, "generation_id_or_member_epoch": -1, "member_id": "", "topics": topics}
    answer = await machine.ask_as(CLIENT, ApiKey.OFFSET_COMMIT, 8, body)
    assert answer["topics"][0]["partitions"][0]["error_code"] == 0


def about(seconds):
    return pytest.approx(seconds, abs=1)


# --- what counts


@on_a_queue()
async def test_the_age_is_that_of_a_record_and_not_of_its_batch(queue):
    now_ms = queue.node.services.clock.wall_ms()
    await queue.produce([Record(key=None, value=b"v", timestamp=now_ms - 1000 * age) for age in (7200, 3600, 0)])
    for offset, age in enumerate((7200, 3600)):
        await commit(queue.stage, offset, "billing")
        assert await scrape(queue, SECONDS, group="billing") == [about(age)]


@on_a_queue()
async def test_records_behind_an_open_transaction_count_from_each_offset(queue):
    await queue.produce(1)
    await asyncio.sleep(10)
    await transact(queue, (1, b"open"))
    await queue.produce(5)
    await asyncio.sleep(10)
    for offset, expected in ((0, [7, about(20)]), (3, [4, about(10)]), (7, [0, 0])):
        await commit(queue.stage, offset, "billing")
        assert await scrape(queue, RECORDS, SECONDS, group="billing") == expected


@on_a_queue(topic={"retention.ms": "200000"})
async def test_a_queue_has_a_lag_before_during_and_after_its_workers(queue):
    await queue.reset(0)
    await queue.produce(2)
    await asyncio.sleep(20)
    await queue.produce(3)
    assert await scrape(queue, RECORDS, "share.lag", SECONDS) == [5, 5, about(20)]
    assert list(queue.node.services.shares) == []
    member = await queue.member()
    await member.fetch()
    await member.acknowledge((1, 3, ACCEPT))
    assert await scrape(queue, RECORDS, SECONDS) == [2, about(20)]
    await member.acknowledge((0, 0, ACCEPT), share_session_epoch=-1)
    await asyncio.sleep(100)
    assert await scrape(queue, "share.lag", SECONDS, "share.retention.used") == [1, about(100), pytest.approx(0.5, abs=0.01)]


@on_a_queue({"share.auto.offset.reset": "latest"})
async def test_a_partition_that_is_added_without_members_counts(queue):
    await queue.reset(0)
    await commit(queue.stage, 0, "billing")
    await queue.ask(
        ApiKey.CREATE_PARTITIONS, 3, {"topics": [{"name": "jobs", "count": 2, "assignments": None}], "timeout_ms": 1_000}
    )
    await asyncio.sleep(1)
    await queue.produce(4, partition=1)
    assert await scrape(queue, RECORDS) == await scrape(queue, RECORDS, group="billing") == [4]
    await asyncio.sleep(9)
    assert await scrape(queue, SECONDS, group="billing") == [0], "a consumer that began at the end never commits there"


@on_a_queue(COMMITTED)
async def test_markers_and_aborted_transactions_are_no_lag_and_open_ones_only_for_consumer_groups(queue):
    await queue.reset(0)
    await commit(queue.stage, 0, "billing")
    for step, lags in (((1, b"aborted"), [0, 1]), ((1, False), [0, 0]), ((2, b"kept"), [0, 1]), ((2, True), [1, 1])):
        await transact(queue, step)
        assert await scrape(queue, RECORDS) + await scrape(queue, RECORDS, group="billing") == lags
    await commit(queue.stage, 3, "billing")
    assert await scrape(queue, RECORDS, SECONDS, group="billing") == [0, 0]
    await queue.configure({"share.isolation.level": "read_uncommitted"})
    assert await scrape(queue, RECORDS) == [2]


@on_a_queue(COMMITTED)
async def test_a_long_aborted_transaction_is_no_lag(queue):
    await queue.reset(0)
    await transact(queue, *[(1, bytes(remainders.READ_BYTES))] * (2 * remainders.COUNTED_READS), (1, False))
    assert await scrape(queue, RECORDS) == [0]


@on_nodes(1)
async def test_a_delayed_record_counts_when_it_is_due(cluster):
    await cluster.create("jobs", [1], settings=DELAYS)
    await commit(cluster[1], 0)
    await cluster[1].produce("jobs", [later()])
    assert await scrape(cluster[1], RECORDS, SECONDS) == [0, 0]
    await asyncio.sleep(3)
    assert await scrape(cluster[1], RECORDS) == [1]


@on_a_queue(topic=COMPACTED, log_cleaner_backoff_ms="1000")
async def test_compacted_records_are_no_lag(queue):
    await queue.produce([b"a", b"b", b"c", b"d"])
    await commit(queue.stage, 2)
    assert await scrape(queue, RECORDS) == [2]
    for keys in ([b"d"], [b"z"]):
        await queue.produce(keys)
        await asyncio.sleep(10)
    assert [one.offset for one in queue.records("jobs")] == [0, 1, 2, 4, 5]
    assert await scrape(queue, RECORDS) == [3]


# --- failures


@on_nodes(1)
async def test_the_lag_outlasts_a_restart(cluster):
    await cluster.create("jobs", [1])
    await cluster[1].produce("jobs", [record(b"job")] * 3)
    await commit(cluster[1], 1)
    await cluster[1].stop()
    await cluster[1].start()
    await asyncio.sleep(1)
    assert await scrape(cluster[1], RECORDS) == [2]


@pytest.mark.parametrize("failure", ["stopped", "silent", "older version"])
def test_a_leader_that_does_not_respond_is_not_a_lag_of_zero(failure, monkeypatch):
    @on_nodes(1)
    async def scenario(cluster):
        await cluster[1].ask_as(CLIENT, ApiKey.FIND_COORDINATOR, 4, {"key_type": 0, "coordinator_keys": ["workers"]})
        await cluster.add(2)
        await cluster.create("jobs", [2], [1])
        await commit(cluster[1], 0)
        await cluster[2].produce("jobs", [record(b"job")])
        assert [await scrape(one, RECORDS, UNKNOWN) for one in cluster.values()] == [[1, 0], [None, None]]
        if failure == "stopped":
            await cluster[2].stop()
        elif failure == "silent":
            cluster[2].node.peers.serve_call(remainders.METHOD, lambda *_: asyncio.sleep(60, b""))
        else:
            monkeypatch.setattr(remainders, "METHOD", "Unknown")
        async with asyncio.timeout(3):
            assert await scrape(cluster[1], RECORDS, SECONDS, UNKNOWN) == [None, None, 1]
        await cluster[1].produce("jobs", [record(b"job")] * 2, 1)
        assert await scrape(cluster[1], RECORDS, UNKNOWN) == [2, 1]

    scenario()


# --- cost


@on_a_queue()
async def test_reports_share_their_work_and_are_never_stale(queue):
    async def report(kind, name):
        resource = {"resource_type": kind, "resource_name": name, "configuration_keys": [LAGS.name]}
        answer = await queue.ask(ApiKey.DESCRIBE_CONFIGS, 4, {"resources": [resource]})
        return json.loads(answer["results"][0]["configs"][0]["value"])[0]["records"]

    broker, group, lag = 4, 32, queue.node.features.get(Lag)
    await commit(queue.stage, 0)
    assert await report(broker, "1") == [[0, 0]]
    await queue.produce(3)
    with patch.object(lag, "measure", wraps=lag.measure) as measure:
        assert await asyncio.gather(*(report(broker, "1") for _ in range(5))) == [[[0, 3]]] * 5
    with patch.object(Tally, "add", autospec=True, side_effect=Tally.add) as add:
        assert [await report(group, "workers") for _ in range(3)] == [[[0, 3]]] * 3
    assert (measure.call_count, add.call_count) == (1, 1)


def test_only_the_first_scrape_reads_and_only_the_beginning_of_a_backlog(monkeypatch):
    reads, add = [], Tally.add
    monkeypatch.setattr(Tally, "add", lambda tally, read: reads.append(read) or add(tally, read))

    @on_a_queue()
    async def scenario(queue):
        await queue.reset(0)
        for _ in range(20):
            await queue.produce([Record(0, queue.node.host.clock.wall_ms(), None, bytes(remainders.READ_BYTES))])
        await asyncio.sleep(60)
        assert reads == []
        for _ in range(2):
            assert await scrape(queue, RECORDS, SECONDS) == [20, about(60)]
            assert len(reads) == remainders.COUNTED_READS

    scenario()


@pytest.mark.parametrize("limit", ["READERS_MAX", "PARTITIONS_MAX"])
def test_abandoned_groups_do_not_displace_a_queue(limit, monkeypatch):
    monkeypatch.setattr(feature, limit, 2)

    @on_a_queue()
    async def scenario(queue):
        await queue.reset(0)
        for group in "abc":
            await commit(queue.stage, 0, group)
        assert await scrape(queue, RECORDS, "group.lag.omitted") == [0, 2]

    scenario()


# --- deleted jobs


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("settings", [{}, {"share.ordering": "key"}])
def test_deleted_jobs_are_counted_once_with_and_without_workers(settings):
    @on_a_queue(settings)
    async def scenario(queue):
        await queue.produce([b"a", b"b", b"c"] + [b"a"] * 300)
        member = await queue.member()
        await member.fetch()
        await member.acknowledge((0, 0, RELEASE), (1, 2, ACCEPT), share_session_epoch=-1)
        await queue.produce(5)
        assert await scrape(queue, RECORDS, "share.deleted") == [306, None]
        await delete_records(queue, 305)
        for age_s in (0, 100):
            assert await scrape(queue, RECORDS, "share.deleted", "share.deleted.age") == [3, 303, about(age_s)]
            assert [one["deleted"] for one in await deliveries(queue)] == [303]
            await asyncio.sleep(100)
            assert await (await queue.member(f"after {age_s}")).fetch()

    scenario()


@on_a_queue({"share.member.max.record.locks": "1"})
async def test_a_running_job_is_not_lost_with_its_record(queue):
    await queue.produce(1)
    await (await queue.member()).fetch()
    await delete_records(queue, 1)
    assert await scrape(queue, RECORDS, "share.deleted") == [1, None]


# --- tiered storage


@on_nodes(1, remote_storage_url="s3://bucket", remote_upload_interval_ms="1000", remote_check_interval_ms="1000")
async def test_records_in_the_object_store_have_an_age(cluster):
    machine, tiered = cluster[1], {"remote.storage.enable": "true", "local.retention.ms": "1000"}
    await cluster.create("jobs", [1], settings=tiered | {"message.timestamp.type": "LogAppendTime"})
    await commit(machine, 1)
    await machine.produce("jobs", [record(b"job")] * 3)
    await asyncio.sleep(60)
    assert machine.partition("jobs").local_start_offset == 3
    assert await scrape(machine, RECORDS, SECONDS) == [2, about(60)]


def test_of_the_groups_without_members_the_latest_are_measured_and_old_ones_raise_no_alert(monkeypatch):
    monkeypatch.setattr(feature, "READERS_MAX", 2)
    monkeypatch.setattr(feature, "IDLE_AFTER_MS", 5_000)

    @on_a_queue()
    async def scenario(queue):
        await queue.reset(0)
        for group in "ac":
            await commit(queue.stage, 0, group)
        await asyncio.sleep(10)
        await commit(queue.stage, 0, "b")
        assert await scrape(queue, RECORDS, "group.lag.omitted", group="b") == [0, 0]
        assert await scrape(queue, RECORDS, group="c") == [None]

    scenario()
