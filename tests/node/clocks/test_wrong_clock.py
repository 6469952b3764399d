"""Tests that one node's wrong clock expires no data, while the same clock jump on all nodes does."""

import asyncio
import logging
from unittest.mock import patch

import pytest

from quorumlog.node.clocks.agreement import UNANSWERED_S, Agreement
from quorumlog.node.clocks.clocks import Clocks
from quorumlog.node.features.audit.feature import Auditing
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.records.record import Record
from tests.fakes.virtual_time import run
from tests.node.cluster import CLIENT, cluster_of, on_nodes, skip
from tests.node.features.shares.stage import QueueHarness, on_a_queue
from tests.node.offline.bucket_restore.disaster import BUCKET

pytestmark = pytest.mark.slow

MONTH_MS = 30 * 86_400_000
WEEK = {"retention.ms": "604800000"}
TIERED = {"remote.storage.enable": "true"}


async def write(machine, value=b"v", event_id=b"1", **how):
    record = Record(timestamp=machine.node.agreed_clock.wall_ms(), key=b"k", value=value, headers=(("event-id", event_id),))
    assert not await machine.produce("t", [record], **how)


async def step(cluster, *node_ids, wait_s=10):
    """Set the clocks of the given nodes one month ahead, and wait."""
    for node_id in node_ids:
        cluster[node_id].clock.ahead_ms = MONTH_MS
    await asyncio.sleep(wait_s)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("settings", "is_kept"),
    [
        (WEEK, lambda replica: replica.size > 0),
        (TIERED | WEEK, lambda replica: replica.tier.start_offset == 0),
        (TIERED | {"retention.ms": "-1", "local.retention.ms": "600000"}, lambda replica: replica.size > 0),
        ({"retention.ms": "-1"}, lambda replica: replica.log.producers.next_expiry_ms < float("inf")),
        ({"retention.ms": "-1", "quorumlog.dedup.window.ms": "600000"}, lambda replica: replica.dedup.ids.floor == 0),
    ],
    ids=["records", "remote", "local", "producers", "event ids"],
)
def test_only_the_majority_of_the_clocks_expires(settings, is_kept):
    async def main():
        async with cluster_of(3, **(BUCKET if TIERED.keys() & settings else {})) as cluster:
            await cluster.create("t", [2, 1, 3], settings=settings)
            await write(cluster[2], producer_id=7, producer_epoch=0, base_sequence=0)
            await asyncio.sleep(10)
            await step(cluster, 2)
            assert all(is_kept(machine.partition("t")) for machine in cluster.values())
            await step(cluster, 1, 3, wait_s=15)
            assert not is_kept(cluster[2].partition("t"))

    run(main())


@on_nodes(3)
async def test_a_clock_jump_at_once_suspends_retention_and_event_id_expiry(cluster):
    await cluster.create("t", [2, 3], settings={"quorumlog.dedup.window.ms": "600000"})
    await write(cluster[2])
    cluster[2].clock.ahead_ms = MONTH_MS
    cluster[2].node.retention.apply_now()
    await write(cluster[2])
    assert cluster[2].values("t") == [b"v"]


@on_nodes(3)
async def test_a_node_that_starts_with_a_wrong_clock_deletes_nothing(cluster):
    await cluster.create("t", [2])
    await write(cluster[2])
    await cluster[2].stop()
    cluster[2].clock.ahead_ms = MONTH_MS
    await cluster[2].start()
    await asyncio.sleep(5)
    assert cluster[2].values("t") == [b"v"]


@on_nodes(3)
async def test_retention_by_size_continues_despite_a_wrong_clock(cluster):
    await cluster.create("t", [2], settings={"segment.ms": "1000", "retention.bytes": "0"})
    await step(cluster, 2, wait_s=2)
    await write(cluster[2])
    await asyncio.sleep(5)
    assert cluster[2].partition("t").size == 0


@on_nodes(3)
async def test_with_a_wrong_clock_compaction_continues_but_keeps_tombstones(cluster):
    await cluster.create("t", [2], settings={"cleanup.policy": "compact", "segment.ms": "1000", "delete.retention.ms": "0"})
    await step(cluster, 2, wait_s=2)
    await write(cluster[2])
    await write(cluster[2], None)
    for key in (b"a", b"b"):
        await asyncio.sleep(20)
        await cluster[2].produce("t", [Record(timestamp=cluster[1].clock.wall_ms(), key=key, value=b"x" * 500)])
    await asyncio.sleep(20)
    assert cluster[2].values("t") == [None, b"x" * 500, b"x" * 500]


@pytest.mark.extended
@pytest.mark.parametrize("ahead_ms", [MONTH_MS, -MONTH_MS])
def test_committed_offsets_outlive_a_wrong_clock_of_their_coordinator(ahead_ms):
    async def main():
        async with cluster_of(3, offsets_retention_minutes="10080", offsets_retention_check_interval_ms="1000") as cluster:
            await cluster.create("t", [1])
            await cluster[1].ask_as(CLIENT, ApiKey.FIND_COORDINATOR, 3, {"key": "g"})
            await asyncio.sleep(2)
            machine = cluster[cluster[1].node.services.groups.node_of("g")]

            async def committed():
                body = {"group_id": "g", "topics": [{"name": "t", "partition_indexes": [0]}]}
                answer = await machine.ask_as(CLIENT, ApiKey.OFFSET_FETCH, 5, body)
                return answer["topics"][0]["partitions"][0]["committed_offset"]

            machine.clock.ahead_ms = min(0, ahead_ms)
            await asyncio.sleep(2)
            topics = [{"name": "t", "partitions": [{"partition_index": 0, "committed_offset": 5}]}]
            await machine.ask_as(CLIENT, ApiKey.OFFSET_COMMIT, 5, {"group_id": "g", "topics": topics})
            for machine.clock.ahead_ms in (ahead_ms, 0):
                await asyncio.sleep(7)
                assert await committed() == 5
            await skip(cluster, MONTH_MS)
            assert await committed() == -1

    run(main())


@pytest.mark.extended
@on_nodes(2, transactional_id_expiration_check_interval_ms="1000")
async def test_of_two_clocks_that_disagree_neither_expires_a_transactional_id_or_a_record(cluster):
    await cluster.create("t", [1], [2], settings={"retention.ms": "60000"})
    body = {"transactional_id": "tx", "transaction_timeout_ms": 1_000}
    await cluster[1].ask_as(CLIENT, ApiKey.FIND_COORDINATOR, 3, {"key": "tx", "key_type": 1})
    await asyncio.sleep(2)
    machine = cluster[cluster[1].node.services.transactions.node_of("tx")]
    first = await machine.ask_as(CLIENT, ApiKey.INIT_PRODUCER_ID, 2, body)
    await write(cluster[1])
    await machine.stop()
    machine.clock.ahead_ms = MONTH_MS
    await machine.start()
    await asyncio.sleep(70)
    machine = cluster[cluster[1].node.services.transactions.node_of("tx")]
    second = await machine.ask_as(CLIENT, ApiKey.INIT_PRODUCER_ID, 2, body)
    assert (second["producer_id"], second["producer_epoch"]) == (first["producer_id"], 1)
    assert cluster[1].values("t") == [b"v"]


@on_a_queue({"share.record.expiry.ms": "10000"})
async def test_no_record_of_a_share_group_expires_while_the_clock_is_in_doubt(queue):
    await queue.produce([b"a"])
    with patch.object(Agreement, "agrees", return_value=False):
        await asyncio.sleep(15)
        member = await queue.member()
        assert await member.fetch() == [(0, 0, 1)]


@pytest.mark.parametrize(("wrong_node", "ahead_ms"), [(1, -MONTH_MS), (1, MONTH_MS), (2, -MONTH_MS)])
def test_an_audit_event_has_the_agreed_time_despite_its_sender_or_its_leader(wrong_node, ahead_ms):
    @on_nodes(3, audit_topic="audit")
    async def scenario(cluster):
        await cluster.create("audit", [2])
        await asyncio.sleep(2)
        cluster[wrong_node].clock.ahead_ms = ahead_ms
        cluster[1].node.features.get(Auditing).topic.add(b"event\n")
        await asyncio.sleep(2)
        times_ms = [record.timestamp for record in QueueHarness(cluster[2]).records("audit") if record.value == b"event"]
        assert times_ms == [pytest.approx(cluster[3].clock.wall_ms(), abs=3_000)]

    scenario()


@on_nodes(3, **BUCKET)
async def test_records_without_timestamps_outlive_an_upload_by_a_slow_clock(cluster):
    await cluster.create("t", [2], settings=TIERED)
    await asyncio.sleep(2)
    cluster[2].clock.ahead_ms = -MONTH_MS
    assert not await cluster[2].produce("t", [Record(timestamp=-1, value=b"v")])
    await asyncio.sleep(10)
    cluster[2].clock.ahead_ms = 0
    await asyncio.sleep(15)
    tier = cluster[2].partition("t").tier
    assert (tier.start_offset, tier.end_offset) == (0, 1)


def test_the_log_says_when_a_suspension_begins_and_ends(caplog):
    async def main():
        async with cluster_of(3) as cluster:
            await step(cluster, 2)
            assert [round((machine.node.agreed_clock.error_ms or 0) / MONTH_MS) for machine in cluster.values()] == [0, 1, 0]
            cluster[2].clock.ahead_ms = 0
            await asyncio.sleep(6)

    with caplog.at_level(logging.INFO, "quorumlog.node.clocks"):
        run(main())
    begins, ends = [message for message in caplog.messages if "the clock" in message]
    assert "s ahead of those of other nodes" in begins and "resume" in ends


@pytest.mark.extended
@on_nodes(2)
async def test_retention_resumes_while_the_other_nodes_are_down(cluster):
    await cluster.create("t", [1], settings={"retention.ms": "60000"})
    await cluster.create("long", [1])
    await write(cluster[1])
    await cluster[1].produce("long", [Record(timestamp=cluster[1].clock.wall_ms(), value=b"v")])
    await cluster[2].stop()
    await step(cluster, 1, wait_s=UNANSWERED_S + 10)
    assert (cluster[1].values("t"), cluster[1].values("long")) == ([], [b"v"])


@on_nodes(3)
async def test_an_idle_cluster_reads_no_clock_for_a_minute(cluster):
    await asyncio.sleep(2)
    with patch.object(Clocks, "read") as read:
        await asyncio.sleep(60)
    assert not read.called
