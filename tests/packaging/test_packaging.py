"""Tests that the built wheel holds one complete, typed package and the `quorumlog` command."""

import configparser
import importlib
import re
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorumlog.compiled import MODULES, build_name

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = sorted(marker.parent.name for marker in ROOT.glob("*/py.typed"))
SHIPPED = ("*.py", "*.pyi", "*.proto", "*.txt", "py.typed", "OPTIONS-*")

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]  # the first test compiles


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Iterator[zipfile.ZipFile]:
    """The wheel, built from a copy of the sources so that the build leaves nothing in the working tree."""
    source, target = tmp_path_factory.mktemp("source"), tmp_path_factory.mktemp("wheel")
    for package in [*PACKAGES, "deploy"]:
        shutil.copytree(ROOT / package, source / package, ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("pyproject.toml", "setup.py", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, source / name)
    build = [
        sys.executable,
        "-m",
        "pip",
        "wheel",
        "--quiet",
        "--no-deps",
        "--no-build-isolation",
        "--wheel-dir",
        str(target),
        ".",
    ]
    subprocess.run(build, cwd=source, check=True, timeout=300)
    [path] = target.glob("*.whl")
    with zipfile.ZipFile(path) as opened:
        yield opened


def installed_name(path: Path) -> str:
    return "quorumlog/" + path.relative_to(ROOT).as_posix().removeprefix("package/")


def test_only_one_top_level_package(wheel: zipfile.ZipFile) -> None:
    """The wheel installs only the top-level package `quorumlog`, and no package named `node` or `cli`."""
    top_level = {name.split("/")[0] for name in wheel.namelist()}
    assert {name for name in top_level if not name.endswith((".dist-info", ".data"))} == {"quorumlog"}


def test_the_wheel_has_the_files_that_the_guide_to_production_installs(wheel: zipfile.ZipFile) -> None:
    named = set(re.findall(r"share/quorumlog/[\w/.]+", (ROOT / "docs" / "guides" / "production.md").read_text()))
    assert named and named <= {name.partition(".data/data/")[2] for name in wheel.namelist()}


def test_every_source_file_is_shipped(wheel: zipfile.ZipFile) -> None:
    """The wheel contains exactly the source files of all packages and the console's static files."""
    sources = {path for package in PACKAGES for pattern in SHIPPED for path in (ROOT / package).rglob(pattern)}
    sources |= {path for path in (ROOT / "web/console/static").rglob("*") if path.is_file()}
    expected = {installed_name(path) for path in sources}
    shipped = {name for name in wheel.namelist() if name.startswith("quorumlog/") and "/compiled/build." not in name}
    assert shipped == expected


@pytest.mark.needs("cc")
def test_the_wheel_has_the_build_and_fits_any_platform(wheel: zipfile.ZipFile) -> None:
    libraries = {Path(name).name.partition(".")[0] for name in wheel.namelist() if f"/compiled/{build_name()}/" in name}
    assert libraries == {"all__mypyc", *MODULES}
    assert wheel.filename.endswith("-py3-none-any.whl")


def test_type_markers_and_generated_code_are_shipped(wheel: zipfile.ZipFile) -> None:
    """The wheel contains the `py.typed` markers and the generated Protobuf code, so installing needs no protoc."""
    names = wheel.namelist()
    assert {installed_name(ROOT / package / "py.typed") for package in PACKAGES} <= set(names)
    for source in (ROOT / "proto").glob("*.proto"):
        assert f"quorumlog/proto/{source.stem}_pb2.py" in names
        assert f"quorumlog/proto/{source.stem}_pb2.pyi" in names


def test_licence_is_shipped(wheel: zipfile.ZipFile) -> None:
    """The wheel contains the repository's LICENSE file."""
    [licence] = [name for name in wheel.namelist() if name.endswith("/LICENSE")]
    assert wheel.read(licence) == (ROOT / "LICENSE").read_bytes()


def test_console_script_leads_to_a_function(wheel: zipfile.ZipFile) -> None:
    """The wheel's `quorumlog` entry point resolves to a callable."""
    [entry_points] = [name for name in wheel.namelist() if name.endswith("/entry_points.txt")]
    parser = configparser.ConfigParser()
    parser.read_string(wheel.read(entry_points).decode())
    assert set(parser["console_scripts"]) == {"quorumlog"}
    module, _, function = parser["console_scripts"]["quorumlog"].partition(":")
    assert callable(getattr(importlib.import_module(module), function))
