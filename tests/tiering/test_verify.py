"""Tests that `partitions verify`, `cluster health` and the upload lag report the state of the bucket correctly."""

import json

import pytest
from click.testing import CliRunner

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.admin.node_states import node_states
from quorumlog.admin.tiers import STORE, read_tiers
from quorumlog.cli.main import quorumlog
from quorumlog.testing import Cluster, MemoryObjects
from tests.support.waiting import wait_until
from tests.tiering.shop import TIMEOUT_S, write

SETTINGS = {"remote_check_interval_ms": 20, "retention_check_interval_ms": 100}
TIERED = {"remote.storage.enable": "true"}


@pytest.fixture(scope="module")
def bucket():
    return MemoryObjects()


@pytest.fixture(scope="module")
def cluster(bucket):
    with Cluster(1, settings=SETTINGS, object_store=bucket) as cluster:
        yield cluster


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        yield admin


def verify(cluster, topic: str) -> tuple[int, str]:
    options = "--wait", "--output", "json", "--bootstrap-server", cluster.bootstrap_servers
    result = CliRunner().invoke(quorumlog, ["partitions", "verify", topic, *options])
    return result.exit_code, json.loads(result.stdout)[0]["bucket"]


def garble_a_record(cluster, admin, bucket, topic: str) -> None:
    write(cluster, topic, [(b"key", value := f"a record of {topic}".encode())])
    admin.logs.flush()
    (key,) = (key for key, data in dict(bucket.objects).items() if value in data)
    bucket.objects[key] = bucket.objects[key].replace(value, value.upper())


@pytest.mark.parametrize(("topic", "configs"), [("orders", TIERED), ("prices", {"cleanup.policy": "compact"})])
def test_a_damaged_object_is_repaired(cluster, admin, bucket, topic: str, configs: dict) -> None:
    cluster.create_topic(topic, partitions=1, configs=configs)
    garble_a_record(cluster, admin, bucket, topic)
    assert [verify(cluster, topic), verify(cluster, topic)] == [(1, "repaired"), (0, "valid")]


def test_a_loss_is_named_until_its_topic_is_deleted(cluster, admin, bucket) -> None:
    cluster.create_topic("old", partitions=1, configs=TIERED | {"local.retention.ms": "1"})
    garble_a_record(cluster, admin, bucket, "old")
    wait_until(lambda: read_tiers(admin, "old")[0].local_start_offset == 1, "local retention", timeout_s=TIMEOUT_S)
    assert verify(cluster, "old") == (1, "records are lost")
    (reason,) = check_health(admin).reasons
    assert reason.startswith(f"retained records are missing in the bucket: {bucket.url}/topics/")
    assert reason.endswith("old-0 lacks the offsets 0 to 0")
    cluster.delete_topic("old")
    wait_until(lambda: check_health(admin).healthy, "health", timeout_s=TIMEOUT_S)


def test_the_lag_counts_compacted_topics(cluster, admin) -> None:
    def lag() -> list[int]:
        return [node_states(admin, [1], STORE)[1][name] for name in ("lag_bytes", "lag_ms")]

    cluster.create_topic("stock", partitions=1, configs={"cleanup.policy": "compact"})
    admin.logs.flush()
    write(cluster, "stock", [(b"apples", b"7")])
    wait_until(lambda: all(lag()), "a lag", timeout_s=TIMEOUT_S)
    admin.logs.flush()
    wait_until(lambda: not any(lag()), "no lag", timeout_s=TIMEOUT_S)
