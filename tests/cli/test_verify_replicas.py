"""Tests of what `partitions verify` says about the comparison of replicas."""

import pytest
from confluent_kafka import Producer

from quorumlog.node.repair.digest_server import DigestServer
from quorumlog.proto.digests_pb2 import DigestResponse
from quorumlog.testing import Cluster
from tests.cli.share_group import run

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster():
    with Cluster(3, settings={"transaction_state_log_num_partitions": 2}) as cluster:
        cluster.create_topic("orders", partitions=1)
        cluster.move("orders", to=1)
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": "shop"})
        producer.init_transactions(60)
        for end in (producer.commit_transaction, producer.abort_transaction):
            producer.begin_transaction()
            producer.produce("orders", b"order")
            producer.flush(30)
            end(30)
        yield cluster


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("topic", ["orders", "__transaction_state"])
def test_equal_replicas_agree(cluster, topic):
    rows = run(cluster, "partitions", "verify", topic, "--wait", "--output", "json")
    assert {(row["result"], row["comparison"], row["difference"]) for row in rows} == {("valid", "agrees", None)}


@pytest.mark.extended
def test_a_replica_that_is_not_compared_is_named_and_leaves_the_cluster_healthy(cluster, monkeypatch):
    read = DigestServer.read

    async def refuse_on_node_3(server, request):
        is_node_3 = any(partition.node_id == 3 for partition in server._replicas.by_id.values())
        return DigestResponse(status=DigestResponse.UNABLE, reason="it is damaged") if is_node_3 else await read(server, request)

    monkeypatch.setattr(DigestServer, "read", refuse_on_node_3)
    output = run(cluster, "partitions", "verify", "orders", "--wait", status=1)
    assert "orders-0 on node 3 is not compared: it is damaged" in output and output.count("agrees") == 2
    assert "whose comparison is overdue: orders-0" in run(cluster, "cluster", "health", "--wait", 30)
    monkeypatch.undo()
    run(cluster, "partitions", "verify", "orders", "--wait")
    assert "overdue" not in run(cluster, "cluster", "health", "--wait", 30)
