"""Tests of tiered storage uploads, remote deletions, and a cluster's claim on its bucket prefix."""

from dataclasses import replace

import pytest

from quorumlog.local.memory.objects import MemoryObjects, ObjectFaults
from quorumlog.metadata.records import PartitionChange, RemoteRecord
from quorumlog.metadata.requests import DeleteTopics, TopicReference, TrimRemote
from quorumlog.partitions.results import FollowerPosition, OutOfRange
from tests.metadata.given import alteration
from tests.node.features.tiering.stage import TIERED, TieringHarness, on_virtual_time
from tests.partitions.stage import state_of
from tests.partitions.transactions import end, write


@on_virtual_time
async def test_the_timer_uploads_an_idle_partition_up_to_an_open_transaction() -> None:
    stage = TieringHarness(remote_upload_interval_ms=10_000)
    partition = await stage.topic()
    stage.fill(partition, 1)
    write(partition, [b"open"], producer_id=1)
    stage.fill(partition, 30)
    await stage.settle(9)
    assert (partition.tier.end_offset, round(stage.tiering.lag_s)) == (-1, 8)
    await stage.settle(3)
    assert (partition.tier.end_offset, round(stage.tiering.lag_s)) == (1, 11)  # a disaster would lose the other records
    assert stage.tiering.lag_bytes > 30 * 200
    end(partition, producer_id=1, commit=True)
    stage.fill(partition, 0)
    await stage.settle(12)
    assert partition.tier.end_offset == 33


@pytest.mark.parametrize("faults", [ObjectFaults(failing=1), ObjectFaults(hanging=1), ObjectFaults(late_writes=1, late_s=3)])
@on_virtual_time
async def test_records_stay_on_the_disk_while_the_store_fails(faults: ObjectFaults) -> None:
    stage = TieringHarness()
    partition = await stage.topic()
    await stage.settle(3)
    stage.objects.faults = faults
    stage.fill(partition, 30)
    await stage.settle(20)
    assert (partition.log.start_offset, partition.high_watermark, stage.tiering.state) == (0, 30, "failing")
    assert stage.tiering.lag_bytes == partition.size
    data = await stage.read_all(partition)
    stage.objects.faults = ObjectFaults()
    await stage.settle(30)
    assert (partition.tier.end_offset, stage.tiering.state, stage.tiering.lag_bytes) == (30, "ok", 0)
    assert partition.size < 1024
    assert await stage.read_all(partition) == data
    assert stage.keys() == stage.listed(partition)


@on_virtual_time
async def test_a_store_that_keeps_less_than_it_acknowledges_is_noticed() -> None:
    class Forgetful(MemoryObjects):
        async def put(self, key, data, **how) -> None:
            await super().put(key, data[:-1] if "segments" in key else data, **how)

    stage = TieringHarness(Forgetful())
    partition = await stage.topic()
    stage.fill(partition, 30)
    await stage.settle()
    assert (partition.log.start_offset, partition.tier.recorded, stage.tiering.state) == (0, None, "failing")


@on_virtual_time
async def test_a_new_leader_loads_a_manifest_with_pages_and_expires_them() -> None:
    stage = TieringHarness(remote_page_objects=5)
    partition = await stage.topic()
    stage.fill(partition, 200)
    await stage.settle()
    data, pages = await stage.read_all(partition), len(stage.keys("pages/"))
    stage.commit([PartitionChange(partition.topic_id, 0, 1, leader_epoch=1)])
    assert partition.tier.manifest is None
    assert await stage.read_all(partition) == data
    stage.decide(alteration("orders", {"retention.bytes": str(len(data) // 2)}))
    await stage.settle()
    assert 90 < partition.log_start_offset <= 100
    assert 0 < len(stage.keys("pages/")) < pages
    assert stage.keys() == stage.listed(partition)
    assert data.endswith(await stage.read_all(partition))


@on_virtual_time
async def test_after_the_loss_of_a_manifest_and_an_object_uploads_resume_when_its_records_are_deleted() -> None:
    stage = TieringHarness()
    partition = await stage.topic()
    stage.fill(partition, 30)
    await stage.settle()
    del stage.objects.objects[stage.keys(f"{partition.topic_id.hex}/0/manifests/")[0]]
    del stage.objects.objects[stage.keys("segments/")[0]]
    stage.commit([PartitionChange(partition.topic_id, 0, 1, leader_epoch=1)])
    stage.fill(partition, 30)
    await stage.settle()
    assert (stage.tiering.state, partition.log_start_offset, partition.tier.end_offset) == ("failing", 0, 30)
    assert "the manifest of orders-0 and the object with offset 0 are missing" in stage.tiering.error
    stage.decide(TrimRemote(partition.topic_id, 0, 1, 8))
    await stage.settle(20)
    assert (stage.tiering.state, partition.log_start_offset, partition.tier.end_offset) == ("ok", 8, 60)
    assert stage.keys() == stage.listed(partition)


@on_virtual_time
async def test_records_expire_by_age_in_the_store_and_on_the_disk() -> None:
    stage = TieringHarness()
    partition = await stage.topic(configs=TIERED | {"retention.ms": "20000"})
    stage.fill(partition, 30)
    await stage.settle(15)
    assert (partition.log_start_offset, partition.tier.end_offset) == (0, 30)
    await stage.settle(15)
    assert (partition.log_start_offset, partition.size, stage.keys("segments/")) == (30, 0, [])


@on_virtual_time
async def test_a_pause_keeps_all_records_and_leaves_no_gap() -> None:
    stage = TieringHarness()
    partition = await stage.topic()
    stage.fill(partition, 30)
    await stage.settle()
    stage.decide(alteration("orders", {"remote.log.copy.disable": "true", "local.retention.bytes": "-2"}))
    stage.fill(partition, 30)
    await stage.settle()
    assert (partition.tier.end_offset, stage.tiering.lag_s) == (30, 0)
    data = await stage.read_all(partition)
    stage.decide(alteration("orders", {"remote.log.copy.disable": "false", "local.retention.bytes": "0"}))
    await stage.settle()
    assert (partition.log_start_offset, partition.tier.end_offset, await stage.read_all(partition)) == (0, 60, data)


@on_virtual_time
async def test_the_objects_of_deleted_and_switched_off_topics_are_deleted_and_no_others() -> None:
    stage = TieringHarness()
    deleted, switched, kept = [await stage.topic(name) for name in ("deleted", "switched", "kept")]
    for partition in (deleted, switched, kept):
        stage.fill(partition, 30)
    await stage.settle()
    stage.objects.objects["topics/notes.txt"] = stage.objects.objects["backups/x"] = b""
    stage.decide(DeleteTopics((TopicReference(None, deleted.topic_id),)))
    stage.decide(alteration("switched", {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}))
    again = await stage.topic("deleted")
    expected = sorted(["topics/notes.txt", "backups/x", *stage.keys("owners/"), *stage.keys(kept.topic_id.hex)])
    await stage.settle()
    assert [key for key in stage.keys("") if not key.startswith("metadata/")] == expected
    assert switched.log_start_offset == switched.log.start_offset > 0
    assert (again.log_end_offset, again.tier.recorded) == (0, None)


@pytest.mark.parametrize("removed", ["nothing", "owners/", "s/"])
@on_virtual_time
async def test_a_second_cluster_with_the_same_id_changes_nothing_in_the_prefix(removed: str) -> None:
    """A second cluster with the same id refuses a used bucket prefix, even if only the metadata is left there."""
    first = TieringHarness()
    first.fill(await first.topic(), 30)
    await first.settle()
    await first.tiering.close()
    for key in first.keys(removed):
        del first.objects.objects[key]
    before, second = dict(first.objects.objects), TieringHarness(first.objects, seed=1)
    partition = await second.topic()
    second.fill(partition, 30)
    await second.settle(20)
    assert (second.tiering.state, second.objects.objects, partition.log.start_offset) == ("refused", before, 0)
    assert "give each cluster a prefix of its own" in second.tiering.health.error


@on_virtual_time
async def test_a_node_with_another_store_than_its_cluster_uploads_nothing() -> None:
    first = TieringHarness()
    await first.settle(3)
    other = TieringHarness(image=first.cluster.image)
    other.fill(await other.topic(), 30)
    await other.settle()
    assert (other.tiering.state, other.keys("")) == ("refused", [])
    assert "check remote_storage_url" in other.tiering.health.error


@pytest.mark.parametrize("own_records", [0, 10, 50])
@on_virtual_time
async def test_an_unclean_leader_continues_at_the_end_of_the_remote_log(own_records: int) -> None:
    """An unclean leader resumes at the remote log's end, whether its local log is empty, shorter or longer."""
    first = TieringHarness()
    lost = await first.topic()
    image = first.cluster.image
    first.commit([PartitionChange(lost.topic_id, 0, 1, leader_epoch=1)])
    first.fill(lost, 30)
    await first.settle()
    data = await first.read_all(lost)
    await first.tiering.close()
    second = TieringHarness(first.objects, image=replace(image, bucket=first.cluster.image.bucket))
    partition = await second.partition()
    second.fill(partition, own_records)
    first.commit([PartitionChange(lost.topic_id, 0, 2, leader_epoch=2)])
    second.cluster.publish(replace(first.cluster.image, index=1_000), None)
    assert (partition.log_start_offset, partition.log.start_offset, partition.high_watermark) == (0, 30, 30)
    second.fill(partition, 30)
    await second.settle()
    assert partition.tier.end_offset == 60
    assert (await second.read_all(partition)).startswith(data)


@pytest.mark.parametrize(
    ("configs", "start"),
    [
        ({"local.retention.bytes": "100000"}, 30),
        ({"local.retention.bytes": "-2"}, 0),
        ({"quorumlog.dedup.window.ms": "99999"}, 0),
    ],
)
@on_virtual_time
async def test_a_new_replica_skips_what_is_in_the_store_if_local_retention_is_limited(configs: dict, start: int) -> None:
    stage = TieringHarness()
    partition = await stage.topic(configs=TIERED | configs)
    stage.fill(partition, 30)
    await stage.settle()
    partition.apply_state(
        state_of(leader=1, leader_epoch=0, partition_epoch=9, replicas=(1, 2), topic_id=partition.topic_id), 0.0
    )
    assert partition.leader.on_position(2, FollowerPosition(0, 0, 0, -1), 0.0) == (OutOfRange(start) if start else None)


@on_virtual_time
async def test_a_cluster_with_older_metadata_than_the_store_deletes_nothing_until_an_operator_agrees() -> None:
    first = TieringHarness()
    await first.settle(4)
    older = first.cluster.image
    first.fill(await first.topic(), 200)
    await first.settle()
    await first.tiering.close()
    before, copy = dict(first.objects.objects), TieringHarness(first.objects, image=older, seed=1)
    await copy.settle(3)
    await copy.tiering.close()
    later = TieringHarness(first.objects, image=replace(copy.cluster.image, index=10_000), seed=2)
    await later.settle(20)
    assert (later.tiering.state, later.objects.objects) == ("refused", before)
    assert "has newer metadata than this cluster" in later.tiering.health.error
    for key in later.keys("metadata/"):
        del later.objects.objects[key]
    await later.settle(20)
    assert (later.tiering.state, later.keys()) == ("ok", [])


@on_virtual_time
async def test_a_leader_finds_the_manifest_whose_record_the_metadata_has_lost() -> None:
    stage = TieringHarness()
    partition = await stage.topic()
    stage.fill(partition, 30)
    await stage.settle()
    older = partition.tier.recorded
    stage.fill(partition, 30)
    await stage.settle()
    data = await stage.read_all(partition)
    stage.commit([RemoteRecord(partition.topic_id, 0, older), PartitionChange(partition.topic_id, 0, 1, leader_epoch=1)])
    await stage.settle()
    assert (stage.tiering.state, partition.log_start_offset, await stage.read_all(partition)) == ("ok", 0, data)


@on_virtual_time
async def test_failed_uploads_do_not_count_towards_the_limit_of_size() -> None:
    stage = TieringHarness()
    partition = await stage.topic()
    stage.fill(partition, 30)
    await stage.settle()
    stage.objects.faults = ObjectFaults(failing=1)
    stage.fill(partition, 30)
    await stage.settle()
    assert stage.tiering.state == "failing"
    stage.objects.faults = ObjectFaults()
    await stage.settle()
    data = await stage.read_all(partition)
    stage.decide(alteration("orders", {"retention.bytes": str(len(data))}))
    await stage.settle()
    assert (stage.tiering.state, partition.log_start_offset, await stage.read_all(partition)) == ("ok", 0, data)


@on_virtual_time
async def test_the_limit_of_size_frees_the_disk_of_a_new_leader_without_its_store() -> None:
    stage = TieringHarness()
    partition = await stage.topic(configs=TIERED | {"retention.bytes": "10000"})
    stage.fill(partition, 30)
    await stage.settle()
    stage.objects.faults = ObjectFaults(failing=1)
    stage.commit([PartitionChange(partition.topic_id, 0, 1, leader_epoch=1)])
    stage.fill(partition, 100)
    await stage.settle()
    assert 10_000 <= partition.size < 11_100
    assert stage.tiering.state == "failing"
