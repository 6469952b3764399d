"""Tests of restoring node processes from a bucket, including a real S3 server, after all disks are lost."""

import os
import shutil
import sys
from contextlib import closing

import pytest
from confluent_kafka import Consumer

from quorumlog.admin import Admin
from quorumlog.host.object_stores import open_object_store
from quorumlog.testing import LocalCluster, LocalClusterError
from tests.support.events import numbered, order_lines, produce_all, synthetic_events
from tests.support.seaweed import environment, seaweed_server
from tests.support.waiting import wait_until
from tests.tiering.shop import TIERED, TIMEOUT_S, is_backed_up, read, wait_uploaded

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(600)]

SETTINGS = {"remote_upload_interval_ms": 1000, "remote_object_bytes": 1 << 20, "retention_check_interval_ms": 500}
SETTINGS |= {"auto_create_topics": False}  # a client of an earlier test may still know one of the ports
LINES = int(os.environ.get("QUORUMLOG_RESTORED_LINES", "60000"))  # `make nightly` takes all
KILLER = """
import itertools, os, signal
from quorumlog.node.__main__ import main
calls, replace = itertools.count(), os.replace
os.replace = lambda *paths: replace(*paths) if next(calls) < 30 else os.kill(os.getpid(), signal.SIGKILL)
main()
"""


def consume(cluster, count):
    """Consume and commit `count` records of `orders` as the group `billing`, and return their partitions and offsets."""
    settings = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer, positions = Consumer({"bootstrap.servers": cluster.bootstrap_servers, **settings}), []
    try:
        consumer.subscribe(["orders"])

        def is_complete():
            positions.extend(
                (one.partition(), one.offset()) for one in consumer.consume(min(50_000, count - len(positions)), 0.5)
            )
            return len(positions) == count

        wait_until(is_complete, f"{count} records for the group", timeout_s=TIMEOUT_S)
        consumer.commit(asynchronous=False)
        return positions
    finally:
        consumer.close()


@pytest.mark.needs("seaweedfs")
def test_records_and_offsets_are_restored_from_s3_after_all_disks_are_lost(tmp_path, monkeypatch, real_events):
    for name, value in environment().items():
        monkeypatch.setenv(name, value)
    with seaweed_server() as server:
        with (
            LocalCluster(3, tmp_path / "old", settings={**SETTINGS, "remote_storage_url": server.url("old")}) as cluster,
            Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S) as admin,
        ):
            cluster.create_topic("orders", partitions=3, configs=TIERED)
            promises = produce_all(cluster.bootstrap_servers, "orders", numbered(order_lines(real_events, LINES)))
            wait_uploaded(admin, "orders", is_deleted_locally=True)
            wait_until(
                lambda: not any(one.stat().st_size for one in tmp_path.glob("old/*/logs/orders-*/*.log")),
                "empty disks",
                timeout_s=TIMEOUT_S,
            )
            before, handled = read(cluster, "orders"), consume(cluster, len(promises.acknowledged) // 3)
            assert {int(one[4][:12]): one[:2] for one in before} == promises.acknowledged
            wait_until(
                lambda: is_backed_up(admin, server.open("old"), "__consumer_offsets"),
                "the backup of the groups",
                timeout_s=TIMEOUT_S,
            )
            for node in cluster.nodes:
                cluster.kill(node.node_id)
        shutil.rmtree(tmp_path / "old")
        settings = {**SETTINGS, "remote_storage_url": server.url("new")}
        with LocalCluster(3, settings=settings, restore_from=server.url("old")) as cluster:
            assert "not restored" not in cluster.log(1)
            assert read(cluster, "orders") == before
            assert sorted(handled + consume(cluster, len(before) - len(handled))) == [one[:2] for one in before]


@pytest.mark.extended
def test_a_user_logs_in_after_a_restore_that_was_killed(tmp_path):
    settings = {**SETTINGS, "remote_object_bytes": 256, "remote_storage_url": tmp_path / "bucket"}
    with LocalCluster(1, settings=settings) as cluster, Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S) as admin:
        admin.users.create("ann", "secret")
        cluster.create_topic("orders", configs=TIERED)
        produce_all(cluster.bootstrap_servers, "orders", numbered(synthetic_events(200, size=300)), batch_num_messages=1)
        wait_uploaded(admin, "orders")
        before = read(cluster, "orders")
        cluster.coordinator("reader")  # the consumer has created the topic of the groups, and a restore needs its first backup
        with closing(open_object_store(str(tmp_path / "bucket"))) as bucket:
            wait_until(lambda: is_backed_up(admin, bucket, "__consumer_offsets"), "the backup of the groups", timeout_s=TIMEOUT_S)
    killer = tmp_path / "killer.py"
    killer.write_text(KILLER)
    listeners = {"kafka_protocols": "PLAINTEXT:SASL_PLAINTEXT", "super_users": "User:ann"}
    new = {"remote_object_bytes": 256, "remote_storage_url": tmp_path / "new"}  # merges would leave too few puts to interrupt
    options = {"settings": listeners | new, "restore_from": str(tmp_path / "bucket")}
    with pytest.raises(LocalClusterError, match="could not be restored"):
        LocalCluster(1, tmp_path / "restored", node_command=[sys.executable, str(killer)], **options).__enter__()
    assert 0 < len(list(tmp_path.glob("new/topics/*/0/segments/*"))) < len(list(tmp_path.glob("bucket/topics/*/0/segments/*")))
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "ann"}
    with LocalCluster(1, tmp_path / "restored", **options) as cluster:
        assert read(cluster, "orders", **login, **{"sasl.password": "secret"}) == before
