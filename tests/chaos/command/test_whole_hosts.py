"""Tests that `quorumlog chaos --whole-hosts` strikes all nodes of one host, and only a host that the cluster can lose."""

import itertools
import json
from dataclasses import replace
from unittest.mock import Mock

import pytest

from quorumlog.admin import Admin, TopicPartition
from quorumlog.chaos.errors import ChaosError
from quorumlog.chaos.survey import survey
from quorumlog.chaos.targets import helm
from quorumlog.chaos.targets.commands import commands_target
from tests.support.hosts import cluster_on
from tests.support.waiting import wait_until

from .sample_plan import CLUSTER, PLAN

HOSTS = {"a": [1, 102], "b": [2, 202], "c": [3, 302]}
ADDRESSES = {node: f"{host}.invalid:{node}" for host, nodes in HOSTS.items() for node in nodes}
ON_HOSTS = replace(CLUSTER, addresses=ADDRESSES, hosts=HOSTS)
TARGET = commands_target(ADDRESSES, stop="stop {host}", start="start {host}", hosts=HOSTS)
OF_HOSTS = replace(PLAN, cluster=ON_HOSTS, target=TARGET, whole_hosts=True)


def injections(target, kind, nodes):
    return [action.inject[-1] for action in target.actions_for(kind, nodes).values()]


def test_each_host_fails_with_all_its_nodes_before_any_fails_again():
    OF_HOSTS.require_safe()
    faults = list(itertools.islice(OF_HOSTS.faults(), 3))
    assert sorted(map(str, faults)) == [f"stop host {host} (nodes {one}, {other})" for host, (one, other) in HOSTS.items()]


def test_a_command_runs_once_for_a_host_unless_it_names_the_node():
    assert injections(TARGET, "stop", (2, 202)) == ["stop b.invalid"]
    of_nodes = commands_target(ADDRESSES, stop="stop {node}", start="start {node}", hosts=HOSTS)
    assert injections(of_nodes, "stop", (2, 202)) == ["stop 2", "stop 202"]


@pytest.mark.parametrize(
    ("addresses", "start", "hosts", "reason"),
    [
        (ADDRESSES, "start {host}", None, "or give --whole-hosts"),
        (ADDRESSES, "start {node}", HOSTS, "--start must do that, too"),
        ({node: f"proxy.invalid:{node}" for node in ADDRESSES}, "start {host}", HOSTS, "cannot tell them apart"),
    ],
)
def test_commands_that_would_stop_more_than_they_should_are_refused(addresses, start, hosts, reason):
    with pytest.raises(ChaosError, match=reason):
        commands_target(addresses, stop="stop {host}", start=start, hosts=hosts)


@pytest.mark.parametrize(
    ("change", "reason"),
    [({"voters": [1, 102, 2]}, "host 'a' would stop the quorum"), ({"needed_hosts": ["t-0 needs b"]}, "t-0 needs b")],
)
def test_a_host_that_the_cluster_cannot_lose_is_struck_only_on_request(change, reason):
    plan = replace(OF_HOSTS, cluster=replace(ON_HOSTS, **change))
    with pytest.raises(ChaosError, match=reason):
        plan.require_safe()
    with pytest.raises(ChaosError, match=reason):
        OF_HOSTS.require_spare_hosts(plan.cluster)  # as before each fault
    replace(plan, may_lose_majority=True).require_safe()


def test_each_node_needs_a_host_and_must_keep_it():
    with pytest.raises(ChaosError, match="missing on nodes 3, 302"):
        replace(OF_HOSTS, cluster=replace(ON_HOSTS, hosts={"a": HOSTS["a"], "b": HOSTS["b"]})).require_safe()
    with pytest.raises(ChaosError, match="have changed"):
        OF_HOSTS.require_spare_hosts(replace(ON_HOSTS, hosts=HOSTS | {"a": [1], "b": [2, 102, 202]}))


@pytest.mark.parametrize("whole_hosts", [False, True])
def test_a_pod_with_several_nodes_is_deleted_only_for_a_fault_of_its_host(monkeypatch, whole_hosts):
    metadata = {"name": "log", "namespace": "live", "annotations": {"quorumlog/nodes-per-pod": "2"}}
    items = [
        {"metadata": metadata | {"labels": {"app.kubernetes.io/component": component}}, "spec": {"replicas": 3}}
        for component in ("node", "admin")
    ]
    monkeypatch.setattr(helm, "run_program", Mock(side_effect=["", json.dumps({"items": items})]))
    target = helm.helm_target("log", "live", needs_servers=True, whole_hosts=whole_hosts)
    assert sorted(target.actions) == sorted(ADDRESSES)
    assert target.actions[202]["kill"].inject[2:5] == ("exec", "log-2", "--container=node-2")
    stops = [action.inject[2] for action in target.actions_for("stop", (2, 202)).values()]
    assert stops == (["delete"] if whole_hosts else ["exec", "exec"])


@pytest.mark.extended
@pytest.mark.slow
def test_the_survey_finds_a_partition_that_has_two_replicas_on_a_host():
    with cluster_on("abca") as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("apart", partitions=4, configs={"min.insync.replicas": "2"})
        found = survey(admin, with_details=True, of_hosts=True)
        assert (found.hosts, found.needed_hosts, found.warnings) == ({"a": [1, 4], "b": [2], "c": [3]}, [], [])
        admin.topics.create("crowded", partitions=1, configs={"min.insync.replicas": "2"})
        admin.moves.start({TopicPartition("crowded", 0): [1, 4, 2]})
        wait_until(lambda: set(admin.topics.all()["crowded"].partitions[0].replicas) == {1, 2, 4}, "the move")
        [reason] = survey(admin, with_details=False, of_hosts=True).needed_hosts
        assert reason.startswith("the loss of host 'a' would stop 1 partition with several replicas there: crowded-0")
