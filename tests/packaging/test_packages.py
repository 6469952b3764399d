"""Fast tests of the package layout, which do not build the wheel as test_packaging.py does."""

import subprocess
import sys
import tomllib
from importlib.metadata import version
from pathlib import Path

import pytest

import quorumlog

ROOT = Path(__file__).resolve().parents[2]
ROOT_PACKAGE = ROOT / "package"
SUBPACKAGES = [marker.parent for marker in ROOT.glob("*/py.typed") if marker.parent != ROOT_PACKAGE]


def test_every_folder_with_code_is_shipped() -> None:
    """pyproject.toml lists every package folder, because a missing one would fail only after installation."""
    mapped = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["setuptools"]["package-dir"]
    assert mapped == {"quorumlog": ROOT_PACKAGE.name} | {f"quorumlog.{folder.name}": folder.name for folder in SUBPACKAGES}


def test_mypy_sees_the_installed_layout() -> None:
    """`.typing/quorumlog` has a symlink to each package, because mypy would skip a package without one.

    A link to the repository root would form a loop.
    """
    links = {link.name: link.resolve() for link in (ROOT / ".typing/quorumlog").iterdir() if link.is_symlink()}
    files_of_root_package = [path for path in ROOT_PACKAGE.iterdir() if path.is_file()]
    assert links == {path.name: path for path in (*SUBPACKAGES, *files_of_root_package)}


def test_the_package_has_its_version() -> None:
    assert quorumlog.__version__ == version("quorumlog")
    with pytest.raises(AttributeError, match="has no attribute 'version'"):
        _ = quorumlog.version


def test_python_runs_the_command_as_a_module(tmp_path: Path) -> None:
    output = subprocess.check_output([sys.executable, "-m", "quorumlog", "--version"], cwd=tmp_path, text=True, timeout=60)
    assert output.split()[-1] == quorumlog.__version__
