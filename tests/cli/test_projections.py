"""Tests of `quorumlog projections` on a SQLite database."""

import json
from pathlib import Path

import pytest
from sqlalchemy import Column, Integer, MetaData, Table, create_engine

from quorumlog.clients.once.tables import begin_at
from quorumlog.clients.projections import Projection
from quorumlog.clients.projections.versions import finish
from tests.cli.conftest import Run


def test_versions_are_listed_and_switched(run: Run, tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path}/shop.db"
    engine = create_engine(url)
    table = Table("order_totals", MetaData(), Column("total", Integer))
    for version in (1, 2, 3):
        Projection("totals", version=version, topics=["orders"], tables=[table], fill=lambda *_: None).create(engine)
        if version < 3:
            finish(engine, "totals", version)
    engine.dispose()

    def states() -> list[str]:
        return [row["state"] for row in json.loads(run("projections", "list", "--url", url, "--output", "json").output)]

    assert "order_totals" in run("projections", "list", "--url", url).output
    assert states() == ["complete", "live", "being filled"]
    assert run("projections", "roll-back", "totals", "--url", url).output == "readers of totals use version 1\n"
    assert states() == ["live", "complete", "being filled"]
    assert run("projections", "switch", "totals", 2, "--url", url).exit_code == 0
    for version, status in ((1, 0), (2, 1), (9, 1)):  # unused, live, unknown
        assert run("projections", "delete", "totals", version, "--dry-run", "--url", url).exit_code == status
    assert states() == ["complete", "live", "being filled"]
    assert run("projections", "delete", "totals", 1, "--url", url).exit_code == 0
    assert states() == ["live", "being filled"]

    refused = run("projections", "switch", "totals", 3, "--url", url)
    assert (refused.exit_code, refused.output) == (1, "Error: version 3 of totals is not complete yet\n")


@pytest.mark.parametrize("has_histories", [True, False])
def test_a_deleted_version_leaves_no_rows(run: Run, tmp_path: Path, has_histories: bool) -> None:
    """Deleting a projection version removes its bookkeeping rows, even in a 0.3 database without the histories table."""
    url = f"sqlite:///{tmp_path}/shop.db"
    engine = create_engine(url)
    table = Table("order_totals", MetaData(), Column("total", Integer))
    Projection("totals", version=1, topics=["orders"], tables=[table], fill=lambda *_: None).create(engine)
    with engine.begin() as connection:
        for consumer in ("totals-v1", "totals-v2"):
            begin_at(connection, consumer, ("orders", 0), 5)
        if not has_histories:
            connection.exec_driver_sql("DROP TABLE quorumlog_histories")
    assert run("projections", "delete", "totals", 1, "--url", url).exit_code == 0
    with engine.begin() as connection:
        for name in ("quorumlog_offsets", "quorumlog_histories") if has_histories else ("quorumlog_offsets",):
            assert connection.exec_driver_sql(f"SELECT consumer FROM {name}").scalars().all() == ["totals-v2"]
    engine.dispose()


def test_a_database_without_projections_has_no_versions(run: Run, tmp_path: Path) -> None:
    (tmp_path / "shop.db").touch()
    url = f"sqlite:///{tmp_path}/shop.db"
    assert json.loads(run("projections", "list", "--url", url, "--output", "json").output) == []
    for words in ("roll-back totals", "switch totals 1", "delete totals 1 --yes"):
        result = run("projections", *words.split(), "--url", url)
        assert (result.exit_code, "totals has no version" in result.output) == (1, True), result.output


def test_wrong_databases_are_explained(run: Run, tmp_path: Path) -> None:
    for url, problem in {
        f"sqlite:///{tmp_path}/missing.db": "missing.db does not exist",
        "shop.db": "expected the URL of a database",
        "oracle://host/name": "No module named",
    }.items():
        result = run("projections", "list", "--url", url)
        assert (result.exit_code, problem in result.output) == (1, True), result.output
