"""Tests that the commands for nodes refuse what is unsafe or invalid."""

from collections.abc import Iterator

import pytest

from quorumlog.testing import LocalCluster
from tests.cli.conftest import Run
from tests.support.events import create_topic

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.extended]


@pytest.fixture
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=3) as running:
        create_topic(running.bootstrap_servers, "orders", partitions=3)
        running.settled()
        yield running


def test_unsafe_or_invalid_node_operations_are_refused_with_the_reason(run: Run, cluster: LocalCluster) -> None:
    """Node commands refuse an unknown node, and a node that is still needed for replicas or for the quorum's majority."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    for words, reason in (
        (("nodes", "decommission", 3), "has 3 replicas, and 2 nodes would be left; add a node first"),
        (("nodes", "drain", 7), "there is no node 7; there are 1, 2, 3"),
        (("nodes", "delete", 3), "replicas; move them first: quorumlog nodes decommission 3 --wait"),
        (("cluster", "safe-to-stop", 9), "there is no node 9"),
    ):
        refused = run(*words, *at)
        assert refused.exit_code == 1 and reason in refused.output, refused.output
    cluster.kill(1)
    cluster.settled()  # if node 1 was the controller, the reason would be that there is none
    needed = run("cluster", "safe-to-stop", 2, *at)
    assert needed.exit_code == 1 and "the metadata quorum would lose its majority" in needed.output
