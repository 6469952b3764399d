"""Tests that a cluster restored from its bucket has each transaction completely or not at all, or reports it."""

import asyncio
import random
import re
from dataclasses import replace
from unittest.mock import patch

import pytest

from quorumlog.node.features.tiering.feature import TieredStorage
from quorumlog.node.offline.bucket_restore import restoration
from quorumlog.wire.lineage import inherited
from tests.fakes.virtual_time import run
from tests.node.cluster import TOPIC, cluster_of, on_nodes
from tests.node.features.delayed_records import DELAYS, delete_records, later
from tests.node.offline.bucket_restore.disaster import (
    BUCKET,
    COMPACTED,
    TIERED,
    TransactionalWriter,
    block,
    committed,
    offset_of,
    previewed,
    restored,
    without_watermarks,
)
from tests.node.offline.bucket_restore.output_topics import OUTPUTS, begin, commit, outputs
from tests.partitions.delays.stage import record
from tests.sorting import slow_except


def delay_markers(machine, rng):
    sender = machine.node.services.transactions._markers
    send = sender.send

    async def late(*arguments):
        await asyncio.sleep(rng.random() / 3)
        return await send(*arguments)

    sender.send = late


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("seed", slow_except([0], range(8)))
def test_a_disaster_at_any_time_leaves_each_group_at_its_last_output(seed):
    rng, written, buckets, jobs = random.Random(seed), [], [], ("x", "y", "z")

    async def work(cluster, job):
        writer = await TransactionalWriter(cluster, job).begin()
        for offset in range(1, 25):
            value, topics = f"{job}{offset}".encode(), rng.sample(sorted(OUTPUTS), rng.randint(1, 3))
            for topic in topics:
                await writer.send(topic, replace(record(value), key=value))
                await asyncio.sleep(rng.random() / 10)
            await writer.send_offset("in", offset)
            await writer.end(is_commit := rng.random() < 0.8)
            written.extend((job, offset, topic, value) for topic in topics if is_commit)

    async def main():
        async with cluster_of(3, **BUCKET, remote_object_bytes="700") as cluster:
            await cluster.create("in", [1], settings=TIERED)
            await cluster[1].produce("in", [record(b"")] * 25)
            await begin(cluster)
            for machine in cluster.values():
                delay_markers(machine, rng)
            working = asyncio.gather(*(work(cluster, job) for job in jobs))
            while not working.done():
                await asyncio.sleep(1 + rng.random())
                buckets.append(dict(cluster.objects.objects))
            await working
        losses = []
        for bucket in (*buckets[1:], cluster.objects.objects):
            async with restored(bucket) as new:
                offsets = {job: await offset_of(new, job, "in") for job in jobs}
                found = sorted([(topic, value) for topic in OUTPUTS for value in await committed(new, topic)])
                assert found == sorted((topic, value) for job, offset, topic, value in written if offset <= offsets[job])
                losses.append(new.report.left_out)
        assert (any(losses), losses[-1], len(found)) == (True, [], len(written)), "a clean stop loses nothing"

    run(main())


@on_nodes(2, **BUCKET)
async def test_a_stuck_partition_is_named_and_holds_back_only_its_partners(cluster):
    ids, writer = await begin(cluster)
    await commit(writer, b"1", "ab")
    block(cluster.objects, ids["b"])
    await commit(writer, b"2", "ab")
    await commit(writer, b"3", "c")
    async with restored(cluster.objects.objects) as new:
        assert await outputs(new) == [[b"1"], [b"1"], [b"3"]]
        assert "uploads of b-0 were behind" in new.report.left_out[0] and "offsets 3 to 3 of a-0" in new.report.left_out[1]
        old = cluster[1].partition("a")
        forks = new.node.cluster.image.lineages["a"]
        assert inherited(forks, 0, old.topic_id, old.leader_epoch).end == 3
        assert inherited(forks, 0, old.topic_id, new.partition("a").leader_epoch) is None
    async with restored(cluster.objects.objects, keep_partial_transactions=True) as new:
        assert (await outputs(new), new.report.is_complete) == ([[b"1", b"2"], [b"1"], [b"3"]], False)
    async with restored(new.objects) as again:
        assert (await committed(again, "a"), again.report.is_complete) == ([b"1", b"2"], True)


@on_nodes(2, **BUCKET)
async def test_deleted_markers_and_uploads_that_are_switched_off_hold_nothing_back(cluster):
    _, writer = await begin(cluster)
    await commit(writer, b"1", "ab", wait_s=0)
    assert await delete_records(cluster[2], "b") == 0
    await asyncio.sleep(10)
    puts = cluster.objects.requests["put"]
    async with restored(cluster.objects.objects) as new:
        assert (await outputs(new), new.report.left_out) == ([[b"1"], [], []], [])
    await asyncio.sleep(10)
    assert cluster.objects.requests["put"] == puts, "an idle cluster writes nothing"
    await cluster.configure(TOPIC, "b", {"remote.log.copy.disable": "true", "local.retention.bytes": "-2"})
    await commit(writer, b"2", "ab")
    async with restored(cluster.objects.objects) as new:
        assert (await outputs(new), new.report.is_complete) == ([[b"1", b"2"], [], []], False)


@on_nodes(1, **BUCKET)
async def test_a_transaction_that_compaction_has_made_final_is_named(cluster):
    ids, writer = await begin(cluster)
    await commit(writer, b"1", "ac")
    block(cluster.objects, ids["a"])
    await commit(writer, b"2", "ac")
    await cluster.configure(TOPIC, "c", {"quorumlog.compaction.request": "1"})
    await asyncio.sleep(20)
    async with restored(cluster.objects.objects) as new:
        assert await outputs(new) == [[b"1"], [], [b"2"]]
        assert new.report.left_out[-1].startswith("a part of the transaction") and new.report.left_out[-1].endswith("a-0, c-0")


@on_nodes(1, **BUCKET | {"remote_upload_interval_ms": "20000"})
async def test_compaction_leaves_the_records_that_a_restore_may_remove(cluster):
    await cluster.create("c", [1], settings=COMPACTED)
    for _ in range(4):
        await cluster[1].produce("c", [record(bytes(900))])
    await asyncio.sleep(40)
    assert len(cluster[1].values("c")) == 4
    await asyncio.sleep(20)
    assert len(cluster[1].values("c")) == 2


@on_nodes(1, **BUCKET)
async def test_uploads_that_are_switched_on_again_do_not_take_the_partners_back_to_the_pause(cluster):
    ids, writer = await begin(cluster)
    await commit(writer, b"1", "ab")
    block(cluster.objects, ids["b"])
    await commit(writer, b"2", "ab", wait_s=0)
    await cluster.configure(TOPIC, "b", {"remote.log.copy.disable": "true", "local.retention.bytes": "-2"})
    await commit(writer, b"3", "a")
    await cluster.configure(TOPIC, "b", {"remote.log.copy.disable": "false"})
    await asyncio.sleep(10)
    async with restored(cluster.objects.objects) as new:
        assert await committed(new, "a") == [b"1", b"2", b"3"]


@on_nodes(1, **BUCKET)
async def test_a_bucket_without_its_watermarks_is_damaged(cluster):
    _, writer = await begin(cluster)
    for value in (b"1", b"2"):
        await commit(writer, value, "ab")
    objects = {key: data for key, data in cluster.objects.objects.items() if "horizons" not in key}
    with (
        patch.object(restoration, "FIRST_WATERMARK_MS", 5_000),
        pytest.raises(restoration.RestoreRefused, match="horizons/ is empty"),
    ):
        async with restored(objects):
            pass


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("stuck", slow_except(["a"], ["horizons", "a"]))
@pytest.mark.parametrize("topic", ["b", "c"])
def test_a_timer_that_outlasts_the_marker_of_its_transaction_is_reported(topic, stuck):
    async def main():
        async with cluster_of(1, **BUCKET) as cluster:
            ids, writer = await begin(cluster)
            await cluster.configure(TOPIC, topic, DELAYS | ({"cleanup.policy": "compact,delete"} if topic == "c" else {}))
            await commit(writer, b"1", "a")
            block(cluster.objects, ids.get(stuck, stuck))
            await writer.send(topic, later(b"timer", 3_600_000))
            await commit(writer, b"2", "a")
            assert await delete_records(cluster[1], topic, 10_000) == 0
            await asyncio.sleep(10)
            async with restored(cluster.objects.objects) as new:
                new.clock.ahead_ms = 7_200_000
                await asyncio.sleep(5)
                assert (await committed(new, "a"), await committed(new, topic)) == ([b"1"], [b"timer"])
                if stuck == "a":  # the bucket has no marker at all
                    (doubt,) = new.report.left_out
                    assert f"{topic}-0 can have delayed records" in doubt and "uploads of a-0 are" in doubt
                else:
                    assert new.report.left_out[-1].startswith("a part of the transaction")

    run(main())


@on_nodes(1, **BUCKET)
async def test_a_deletion_that_outlasts_the_marker_of_its_transaction_is_reported(cluster):
    _, writer = await begin(cluster)
    await commit(writer, b"1", "ac")
    block(cluster.objects, "horizons")
    await writer.send("c", record(None))
    await commit(writer, b"2", "a")
    await commit(writer, b"3", "b")
    await writer.send("c", record(b"aborted"))  # compaction keeps the last marker of a producer
    await writer.end(is_commit=False)
    for request in "1234":
        await cluster.configure(TOPIC, "c", {"quorumlog.compaction.request": request, "delete.retention.ms": "1000"})
        await asyncio.sleep(20)
    async with restored(cluster.objects.objects) as new:
        assert await outputs(new) == [[b"1"], [b"3"], []]
        assert new.report.left_out[-1].startswith("a part of the transaction")


@on_nodes(1, **BUCKET)
async def test_watermarks_from_before_a_downgrade_remove_nothing(cluster):
    _, writer = await begin(cluster)
    await commit(writer, b"1", "ab")
    block(cluster.objects, "horizons")
    await commit(writer, b"2", "ab", wait_s=0)
    async with without_watermarks(cluster):
        assert await delete_records(cluster[1], "b") == 0
        await commit(writer, b"3", "ac")
    await asyncio.sleep(10)
    async with restored(cluster.objects.objects) as new:
        assert await outputs(new) == [[b"1", b"2", b"3"], [], [b"3"]]


@pytest.mark.extended
@on_nodes(1, **BUCKET)
async def test_transactions_of_level_3_are_in_doubt_until_later_watermarks_confirm_them(cluster):
    ids, writer = await begin(cluster)
    await commit(writer, b"1", "ab")
    async with without_watermarks(cluster):
        freed = block(cluster.objects, ids["b"])
        await commit(writer, b"2", "ab")
    await commit(writer, b"3", "ab")
    async with restored(cluster.objects.objects) as new:
        assert await outputs(new) == [[b"1", b"2"], [b"1"], []]
        assert "a-0 (producer 0 at " in new.report.left_out[0] and "the uploads of b-0 are" in new.report.left_out[0]
    freed.set()
    await asyncio.sleep(10)
    async with restored(cluster.objects.objects) as new:
        assert (await committed(new, "b"), new.report.notes, new.report.left_out) == ([b"1", b"2", b"3"], [], [])


@pytest.mark.extended
@on_nodes(1, **BUCKET)
async def test_a_dry_run_names_the_partitions_that_are_behind_and_a_time_before_the_cut(cluster):
    ids, writer = await begin(cluster)
    await commit(writer, b"1", "ab")
    (before,) = (await previewed(cluster)).notes
    block(cluster.objects, ids["b"])
    await commit(writer, b"2", "ab")
    behind, cut = (await previewed(cluster)).notes
    since = re.search(r"from (\S+) on", cut)[1]
    assert behind.endswith(f": b-0 ({since})") and cut == before
    async with restored(cluster.objects.objects) as new:
        assert since < re.search(r"from (\S+) on", new.report.left_out[0])[1]


async def commit_a_timer_and_delete_its_marker(cluster, writer):
    await cluster.configure(TOPIC, "b", DELAYS)
    await writer.send("b", later(b"timer", 3_600_000))
    await commit(writer, b"2", "a")
    assert await delete_records(cluster[1], "b", 10_000) == 0


@pytest.mark.extended
@on_nodes(1, **BUCKET)
async def test_watermarks_that_lack_a_later_commit_hide_no_expired_marker(cluster):
    ids, writer = await begin(cluster)
    await commit(writer, b"1", "a")
    for stuck in ("horizons", ids["a"]):
        block(cluster.objects, stuck)
    await commit_a_timer_and_delete_its_marker(cluster, writer)
    await commit(writer, b"3", "c")
    async with restored(cluster.objects.objects) as new:
        (doubt,) = new.report.left_out
        assert "b-0 can have delayed records" in doubt and "a-0" in doubt


@on_nodes(1, **BUCKET)
async def test_a_clean_stop_leaves_no_doubt_about_earlier_levels_or_expired_markers(cluster):
    _, writer = await begin(cluster)
    async with without_watermarks(cluster):
        await commit(writer, b"1", "ac", wait_s=0)
    await commit_a_timer_and_delete_its_marker(cluster, writer)
    await cluster[1].stop()
    async with restored(cluster.objects.objects) as new:
        assert (await committed(new, "a"), new.report.left_out) == ([b"1", b"2"], [])


async def leave_a_timer(cluster, writer, topic):
    await writer.send(topic, later(b"timer", 3_600_000))
    await commit(writer, b"2", "a")
    assert await delete_records(cluster[1], topic, 10_000) == 0


async def leave_a_timer_and_disable_delays(cluster, writer, topic):
    await leave_a_timer(cluster, writer, topic)
    await cluster.configure(TOPIC, topic, {"quorumlog.delay.enable": "false"})


async def leave_a_cancellation(cluster, writer, topic):
    await cluster[1].produce(topic, [later(b"timer", 3_600_000, deliver_id="x")])
    await writer.send(topic, record(b"", deliver_cancel="x"))
    await commit(writer, b"2", "a")
    for _ in range(2):  # the second one deletes the last entry
        assert await delete_records(cluster[1], topic, 10_000) == 0


async def leave_a_deletion(cluster, writer, topic):
    await writer.send(topic, record(None))
    await commit(writer, b"2", "a")
    await writer.send(topic, record(b"aborted"))
    await writer.end(is_commit=False)
    for request in "1234":
        await cluster.configure(TOPIC, topic, {"quorumlog.compaction.request": request, "delete.retention.ms": "1000"})
        await asyncio.sleep(20)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("topic", "leave", "is_marker_uploaded"),
    [
        ("b", leave_a_timer, True),
        pytest.param("b", leave_a_cancellation, True, marks=pytest.mark.slow),
        ("c", leave_a_timer, False),
        pytest.param("c", leave_a_timer_and_disable_delays, True, marks=pytest.mark.slow),
        ("c", leave_a_deletion, True),
        pytest.param("c", leave_a_deletion, False, marks=pytest.mark.slow),
    ],
)
def test_a_transaction_without_any_marker_or_later_watermark_is_reported(topic, leave, is_marker_uploaded):
    @on_nodes(1, **BUCKET, shutdown_timeout_ms="100")
    async def scenario(cluster):
        ids, writer = await begin(cluster)
        if leave is not leave_a_deletion:
            await cluster.configure(TOPIC, topic, DELAYS | ({"cleanup.policy": "compact,delete"} if topic == "c" else {}))
        await commit(writer, b"1", "ac")
        stuck = [block(cluster.objects, text) for text in ("horizons", ids["a"])]
        own_uploads = asyncio.Event() if is_marker_uploaded else block(cluster.objects, ids[topic])
        await leave(cluster, writer, topic)
        await cluster[1].stop()
        own_uploads.set()
        await cluster[1].start()
        await asyncio.sleep(10)
        async with restored(cluster.objects.objects) as new:
            (doubt,) = new.report.left_out
            assert await committed(new, "a") == [b"1"]
            assert re.search(f"{topic}-0 can have delayed records or deletions .* uploads of .*a-0", doubt)
        for uploads in stuck:
            uploads.set()
        await asyncio.sleep(10)
        await cluster[1].node.features.get(TieredStorage).tiering.flushes.step("flush")
        async with restored(cluster.objects.objects) as new:
            assert (await committed(new, "a"), new.report.left_out) == ([b"1", b"2"], [])

    scenario()


@pytest.mark.extended
@on_nodes(1, **BUCKET)
async def test_a_new_leader_casts_no_doubt_on_markers_that_expired_after_their_watermarks(cluster):
    _, writer = await begin(cluster)
    await leave_a_deletion(cluster, writer, "c")
    await cluster[1].stop()
    await cluster[1].start()
    await asyncio.sleep(10)
    async with restored(cluster.objects.objects) as new:
        assert new.report.left_out == []
