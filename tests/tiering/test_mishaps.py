"""Tests of tiered storage and backups with misconfigured nodes and partly failing object stores."""

import asyncio
from contextlib import closing
from dataclasses import replace

import pytest
from confluent_kafka import AcknowledgeType, ShareConsumer

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.admin.schemas.registry import Registry
from quorumlog.admin.tiers import STORE
from quorumlog.host.objects import ObjectStoreError
from quorumlog.local.memory import machine
from quorumlog.metadata.machine import load_image
from quorumlog.node.config import load_config
from quorumlog.node.offline.bucket_restore.restoration import BucketRestore, RestoreOptions
from quorumlog.partitions.remote.backup import METADATA_MAGIC
from quorumlog.partitions.remote.sealed import verify_and_strip_seal
from quorumlog.testing import Cluster, MemoryObjects
from tests.support.waiting import wait_until
from tests.tiering.shop import QUICK, TIERED, TIMEOUT_S, copy_of, is_backed_up, read, wait_uploaded, write

JOBS = TopicPartition("jobs", 0)


def register(cluster, name):
    Registry(cluster.schema_registry_url.split(",")).send("POST", "subjects", name, "versions", body={"schema": f'"{name}"'})


def test_health_names_a_node_without_the_store(monkeypatch):
    node = machine.Node

    def without_store(config, host, **options):
        if config.node_id == 4:  # no voter, so never the controller
            config, host = replace(config, remote_storage_url=""), replace(host, object_store=None)
        return node(config, host, **options)

    monkeypatch.setattr(machine, "Node", without_store)
    with Cluster(4, settings=QUICK, object_store=MemoryObjects()) as cluster, Admin(cluster.bootstrap_servers) as admin:
        warnings = ["node 4 saves nothing to the object store: it has no remote_storage_url"]
        wait_until(
            lambda: (found := check_health(admin)).healthy and found.warnings == warnings, "the warning", timeout_s=TIMEOUT_S
        )
        cluster.create_topic("orders", configs=TIERED)
        reason = "node 4 cannot use the object store: it has no remote_storage_url"
        wait_until(lambda: any(one.startswith(reason) for one in check_health(admin).reasons), "the reason", timeout_s=TIMEOUT_S)


def test_a_hanging_backup_does_not_delay_the_backups_of_groups_and_schemas():
    store = MemoryObjects()
    put = store.put

    async def slow_for_large(key, data, **options):
        await asyncio.sleep(3600 if len(data) > 200_000 else 0)
        await put(key, data, **options)

    store.put = slow_for_large
    with Cluster(1, settings=QUICK, object_store=store) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("jobs", configs={"cleanup.policy": "compact"})
        write(cluster, "jobs", [(b"key", bytes(300_000))])
        wait_until(
            lambda: admin.configs.state(Resource.broker(1), STORE, node=1)["lag_ms"] > 300,
            "the age of the backup",
            timeout_s=TIMEOUT_S,
        )
        register(cluster, "int")
        admin.groups.commit("billing", {JOBS: 1})
        for topic in ("_schemas", "__consumer_offsets"):
            wait_until(lambda topic=topic: is_backed_up(admin, store, topic), topic, timeout_s=TIMEOUT_S)
        assert not is_backed_up(admin, store, "jobs")


@pytest.mark.extended
@pytest.mark.slow
def test_schemas_are_saved_without_waiting_for_the_interval():
    store = MemoryObjects()
    settings = {**QUICK, "remote_upload_interval_ms": 3_600_000}
    with Cluster(1, settings=settings, object_store=store) as cluster, Admin(cluster.bootstrap_servers) as admin:
        for name in ("int", "long"):
            register(cluster, name)
            assert wait_until(lambda: is_backed_up(admin, store, "_schemas"), name, timeout_s=TIMEOUT_S)


def test_the_metadata_is_not_written_again_because_deletes_are_denied():
    store, denied = MemoryObjects(), []
    delete = store.delete

    async def deny(key):
        denied.append(key)
        raise ObjectStoreError("access is denied")

    with Cluster(1, settings=QUICK, object_store=store) as cluster, Admin(cluster.bootstrap_servers) as admin:
        copy_of(store, b"")
        store.delete = deny
        cluster.create_topic("orders")
        copy_of(store, b"orders")
        wait_until(lambda: len(denied) > 3, "some attempts", timeout_s=TIMEOUT_S)
        puts, attempts = store.requests["put"], len(denied)
        wait_until(lambda: len(denied) > attempts + 3, "more attempts", timeout_s=TIMEOUT_S)
        assert (store.requests["put"], check_health(admin).healthy) == (puts, False)
        store.delete = delete
        wait_until(
            lambda: check_health(admin).healthy and sum("metadata/" in key for key in dict(store.objects)) == 1,
            "the deletion",
            timeout_s=TIMEOUT_S,
        )


def test_a_topic_whose_uploads_were_stopped_is_named_as_not_restored():
    store = MemoryObjects()
    with Cluster(1, settings=QUICK, object_store=store) as cluster:
        cluster.create_topic("orders", configs={**TIERED, "local.retention.ms": -2, "remote.log.copy.disable": "true"})
        old = copy_of(store, b"orders")
    settings = {"node_id": "1", "cluster_id": "new", "voters": "1@127.0.0.1:1", "data_dir": "x"}
    restoration = BucketRestore(load_config(environment={}, overrides=settings), RestoreOptions(), old=old, new=MemoryObjects())
    asyncio.run(restoration.prepare(None, wall_ms=0))
    assert restoration.report.left_out == ["the records that topic orders got while it had remote.log.copy.disable=true"]


def work(cluster, count):
    """Consume `count` jobs in a share group, rejecting those that contain "bad", and return their values."""
    settings = {"group.id": "workers", "share.acknowledgement.mode": "explicit", "fetch.wait.max.ms": 20}
    values = []
    with closing(ShareConsumer({"bootstrap.servers": cluster.bootstrap_servers, **settings})) as consumer:
        consumer.subscribe(["jobs"])

        def has_consumed_enough():
            for job in consumer.poll(0.1):
                values.append(job.value())
                consumer.acknowledge(job, AcknowledgeType.REJECT if b"bad" in job.value() else AcknowledgeType.ACCEPT)
            return len(values) >= count

        wait_until(has_consumed_enough, lambda: f"{count} jobs, not {values}", timeout_s=TIMEOUT_S, pause_s=0)
        assert not any(consumer.commit_sync(TIMEOUT_S).values())
    return values


@pytest.mark.slow
def test_a_share_group_reads_tiered_records_and_continues_after_a_restore():
    store = MemoryObjects()
    group = {
        "share.auto.offset.reset": "earliest",
        "errors.deadletterqueue.topic.name": "dlq.jobs",
        "errors.deadletterqueue.copy.record.enable": "true",
    }
    with Cluster(1, settings=QUICK, object_store=store) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("jobs", configs=TIERED)
        cluster.create_topic("dlq.jobs", configs={**TIERED, "errors.deadletterqueue.group.enable": "true"})
        cluster.configure_group("workers", group)
        write(cluster, "jobs", [(None, b"0"), (None, b"bad 1"), (None, b"2")])
        wait_uploaded(admin, "jobs", is_deleted_locally=True)
        assert work(cluster, 3) == [b"0", b"bad 1", b"2"]
        wait_until(lambda: admin.shares.starts(["workers"])["workers"][JOBS].offset == 3, "the letter", timeout_s=TIMEOUT_S)
        write(cluster, "jobs", [(None, b"bad 3"), (None, b"4")])
        for topic in ("jobs", "dlq.jobs"):
            wait_uploaded(admin, topic)
        wait_until(lambda: is_backed_up(admin, store, "__consumer_offsets"), "the group", timeout_s=TIMEOUT_S)
        old = copy_of(store, b"workers")
    with Cluster(3, settings=QUICK, object_store=MemoryObjects(), restore_from=old) as cluster:
        assert work(cluster, 2) == [b"bad 3", b"4"]
        wait_until(lambda: len(read(cluster, "dlq.jobs")) > 1, "the second letter", timeout_s=TIMEOUT_S)
        assert [one[4] for one in read(cluster, "dlq.jobs")] == [b"bad 1", b"bad 3"]


@pytest.mark.extended
@pytest.mark.slow
def test_the_metadata_is_saved_at_once_after_the_first_upload_of_a_partition():
    def saved_remotes():
        snapshots = [data for key, data in sorted(dict(store.objects).items()) if "metadata/" in key]
        return load_image(bytes(verify_and_strip_seal(snapshots[-1], METADATA_MAGIC))).remotes

    store = MemoryObjects()
    settings = {**QUICK, "remote_upload_interval_ms": 3_600_000, "remote_object_bytes": 1000}
    with Cluster(1, settings=settings, object_store=store) as cluster:
        cluster.create_topic("orders", configs=TIERED)
        copy_of(store, b"orders")
        write(cluster, "orders", [(None, bytes(2000))])
        assert len(wait_until(saved_remotes, "the metadata", timeout_s=TIMEOUT_S)) == 1
