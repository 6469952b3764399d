"""Tests of tenant isolation and limits at the metrics, registry and Kafka ports of three nodes."""

import re

import httpx2
import pytest

from quorumlog.admin import Admin, AdminError, TopicPartition
from quorumlog.wire.codes import ApiKey
from tests.cli.tenant_access import login
from tests.cluster.listeners import cluster_with
from tests.support.waiting import wait_until
from tests.web.conftest import PASSWORD

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture(scope="module")
def shared():
    with cluster_with({"SECURED": "SASL_PLAINTEXT"}, super_users="User:ANONYMOUS", offsets_topic_num_partitions=3) as cluster:
        with Admin(cluster.bootstrap_servers) as admin:
            for user in ("ann", "amy", "bob"):
                admin.users.create(user, PASSWORD)
            admin.tenants.create("acme", users=["ann", "amy"], limits={"schemas.max": "2", "connections.per.node.max": "1"})
            admin.tenants.create("zeta", users=["bob"])
            for topic in ("zeta.secret", "public"):
                admin.topics.create(topic, partitions=1)
                admin.groups.commit("zeta.readers", {TopicPartition(topic, 0): 0})
        yield cluster


@pytest.mark.extended
def test_metrics_without_a_login_have_the_same_pseudonyms_on_all_nodes(shared):
    pages = [httpx2.get(f"http://{node.http}/metrics", trust_env=False).text for node in shared.nodes]
    assert not re.findall(r".*(?:zeta|acme|public).*", "".join(pages))
    assert re.search(r'lag\w*{group="hidden-\w+",topic="hidden-\w+"}', "".join(pages))
    first, *others = [set(re.findall(r'topic="(hidden-\w+)"', page)) for page in pages]
    assert len(first) == 2 and others == [first, first]


def test_schemas_are_limited_through_each_node_and_in_each_context(shared):
    def call(node, method, path, user="ann", **body):
        url = f"http://{shared.nodes[node].http}{path}"
        return httpx2.request(method, url, json=body, auth=(user, PASSWORD), trust_env=False, timeout=30)

    def register(node, subject, user="ann"):
        return call(node, "POST", f"/subjects/{subject}/versions", user, schema='"int"')

    assert [register(node, f"zeta.{node}", "bob").status_code for node in range(3)] == [200, 200, 200]
    assert [register(node, f"acme.{node}").status_code for node in (0, 1, 2, 0)] == [200, 200, 422, 200]
    assert [call(node, "PUT", f"/config/acme.c{node}", compatibility="NONE").status_code for node in range(3)] == [200, 200, 422]
    assert call(0, "DELETE", "/subjects/acme.0").is_success
    assert "schemas.max is 2" in register(0, ":.other:acme.2").text
    assert call(0, "DELETE", "/subjects/acme.0?permanent=true").is_success
    assert register(2, "acme.2").is_success


@pytest.mark.extended
def test_the_users_of_a_tenant_share_its_connections_to_a_node(shared):
    def client(user, node=0):
        return Admin(login(shared, user) | {"bootstrap.servers": shared.bootstrap("SECURED").split(",")[node]}, timeout_s=2)

    def is_served(admin):
        try:
            return bool(admin.transport.send(ApiKey.METADATA, {"topics": []}).brokers)
        except AdminError as error:
            assert error.is_retriable
            return False

    with client("ann") as ann, client("amy") as amy, client("amy", 1) as elsewhere, client("bob") as bob:
        assert [is_served(one) for one in (ann, amy, elsewhere, bob, ann)] == [True, False, True, True, True]
        ann.close()
        wait_until(lambda: is_served(amy))
