"""Tests of delayed records on complete nodes: limits, replication, clocks, full disks and deletions."""

import asyncio
import json
from unittest.mock import DEFAULT, patch

from quorumlog.node.replication.effects import PartitionListener
from quorumlog.partitions.delays import schedule
from quorumlog.wire.batches import BatchError
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.node.cluster import CLIENT, TOPIC, on_nodes
from tests.node.features.delayed_records import DELAYS, FULL, STATE, TAKEN, THREE_WAIT, delete_records, later, waiting_records
from tests.partitions.delays.stage import record

# --- the limit of waiting records


@on_nodes(1)
async def test_batches_that_arrive_together_share_the_limit(cluster):
    await cluster.create("t", [1], settings=THREE_WAIT)
    codes = await asyncio.gather(*(cluster[1].produce("t", [later()] * count) for count in (1, 1, 2, 1, 1)))
    assert codes == [TAKEN, TAKEN, FULL, TAKEN, FULL]
    await asyncio.sleep(1.1)
    assert cluster[1].values("t") == [b"later"] * 3


@on_nodes(1)
async def test_each_waiting_record_counts_once_until_it_is_cancelled_or_delivered(cluster):
    await cluster.create("t", [1], settings=THREE_WAIT)
    produce = cluster[1].produce
    for name in "abc":
        assert await produce("t", [later(deliver_id=name), record(b"now")]) == TAKEN
        await asyncio.sleep(0.01)
    assert await produce("t", [later()]) == FULL
    await cluster.configure(TOPIC, "t", {"quorumlog.delay.waiting.max": "1"})
    assert await produce("t", [record(b"now")]) == TAKEN
    assert await produce("t", [record(b"", deliver_cancel="a")]) == TAKEN
    await asyncio.sleep(1)
    assert await produce("t", [later()]) == TAKEN
    assert cluster[1].values("t") == [b"now"] * 4 + [b"later"] * 2


@on_nodes(1)
async def test_a_retry_is_acknowledged_at_the_limit(cluster):
    await cluster.create("t", [1], settings=THREE_WAIT)
    for _ in range(2):
        assert await cluster[1].produce("t", [later()] * 3, producer_id=7, producer_epoch=0, base_sequence=0) == TAKEN
    await asyncio.sleep(1.1)
    assert len(cluster[1].values("t")) == 3


# --- replication


@on_nodes(3)
async def test_a_new_leader_keeps_the_limit_and_delivers_what_is_left_once(cluster):
    await cluster.create("t", [2, 3], settings=THREE_WAIT)
    assert await cluster[2].produce("t", [later(b"first", 100), later(b"second", 2_000), later(b"third", 2_000)]) == TAKEN
    await asyncio.sleep(0.5)
    await cluster[2].stop()
    await asyncio.sleep(0.2)
    assert await cluster[3].produce("t", [later()] * 2) == FULL
    assert cluster[3].values("t") == [b"first"]
    await asyncio.sleep(1.5)
    assert cluster[3].values("t") == [b"first", b"second", b"third"]


@on_nodes(3)
async def test_due_records_wait_while_too_few_replicas_are_in_sync(cluster):
    await cluster.create("t", [2, 3], settings=DELAYS | {"min.insync.replicas": "2"})
    await cluster[2].produce("t", [later()])
    await cluster[3].stop()
    await asyncio.sleep(1.5)
    assert cluster[2].values("t") == []
    await cluster[3].start()
    await asyncio.sleep(1.5)
    assert cluster[2].values("t") == [b"later"]


@on_nodes(3)
async def test_a_leader_appends_no_second_delivery_before_the_first_is_committed(cluster):
    await cluster.create("t", [2, 3], settings=DELAYS)
    await cluster[2].produce("t", [later(b"first", 20), later(b"second", 40)])
    cluster.network.cut(3, 2)
    await asyncio.sleep(0.03)
    end = cluster[2].partition("t").log_end_offset
    await asyncio.sleep(0.03)
    assert cluster[2].partition("t").high_watermark < cluster[2].partition("t").log_end_offset == end
    cluster.network.heal()
    await asyncio.sleep(0.03)
    assert cluster[2].values("t") == [b"first", b"second"]


@on_nodes(3)
async def test_a_cancellation_that_is_not_committed_yet_prevents_the_delivery(cluster):
    await cluster.create("t", [2, 3], settings=DELAYS)
    await cluster[2].produce("t", [later(after_ms=30, deliver_id="a")])
    cluster.network.cut(3, 2)
    await cluster[2].write_uncommitted("t", [record(b"", deliver_cancel="a"), record(b"now")])
    await asyncio.sleep(0.06)
    cluster.network.heal()
    await asyncio.sleep(0.1)
    assert cluster[2].values("t") == [b"now"]


@on_nodes(3, session_timeout_ms="600")
async def test_a_leader_whose_delivery_was_truncated_delivers_when_it_leads_again(cluster):
    await cluster.create("t", [2, 3], settings=DELAYS)
    await cluster[2].produce("t", [later(b"first", 50), later(b"second", 3_000)])
    for other in (1, 3):
        cluster.network.cut_both(2, other)
    await cluster[2].write_uncommitted("t", [record(b"lost")] * 20)
    await asyncio.sleep(1.5)
    cluster.network.heal()
    await asyncio.sleep(1)
    assert cluster[3].values("t") == [b"first"]
    await cluster[3].stop()
    await asyncio.sleep(1)
    assert cluster[2].values("t") == [b"first", b"second"]


@on_nodes(3)
async def test_a_new_leader_shows_no_count_before_it_has_replayed_its_log(cluster):
    def count():
        try:
            return json.loads(waiting_records(cluster[3].node.services, CLIENT, "t", [STATE])[0].value)[0]["waiting"]
        except ClusterError as error:
            return error.code

    class AtElection(PartitionListener):
        def on_role_changed(self, partition):
            if partition.status.leader_id == 3:
                counts.append(count())

    counts = []
    await cluster.create("t", [2, 3], settings=DELAYS)
    await cluster[2].produce("t", [later(after_ms=60_000)])
    await asyncio.sleep(1.5)
    await cluster[2].produce("t", [later(after_ms=60_000)])
    cluster[3].node.replicas.effects.subscribe(AtElection())
    await cluster.elect("t", [3, 2])
    assert (counts[0], count()) == (ErrorCode.leader_not_available, 2)


@on_nodes(3)
async def test_a_replica_with_an_unreadable_entry_leaves_the_set_at_once_and_is_repaired(cluster):
    def read_entry(_batch):
        if not unreadable.is_set() and cluster[2].partition("t").high_watermark:  # the leader has read it before the commit
            unreadable.set()
            raise BatchError("a wrong checksum")
        return DEFAULT

    unreadable = asyncio.Event()
    await cluster.create("t", [2, 3], settings=DELAYS)
    with patch.object(schedule, "read_entry", side_effect=read_entry, wraps=schedule.read_entry):
        await cluster[2].produce("t", [later(after_ms=5_000)])
        await asyncio.wait_for(unreadable.wait(), 2)
    assert await cluster[1].node.cluster.wait_until(lambda image: image.partition("t", 0).isr == (2,), 0.2)
    await asyncio.sleep(3)
    await cluster.elect("t", [3, 2])
    await asyncio.sleep(2)
    assert cluster[3].values("t") == [b"later"]


# --- clocks


@on_nodes(3)
async def test_the_true_time_is_within_the_bounds_that_slow_links_allow(cluster):
    cluster.network.delay_s, cluster[2].clock.ahead_ms = 0.05, 60_000
    await cluster.create("t", [2], settings=DELAYS)
    await asyncio.sleep(0.5)
    clocks = cluster[2].node.services.delays.clocks
    assert clocks.earliest_ms() <= cluster[1].clock.wall_ms() <= clocks.latest_ms() < clocks.earliest_ms() + 500


@on_nodes(2)
async def test_the_only_node_in_service_trusts_its_own_clock(cluster):
    await cluster[2].stop()
    await cluster.create("t", [1], settings=DELAYS)
    assert await cluster[1].produce("t", [later()]) == TAKEN


@on_nodes(3)
async def test_a_wrong_clock_of_the_leader_makes_no_record_early_or_much_later(cluster):
    await cluster.create("t", [2], settings=DELAYS)
    for accepted_ahead_ms, due_ahead_ms in ((0, 60_000), (-60_000, 0), (0, -60_000), (60_000, 0), (-500, 500)):
        before, cluster[2].clock.ahead_ms = cluster[2].values("t"), accepted_ahead_ms
        assert await cluster[2].produce("t", [later()]) == TAKEN
        cluster[2].clock.ahead_ms = due_ahead_ms
        await asyncio.sleep(0.95)
        assert cluster[2].values("t") == before
        await asyncio.sleep(0.15)
        assert cluster[2].values("t") == [*before, b"later"]


@on_nodes(2)
async def test_if_two_clocks_disagree_a_record_is_delivered_at_the_later_time(cluster):
    cluster[1].clock.ahead_ms = 500
    await cluster.create("t", [1], [2], settings=DELAYS)
    for node_id in (1, 2):
        await cluster[node_id].produce("t", [later()], node_id - 1)
    leaders = cluster[1].partition("t", 0), cluster[2].partition("t", 1)
    parked = [one.high_watermark for one in leaders]
    await asyncio.sleep(1.45)
    assert [one.high_watermark for one in leaders] == parked
    await asyncio.sleep(0.15)
    assert all(one.high_watermark > end for one, end in zip(leaders, parked, strict=True))


@on_nodes(3)
async def test_a_leader_that_has_read_no_other_clock_neither_takes_nor_delivers_delayed_records(cluster):
    await cluster.create("t", [2], settings=DELAYS)
    await cluster[2].produce("t", [later(after_ms=100)])
    for other in (1, 3):
        cluster.network.cut(other, 2)
    cluster[2].node.services.delays.on_time_jumped()
    assert await cluster[2].produce("t", [later()]) == ErrorCode.not_enough_replicas
    assert cluster[2].values("t") == []
    cluster.network.heal()
    await asyncio.sleep(1)
    assert cluster[2].values("t") == [b"later"]


# --- disks


@on_nodes(1, log_cleaner_backoff_ms="500")
async def test_a_requested_compaction_passes_a_waiting_record(cluster):
    await cluster.create("t", [1], settings=DELAYS | {"cleanup.policy": "compact"})
    for one in (later(after_ms=5_000), record(b"old"), record(b"new")):
        await cluster[1].produce("t", [one])
    await cluster.configure(TOPIC, "t", {"quorumlog.compaction.request": "1"})
    await asyncio.sleep(4)
    assert cluster[1].values("t") == [b"new"]
    await asyncio.sleep(1)
    assert cluster[1].values("t") == [b"new", b"later"]


@on_nodes(1)
async def test_a_full_disk_holds_back_deliveries_but_no_deletion(cluster):
    await cluster.create("t", [1], settings=DELAYS)
    await cluster[1].produce("t", [later(after_ms=2_000), record(b"now")])
    cluster[1].leave_free(1 << 19)
    assert await delete_records(cluster[1], "t") == ErrorCode.none
    await asyncio.sleep(3)
    assert cluster[1].values("t") == []
    cluster[1].leave_free(1 << 29)
    await asyncio.sleep(0.2)
    assert cluster[1].values("t") == [b"later"]


@on_nodes(1)
async def test_a_deletion_that_has_no_room_to_move_a_waiting_record_fails_and_keeps_it(cluster):
    await cluster.create("t", [1], settings=DELAYS)
    await cluster[1].produce("t", [later(after_ms=2_000), record(b"now")])
    cluster[1].leave_free(0)
    assert await delete_records(cluster[1], "t") == ErrorCode.request_timed_out
    cluster[1].leave_free(1 << 29)
    await asyncio.sleep(1.1)
    assert cluster[1].values("t") == [b"now", b"later"]


@on_nodes(2)
async def test_waiting_records_survive_a_restart_after_the_setting_was_switched_off(cluster):
    await cluster.create("t", [2], settings=DELAYS)
    await cluster[2].produce("t", [later(after_ms=2_000)])
    await cluster.configure(TOPIC, "t", {"quorumlog.delay.enable": "false"})
    await cluster[2].stop()
    await cluster[2].start()
    await asyncio.sleep(2)
    assert cluster[2].values("t") == [b"later"]


@on_nodes(1)
async def test_a_topic_that_is_created_again_has_none_of_the_waiting_records(cluster):
    await cluster.create("t", [1], settings=THREE_WAIT)
    await cluster[1].produce("t", [later(b"old")] * 3)
    await cluster[1].ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["t"], "timeout_ms": 1_000})
    await cluster.create("t", [1], settings=THREE_WAIT)
    assert await cluster[1].produce("t", [later(b"new")]) == TAKEN
    await asyncio.sleep(1.1)
    assert cluster[1].values("t") == [b"new"]
    assert [one.partition for one in cluster[1].node.services.delays.runners] == [cluster[1].partition("t")]


def test_each_refusal_is_logged_once(caplog):
    @on_nodes(1)
    async def refuse(cluster):
        await cluster.create("t", [1], settings=DELAYS | {"quorumlog.schema.validation": "id"})
        for wrong, cause in ((later(), "because of its schemas"), (later(after_ms="soon"), "deliver-after-ms")):
            caplog.clear()
            assert await cluster[1].produce("t", [wrong]) == ErrorCode.invalid_record
            assert [cause in line for line in caplog.messages if "refused" in line] == [True]

    refuse()
