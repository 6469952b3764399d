import pytest

from .released import RELEASES, Program, install


@pytest.fixture(scope="session", params=RELEASES, ids=lambda release: release.version)
def released(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Program:
    """Each released version in turn."""
    return install(request.param, tmp_path_factory.mktemp("released"))
