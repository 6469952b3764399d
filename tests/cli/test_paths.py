"""Tests that commands expand a leading ~ in a path if the shell has not done so."""

from pathlib import Path

import click
import pytest

from tests.cli.tree import commands, resolved


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (home := tmp_path / "home").mkdir()
    for name in ("HOME", "USERPROFILE"):
        monkeypatch.setenv(name, str(home))
    monkeypatch.chdir(tmp_path)
    return home


def test_each_path_can_begin_with_the_home_directory(home: Path) -> None:
    (home / "file").touch()
    (home / "folder").mkdir()
    for words, kind in ((words, parameter.type) for words, command in commands() for parameter in command.params):
        if isinstance(kind, click.Path):
            name = "file" if kind.file_okay else "folder"
            assert Path(kind(f"~/{name}")) == home / name, words
        elif isinstance(kind, click.File):
            with kind("~/file") as file:
                assert Path(file.name) == home / "file", words


@pytest.mark.usefixtures("home")
def test_an_existing_backup_under_a_literal_tilde_is_still_found() -> None:
    Path("~/backup").mkdir(parents=True)
    (directory,) = (one for one in resolved("backup verify").params if one.name == "directory")
    assert directory.type("~/backup") == Path("~/backup")
