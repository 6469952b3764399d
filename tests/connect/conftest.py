"""Fixtures that provide databases for the tests in connect/."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.databases import MariaServer, PostgresServer, Server, maria_server, postgres_server


@pytest.fixture(scope="session")
def postgres() -> Iterator[PostgresServer]:
    with postgres_server() as server:
        yield server


@pytest.fixture(scope="session")
def mariadb() -> Iterator[MariaServer]:
    with maria_server() as server:
        yield server


@pytest.fixture(params=["sqlite", *(pytest.param(name, marks=pytest.mark.needs(name)) for name in ("postgres", "mariadb"))])
def database_url(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    """The URL of an empty SQLite file, or of a shared PostgreSQL or MariaDB server where each test needs its own tables."""
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path}/shop.db"
    server: Server = request.getfixturevalue(request.param)
    return server.url
