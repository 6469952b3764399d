import pytest

from .released import RELEASES, Program, install


@pytest.fixture(scope="session")
def released(tmp_path_factory: pytest.TempPathFactory) -> Program:
    """An installation of the last release of quorumlog."""
    return install(RELEASES[-1], tmp_path_factory.mktemp("released"))
