"""Tests that the list of topics, the export and the health check show partitions with too few replicas."""

import json

import pytest

from quorumlog.testing import Cluster
from tests.cli.in_step import in_step

pytestmark = pytest.mark.slow


def test_commands_name_partitions_with_fewer_replicas(run):
    with Cluster(3) as cluster:

        def command(line):
            return in_step(run, cluster.bootstrap_servers)(*line.split(), "-b", cluster.bootstrap_servers)

        cluster.create_topic("orders", partitions=3)
        assert "fewest" not in command("topics list").stdout
        assert json.loads(command("cluster health --output json").stdout)["warnings"] == []

        cluster.move("orders", 0, to=[2])
        cluster.create_topic("alone", replicas=1)
        assert "fewest replicas" in command("topics list").stdout
        rows = {row["name"]: row for row in json.loads(command("topics list --output json").stdout)}
        assert (rows["orders"]["replication_factor"], rows["orders"]["fewest_replicas"]) == (3, 1)
        uneven, single = json.loads(command("cluster health --output json").stdout)["warnings"]
        assert uneven.startswith("1 partition with fewer replicas than others of the same topic: orders-0;")
        assert single.startswith("1 topic has one replica, although new topics get 3: alone;")
        exported = command("export")
        assert exported.exit_code == 1
        assert "topic orders: the file says 3 replicas, but a partition has only 1" in exported.stderr
