"""Tests of the Helm chart with several nodes in each pod."""

from functools import partial
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from quorumlog.admin.diagnosis.departure import Verdict
from quorumlog.admin.diagnosis.state import NodeState
from quorumlog.admin.nodes import Host, NodeGroup
from quorumlog.local.kubernetes import agent, changes, hooks, scaling
from quorumlog.local.kubernetes.api import Kubernetes
from quorumlog.local.kubernetes.pod import Pod, initialize
from quorumlog.local.kubernetes.release import nodes_of_pod
from quorumlog.local.kubernetes.settings import check_settings
from quorumlog.local.kubernetes.shared import SharedPaths
from quorumlog.node.config import load_config
from tests.deploy.api_server import ApiServer
from tests.deploy.chart import NODES, OPTIONS, arguments_in, pods_in, render, sourced
from tests.deploy.fake_cluster import fake_admin, refused, state_of
from tests.deploy.schema import problems
from tests.kubernetes.namespace import released_chart

pytestmark = pytest.mark.needs("helm")

NODE_PORTS = {"enabled": True, "type": "NodePort", "host": "192.0.2.1"}


def started(resources, tmp_path):
    """Run the job `prepare` and the init container of pod 2, each with the permissions that the chart gives it."""
    release, goal = arguments_in(resources)
    server, shared = ApiServer(release.name), SharedPaths(tmp_path)
    hooks.prepare(Kubernetes(release, partial(server.send_as, resources, "quorumlog-prepare")), release, goal, pytest.fail)
    of_pod = Kubernetes(release, partial(server.send_as, resources, "quorumlog"))
    initialize(of_pod, release, Pod(2, "m", "", 1 << 30, tmp_path / "data"), shared, pytest.fail)
    return shared


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("external", [OPTIONS["external"], NODE_PORTS])
def test_each_container_runs_a_node_of_one_host_on_the_ports_that_the_resources_name(external, tmp_path):
    resources = render(**OPTIONS | {"nodesPerPod": 3, "external": external})
    assert [(key, problem) for key, one in resources.items() for problem in problems(one)] == []
    shared = started(resources, tmp_path)
    [pod] = pods_in(resources[NODES])
    *containers, _agent = pod["containers"]
    services = resources["Service", "quorumlog-external-2"]["spec"]["ports"]
    scraped = resources["PodMonitor", "quorumlog"]["spec"]["podMetricsEndpoints"]
    admitted = {port["port"] for rule in resources["NetworkPolicy", "quorumlog"]["spec"]["ingress"] for port in rule["ports"]}
    configs, all_ports = [], {}
    for node, container, service, endpoint in zip((2, 202, 203), containers, services, scraped, strict=True):
        assert f"/run/quorumlog/{shared.environment_of(node).name};" in container["command"][-1]
        config = load_config(environment=sourced(shared.environment_of(node), QUORUMLOG_HOST="of the user"))
        assert (config.node_id, config.host, config.quorum_learner) == (node, "quorumlog-2", node == 2)
        assert (shared.certs / f"node-{node}.key").exists()
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        kafka, outside = (int(listener.rpartition(":")[2]) for listener in config.kafka_listen.split(","))
        peer, http = (int(address.rpartition(":")[2]) for address in (config.peer_listen, config.http_listen))
        assert list(ports.values()) == [kafka, peer, http, outside]
        assert ports[container["readinessProbe"]["httpGet"]["port"]] == ports[endpoint["port"]] == http
        host = external["host"].replace("{id}", "2")
        assert (service["port"], str(config.listeners[1].advertised)) == (outside, f"{host}:{service.get('nodePort', outside)}")
        configs.append(config)
        all_ports |= ports
    assert set(all_ports.values()) == admitted and len(admitted) == 12
    assert [config.data_dir for config in configs] == ["/data/node", "/data/node-2", "/data/node-3"]


@pytest.mark.extended
def test_a_machine_has_one_pod_and_a_drain_of_machines_evicts_one_at_a_time():
    one, many = render(), render(nodesPerPod=16)
    assert many[NODES]["spec"]["template"]["spec"]["affinity"] == one[NODES]["spec"]["template"]["spec"]["affinity"]
    assert many["PodDisruptionBudget", "quorumlog"] == one["PodDisruptionBudget", "quorumlog"]
    assert many[NODES]["spec"]["replicas"] == 3


@pytest.mark.extended
def test_released_values_keep_the_nodes_and_their_own_host(tmp_path):
    old, new = render(chart=released_chart(tmp_path), **OPTIONS), render(**OPTIONS)
    assert arguments_in(new)[0] == arguments_in(old)[0]
    assert arguments_in(new)[1].certificates == arguments_in(old)[1].certificates
    environment = started(new, tmp_path).environment
    assert sourced(environment)["QUORUMLOG_HOST"] == "quorumlog-2"
    assert sourced(environment, QUORUMLOG_HOST="machine")["QUORUMLOG_HOST"] == "machine"


@pytest.mark.extended
def test_values_that_would_join_hosts_or_exceed_the_node_ports_are_refused():
    with refused("the chart sets host"):
        check_settings(arguments_in(render(nodesPerPod=2, settings={"host": "all"}))[0])
    with pytest.raises(ValueError, match="node port 32802"):
        render(nodesPerPod=2, replicas=18, external=NODE_PORTS)


@pytest.mark.extended
def test_the_agent_drains_and_checks_the_registered_nodes_of_its_pod_together(monkeypatch):
    admin, verdict = fake_admin(), Mock(return_value=Verdict(["partitions"], []))
    monkeypatch.setattr(agent, "read_state", lambda _admin: state_of(NodeState(2, "", "down"), NodeState(202, "", "up")))
    monkeypatch.setattr(agent, "find_verdict", verdict)
    assert agent.reasons_to_wait(admin, Host("q-2", tuple(nodes_of_pod(2, 3)))) == ["partitions"]
    admin.nodes.drain.assert_called_once_with(Host("q-2", (2, 202)))
    verdict.assert_called_once_with(admin, Host("q-2", (2, 202)))


@pytest.mark.extended
def test_nodes_leave_their_pods_only_after_they_were_vacated(monkeypatch):
    release, goal = arguments_in(render(nodesPerPod=2))
    server, vacate, admin = ApiServer(release.name), Mock(), fake_admin()
    kubernetes = Kubernetes(release, server.send)
    monkeypatch.setattr(scaling, "vacate", vacate)
    hooks.prepare(kubernetes, release, goal, pytest.fail)
    server.install(3)
    with refused("upgrade the chart first"):
        changes.check(kubernetes, release, goal)
    server.annotations["quorumlog/nodes-per-pod"] = "3"
    changes.record(kubernetes, replace(release, nodes_per_pod=3), goal)
    hooks.prepare(kubernetes, release, goal, lambda _user: admin)
    vacate.assert_called_once_with(admin, 3, 2)
    with refused("keep nodesPerPod=3 until `maintenance` ends"):
        changes.check(kubernetes, replace(release, maintenance=True), goal)
    server.replicas = None
    with refused("volumes belong to a cluster with nodesPerPod=3"):
        changes.check(kubernetes, release, goal)


def test_a_scale_down_keeps_a_pod_for_each_replica(monkeypatch):
    admin = fake_admin()
    nodes = [NodeState(node, "", "up") for pod in range(1, 5) for node in nodes_of_pod(pod, 2)]
    monkeypatch.setattr(scaling, "read_state", lambda _admin: state_of(*nodes))
    monkeypatch.setattr(scaling.evacuation, "topics_with_more_replicas", lambda _state, count: ["wide"] if count < 4 else [])
    with refused("more replicas than the 3 pods that would be left: wide"):
        scaling.vacate(admin, 3, 2)
    assert not admin.configs.alter.called


@pytest.mark.extended
def test_a_scale_down_watches_all_leaving_nodes_together(monkeypatch):
    admin, wait = fake_admin(), Mock()
    admin.quorum.voters.return_value = [1, 2, 3]
    nodes = [NodeState(node, "", "up", replicas=5) for pod in range(1, 4) for node in nodes_of_pod(pod, 2)]
    monkeypatch.setattr(scaling, "read_state", lambda _admin: state_of(*nodes))
    monkeypatch.setattr(scaling.evacuation, "shrinking_topics", lambda *_: [])
    monkeypatch.setattr(scaling.evacuation, "wait_until_empty", wait)
    leaving = scaling.vacate(admin, 3, 1)
    assert [call.args[1:3] for call in wait.call_args_list] == [(NodeGroup(tuple(leaving)), 15)]


@pytest.mark.extended
def test_the_agent_asks_for_jobs_only_after_the_last_part_of_a_drain(monkeypatch):
    leads = [3000, 2000, 1000, 0]

    def read_state(_admin):
        return state_of(NodeState(2, "", "up", leads=leads.pop(0)))

    monkeypatch.setattr(agent, "read_state", read_state)
    monkeypatch.setattr(scaling.evacuation, "read_state", read_state)
    monkeypatch.setattr(agent, "verdict_of_jobs", lambda *_: Verdict(["too early"] if leads else [], []))
    assert agent.reasons_to_wait(fake_admin(), 2) == []
