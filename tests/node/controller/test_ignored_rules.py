"""Tests of when a node may start without authentication in a cluster that has users or ACLs."""

import asyncio
import random
import subprocess
import sys
from dataclasses import replace
from unittest.mock import AsyncMock, Mock
from uuid import UUID

import pytest

from quorumlog.admin import Admin
from quorumlog.host.ports import PeerGone, WriteBatch
from quorumlog.local.cluster import LocalProcesses, environment
from quorumlog.local.layout import ReservedPorts
from quorumlog.metadata.access.entries import AccessImage
from quorumlog.metadata.image import Broker, Endpoint, Image, Listener
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.config import load_config
from quorumlog.node.controller.first_users import parse_users
from quorumlog.node.controller.ignored_rules import LAST_START_KEY, IgnoredRules
from quorumlog.node.data_directory import open_storage
from quorumlog.proto.peers_pb2 import Openness
from quorumlog.testing import Cluster, LocalCluster
from tests.fakes.store import SimStore

NODE = {"node_id": "1", "cluster_id": "c", "data_dir": "d", "voters": "1@h:1"}
SECURED = {"kafka_listen": "SASL_PLAINTEXT://127.0.0.1:1"}
FIRST_USER = "SCRAM-SHA-512=[name=admin,password=x]"
USERS = parse_users([FIRST_USER])
WITH_USER = AccessImage(credentials=PersistentMap({(one.user, one.mechanism): one.credential for one in USERS.changes}))


def image_of(process, listener, access):
    place = Endpoint("h", 1)
    broker = Broker(1, process, UUID(int=process), UUID(int=0), place, place, None, False, False, (Listener(listener, "h", 1),))
    return replace(Image("c", access=access), brokers=PersistentMap({1: broker}))


def start(store, settings, *, access=WITH_USER, others=()):
    """Run a node's startup check for unenforced users and ACLs, and return "refused", "warned" or "started"."""
    config = load_config(environment={}, overrides=NODE | settings)
    rules = IgnoredRules(config, store)
    image = image_of(1, config.listeners[0].name, access)
    return "refused" if rules.check(image, others) else "warned" if rules.warning else "started"


@pytest.fixture
def store():
    return SimStore(random.Random(1))


def test_a_new_node_is_refused_unless_it_enforces_the_rules_or_says_that_it_does_not(store):
    assert start(store, {}) == "refused"
    assert start(store, {}, access=AccessImage()) == "started"
    for settings in (SECURED, {"authorization": "none"}, {"authorization": "acl"}):
        assert start(store, settings) == "started"


def test_a_running_node_warns_of_new_users(store, caplog):
    rules, empty = IgnoredRules(load_config(environment={}, overrides=NODE), store), Image("c")
    assert rules.check(empty) is None
    rules.on_image(empty, Image("c", access=WITH_USER), None)
    assert "UNSAFE SETTING" in caplog.text and "authorization=none" in rules.warning


@pytest.mark.parametrize("between", [SECURED, {"authorization": "acl"}, {"authorization": "none"}])
def test_users_of_an_open_node_stop_it_only_after_it_had_other_settings(store, between):
    assert start(store, {}, access=AccessImage()) == "started"
    results = [start(store, settings) for settings in ({}, {}, between)]
    assert results == ["warned", "warned", "started"]
    assert start(store, {}, others=[Openness(is_open=True)]) == "refused"


@pytest.mark.parametrize(("listener", "is_secured"), [("PLAINTEXT", False), ("SASL_SSL", True), ("CLIENTS", True)])
def test_a_silent_node_is_classified_by_its_registered_listeners(store, listener, is_secured):
    rules = IgnoredRules(load_config(environment={}, overrides=NODE), store)
    image = image_of(1, listener, WITH_USER)
    image = replace(image, brokers=PersistentMap({2: replace(image.brokers[1], node_id=2)}))
    silent = Mock(call=AsyncMock(side_effect=PeerGone(2, "no response")))
    assert asyncio.run(rules.request_openness(silent, image)) == [Openness(is_secured=is_secured)]


def test_our_admin_client_can_list_acls_on_an_open_node_under_any_client_id():
    with (
        Cluster(nodes=1, settings={"authorization": "auto"}) as cluster,
        Admin(cluster.bootstrap_servers, client_id="ops") as admin,
    ):
        assert not admin.acls.describe()


def test_a_new_disk_follows_the_other_nodes_and_a_forgotten_node_stays_refused(store):
    is_open, is_secured, is_silent = Openness(is_open=True), Openness(is_secured=True), Openness()
    answers = ([is_silent], [is_silent, is_open], [is_open, is_secured], [is_open, is_silent])
    assert [start(store, {}, others=others) for others in answers] == ["refused", "warned", "refused", "refused"]


@pytest.mark.process
@pytest.mark.slow
def test_an_open_cluster_with_a_user_starts_again_also_on_a_disk_that_remembers_nothing():
    with LocalCluster(nodes=2, settings={"authorization": "auto"}) as cluster:
        with Admin(cluster.bootstrap_servers) as admin:
            admin.users.create("ann", "a password")
        cluster.kill(2)
        with open_storage(str(cluster.nodes[1].data_dir)) as (_, store):
            batch = WriteBatch()
            batch.delete(LAST_START_KEY)
            store.write(batch)
            store.sync()
        cluster.start(2)
        assert cluster.log(2).count("UNSAFE SETTING") == 2


@pytest.mark.process
@pytest.mark.slow
def test_a_node_that_would_ignore_its_users_exits_with_the_reason(tmp_path):
    """A node with users but no authentication exits with an error unless `authorization=none` is set.

    `quorumlog local` passes that setting.
    """
    ports, processes = ReservedPorts(1), LocalProcesses(tmp_path, die_with_parent=True)
    try:
        processes.up(node_count=1, base_port=ports.base_port, format_options=[f"--add-scram={FIRST_USER}"])
        processes.kill_all()
        command = [sys.executable, "-m", "quorumlog.node", *processes.nodes[0].run_words]
        ended = subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=60, check=False)
    finally:
        processes.kill_all()
        ports.release()
    assert ended.returncode == 1 and "authorization=none" in ended.stderr.splitlines()[-1], ended.stderr
