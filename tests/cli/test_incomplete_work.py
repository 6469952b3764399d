"""Tests that a command that succeeds only in part prints its results, and exits with status 1."""

import json

import pytest

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.records.reading import Reader
from quorumlog.testing import Cluster
from tests.mirror.operating import write
from tests.support.waiting import wait_until

COMMANDS = ["topics elect prices", "topics compact prices --wait", "partitions verify prices --wait"]


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("words", COMMANDS)
def test_a_replica_that_is_down_gives_status_1(run, words):
    with Cluster() as cluster, Admin(cluster.bootstrap_servers) as admin:
        (partition,) = admin.topics.create("prices", partitions=1, configs={"cleanup.policy": "compact"}).partitions
        arguments = (*words.split(), "--output", "json", "--bootstrap-server", cluster.bootstrap_servers)
        assert run(*arguments).exit_code == 0
        preferred = partition.replicas[0]
        cluster.kill(preferred)
        wait_until(lambda: admin.topics.describe("prices").partitions[0].leader not in (None, preferred))
        result = run(*arguments)
        assert result.exit_code == 1 and "Error: " in result.output, result.output
        assert len(json.loads(result.stdout)) == (1 if "elect" in words else 2)


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize(
    ("is_replaced", "said"), [(False, "orders-0: the cluster deleted offsets 0 to 1"), (True, "created again")]
)
def test_a_read_to_the_end_names_what_has_vanished_meanwhile(run, monkeypatch, is_replaced, said):
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        write(cluster, cluster.create_topic("orders"), "a", "b", "c")

        def assign(reader, wanted, original=Reader.assign):
            if is_replaced:
                cluster.delete_topic("orders")
                write(cluster, cluster.create_topic("orders"), "x", "y", "z")
            else:
                admin.topics.delete_records({TopicPartition("orders", 0): 2})
            original(reader, wanted)

        monkeypatch.setattr(Reader, "assign", assign)
        result = run("consume", "orders", "--until-end", "--bootstrap-server", cluster.bootstrap_servers)
        assert (result.exit_code, said in result.output) == (1, True), result.output
