"""Tests that tools/install.sh chooses between uv and pip, and repairs an interrupted installation. Both are fakes here."""

import os
import subprocess
from pathlib import Path

import pytest

SCRIPT = Path(__file__).resolve().parents[2] / "tools" / "install.sh"
INSTALLER = """#!/bin/sh
[ "$1" = config ] && { echo "$PIP_SETTINGS"; exit; }
[ "$1" = -c ] && exit "${WRONG_VERSION:-0}"
name=$(basename "$0")
case "$*" in *--force-reinstall*) echo "$name again" ;; *) echo "$name" ;; esac >> calls
case "$FAILING" in *"$name"*) exit 1 ;; esac
"""


@pytest.fixture
def install(tmp_path):
    """A function that runs install.sh with fake installers, and returns its exit status and the installers called.

    Example: `install("package", FAILING="uv")`.
    """
    (tmp_path / ".venv/bin").mkdir(parents=True)
    for name in ("python", "pip", "uv"):
        (tmp_path / ".venv/bin" / name).write_text(INSTALLER)
        (tmp_path / ".venv/bin" / name).chmod(0o755)

    def run(package, **variables):
        (tmp_path / "calls").write_text("")
        environment = {"PATH": f"{tmp_path}/.venv/bin{os.pathsep}{os.defpath}", **variables}
        done = subprocess.run([SCRIPT, package], cwd=tmp_path, env=environment, capture_output=True, timeout=60, check=False)
        return done.returncode, (tmp_path / "calls").read_text().splitlines()

    return run


def test_pip_takes_over_if_uv_fails(install):
    assert install("a") == (0, ["uv"])
    assert install("a", FAILING="uv") == (0, ["uv", "pip"])


def test_an_index_that_only_pip_knows_is_not_bypassed(install):
    settings = "global.index-url='https://packages.example/simple'"
    assert install("a", PIP_SETTINGS=settings) == (0, ["pip"])
    assert install("a", PIP_SETTINGS=settings, UV_DEFAULT_INDEX="https://packages.example/simple") == (0, ["uv"])


def test_packages_are_installed_again_until_the_unfinished_command_has_succeeded(install):
    assert install("a", FAILING="uv pip") == (1, ["uv", "pip"])
    assert [install(package) for package in "baa"] == [(0, ["uv again"]), (0, ["uv again"]), (0, ["uv"])]


@pytest.mark.parametrize(("owner", "is_kept"), [(".", True), ("original", False)])
def test_a_copied_environment_is_removed_instead_of_changing_the_original(install, tmp_path, owner, is_kept):
    (tmp_path / ".venv/.product").touch()
    (tmp_path / ".venv/bin/pip").write_text(f"{INSTALLER}# {(tmp_path / owner).resolve()}/.venv/bin/python\n")
    status, calls = install("a", PYTHON="false")  # which creates no new environment
    assert (status, "uv" in calls, (tmp_path / ".venv").exists()) == ((0, True, True) if is_kept else (1, False, False))


def test_an_environment_of_another_python_is_removed(install, tmp_path):
    (tmp_path / ".venv/.product").touch()
    (tmp_path / ".venv/bin/pip").write_text(f"{INSTALLER}# {tmp_path.resolve()}/.venv/bin/python\n")
    status, _ = install("a", PYTHON="false", WRONG_VERSION="1")
    assert (status, (tmp_path / ".venv").exists()) == (1, False)
