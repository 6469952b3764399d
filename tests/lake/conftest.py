"""A cluster in memory, and a scene for each kind of table."""

import pytest

from quorumlog.testing import Cluster
from tests.lake.scene import Scene


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as one:
        yield one


@pytest.fixture(params=["parquet", pytest.param("iceberg", marks=pytest.mark.slow)])
def scene(request, cluster, tmp_path):
    return Scene(cluster, tmp_path / "lake", request.param)


@pytest.fixture
def parquet(cluster, tmp_path):
    return Scene(cluster, tmp_path / "lake", "parquet")
