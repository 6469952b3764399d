"""Tests of the console's API for cluster health, drains, moves and balancing."""

from dataclasses import replace
from operator import itemgetter

import pytest
from confluent_kafka import Producer

from quorumlog.testing import Cluster
from quorumlog.web.console import history
from quorumlog.web.console.api import cluster as routes
from tests.support.waiting import wait_until


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setattr(routes, "MAX_AGE_S", 0)
    monkeypatch.setattr(history, "PAUSE_S", 0.05)
    with Cluster(nodes=3) as running:
        running.create_topic("orders", partitions=3)
        yield running


def test_a_fail_over_is_in_the_health_the_map_the_timeline_and_the_explanation(api, cluster):
    def failed_over():
        overview = api.get("cluster")
        return overview if overview["under_replicated"] and not overview["leaderless"] else None

    assert api.get("cluster")["is_healthy"]
    cluster.kill(victim := cluster.leader("orders", 0))
    overview = wait_until(failed_over, timeout_s=30)
    assert not overview["is_healthy"] and overview["reasons"][0].startswith(f"node {victim} ")
    first = api.get("cluster/map", topic="ORD")["partitions"][0]
    assert first["leader"] != victim and victim in first["replicas"] and victim not in first["in_sync"]
    events = api.get("cluster/events", topic="orders", partition=0)
    assert any(one["kind"] == "leader" and str(victim) in one["reason"] for one in events)
    assert f"ode {victim}" in api.get("partition", topic="orders", partition=0)["causes"][0]


@pytest.mark.extended
def test_a_healthy_cluster_can_have_warnings(api, monkeypatch):
    health_of = routes.health_of
    monkeypatch.setattr(routes, "health_of", lambda *given: replace(health_of(*given), warnings=["node 3 saves nothing"]))
    overview = api.get("cluster")
    assert overview["is_healthy"] and overview["warnings"] == ["node 3 saves nothing"]


@pytest.mark.extended
def test_a_map_that_is_too_large_has_the_partitions_with_a_problem(api, cluster, monkeypatch):
    def has_all_problems():
        overview = api.get("cluster")
        return overview["leaderless"] and overview["under_replicated"] >= 3

    monkeypatch.setattr(routes, "MAPPED_MAX", 3)
    cluster.create_topic("a", partitions=3, replicas=1)
    cluster.kill(cluster.leader("a", 2))
    wait_until(has_all_problems, timeout_s=30)
    found = api.get("cluster/map")
    assert found["total"] == 6
    assert [(one["topic"], one["partition"]) for one in found["partitions"]] == [("a", 2), ("orders", 0), ("orders", 1)]


@pytest.mark.extended
def test_the_traffic_is_counted_for_the_leader(api, cluster):
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})

    def busy():
        producer.produce("orders", b"x", partition=1)
        assert producer.flush(30) == 0
        return {one["node"] for one in api.get("cluster/traffic") if any(point["value"] for point in one["points"])}

    assert wait_until(busy, timeout_s=30) == {cluster.leader("orders", 1)}


def test_quorum_and_disks_name_each_node(api):
    assert sorted(one["role"] for one in api.get("cluster/quorum")) == ["leader", "voter", "voter"]
    assert [one["node"] for one in api.get("cluster/disks")["nodes"]] == [1, 2, 3]


@pytest.mark.extended
def test_a_drain_does_what_its_preview_says(api):
    drain = {"node": 2, "service": "drained"}
    preview = api.post("node/preview", drain)
    pin = preview.pop("pin")
    assert preview == {
        "leads": 1,
        "replicas": 3,
        "kept": 0,
        "needed_for": [],
        "warnings": [],
        "shrinking": [],
    }
    assert api.get("cluster")["nodes"][1]["service"] == "in service"
    api.send("PUT", "node", drain, pin=pin)
    wait_until(lambda: itemgetter("service", "leads")(api.get("cluster")["nodes"][1]) == ("drained", 0), timeout_s=30)
    api.send("PUT", "node", {"node": 2, "service": "in service"})
    wait_until(lambda: api.get("cluster")["nodes"][1]["service"] == "in service", timeout_s=30)
    assert api.post("node/preview", {"node": 2, "service": "decommissioned"}, expect=409)
    assert "no node 9" in api.send("PUT", "node", {"node": 9, "service": "drained"}, expect=404)["error"]["message"]


@pytest.mark.slow
def test_moves_crowd_a_node_and_a_balance_relieves_it(api, cluster):
    cluster.create_topic("single", partitions=9, replicas=1)
    move = {"topic": "single", "to": [1], "throttle": "10MB/s"}
    assert len(api.post("moves/preview", move)) == 6
    api.post("moves", move)
    wait_until(lambda: all(one["replicas"] == [1] for one in api.get("cluster/map", topic="single")["partitions"]), timeout_s=30)
    api.send("DELETE", "throttles")
    wait_until(lambda: api.get("balance")["moves"], timeout_s=30)
    api.post("balance", {})
    wait_until(lambda: api.get("cluster")["nodes"][0]["replicas"] < 12, timeout_s=30)
    api.send("DELETE", "balance")
    wait_until(lambda: not api.get("balance")["is_running"], timeout_s=30)


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize(
    ("change", "status", "complaint"),
    [
        ({"to": [1, 1]}, 400, "named twice"),
        ({"to": [7]}, 404, "node 7 is not in service"),
        ({"partitions": [3]}, 404, "partitions 0 to 2"),
        ({"throttle": "fast"}, 400, "no rate"),
        ({"topic": "order"}, 404, "orders"),
    ],
)
@pytest.mark.slow
def test_a_preview_refuses_what_the_move_refuses(api, change, status, complaint):
    for path in ("moves/preview", "moves"):
        assert complaint in api.post(path, {"topic": "orders", "to": [1]} | change, expect=status)["error"]["message"]
