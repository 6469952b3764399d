"""Tests of the test kit's HTTP gateway, outbox relay and schema registry address."""

import sqlite3
from contextlib import closing

import httpx2
import pytest

from quorumlog.admin import Admin
from quorumlog.admin.subscriptions import control
from quorumlog.connect import outbox
from quorumlog.testing import Cluster, LocalCluster, LocalClusterError
from tests.gateway.push.receivers import Hook

pytestmark = pytest.mark.slow


@pytest.mark.extended
@pytest.mark.parametrize("kind", [Cluster, pytest.param(LocalCluster, marks=pytest.mark.process)])
def test_the_registry_address_outlasts_a_node(kind):
    with kind() as cluster, httpx2.Client(base_url=(url := cluster.schema_registry_url), trust_env=False, timeout=60) as client:
        client.post("/subjects/orders/versions", json={"schema": '"int"'}).raise_for_status()
        cluster.kill(1)
        cluster.settled()
        assert (client.get("/subjects").json(), cluster.schema_registry_url) == (["orders"], url)


def test_the_gateway_enqueues_a_repeated_request_once_and_pushes(quorumlog, quorumlog_gateway):
    queue = quorumlog.create_queue()
    with Hook() as hook, Admin(quorumlog.bootstrap_servers) as admin:
        endpoint = control.PushEndpoint(f"http://127.0.0.1:{hook.socket.getsockname()[1]}/")
        control.create(admin, control.SubscriptionSpec("hook", queue, endpoint))
        for _ in range(2):
            url = f"{quorumlog_gateway}/topics/{queue}/records"
            httpx2.post(url, content="job", headers={"Idempotency-Key": "17"}, trust_env=False, timeout=60).raise_for_status()
        hook.wait_for(1)
        control.delete(admin, "hook")
    assert [job.value for job in quorumlog.records(queue)] == [b"job"]


def test_the_relay_fails_if_events_remain(quorumlog, quorumlog_topic, tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop")) as connection, connection:
        with pytest.raises(LocalClusterError, match="cannot be read"):
            quorumlog.relay_outbox(f"sqlite:///{tmp_path}/shop")
        connection.executescript(";".join(outbox.create_statements("sqlite")))
        outbox.add(connection, quorumlog_topic, 17, "event")
    with pytest.raises(LocalClusterError, match="no deduplication window"):
        quorumlog.relay_outbox(f"sqlite:///{tmp_path}/shop")
