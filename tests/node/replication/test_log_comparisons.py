"""Tests that replicas compare their logs after an outage, even if no high watermark shows what was committed."""

import asyncio
import copy

import pytest

from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.record import Record
from tests.node.cluster import on_nodes
from tests.node.repair.damaged_logs import delete_records, place_of
from tests.node.replication.stale_disks import (
    EARLY,
    LATE,
    NEW,
    SETTINGS,
    kill,
    outage,
    put_disk,
    served,
    set_aside,
    start_and_catch_up,
    state_of,
    two_histories,
    write,
)
from tests.node.replication.without_journal import forget_high_watermark, run_without_journal

ALONE = {"min.insync.replicas": "1", "retention.ms": "-1"}
RECORDS = [Record(timestamp=1, value=NEW[0])]


async def older_disk_of_node_2(cluster):
    """Commit EARLY on nodes 2 and 3, and return a copy of node 2's disk."""
    await cluster.create("t", [3, 2], settings={"min.insync.replicas": "2", "retention.ms": "-1"})
    await write(cluster, EARLY)
    await asyncio.sleep(5)
    return copy.deepcopy((cluster[2]._disk, cluster[2]._store))


async def start_with_older_disk(cluster, older_disk):
    put_disk(cluster[2], older_disk)
    await cluster[2].start()
    await start_and_catch_up(cluster, 3)


@on_nodes(3, **SETTINGS)
async def test_a_leader_begins_no_second_history_while_it_waits_for_another_log(cluster):
    await outage(cluster, idle_s=0, alone_s=1)
    await cluster.configure(2, "t", ALONE)
    assert [await cluster[2].produce("t", RECORDS, acks=acks) for acks in (-1, 1)] == [ErrorCode.not_enough_replicas] * 2
    await start_and_catch_up(cluster, 3)
    await write(cluster, NEW)
    assert (state_of(cluster).isr, served(cluster)) == ((2, 3), EARLY + LATE + NEW)


@on_nodes(3, **SETTINGS)
async def test_consumers_do_not_see_a_shorter_log_after_an_outage(cluster):
    await outage(cluster, alone_s=1)
    partition = cluster[2].partition("t")
    end = len(EARLY + LATE)
    for request in (
        lambda: partition.reader.read(end, max_bytes=1000),
        lambda: partition.reader.read(end, max_bytes=1000, last_fetched_epoch=0),
        lambda: partition.reader.offset_for_leader_epoch(0),
    ):
        with pytest.raises(ClusterError) as refused:
            request()
        assert refused.value.code is ErrorCode.not_leader_or_follower
    assert not partition.replica.knows_committed


@on_nodes(4, **SETTINGS)
async def test_two_replicas_continue_at_once_without_the_third(cluster):
    await cluster.create("t", [2, 3, 4], settings={"min.insync.replicas": "2"})
    await kill(cluster, 2, 3, 4)
    await asyncio.gather(cluster[2].start(), cluster[3].start())
    await asyncio.sleep(1)
    assert not await cluster[state_of(cluster).leader].produce("t", RECORDS)


@on_nodes(3, **SETTINGS)
async def test_a_replica_that_stayed_up_leads_without_a_log_comparison(cluster):
    await cluster.create("t", [3, 2], settings=ALONE)
    await cluster[2].stop()
    await start_and_catch_up(cluster, 2)
    await cluster[3].stop()
    await asyncio.sleep(0.1)
    assert not await cluster[2].produce("t", RECORDS)


@pytest.mark.slow
@pytest.mark.parametrize("is_emptied", [False, True])
def test_a_log_that_continues_in_a_later_epoch_leads(is_emptied):
    async def script(cluster):
        older_disk = await older_disk_of_node_2(cluster)
        await cluster.elect("t", [2, 3])
        await write(cluster, LATE)
        if is_emptied:
            assert not await delete_records(cluster[2], len(EARLY + LATE))
            await asyncio.sleep(60)
        keys = cluster[3].partition("t").log.keys
        await kill(cluster, 2, 3)
        forget_high_watermark(cluster[3]._store, keys)
        await start_with_older_disk(cluster, older_disk)
        assert (state_of(cluster).isr, served(cluster)) == ((2, 3), [] if is_emptied else EARLY + LATE)
        assert cluster[2].partition("t").log_end_offset == len(EARLY + LATE)

    run_without_journal(script, node_count=3)


@pytest.mark.slow
def test_an_unclean_election_sets_aside_what_no_checkpoint_covers(tmp_path):
    async def script(cluster):
        await cluster.create("t", [3, 2], settings=ALONE)
        await write(cluster, EARLY)
        await asyncio.sleep(3)
        await cluster[2].stop()
        await asyncio.sleep(1)
        await write(cluster, LATE)
        await kill(cluster, 3)
        await start_and_catch_up(cluster, 2)
        election = {"election_type": 1, "topic_partitions": [{"topic": "t", "partitions": [0]}], "timeout_ms": 1000}
        await cluster[1].ask(ApiKey.ELECT_LEADERS, 2, election)
        await asyncio.sleep(0.1)
        await write(cluster, NEW)
        await cluster[2].stop()
        await cluster[2].start()
        await start_and_catch_up(cluster, 3)
        assert cluster[3].partition("t").recovery.high_watermark <= len(EARLY)
        assert (served(cluster), set_aside(cluster[3], tmp_path)) == (EARLY + NEW, LATE)
        assert cluster[3].node.strays.diverged_count() == 1

    run_without_journal(script, node_count=3)


def test_a_rebuilt_replica_still_knows_what_was_committed(tmp_path):
    async def script(cluster):
        await two_histories(cluster)
        rebuild(cluster[3]._disk, cluster[3]._store, wall_ms=1000)
        await start_and_catch_up(cluster, 3)
        assert (served(cluster), set_aside(cluster[3], tmp_path)) == (EARLY + NEW, LATE)

    run_without_journal(script, node_count=3)


@pytest.mark.slow
@pytest.mark.parametrize("checkpointed", [0, 3])
def test_batches_behind_a_torn_tail_are_set_aside_if_an_older_disk_leads(checkpointed, tmp_path):
    async def script(cluster):
        older_disk = await older_disk_of_node_2(cluster)
        await write(cluster, LATE[:checkpointed])
        await asyncio.sleep(5)
        await write(cluster, LATE[checkpointed:])
        torn = place_of(cluster[3], len(EARLY) + 4)
        await kill(cluster, 2, 3)
        cluster[3]._disk.corrupt(*torn)
        await start_with_older_disk(cluster, older_disk)
        assert (state_of(cluster).isr, served(cluster)) == ((2, 3), EARLY + LATE[:4])
        assert set_aside(cluster[3], tmp_path) == LATE[5:]

    run_without_journal(script, node_count=3)


@pytest.mark.slow
@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("lost", [(0,), (0, 2)], ids=["one", "two"])
def test_hidden_batches_are_set_aside_if_the_leader_is_alone(lost, tmp_path):
    async def script(cluster):
        older_disk = await older_disk_of_node_2(cluster)
        await write(cluster, LATE)
        places = [place_of(cluster[3], len(EARLY) + index) for index in lost]
        await kill(cluster, 2, 3)
        for place in places:
            cluster[3]._disk.corrupt(*place)
        await cluster.configure(2, "t", ALONE)
        put_disk(cluster[2], older_disk)
        await cluster[2].start()
        await asyncio.sleep(12)
        assert (state_of(cluster).isr, state_of(cluster).elr) == ((2,), ())
        await start_and_catch_up(cluster, 3)
        valid = [value for index, value in enumerate(LATE) if index not in lost]
        assert (state_of(cluster).isr, set_aside(cluster[3], tmp_path)) == ((2, 3), valid)
        assert cluster[3].node.strays.diverged_count() == len(lost)

    run_without_journal(script, node_count=3)
