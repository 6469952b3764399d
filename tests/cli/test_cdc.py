"""Tests of the errors of `quorumlog cdc` for invalid configuration files.

tests/cluster/test_transactions.py runs the command on a real database.
"""

from pathlib import Path

from tests.cli.conftest import Run


def test_wrong_files_are_explained(run: Run, mock_cluster: str, tmp_path: Path) -> None:
    path = tmp_path / "shop.toml"
    at = ("--config", path, "--bootstrap-server", mock_cluster)
    assert f"cannot read {path}" in run("cdc", "run", *at).output
    path.write_text('name = "shop"\ntables = ["public.*"]\ndatabase = "postgresql://127.0.0.1:1/shop"\nslot = "s"')
    assert "shop.toml, line 4: there is no setting 'slot'; allowed are name, tables, database" in run("cdc", "run", *at).output
    path.write_text('name = "shop"\ntables = ["public.*"]\ndatabase = "postgresql://127.0.0.1:1/shop"')
    for command in ("run", "delete"):
        result = run("cdc", command, *at)
        assert (result.exit_code, "Connection refused" in result.output) == (1, True)
