"""Tests of the runbook entries about full or slow disks."""

import errno
import itertools
import shutil
import time
from contextlib import ExitStack

import pytest

from quorumlog.testing import LocalCluster
from tests.chaos.slow.delays import Delays
from tests.cluster.images import Images
from tests.runbook.stage import SCENARIO, commit, is_refused, repeating, traffic, values_of

pytestmark = SCENARIO

MIB = 1 << 20
LARGE_VALUE = bytes(MIB // 2)
LEAST_FREE = 32 * MIB


@pytest.fixture
def small_cluster(tmp_path):
    """A running single-node cluster whose disk has 160 MiB."""
    settings = {
        "disk_free_min_bytes": LEAST_FREE,
        "segment_bytes": 4 * MIB,
        "retention_check_interval_ms": 500,
        "log_cleaner_backoff_ms": 200,
    }
    with (
        Images(tmp_path, [tmp_path / "cluster" / "node-1"], image_bytes=160 * MIB),
        LocalCluster(nodes=1, directory=tmp_path / "cluster", settings=settings) as cluster,
    ):
        yield cluster


def fill_until_low(cluster, topic):
    """Write 40 MiB of two-day-old records, and fill the disk with a filler file until its free space is too low."""
    cluster.create_topic(topic, partitions=1)
    commit(cluster, topic, *[LARGE_VALUE] * 80, timestamp=int(time.time() - 2 * 86_400) * 1000)
    data_dir = cluster.nodes[0].data_dir
    (data_dir / "filler").write_bytes(bytes(shutil.disk_usage(data_dir).free - LEAST_FREE + MIB))


@pytest.mark.needs("mounts")
def test_a_deleted_topic_makes_room(follow, small_cluster):
    with follow("DiskLow", small_cluster) as operator:
        small_cluster.create_topic("orders", partitions=1)
        fill_until_low(small_cluster, "old-topic")
        operator.sees_alert(unhealthy="node 1 refuses records")
        assert is_refused(small_cluster, "orders")

        operator.run("quorumlog disk usage", shows="old-topic")
        operator.run("quorumlog topics delete old-topic")
        operator.run("quorumlog cluster health --wait 300")

        commit(small_cluster, "orders", b"later")
        operator.sees_recovery()


@pytest.mark.needs("mounts")
def test_deleted_records_make_room(follow, small_cluster):
    with follow("DiskLow", small_cluster) as operator:
        fill_until_low(small_cluster, "orders")
        operator.sees_alert(unhealthy="node 1 refuses records")

        operator.run("quorumlog topics delete-records orders:0 --before 5000", fill={"5000": 70})
        operator.run("quorumlog cluster health --wait 300")

        commit(small_cluster, "orders", b"later")
        operator.sees_recovery()
        assert len(values_of(small_cluster, "orders")) == 11


@pytest.mark.needs("mounts")
def test_a_shorter_retention_makes_room(follow, small_cluster):
    with follow("DiskLow", small_cluster) as operator:
        fill_until_low(small_cluster, "orders")
        operator.sees_alert(unhealthy="node 1 refuses records")

        operator.run("quorumlog configs alter topic orders --set retention.ms=1d", "--yes")
        operator.run("quorumlog cluster health --wait 300")

        commit(small_cluster, "orders", b"later")
        operator.sees_recovery()


@pytest.mark.needs("mounts")
def test_a_retention_ends_the_growth_a_week_early(follow, small_cluster):
    with follow("DiskFillsInAWeek", small_cluster) as operator:
        small_cluster.create_topic("orders", partitions=1)
        with repeating(lambda: commit(small_cluster, "orders", LARGE_VALUE), pause_s=0.5):
            operator.sees_alert()
            operator.run("quorumlog disk usage", shows="orders")
            operator.run("quorumlog cluster health")

        operator.do("configs", "alter", "topic", "orders", "--set", "retention.ms=2s", "--yes")
        operator.sees_no_alert()
        operator.sees_recovery()


@pytest.mark.needs("mounts")
def test_a_shorter_retention_ends_the_growth(follow, small_cluster):
    with follow("DiskFillsUp", small_cluster) as operator:
        small_cluster.create_topic("orders", partitions=1)
        commit(small_cluster, "orders", *[LARGE_VALUE] * 110)
        with repeating(lambda: commit(small_cluster, "orders", LARGE_VALUE), pause_s=0.5):
            operator.sees_alert()

            operator.run("quorumlog disk usage", shows="orders")
            operator.do("configs", "alter", "topic", "orders", "--set", "retention.ms=2s", "--yes")

            operator.sees_no_alert(quiet_s=10)
            operator.sees_recovery()


@pytest.mark.needs("mounts")
def test_compaction_resumes_when_the_disk_has_room(follow, small_cluster):
    """Compaction that fails because the disk has no free inodes resumes once files are deleted.

    The test exhausts inodes, because with too few free bytes the node would also refuse records.
    """
    with follow("CompactionFails", small_cluster, range_s=15) as operator:
        small_cluster.create_topic("prices", partitions=6, configs={"segment.bytes": MIB})
        for partition in range(6):
            commit(small_cluster, "prices", *[bytes(600_000)] * 3, key=b"apples", partition=partition)
        filler = small_cluster.nodes[0].data_dir / "filler"
        filler.mkdir()
        with pytest.raises(OSError, match=f"Errno {errno.ENOSPC}"):
            for number in itertools.count():
                (filler / str(number)).touch()
        operator.do("configs", "alter", "topic", "prices", "--set", "cleanup.policy=compact", "--yes")
        operator.sees_alert()

        assert "No space left" in small_cluster.log(1)
        operator.run("quorumlog cluster health", shows="makes no progress")
        operator.run("quorumlog topics describe TOPIC", fill={"TOPIC": "prices"}, shows="compact")
        shutil.rmtree(filler)

        operator.sees("quorumlog_compaction_passes_total >= 6")
        operator.sees_recovery()
        assert len(values_of(small_cluster, "prices")) == 12


@pytest.mark.needs("cc", "mounts")
def test_syncs_are_fast_on_a_file_system_of_their_own(follow, tmp_path):
    delays = Delays(tmp_path / "delays")
    with (
        ExitStack() as mounted,
        LocalCluster(nodes=1, directory=tmp_path / "cluster", node_command=delays.node_command) as cluster,
        follow("SyncsSlow", cluster) as operator,
        traffic(cluster, cluster.create_topic("orders", partitions=1)),
    ):
        delays.set(cluster.pid(1), sync_s=0.7)  # until the process ends
        operator.sees_alert()

        cluster.stop(1)
        data_dir = cluster.nodes[0].data_dir
        old_dir = data_dir.rename(tmp_path / "slow-disk")
        mounted.enter_context(Images(tmp_path, [data_dir]))
        shutil.copytree(old_dir, data_dir, dirs_exist_ok=True)
        cluster.start(1)

        operator.sees("rate(quorumlog_flush_duration_seconds_count[3s]) > 3")
        operator.sees_recovery()


@pytest.mark.needs("cc")
def test_the_phase_of_slow_requests_leads_to_the_disk(follow, tmp_path):
    delays = Delays(tmp_path / "delays")
    with (
        LocalCluster(nodes=1, node_command=delays.node_command) as cluster,
        follow("ProduceSlow", cluster) as operator,
        traffic(cluster, cluster.create_topic("orders", partitions=1)),
    ):
        delays.set(cluster.pid(1), sync_s=1.1)
        operator.sees_alert()

        operator.sees('topk(1, quorumlog_request_phase_duration_seconds_sum{api="produce"}) and {phase="wait"}')
        operator.run("quorumlog cluster top", shows="orders")
        delays.set(cluster.pid(1))

        operator.sees_recovery()
