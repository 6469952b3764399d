"""Tests that a queue deletes its old jobs only when they are finished, and that its leader deletes nothing in doubt."""

import asyncio

from quorumlog.metadata.features.shares import FINISHED_RETENTION
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.records.record import Record
from tests.node.cluster import GROUP, TOPIC, on_nodes, skip

from .replicated_queue import SETTINGS
from .stage import ACCEPT, QueueHarness

DAY_MS = 86_400_000
TIERED = {"remote_storage_url": "s3://bucket", "remote_upload_interval_ms": "1000", "remote_check_interval_ms": "1000"}


async def queue_of(cluster, replicas, *, finished, topic=None):
    """Create the queue `jobs` with five jobs, of which the first ones are finished, and return the harness of its leader."""
    topic_id = await cluster.create("jobs", replicas, settings={FINISHED_RETENTION: str(14 * DAY_MS), **(topic or {})})
    await cluster.configure(GROUP, "jobs", SETTINGS)
    queue = QueueHarness(cluster[replicas[0]], group="jobs")
    queue.topic_id = topic_id
    await queue.ask(ApiKey.FIND_COORDINATOR, 4, {"key_type": 0, "coordinator_keys": ["jobs"]})
    await asyncio.sleep(1)
    await reset(cluster, 0)
    await queue.produce(5)
    await finish(queue, finished)
    return queue


async def reset(cluster, offset):
    assert await QueueHarness(coordinator_of(cluster), group="jobs").reset(offset) == 0


def coordinator_of(cluster):
    return cluster[cluster[1].node.services.image.leader_of("__consumer_offsets", 0)]


async def finish(queue, count):
    worker = await queue.member(joins=False)
    for _ in range(count):
        ((first, last, _),) = await worker.fetch()
        assert await worker.acknowledge((first, last, ACCEPT)) == 0
    worker.disconnect()


def starts(cluster):
    return [machine.partition("jobs").log_start_offset for machine in cluster.values()]


async def days_pass(cluster, days):
    await skip(cluster, days * DAY_MS)
    await asyncio.sleep(60)


@on_nodes(3)
async def test_a_job_goes_from_all_replicas_when_it_is_old_and_finished(cluster):
    queue = await queue_of(cluster, [1, 2, 3], finished=2)
    await days_pass(cluster, 13)
    assert starts(cluster) == [0, 0, 0]
    await days_pass(cluster, 400)
    assert starts(cluster) == [2, 2, 2]

    await queue.produce(1)
    await finish(queue, 4)
    await days_pass(cluster, 1)
    assert starts(cluster) == [5, 5, 5]
    await days_pass(cluster, 14)
    assert starts(cluster) == [6, 6, 6]
    assert [machine.partition("jobs").size for machine in cluster.values()] == [0, 0, 0]


@on_nodes(1)
async def test_a_group_cannot_keep_jobs_beyond_a_chosen_retention(cluster):
    await queue_of(cluster, [1], finished=2, topic={"retention.ms": str(20 * DAY_MS)})
    await days_pass(cluster, 21)
    assert starts(cluster) == [5]


@on_nodes(1)
async def test_a_group_deletes_nothing_from_a_topic_without_the_setting(cluster):
    await queue_of(cluster, [1], finished=5, topic={FINISHED_RETENTION: "-1"})
    await days_pass(cluster, 400)
    assert starts(cluster) == [0]


@on_nodes(1)
async def test_jobs_stay_if_the_group_would_begin_at_the_end(cluster):
    await queue_of(cluster, [1], finished=0)
    await cluster.configure(GROUP, "jobs", {"share.auto.offset.reset": "latest"})
    await reset(cluster, -1)
    await days_pass(cluster, 30)
    assert starts(cluster) == [0]


@on_nodes(1)
async def test_a_reset_that_the_leader_has_not_noticed_keeps_the_jobs(cluster):
    queue = await queue_of(cluster, [1], finished=5)
    await reset(cluster, 0)
    assert queue.node.services.shares.find("jobs", (queue.topic_id, 0)).deliveries.start_offset == 5
    await cluster.configure(TOPIC, "jobs", {FINISHED_RETENTION: "0"})
    queue.node.services.shares.finished_jobs.check_soon()
    await asyncio.sleep(60)
    assert starts(cluster) == [0]


@on_nodes(3, offsets_topic_replication_factor="1")
async def test_nothing_is_deleted_while_the_coordinator_is_down(cluster):
    await queue_of(cluster, [1], finished=5)
    await cluster.elect("__consumer_offsets", [2])
    await asyncio.sleep(5)
    await cluster[2].stop()
    await days_pass(cluster, 30)
    assert cluster[1].partition("jobs").log_start_offset == 0
    await cluster[2].start()
    await asyncio.sleep(60)
    assert cluster[1].partition("jobs").log_start_offset == 5


@on_nodes(2)
async def test_a_new_leader_keeps_the_unfinished_jobs(cluster):
    await queue_of(cluster, [1, 2], finished=3)
    await cluster.elect("jobs", [2, 1])
    await days_pass(cluster, 30)
    assert starts(cluster) == [3, 3]


@on_nodes(1)
async def test_a_delayed_job_outlasts_the_finished_ones_around_it(cluster):
    queue = await queue_of(cluster, [1], finished=5, topic={"quorumlog.delay.enable": "true"})
    headers = (("deliver-after-ms", b"%d" % (100 * DAY_MS)),)
    await queue.produce([Record(0, cluster[1].clock.wall_ms(), None, b"later", headers)])
    await days_pass(cluster, 50)
    assert starts(cluster) == [5]
    await days_pass(cluster, 51)
    assert cluster[1].values("jobs") == [b"later"]


@on_nodes(1, **TIERED)
async def test_a_tiered_queue_frees_its_disk_and_keeps_unfinished_jobs_in_the_store(cluster):
    queue = await queue_of(cluster, [1], finished=2, topic={"remote.storage.enable": "true"})
    await asyncio.sleep(10)
    await days_pass(cluster, 8)
    partition = cluster[1].partition("jobs")
    assert (partition.log_start_offset, partition.local_start_offset) == (0, 5)
    await days_pass(cluster, 30)
    assert partition.log_start_offset == 2
    worker = await queue.member(joins=False)
    assert await worker.fetch(max_wait_ms=5_000) == [(2, 2, 1)]
