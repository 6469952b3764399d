"""Tests that a new coordinator replays a snapshot instead of the history, and only one that belongs to its log."""

import asyncio
from dataclasses import replace
from unittest.mock import Mock, patch

import pytest

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.snapshot import Snapshot, decode_snapshot, encode_snapshot
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC
from quorumlog.node.coordination.snapshots import CHECK_S
from quorumlog.wire.codes import ApiKey
from tests.node.cluster import CLIENT, on_nodes
from tests.support.races import change_during

PATH = f"snapshots/{OFFSETS_TOPIC}-0"
SETTINGS = {"coordinator_snapshot_bytes": "500"}


async def commit(machine, group, offset):
    topics = [{"name": "t", "partitions": [{"partition_index": 0, "committed_offset": offset, "committed_metadata": ""}]}]
    body = {"group_id": group, "generation_id_or_member_epoch": -1, "member_id": "", "topics": topics}
    response = await machine.ask_as(CLIENT, ApiKey.OFFSET_COMMIT, 8, body)
    assert response["topics"][0]["partitions"][0]["error_code"] == 0


async def committed(machine, group):
    response = await machine.ask_as(CLIENT, ApiKey.OFFSET_FETCH, 7, {"group_id": group, "topics": None})
    assert response["error_code"] == 0
    return [partition["committed_offset"] for topic in response["topics"] for partition in topic["partitions"]]


async def age(cluster, commits):
    """Let two groups commit on node 1, with a replica on each node, and wait for the snapshots."""
    await cluster.create("t", [1])
    await cluster[1].ask_as(CLIENT, ApiKey.FIND_COORDINATOR, 2, {"key": "kept", "key_type": 0})
    await lead_from_1(cluster)
    await commit(cluster[1], "deleted", 7)
    for offset in range(commits + 1):
        await commit(cluster[1], "kept", offset)
    await asyncio.sleep(3 * CHECK_S)


async def lead_from_1(cluster):
    moves = [{"name": OFFSETS_TOPIC, "partitions": [{"partition_index": 0, "replicas": [1, 2]}]}]
    await cluster[1].ask(ApiKey.ALTER_PARTITION_REASSIGNMENTS, 0, {"topics": moves, "timeout_ms": 1_000})
    await asyncio.sleep(2)
    await cluster.elect(OFFSETS_TOPIC, [1, 2])


def counted_replays():
    return patch.object(GroupShard, "replay", autospec=True, side_effect=GroupShard.replay)


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("commits", [30, 300])
def test_a_follower_that_takes_over_replays_only_the_live_records(commits):
    @on_nodes(2, **SETTINGS)
    async def scenario(cluster):
        await age(cluster, commits)
        await cluster[1].ask_as(CLIENT, ApiKey.DELETE_GROUPS, 2, {"groups_names": ["deleted"]})
        with counted_replays() as replay:
            await cluster.elect(OFFSETS_TOPIC, [2, 1])
            assert (await committed(cluster[2], "kept"), await committed(cluster[2], "deleted")) == ([commits], [])
        assert replay.call_count <= 10

    scenario()


def damage_bytes(machine, snapshot):
    machine.node.host.disk.write_atomic(PATH, encode_snapshot(snapshot)[:-1] + b"?")


def change_origin(**changes):
    return lambda machine, snapshot: machine.node.host.disk.write_atomic(
        PATH, encode_snapshot(Snapshot(snapshot.origin._replace(**changes), []))
    )


def purge_behind(machine, snapshot):
    change_origin(end_offset=5)(machine, snapshot)
    log = machine.partition(OFFSETS_TOPIC).log
    log.save_compaction(replace(log.compaction, purged_to=6))


UNFIT = {
    "damaged": damage_bytes,
    "another-epoch": change_origin(last_epoch=99),
    "beyond-the-end": change_origin(last_offset=10_000),
    "another-partition": change_origin(partition=1),
    "another-start": change_origin(start_offset=1),
    "purged": purge_behind,
}


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("how", UNFIT)
def test_an_unfit_snapshot_is_ignored(how):
    @on_nodes(2, **SETTINGS)
    async def scenario(cluster):
        await age(cluster, 30)
        UNFIT[how](cluster[2], decode_snapshot(cluster[2].node.host.disk.read_file(PATH)))
        await cluster.elect(OFFSETS_TOPIC, [2, 1])
        assert (await committed(cluster[2], "kept"), await committed(cluster[2], "deleted")) == ([30], [7])

    scenario()


def test_a_snapshot_goes_with_its_replica():
    @on_nodes(2, **SETTINGS)
    async def scenario(cluster):
        await age(cluster, 30)
        assert cluster[2].node.host.disk.exists(PATH)
        await cluster.elect(OFFSETS_TOPIC, [1])
        await asyncio.sleep(1)
        assert not cluster[2].node.host.disk.exists(PATH)

    scenario()


def test_a_shard_that_is_dropped_meanwhile_gets_no_part_of_the_snapshot():
    @on_nodes(2, **SETTINGS)
    async def scenario(cluster):
        await age(cluster, 30)
        node = cluster[1].node
        led = node.services.groups.make_led(cluster[1].partition(OFFSETS_TOPIC))
        with change_during(node.shard_snapshots, "read", led.close), counted_replays() as replay:
            await led.load()
        assert not replay.called

    scenario()


def test_a_snapshot_that_is_written_after_its_replica_has_gone_is_deleted():
    @on_nodes(2, **SETTINGS)
    async def scenario(cluster):
        await age(cluster, 30)
        node = cluster[2].node
        run = node.shard_snapshots._writer.run
        late_writes = []

        async def write_after_the_removal(work):
            if getattr(work, "func", None) == node.shard_snapshots._write_file:
                await cluster.elect(OFFSETS_TOPIC, [1])
                await asyncio.sleep(1)
                late_writes.append(work)
            return await run(work)

        with patch.object(node.shard_snapshots, "_writer", Mock(run=write_after_the_removal)):
            for offset in range(30):
                await commit(cluster[1], "kept", offset)
            await asyncio.sleep(3 * CHECK_S + 10)
        assert late_writes
        assert not node.host.disk.exists(PATH)

    scenario()
