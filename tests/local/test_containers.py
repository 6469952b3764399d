"""Tests of a local cluster that serves both the host and containers. 127.0.0.2 stands in for Docker's bridge."""

from contextlib import ExitStack

import httpx2
import psutil
import pytest
from confluent_kafka import Producer

from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.layout import LocalClusterError, ReservedPorts, plan_layout
from quorumlog.node.config import ConfigError, load_config
from quorumlog.testing import Cluster

BRIDGE = "127.0.0.2"


def advertised_at(servers):
    brokers = Producer({"bootstrap.servers": servers}).list_topics(timeout=60).brokers
    return ",".join(f"{broker.host}:{broker.port}" for _, broker in sorted(brokers.items()))


def subjects_at(address):
    return httpx2.get(f"http://{address}/subjects", trust_env=False, timeout=60).json()


@pytest.mark.extended
@pytest.mark.needs("loopbacks")
@pytest.mark.parametrize("bridge", [BRIDGE, None])
def test_faults_in_memory_reach_containers(bridge, monkeypatch):
    monkeypatch.setattr("quorumlog.local.containers.bridge_address", lambda: bridge)
    host = bridge or "127.0.0.1"
    with Cluster(nodes=1, container_host=host) as cluster:
        cluster.advertise([cluster.bootstrap_servers])
        for servers in (cluster.bootstrap_servers, cluster.container_bootstrap_servers):
            assert advertised_at(servers) == servers
        assert subjects_at(cluster.nodes[0].http.replace("127.0.0.1", host)) == []
        topic = cluster.create_topic()
        cluster.drop("Produce")
        producer = Producer({"bootstrap.servers": cluster.container_bootstrap_servers})
        producer.produce(topic, b"order 1")
        assert producer.flush(60) == 0 and len(cluster.records(topic)) == 2


@pytest.mark.process
@pytest.mark.needs("loopbacks")
def test_processes_listen_only_on_loopback_and_the_bridge(tmp_path, monkeypatch):
    bridge = "127.0.0.3"  # the port for containers is in the next block, whose owner may listen on 127.0.0.2
    monkeypatch.setattr("quorumlog.local.containers.bridge_address", lambda: bridge)
    with ExitStack() as stack:
        ports = ReservedPorts(1)
        stack.callback(ports.release)
        processes = LocalProcesses(tmp_path, die_with_parent=True)
        stack.callback(processes.kill_all)
        processes.up(node_count=1, base_port=ports.base_port, container_host=bridge)
        node = processes.node(1)
        for servers in (node.kafka, f"{bridge}:{node.container_port}"):
            assert advertised_at(servers) == servers
        assert subjects_at(node.http) == subjects_at(f"{bridge}:{node.http_port}") == []
        assert {entry.laddr.ip for entry in psutil.Process(processes.pid(1)).net_connections()} == {"127.0.0.1", bridge}


@pytest.mark.parametrize("name", ["0.0.0.0", "log:9092", "a,b"])
def test_a_name_that_cannot_be_advertised_is_refused(name):
    with pytest.raises(LocalClusterError, match="the host for containers"):
        Cluster(container_host=name)
    with pytest.raises(LocalClusterError, match="the host for containers"):
        plan_layout(None, 1, None, {}, name)


def test_the_second_http_address_has_the_guards_of_the_first():
    settings = {"node_id": "1", "cluster_id": "c", "data_dir": "d", "voters": "1@127.0.0.1:1", "http_second_listen": "0.0.0.0:2"}
    with pytest.raises(ConfigError, match=r"http_second_listen 0\.0\.0\.0:2 does not authenticate"):
        load_config(environment={}, overrides=settings)
    with pytest.raises(ConfigError, match=r"to 0\.0\.0\.0:2 in the clear"):
        load_config(environment={}, overrides=settings | {"http_users_file": "users"})
