"""Fixtures with an in-memory cluster, a REST gateway in front of it, and a client of that gateway."""

import pytest

from quorumlog.admin import Servers
from quorumlog.testing import Cluster
from tests.gateway.client import serving


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as running:
        yield running


@pytest.fixture(scope="module")
def rest(cluster):
    with serving(Servers(cluster.bootstrap_servers, registry=cluster.schema_registry_url)) as client:
        yield client
