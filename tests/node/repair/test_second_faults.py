"""Tests of a corrupt range combined with a second fault.

The faults include a crash, a diverged log, a lost transaction marker, a bad sector, and a coordinator that is loading.
"""

import asyncio
import errno
from unittest.mock import patch

import pytest

from quorumlog.host.ports import StorageError, WriteBatch
from quorumlog.node.coordination.coordinator import partition_among
from quorumlog.node.repair import range_server
from quorumlog.node.replication.live.flusher import CHECKPOINT_INTERVAL_S, STORE_SYNC_INTERVAL_S
from quorumlog.partitions.keys import Checkpoint, put_checkpoint
from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.partitions.results import Batches, CacheMiss, Damage
from quorumlog.wire.batches import TRANSACTIONAL, read_header, stamped_prefix
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.giving_up import give_up_offset
from quorumlog.wire.records.markers import Marker, read_marker
from quorumlog.wire.records.record import Record
from tests.fakes.disk import SimFile
from tests.node.cluster import CLIENT, on_nodes
from tests.node.features.shares.stage import records_in
from tests.node.repair.damaged_logs import (
    VALUES,
    consume,
    corrupt_batch_at,
    corrupt_offsets,
    delete_records,
    place_of,
    problem,
    restart_and_scan,
    scenario,
    stored,
    verify,
    write,
)
from tests.node.replication import stale_disks
from tests.partitions.stage import batch_of, changed

pytestmark = pytest.mark.slow


def test_a_torn_tail_does_not_cost_the_batches_behind_an_earlier_corrupt_range():
    async def script(cluster):
        machine = cluster[2]
        machine.partition("t").log.allow_gaps()
        path = machine.partition("t").log.active.path
        await asyncio.sleep(30)  # for a snapshot, so that recovery reads only the end
        corrupt_batch_at(machine, 2)
        await stale_disks.kill(cluster, 2)
        machine._disk._files[path].live.extend(b"\x55" * 300)
        await machine.start()
        assert await consume(cluster, 3) == VALUES[3:]

    scenario(2, segment_bytes="1048576", index_interval_bytes="0")(script, [2], {"cleanup.policy": "compact"})


@on_nodes(3, **stale_disks.SETTINGS, journal_bytes="0")
async def test_a_damaged_replica_is_not_truncated_under_a_leader_with_another_history(cluster):
    await stale_disks.outage(cluster)
    await cluster.configure(2, "t", {"min.insync.replicas": "1"})
    await stale_disks.write(cluster, [b"new"] * 8)
    disk = cluster[3]._disk
    for path in disk.files("logs"):
        if (position := disk.read_file(path).find(b"late-0")) >= 0:
            del disk._files[path].live[position:]
    await cluster[3].start()
    await asyncio.sleep(15)
    assert any(b"late-5" in disk.read_file(path) for path in disk.files("logs"))
    assert not await delete_records(cluster[3], give_up_offset(corrupt_offsets(cluster[3])[0][0]))
    await asyncio.sleep(15)
    assert any(b"late-5" in disk.read_file(path) for path in disk.files("stray"))


def test_a_removed_file_is_restored_from_the_process_that_has_it_open():
    async def script(cluster):
        assert await consume(cluster, seconds=1) == VALUES
        cluster[2]._disk.delete(cluster[2].partition("t").log.segments[1].path)
        await verify(cluster)
        await cluster[2].stop()
        await cluster[2].start()
        assert stored(cluster[2]) == VALUES

    scenario(2)(script, [2])


async def crash_before_a_checkpoint(cluster, rotten, byte=100):
    """Kill the nodes in `rotten`, corrupt one offset on each, and restart them with a checkpoint at offset 0."""
    places = {node_id: place_of(cluster[node_id], offset, byte) for node_id, offset in rotten.items()}
    keys = cluster[2].partition("t").log.keys
    await stale_disks.kill(cluster, *rotten)
    for node_id, place in places.items():
        cluster[node_id]._disk.corrupt(*place)
        batch = WriteBatch()
        put_checkpoint(batch, keys, Checkpoint(0, 0, 0))
        cluster[node_id]._store.write(batch)
    await asyncio.gather(*(cluster[node_id].start() for node_id in rotten))


def test_torn_tails_that_hide_batches_are_filled_before_the_election():
    async def script(cluster):
        await crash_before_a_checkpoint(cluster, {2: 5, 3: 14})
        assert await consume(cluster) == VALUES
        assert [cluster[node_id]._disk.files("stray") for node_id in (2, 3)] == [[], []]

    scenario(3)(script, [2, 3])


def test_the_last_batch_is_not_lost_with_the_longest_torn_tail():
    async def script(cluster):
        await crash_before_a_checkpoint(cluster, {2: 23, 3: 5})
        assert await consume(cluster) == VALUES

    scenario(3)(script, [2, 3])


def test_replicas_whose_stores_were_rebuilt_repair_zeroed_batches():
    async def script(cluster):
        for node_id, offset in ((2, 5), (3, 21)):
            machine = cluster[node_id]
            path, position = place_of(machine, offset, 0)
            await machine.stop()
            machine._disk.open_in_place(path).write_at(position, bytes(100))
            rebuild(machine._disk, machine._store, wall_ms=0)
        await asyncio.gather(cluster[2].start(), cluster[3].start())
        assert await consume(cluster) == VALUES

    scenario(3)(script, [2, 3])


def test_a_damaged_object_does_not_hold_up_the_repair():
    async def script(cluster):
        await asyncio.sleep(10)
        corrupt_batch_at(cluster[1], 9)
        never_arrives = Batches([], 0, 9, CacheMiss.arriving("object", lambda: asyncio.sleep(0.1))), ()
        with patch.object(range_server, "read_remote", return_value=never_arrives):
            await consume(cluster)
        assert problem(cluster[1]) == "the bucket cannot be read, or its object is damaged"

    play = scenario(1, remote_storage_url="s3://bucket/logs", remote_upload_interval_ms="1000")
    play(script, [1], {"remote.storage.enable": "true", "local.retention.ms": "-1"})


def test_the_batches_after_an_unrepairable_torn_tail_are_set_aside():
    async def script(cluster):
        await crash_before_a_checkpoint(cluster, {2: 5})
        assert await consume(cluster) == VALUES[:5]
        disk = cluster[2]._disk
        saved = b"".join(disk.read_file(path) for path in disk.files("stray") if path.endswith(".log"))
        assert [record.value for record in records_in(saved)] == VALUES[6:]
        assert cluster[2].node.strays.diverged_count() == 1

    scenario(2)(script, [2])


def test_the_last_checkpoint_of_an_idle_node_is_synced():
    """If a power failure took it, damage of these batches would pass for a torn tail, and the later ones would be set aside."""

    async def script(cluster):
        for value in (b"first", b"second", b"third"):
            await write(cluster, [value])
            await asyncio.sleep(2 * CHECKPOINT_INTERVAL_S)
        await asyncio.sleep(STORE_SYNC_INTERVAL_S)
        assert cluster[2]._store.unsynced_count() == 0

    scenario(2)(script, [2])


def test_a_batch_with_a_future_leader_epoch_is_treated_as_damage():
    async def script(cluster):
        place = place_of(cluster[2], 23, 13)
        await stale_disks.kill(cluster, 2)
        cluster[2]._disk.corrupt(*place)
        batch = WriteBatch()
        put_checkpoint(batch, cluster[1].partition("t").log.keys, Checkpoint(1, 1, 0))
        cluster[2]._store.write(batch)
        await cluster[2].start()
        await asyncio.sleep(5)
        assert "has not begun" in cluster[2].partition("t").recovery.damage
        assert stored(cluster[2]) == VALUES

    scenario(2)(script, [1, 2])


def test_bytes_that_are_valid_again_are_not_given_up():
    async def script(cluster):
        path, position = place_of(cluster[2], 9)
        content = cluster[2]._disk._files[path].live
        content[position] ^= 1
        await consume(cluster)
        content[position] ^= 1
        assert not await delete_records(cluster[2], give_up_offset(9))
        assert await consume(cluster) == VALUES

    scenario(2)(script, [2])


def test_a_range_is_still_reported_after_a_truncation_behind_it():
    async def script(cluster):
        for machine in cluster.values():
            corrupt_batch_at(machine, 2)
        await consume(cluster)
        follower = cluster[2].partition("t")
        follower.status.note_damage(Damage(22, "it overlaps"))
        cluster[2].node.replicas.effects.perform(follower)
        await asyncio.sleep(20)
        assert follower.log.truncations == 1
        assert (corrupt_offsets(cluster[2]), problem(cluster[2])) == ([(2, 3)], "node 1 lacks them")

    scenario(2)(script, [1, 2])


def test_a_read_beyond_damage_found_by_recovery_gets_a_storage_error():
    async def script(cluster):
        await restart_and_scan(cluster, {2: 3})
        await asyncio.sleep(5)
        with pytest.raises(ClusterError) as refused:
            cluster[2].partition("t").reader.read(20, max_bytes=1)
        assert refused.value.code is ErrorCode.kafka_storage_error

    scenario(2)(script, [2])


def test_the_batches_before_a_bad_sector_can_be_read():
    async def script(cluster):
        await write(cluster, 2 * VALUES)
        content = cluster[2]._disk._files[cluster[2].partition("t").log.active.path]
        read = SimFile.read

        def read_bad_sector(file, position, size):
            if file._content is content and position < 8192 and position + size > 4096:
                raise StorageError(errno.errorcode[errno.EIO])
            return read(file, position, size)

        with patch.object(SimFile, "read", read_bad_sector):
            before = await consume(cluster)
            ((start, end),) = corrupt_offsets(cluster[2])
            assert 0 < len(before) == start
            assert before + await consume(cluster, end) == (3 * VALUES)[:start] + (3 * VALUES)[end:]

    scenario(2, segment_bytes="1048576")(script, [2])


def append_transaction(machine, sequence, *, is_commit):
    partition = machine.partition("t")
    batch = changed(
        batch_of([b"in a transaction"], producer_id=7, producer_epoch=0, base_sequence=sequence), attributes=TRANSACTIONAL
    )
    prefix = stamped_prefix(read_header(batch), base_offset=partition.log_end_offset, leader_epoch=partition.leader_epoch)
    batch = prefix + batch[len(prefix) :]
    partition.log.append([batch], read_header(batch), 1000)
    partition.replica.on_appended(partition.log_end_offset, 0.0)
    marker = Marker(is_commit=is_commit, coordinator_epoch=0)
    partition.appender.append_marker(marker, producer_id=7, producer_epoch=0, is_strict=False, now=0.0, wall_ms=1000)
    machine.node.replicas.effects.perform(partition)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("byte", [69, 72], ids=["its type", "its value"])
@pytest.mark.parametrize("is_commit", [True, False])
@pytest.mark.parametrize("is_found_by_recovery", [False, True])
def test_a_marker_that_is_given_up_is_written_again(is_commit, is_found_by_recovery, byte):
    async def script(cluster):
        machine, marker_offset = cluster[2], len(VALUES) + 1
        append_transaction(machine, 0, is_commit=is_commit)
        append_transaction(machine, 1, is_commit=not is_commit)
        await asyncio.sleep(2)
        if is_found_by_recovery:
            await restart_and_scan(cluster, {2: marker_offset}, byte=byte)
        else:
            corrupt_batch_at(machine, marker_offset, byte)
        await consume(cluster)
        assert not await delete_records(machine, give_up_offset(marker_offset))
        await asyncio.sleep(2)
        segment, batch = next(machine.partition("t").log.walk_from(marker_offset))
        marker = read_marker(segment.read(batch.position, batch.header.size), batch.header)
        assert (batch.header.producer_id, marker.is_commit) == (7, is_commit)

    scenario(2)(script, [2])


def test_a_batch_in_a_value_does_not_replace_the_batch_that_contains_it():
    async def script(cluster):
        inner = bytes(batch_of([b"inner"]))
        prefix = stamped_prefix(read_header(inner), base_offset=len(VALUES), leader_epoch=0)
        value = prefix + inner[len(prefix) :]
        assert not await cluster[1].produce("t", [Record(timestamp=1, value=value)])
        await write(cluster, [b"last"])
        corrupt_batch_at(cluster[1], len(VALUES), 16)
        assert await consume(cluster) == [*VALUES, value, b"last"] == stored(cluster[1])

    scenario(2)(script, [1, 2])


@on_nodes(1, offsets_topic_num_partitions="3")
async def test_a_shard_with_a_corrupt_batch_holds_up_no_other_and_loads_when_it_is_given_up(cluster):
    machine = cluster[1]
    await cluster.create("t", [1])
    await machine.ask_as(CLIENT, ApiKey.FIND_COORDINATOR, 1, {"key": "a", "key_type": 0})
    await asyncio.sleep(2)
    groups = dict(sorted({partition_among(group, 3): group for group in "abcdefgh"}.items()))

    async def commit_all():
        topics = [{"name": "t", "partitions": [{"partition_index": 0, "committed_offset": 0}]}]
        body = {"generation_id_or_member_epoch": -1, "member_id": "", "topics": topics}
        answers = [await machine.ask_as(CLIENT, ApiKey.OFFSET_COMMIT, 7, body | {"group_id": name}) for name in groups.values()]
        return [answer["topics"][0]["partitions"][0]["error_code"] for answer in answers]

    for _ in range(3):
        await commit_all()
    segment, batch = next(machine.partition("__consumer_offsets").log.walk_from(1))
    await machine.stop()
    machine._disk.corrupt(segment.path, batch.end - 3)
    await machine.start()
    await asyncio.sleep(10)
    assert await commit_all() == [ErrorCode.coordinator_load_in_progress, ErrorCode.none, ErrorCode.none]
    machine.node.range_repairs.give_up(machine.partition("__consumer_offsets"), 1)
    await asyncio.sleep(10)
    assert await commit_all() == 3 * [ErrorCode.none]
