"""Tests that the REST gateway keeps working when nodes are killed or topics are recreated."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from quorumlog.admin import Admin, Security, Servers
from quorumlog.testing import LocalCluster
from quorumlog.web.gateway import callers
from tests.cluster.listeners import cluster_with
from tests.gateway.client import Rest, serving
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.mark.process
def test_each_acknowledged_record_is_consumed_at_its_offset_after_a_failover():
    with LocalCluster(nodes=3) as cluster, serving(Servers(cluster.bootstrap_servers)) as rest, ThreadPoolExecutor(4) as pool:
        topic, one = cluster.create_topic(partitions=1), rest.instance()
        rest.post(f"{one}/subscription", {"topics": [topic]})

        def send(number):
            if number == 100:
                cluster.kill(cluster.leader(topic))
            values = [[number, index] for index in range(20)]
            return zip((receipt["offset"] for receipt in rest.produce(topic, values)["offsets"]), values, strict=True)

        acknowledged = {offset: value for pairs in pool.map(send, range(200)) for offset, value in pairs}
        assert len(acknowledged) == 4_000
        assert {record["offset"]: record["value"] for record in rest.poll(one, 4_000)} == acknowledged


@pytest.mark.extended
def test_a_topic_that_is_created_again_takes_records(rest, cluster):
    cluster.create_topic("again", partitions=2)
    rest.produce("again", range(10))
    cluster.delete_topic("again")
    cluster.create_topic("again", partitions=1)
    wait_until(lambda: rest.produce("again", ["new"])["offsets"][0]["error_code"] is None)
    assert rest.values("again") == ["new"]


@pytest.mark.extended
@pytest.mark.process
def test_a_caller_outlives_the_only_node_that_the_gateway_was_started_with(monkeypatch):
    with (
        cluster_with({"SECURED": "SASL_PLAINTEXT"}, super_users="User:ann;User:ANONYMOUS") as cluster,
        Admin(cluster.bootstrap_servers) as admin,
        serving(Servers(cluster.bootstrap("SECURED").split(",")[0], Security("SASL_PLAINTEXT"))) as stranger,
    ):
        admin.users.create("ann", "a long password")
        topic, ann = cluster.create_topic(partitions=1), Rest(stranger.gateway, auth=("ann", "a long password"))
        wait_until(lambda: ann.http.get(f"/topics/{topic}").is_success)
        cluster.kill(cluster.nodes[0].node_id)
        monkeypatch.setattr(callers, "VERIFIED_S", 0)
        wait_until(lambda: ann.http.post(f"/topics/{topic}/records", content="1").is_success)
        assert ann.values(topic)[0] == 1
