"""Fixtures for the source and destination of a mirror: single-node clusters with an `Admin` as `client`."""

from contextlib import ExitStack

import pytest

from quorumlog.admin import Admin
from quorumlog.testing import Cluster
from tests.mirror.operating import write
from tests.support.virtual_commands import virtual_nodes

SETTINGS = {"authorization": "acl", "super_users": "User:ANONYMOUS", "offsets_topic_num_partitions": 2}


@pytest.fixture
def start_virtual():
    with virtual_nodes() as start:
        yield start


@pytest.fixture
def start(request):
    """A function that starts a cluster in memory, or a `VirtualNode` if the test is marked `on_virtual_time`."""
    if "start_virtual" in request.fixturenames:
        yield lambda settings=SETTINGS: request.getfixturevalue("start_virtual")(settings)
        return
    with ExitStack() as opened:

        def start(settings=SETTINGS, nodes=1, **options):
            cluster = opened.enter_context(Cluster(nodes=nodes, settings=settings, **options))
            cluster.client = opened.enter_context(Admin(cluster.bootstrap_servers))
            return cluster

        yield start


@pytest.fixture
def old(start):
    cluster = start()
    write(cluster, cluster.create_topic("orders"), "a", "b", "c")
    return cluster


@pytest.fixture
def new(start):
    return start()
