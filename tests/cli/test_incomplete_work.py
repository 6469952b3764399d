"""A command prints what was done, and ends with status 1 if that is not all."""

import json

import pytest

from quorumlog.admin import Admin
from quorumlog.testing import Cluster
from tests.cluster.raw import eventually

COMMANDS = ["topics elect prices", "topics compact prices --wait", "partitions verify prices --wait"]


@pytest.mark.parametrize("words", COMMANDS)
def test_a_replica_that_is_down_gives_status_1(run, words):
    with Cluster() as cluster, Admin(cluster.bootstrap_servers) as admin:
        (partition,) = admin.topics.create("prices", partitions=1, configs={"cleanup.policy": "compact"}).partitions
        arguments = (*words.split(), "--output", "json", "--bootstrap-server", cluster.bootstrap_servers)
        assert run(*arguments).exit_code == 0
        preferred = partition.replicas[0]
        cluster.kill(preferred)
        eventually(lambda: admin.topics.describe("prices").partitions[0].leader not in (None, preferred))
        result = run(*arguments)
        assert result.exit_code == 1 and "Error: " in result.output, result.output
        assert len(json.loads(result.stdout)) == (1 if "elect" in words else 2)
