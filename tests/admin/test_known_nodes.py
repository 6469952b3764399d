"""Tests that clients learn the nodes of their cluster, forget those that have left, and never take another cluster for it."""

from contextlib import closing
from types import SimpleNamespace

import pytest
from confluent_kafka import KafkaException

from quorumlog.admin import Admin, Security, Servers, Unavailable
from quorumlog.admin.connection import Connection, NodeUnavailable
from quorumlog.admin.records.clients import settings_for, with_known_nodes
from quorumlog.admin.settings.known_nodes import ABSENCE_MAX_S, KnownNode
from quorumlog.testing import Cluster


@pytest.fixture(scope="module")
def other():
    with Cluster(nodes=1, settings={"cluster_id": "other"}) as cluster:
        yield cluster


def test_a_node_that_is_no_longer_listed_is_forgotten_after_a_while():
    servers = Servers("given:1")
    servers.nodes.replace("ours", {1: "one:1", 2: "two:1"}, now_s=0)
    servers.nodes.replace("ours", {}, now_s=1)
    for now_s in (ABSENCE_MAX_S, 2 * ABSENCE_MAX_S - 1):
        servers.nodes.replace("ours", {2: "moved:1"}, now_s)
        assert list(servers.known_addresses()) == ["given:1", "moved:1", "one:1"]
    assert settings_for(servers, "test")["bootstrap.servers"] == "given:1,moved:1"
    servers.nodes.replace("ours", {2: "moved:1"}, 2 * ABSENCE_MAX_S)
    assert list(servers.known_addresses()) == ["given:1", "moved:1"]


def test_the_first_request_of_any_kind_finds_the_nodes(other):
    with Admin(other.bootstrap_servers) as admin:
        admin.users.all()
        assert admin.servers.nodes.all() == (KnownNode("other", 1, other.bootstrap_servers),)


def test_the_cluster_at_a_given_address_replaces_an_earlier_one(other):
    servers = Servers(other.bootstrap_servers)
    servers.nodes.replace("deleted", {2: other.bootstrap_servers}, now_s=0)
    with Admin(servers) as admin:
        admin.metadata(())
    assert servers.nodes.all() == (KnownNode("other", 1, other.bootstrap_servers),)


@pytest.mark.parametrize("client_id", ["quorumlog-console", "a program"])  # only the first can ask before its login
def test_a_learned_address_that_another_cluster_has_got_is_not_used(other, client_id):
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.advertise([other.bootstrap_servers])
        admin.metadata(())
        known = admin.servers.nodes.all()
        cluster.kill(1)
        with Admin(admin.servers, client_id=client_id) as later, pytest.raises(Unavailable, match="is no longer the node"):
            later.metadata(())
        assert admin.servers.nodes.all() == known


def test_a_node_is_checked_before_it_gets_the_login(other):
    address = other.bootstrap_servers
    login = Security("SASL_PLAINTEXT", mechanism="PLAIN", user="ann", password="secret")
    with pytest.raises(NodeUnavailable, match="is no longer the node"):
        Connection(address, login, "quorumlog-console", 30, KnownNode("ours", 1, address))
    with pytest.raises(NodeUnavailable, match=r"does not (use SASL|support PLAIN)"):
        Connection(address, login, "quorumlog-console", 30, KnownNode("other", 1, address))
    with closing(Connection(address, Security(), "a program", 30, KnownNode("other", 1, address))) as connection:
        assert connection.is_usable


def client_of(cluster_id, *hosts):
    """Return a stand-in for a client of librdkafka that knows these nodes, or that gets no response if there is none."""

    def list_topics(timeout):
        if not hosts:
            raise KafkaException
        return SimpleNamespace(cluster_id=cluster_id, brokers={host: SimpleNamespace(host=host, port=1) for host in hosts})

    return SimpleNamespace(list_topics=list_topics)


def test_the_addresses_for_librdkafka_are_the_given_and_the_present_ones():
    settings = {"bootstrap.servers": "given:1"}
    for client, expected in (
        (client_of("ours", "one", "two"), "given:1,one:1,two:1"),
        (client_of("ours", "two", "three"), "given:1,two:1,three:1"),
        (client_of("ours"), "given:1,two:1,three:1"),
        (client_of("other", "three", "four"), "given:1"),
    ):
        settings = with_known_nodes(settings, client)
        assert settings == {"bootstrap.servers": expected}
