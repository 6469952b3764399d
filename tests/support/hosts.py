"""A cluster in memory whose nodes are on several hosts."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from unittest.mock import patch

from quorumlog.local.memory import machines
from quorumlog.testing import Cluster


@contextmanager
def cluster_on(hosts: str) -> Iterator[Cluster]:
    """Run a cluster with one node for each letter, which names its host. The first three nodes are the voters."""
    config_of = machines.Machines._config

    def with_host(self, node_id, *others, **named):
        return replace(config_of(self, node_id, *others, **named), host=hosts[node_id - 1])

    with (
        patch.object(machines.Machines, "_config", with_host),
        patch.object(machines, "voter_count", return_value=3),
        Cluster(len(hosts)) as cluster,
    ):
        yield cluster
