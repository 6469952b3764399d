"""Tests of `quorumlog nodes log-level`, on in-memory nodes and on a node process."""

import json
import logging

import pytest

from quorumlog.admin import Admin
from quorumlog.node.log_levels import REQUESTS
from quorumlog.testing import Cluster, LocalCluster
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


def levels(run, servers, *words):
    result = run("nodes", "log-level", *words, "--output", "json", "-b", servers)
    assert result.exit_code == 0, result.output
    return {row["logger"]: row["level"] for row in json.loads(result.stdout)}


@pytest.mark.extended
def test_only_the_named_node_changes_also_without_a_controller(run, caplog):
    with Cluster(nodes=3) as cluster:
        servers = cluster.bootstrap_servers
        node, other = sorted({1, 2, 3} - {cluster.controller()})
        assert levels(run, servers, node, "debug") == {"root": "DEBUG"}
        assert levels(run, servers, other) == {"root": "INFO"}
        cluster.create_topic("orders")
        logging.getLogger(REQUESTS).debug("a line of the test's own process")
        assert "describe_configs v4 of 'quorumlog-cli'" in cluster.log(node)
        assert "DEBUG" not in cluster.log(other) + caplog.text
        for words, remedy in (((9,), "1, 2, 3"), ((node, "loud"), "TRACE"), ((node, "info", "--logger", "x"), "--all")):
            result = run("nodes", "log-level", *words, "-b", servers)
            assert result.exit_code and remedy in result.output, result.output

        cluster.isolate(node)
        with Admin(cluster.nodes[other - 1].kafka) as admin:
            wait_until(lambda: admin.nodes.all()[node].is_fenced)
        changed = levels(run, cluster.nodes[other - 1].kafka, node, "warning", "--logger", "quorumlog.raft")
        assert changed == {"root": "DEBUG", "quorumlog.raft": "WARN"}
        assert levels(run, cluster.nodes[node - 1].kafka, node, "--reset") == {"root": "INFO"}


@pytest.mark.process
def test_a_process_logs_more_until_the_time_is_over(run):
    with LocalCluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        levels(run, cluster.bootstrap_servers, 1, "debug", "--for", "1h")
        assert 900 < admin.nodes.log_levels(1)[0].resets_in_s <= 3600
        assert REQUESTS in cluster.log(1)
        admin.nodes.set_log_level(1, "debug", duration_s=0.01)
        wait_until(lambda: "has returned to INFO" in cluster.log(1))
        cluster.create_topic("orders")
        assert "DEBUG" not in cluster.log(1).partition("has returned to INFO")[2]
