"""Tests that `consume` fails if its timeout precedes the log end, and that a token lifetime of zero is refused."""

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from quorumlog.cli.main import quorumlog
from quorumlog.testing import Cluster


@pytest.mark.parametrize("group", [(), ("--group", "audit")])
def test_consume_fails_if_the_timeout_comes_before_the_end(group):
    with Cluster(nodes=1) as cluster:
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
        producer.produce(cluster.create_topic("orders", partitions=1), b"order 1")
        assert producer.flush(30) == 0
        words = ["consume", "orders", *group, "--until-end", "--bootstrap-server", cluster.bootstrap_servers]
        cluster.fail(api="Fetch", error="NOT_LEADER_OR_FOLLOWER", times=1_000_000)
        failed = CliRunner().invoke(quorumlog, [*words, "--timeout", "0.5"])
        assert failed.exit_code == 1 and "the end was not reached" in failed.stderr
        cluster.heal()
        done = CliRunner().invoke(quorumlog, [*words, "--timeout", "30"])
        assert done.exit_code == 0 and "order 1" in done.stdout


def test_a_token_without_a_lifetime_is_refused():
    refused = CliRunner().invoke(quorumlog, ["tokens", "create", "--lifetime", "0s"])
    assert refused.exit_code == 2 and "--lifetime" in refused.stderr
