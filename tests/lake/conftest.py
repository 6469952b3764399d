"""A cluster in memory, and a scene for each kind of table."""

import pytest

from quorumlog.testing import Cluster
from tests.lake.scene import LakeHarness
from tests.upgrade.released import RELEASES, install


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as one:
        yield one


@pytest.fixture(params=["parquet", pytest.param("iceberg", marks=pytest.mark.slow)])
def scene(request, cluster, tmp_path):
    return LakeHarness(cluster, tmp_path / "lake", request.param)


@pytest.fixture
def parquet(cluster, tmp_path):
    return LakeHarness(cluster, tmp_path / "lake", "parquet")


@pytest.fixture
def iceberg(cluster, tmp_path):
    return LakeHarness(cluster, tmp_path / "lake", "iceberg")


@pytest.fixture(scope="session")
def run_released(tmp_path_factory):
    """Captures the topic of a scene with the first release that could."""
    program = install(next(one for one in RELEASES if one.commit.startswith("996e0cd2")), tmp_path_factory.mktemp("released"))
    return lambda scene, *others, status=0: program.run(*scene.words("run", "--until-current", *others), status=status)
