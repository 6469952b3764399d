import pytest

from .released import RELEASES, Program, install


@pytest.fixture(scope="session", params=RELEASES, ids=lambda release: release.version)
def released(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Program:
    """An installation of a released version of quorumlog. The test runs once for each release."""
    return install(request.param, tmp_path_factory.mktemp("released"))
