"""Tests that node processes export exactly the documented metrics."""

import urllib.request
from collections.abc import Iterator
from contextlib import closing

import pytest
from confluent_kafka import ShareConsumer
from prometheus_client.parser import text_string_to_metric_families

from quorumlog.admin import Admin
from quorumlog.admin.configs import Kind, Resource
from quorumlog.node.features import FEATURES
from quorumlog.node.telemetry.declared import METRICS
from quorumlog.testing import LocalCluster
from tests.cluster.group_settings import configure_group
from tests.cluster.leaders import STEADY
from tests.cluster.own_topic import leader, topic, wait_committed
from tests.cluster.raw import (
    RawConnection,
    batch,
    bugs_in,
    produce_values,
)
from tests.support.waiting import wait_until
from tests.tiering.shop import QUICK, TIERED, write

__all__ = ["leader", "topic"]  # fixtures

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=3, settings=STEADY | {"leader_rebalance_interval_s": 0}) as cluster:
        yield cluster
        assert not bugs_in(cluster)


def test_nodes_export_exactly_the_declared_metrics(cluster: LocalCluster, topic: str, leader: RawConnection) -> None:
    """The nodes export every declared metric of the features in use, with its labels, and no undeclared metric."""
    produce_values(leader, topic, b"value")
    wait_committed(leader, topic, 1)
    schemas = f"http://{cluster.nodes[0].http}/subjects/{topic}-value/versions"
    with urllib.request.urlopen(schemas, b'{"schema": "\\"string\\""}', timeout=30) as response:
        assert response.status == 200
    samples = [sample for node in cluster.nodes for sample in samples_of(node.http)]
    declared = {metric.prometheus_name: {*metric.labels} for metric in METRICS.values()}
    found = {name: set(labels) - {"le"} for name, labels, _ in samples if name.startswith("quorumlog_")}
    assert found.items() <= declared.items()
    unused = {
        "dedup.dropped",
        "dedup.ids",
        "topic.refused",
        "throttled",
        "authentications",
        "certificate.expiry",
        "subscription.state",
        "link.broken",  # it has a sample only for each broken link
        *(name for name in METRICS if name.startswith("tenant.")),
    }
    always = {"registry.subjects", "registry.schemas", "share.sessions", "audit.lost", "group.lag.omitted", "pair.fenced"}
    unused |= {metric.name for feature in FEATURES for metric in feature.METRICS} - always
    assert declared.keys() - found.keys() == {METRICS[name].prometheus_name for name in unused}

    of_topic = {name: value for name, labels, value in samples if labels.get("topic") == topic and value}
    assert of_topic["quorumlog_topic_records_total"] == 1
    assert of_topic["quorumlog_topic_received_bytes_total"] == len(batch(b"value"))
    assert of_topic["quorumlog_topic_sent_bytes_total"] >= len(batch(b"value"))


@pytest.mark.extended
def test_metrics_of_tiers_queues_delays_and_mirrors(tmp_path) -> None:
    with LocalCluster(nodes=1, settings={**QUICK, "remote_storage_url": str(tmp_path)}) as cluster:
        servers = cluster.bootstrap_servers
        cluster.create_topic("jobs", partitions=1, configs=TIERED)
        cluster.create_topic("later", partitions=1, configs={"quorumlog.delay.enable": "true"})
        with Admin(servers) as admin:  # its own cluster is a source that lacks the topic
            admin.configs.alter(Resource(Kind.MIRROR, "west"), {"bootstrap.servers": servers, "topics": "missing"})
        configure_group(servers, "workers", {"share.auto.offset.reset": "earliest"})
        write(cluster, "jobs", [(None, b"job")] * 3)
        for delay_ms in ("1", "3600000", "3600000"):
            write(cluster, "later", [(None, b"reminder")], headers={"deliver-after-ms": delay_ms})
        with closing(ShareConsumer({"bootstrap.servers": servers, "group.id": "workers"})) as worker:
            worker.subscribe(["jobs"])
            wait_until(lambda: worker.poll(0.1), "a delivery", timeout_s=90)
            worker.commit_sync(30)

            def total(name: str) -> float | None:
                samples = samples_of(cluster.nodes[0].http)
                values = [value for family, _, value in samples if family == METRICS[name].prometheus_name]
                return sum(values) if values else None

            wanted = {"delays.waiting": 2, "delays.delivered": 1, "remote.failing": 0, "remote.lag": 0, "share.records": 0}
            wanted |= {"mirror.problems": 1, "mirror.stopped.partitions": 0, "mirror.lag": 0, "mirror.lag.records": 0}
            wait_until(lambda: {name: total(name) for name in wanted} == wanted, "the values", timeout_s=90)
            assert all(total(name) for name in ("remote.uploaded", "remote.size", "delays.size", "share.outcomes"))
            missing = {
                name for name in METRICS if name.startswith(("remote.", "share.", "delays.", "group.lag")) and total(name) is None
            }
            assert missing == {"share.deleted", "share.deleted.age"}


def samples_of(http: str) -> Iterator[tuple[str, dict[str, str], float]]:
    """Yield the metric name, labels and value of each sample on a node's /metrics page."""
    with urllib.request.urlopen(f"http://{http}/metrics", timeout=20) as response:
        for family in text_string_to_metric_families(response.read().decode()):
            name = family.name + "_total" * (family.type == "counter")
            yield from ((name, sample.labels, sample.value) for sample in family.samples)
