"""Tests of the listen and advertised addresses of an in-memory cluster. 127.0.0.2 acts as a second interface."""

import socket

import pytest

from quorumlog.testing import Cluster, LocalClusterError
from tests.local.memory.client import Client, produced, values

METADATA = (3, 1)


def brokers(cluster: Cluster, node_id: int) -> list[str]:
    with Client(cluster, node_id) as client:
        found = client.send(METADATA, topics=[]).response().brokers
    return [f"{one.host}:{one.port}" for one in sorted(found, key=lambda one: one.node_id)]


def port_of(address: str) -> int:
    return int(address.rpartition(":")[2])


@pytest.mark.needs("loopbacks")
def test_by_default_no_other_interface_has_the_ports() -> None:
    with Cluster(nodes=1) as cluster:
        for address in (cluster.nodes[0].kafka, cluster.nodes[0].http):
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection(("127.0.0.2", port_of(address)), timeout=60)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("listen", "advertised", "expected"),
    [("127.0.0.2", None, "127.0.0.2"), ("0.0.0.0", None, "127.0.0.1"), ("0.0.0.0", "127.0.0.3", "127.0.0.3")],
)
@pytest.mark.needs("loopbacks")
def test_clients_are_sent_to_the_advertised_host(listen: str, advertised: str | None, expected: str) -> None:
    with Cluster(nodes=1, listen_host=listen, advertised_host=advertised) as cluster:
        assert brokers(cluster, 1) == [f"{expected}:{port_of(cluster.bootstrap_servers)}"]
        assert cluster.schema_registry_url.startswith(f"http://{expected}:")


@pytest.mark.parametrize("host", ["0.0.0.0", "kafka:9092"])
def test_a_host_that_no_client_can_use_is_refused(host: str) -> None:
    with pytest.raises(LocalClusterError, match=f"the advertised host is {host}"):
        Cluster(advertised_host=host)


def test_all_nodes_advertise_new_addresses_and_keep_their_records() -> None:
    with Cluster(listen_host="0.0.0.0") as cluster:
        produced(cluster, cluster.leader(cluster.create_topic("orders")), b"order 1")
        addresses = [f"127.0.1.{node.node_id}:{port_of(node.kafka)}" for node in cluster.nodes]
        cluster.kill(1)
        cluster.pause(2)
        cluster.isolate(3)
        cluster.advertise(addresses)
        assert [brokers(cluster, node_id) for node_id in (1, 2, 3)] == [addresses] * 3
        assert values(cluster) == [b"order 1"]


@pytest.mark.parametrize(
    ("last", "reason"), [([], "needs one address"), (["c"], "expected host:port"), (["0.0.0.0:3"], "no client can connect")]
)
def test_a_refused_address_changes_nothing(last: list[str], reason: str) -> None:
    with Cluster() as cluster:
        before = cluster.nodes
        with pytest.raises(LocalClusterError, match=reason):
            cluster.advertise(["a:1", "b:2", *last])
        assert cluster.nodes == before and brokers(cluster, 1) == [node.kafka for node in before]
