"""Tests that the commands for maintenance and health treat the nodes of a host as one thing."""

import json
from contextlib import contextmanager

import pytest

from quorumlog.admin import Admin, TopicPartition
from tests.cli.in_step import in_step
from tests.support.hosts import cluster_on
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def on_hosts(run):
    """A context manager for a cluster with the topic `orders`. It yields the cluster, and a function that runs a command."""

    @contextmanager
    def running(hosts):
        with cluster_on(hosts) as cluster:

            def command(line, status=0):
                result = in_step(run, cluster.bootstrap_servers)(*line.split(), "-b", cluster.bootstrap_servers)
                assert result.exit_code == status, result.output
                return json.loads(result.stdout) if "--output json" in line else result.output

            command(f"topics create orders --partitions {len(hosts)} --set min.insync.replicas=2")
            yield cluster, command

    return running


def stop(cluster, command, *nodes):
    for node in nodes:
        cluster.kill(node)
    wait_until(
        lambda: {row["id"] for row in command("nodes list --output json") if row["state"] == "down"} >= set(nodes), "fences"
    )


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("words", ["nodes drain", "nodes undrain", "nodes decommission", "nodes delete", "cluster safe-to-stop"])
@pytest.mark.parametrize("given", [(), ("2", "--host", "b")])
def test_a_command_needs_either_a_node_or_a_host(run, words, given):
    result = run(*words.split(), *given, "-b", "127.0.0.1:1")
    assert (result.exit_code, "either the ID of a node, or --host NAME" in result.output) == (2, True)


def test_a_host_is_drained_stopped_and_returned_as_one(on_hosts):
    with on_hosts("abcabc") as (cluster, command):
        for words in ("nodes drain", "nodes undrain", "nodes decommission", "nodes delete", "cluster safe-to-stop"):
            assert "there is no host 'x'; the hosts are a, b, c" in command(f"{words} --host x", 1)
        assert command("nodes drain --host b --dry-run") == "would drain host b (nodes 2, 5), which leads 2 partitions\n"
        assert command("nodes drain --host b --output json") == {"host": "b", "nodes": [2, 5], "dry_run": False, "leads": 0}
        assert [row["id"] for row in command("nodes list --output json") if row["service"] == "drained"] == [2, 5]
        assert command("cluster safe-to-stop --host b") == "host b can be stopped\n"
        stop(cluster, command, 2, 5)

        assert command("cluster health --output json", 1)["reasons"][0] == "host b (nodes 2, 5) is down"
        assert ["b", "2,", "5", "down", "0", "6", "0"] in [line.split() for line in command("cluster status").splitlines()]
        assert command("cluster safe-to-stop --host b") == "host b can be stopped\n"
        verdict = command("cluster safe-to-stop --host c --output json", 1)
        assert (verdict["safe"], verdict["host"], verdict["nodes"]) == (False, "c", [3, 6])
        assert "1 of 3 voters would be up" in verdict["reasons"][0]
        assert verdict["reasons"][1].startswith("6 partitions would refuse records")

        assert "are not up, and serve when they return: 2, 5" in command("nodes undrain --host b")
        assert {row["service"] for row in command("nodes list --output json")} == {"in service"}


@pytest.mark.extended
def test_a_host_is_needed_although_each_of_its_nodes_alone_can_stop(on_hosts):
    with on_hosts("aabc") as (cluster, command):
        with Admin(cluster.bootstrap_servers) as admin:
            admin.moves.start({TopicPartition("orders", 0): [1, 2, 3]})
        command("cluster health --wait 30")
        for node in (1, 2):
            command(f"cluster safe-to-stop {node} --wait 30")
        quorum, partitions = command("cluster safe-to-stop --host a --output json", 1)["reasons"]
        assert "1 of 3 voters would be up" in quorum
        assert partitions.endswith("min.insync.replicas: orders-0")


@pytest.mark.extended
def test_a_host_is_removed_only_if_the_others_keep_the_replicas_apart(on_hosts):
    with on_hosts("abcdabcd") as (cluster, command):
        assert "node 3 stays a voter" in command("nodes decommission --host c --dry-run --output json")["warnings"][0]
        assert "nodes decommission --host d --wait" in command("nodes delete --host d", 1)
        stop(cluster, command, 8)
        command("nodes decommission --host d")
        assert command("nodes decommission --host d --wait --output json")["replicas"] == 0
        assert "node 4 is still running" in command("nodes delete --host d", 1)
        assert len(command("nodes list --output json")) == 8
        stop(cluster, command, 4)
        assert command("nodes delete --host d") == "host d is removed\n"
        assert command("cluster health --wait 30 --output json")["warnings"] == []

        refusal = command("nodes decommission --host c --throttle 1MB/s", 1)
        assert "2 hosts would be left, so replicas of a partition would share a host in orders" in refusal
        assert "throttled" not in command("configs describe topic orders")
        assert "host c has no replicas" in command("nodes decommission --host c --allow-shared-hosts --wait")


@pytest.mark.extended
def test_health_names_the_vote_and_the_throttle_that_a_removed_host_has_left(on_hosts):
    with on_hosts("abcd") as (cluster, command):
        stop(cluster, command, 1)
        assert "--lift-throttles" in command("nodes decommission --host a --throttle 50MB/s")
        command("nodes decommission --host a --wait")
        command("nodes delete --host a")
        health = command("cluster health --wait 30")
        assert "voter 1 is not registered, and counts as a failed one" in health
        assert "throttle" not in health
        assert "(down or uncounted: node 1; no more can fail)" in command("quorum remove 1 --dry-run")

        stop(cluster, command, 4)
        assert "no partition moves, but a throttle slows the replicas of orders" in command("cluster health", 1)
        command("topics reassignments --lift-throttles")
        assert "throttle" not in command("cluster health", 1)
