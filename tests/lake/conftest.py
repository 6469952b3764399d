"""Fixtures of the lake tests: an in-memory cluster, and a `LakeHarness` for each table format."""

import pytest

from quorumlog.testing import Cluster
from tests.lake.scene import LakeHarness
from tests.upgrade.released import RELEASES, install


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as running_cluster:
        yield running_cluster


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
    """A function that captures a harness's topic with the first release that had the lake sink."""
    program = install(
        next(release for release in RELEASES if release.commit.startswith("996e0cd2")), tmp_path_factory.mktemp("released")
    )

    def run(scene, *others, status=0):
        _, *words = scene.words("run", "--until-current", *others)  # that release has other names for the command and the option
        return program.run("capture", *words, status=status)

    return run
