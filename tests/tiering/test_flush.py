"""Tests that `quorumlog cluster flush` succeeds only when all data has been uploaded."""

import pytest

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.testing import Cluster, MemoryObjects
from tests.cli.conftest import run
from tests.fakes import virtual_time
from tests.mirror import operating
from tests.node.offline.bucket_restore.disaster import restored
from tests.tiering.shop import TIERED, TIMEOUT_S, read, transaction, write

__all__ = ["run"]

RARELY = {"remote_upload_interval_ms": 3_600_000, "remote_check_interval_ms": 50}
ORDERS = TopicPartition("orders", 0)


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("by", ["command", "stop"])
def test_a_flushed_bucket_has_records_offsets_and_settings(run, by):
    store, old = MemoryObjects(), MemoryObjects()
    with Cluster(settings=RARELY, object_store=store) as cluster, Admin(cluster.bootstrap_servers, timeout_s=60) as admin:
        cluster.create_topic("orders", partitions=3, configs=TIERED)
        cluster.create_topic("prices", configs={"cleanup.policy": "compact"})
        assert admin.logs.flush().partitions == 4
        transaction(cluster, "job", "orders", "prices").commit_transaction(TIMEOUT_S)
        admin.groups.commit("billing", {ORDERS: 1})
        cluster.create_topic("scratch")
        if by == "command":
            result = run("cluster", "flush", "-b", cluster.bootstrap_servers)
            assert (result.exit_code, "topic scratch is neither tiered nor compacted" in result.stdout) == (0, True)
        else:
            for node in (1, 2, 3):
                cluster.stop(node)
        old.objects = dict(store.objects)
    with Cluster(1, object_store=MemoryObjects(), restore_from=old) as cluster, Admin(cluster.bootstrap_servers) as admin:
        assert [len(read(cluster, topic)) for topic in ("orders", "prices", "scratch")] == [1, 1, 0]
        assert admin.groups.offsets("billing") == {ORDERS: 1}


def test_a_failed_flush_names_what_the_bucket_lacks(run):
    def failure(wait="1s"):
        result = run("cluster", "flush", "--wait", wait, "-b", cluster.bootstrap_servers)
        assert result.exit_code == 1
        return result.stderr

    with Cluster(1) as cluster:
        assert "no remote_storage_url" in failure()
    with Cluster(settings=RARELY, object_store=MemoryObjects()) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("orders", replicas=1, configs={"remote.storage.enable": "true"})
        admin.logs.flush()
        producer = transaction(cluster, "job", "orders")
        assert "orders-0: a transaction is open" in failure()
        cluster.fail_store()
        producer.commit_transaction(TIMEOUT_S)
        assert "orders-0: " in failure()
        cluster.heal()
        admin.configs.alter(Resource.topic("orders"), {"remote.log.copy.disable": "true"})
        write(cluster, "orders", [(None, b"stays on the disk")])
        assert "remote.log.copy.disable=true: orders-0" in failure("60s")
        cluster.stop(cluster.leader("orders"))
        assert "orders-0: no leader uploads it" in failure()


@pytest.mark.extended
@pytest.mark.parametrize("by", ["command", "stop"])
def test_the_transactions_of_a_mirror_are_in_doubt_until_it_has_ended_and_is_flushed(by):
    async def restore():
        async with restored(store.objects) as machine:
            reports.append(machine.report)

    store, reports = MemoryObjects(), []
    with Cluster(1) as old, Cluster(1, settings=RARELY, object_store=store) as new:
        topics = [old.create_topic(name, configs={"cleanup.policy": "compact"}) for name in "ab"]
        transaction(old, "job", *topics).commit_transaction(TIMEOUT_S)
        operating.create(new, "move", old, "--topics", ".*")
        operating.run(new, "mirror", "verify", "move")
        operating.run(new, "cluster", "flush")
        virtual_time.run(restore())
        (doubt,) = reports[0].left_out
        assert "another cluster" in doubt and "the uploads of a-0, b-0 are" in doubt
        operating.run(new, "mirror", "promote", "move")
        if by == "command":
            operating.run(new, "cluster", "flush")
        else:
            new.stop(1)
        virtual_time.run(restore())
        assert reports[1].is_complete, reports[1].left_out
