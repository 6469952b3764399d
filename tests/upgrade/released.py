"""Installs and runs released versions of quorumlog alongside the working tree.

Each is built once from its commit, which needs a clone with the whole history, and kept in ~/.cache/quorumlog-releases
(QUORUMLOG_RELEASES_CACHE). Its Python and its dependencies are those of the running environment, unless it pins a dependency, or
needs one that the working tree has dropped.
"""

import os
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
import venv
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from packaging.version import Version

from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.controls import TEST_SETTINGS
from quorumlog.local.layout import ReservedPorts

ROOT = Path(__file__).resolve().parents[2]
TIMEOUT_S = 300
# What the releases before 0.6 need, and the running environment lacks.
DROPPED_DEPENDENCIES = (
    "antlr4-python3-runtime==4.13.2",
    "immutables==0.21",
    "opentelemetry-exporter-prometheus==0.67b2",
    "proto-schema-parser==2.1.0",
)


@dataclass(frozen=True, slots=True)
class Release:
    version: str
    commit: str

    def is_at_least(self, version: str) -> bool:
        return Version(self.version) >= Version(version)


@dataclass(frozen=True, slots=True)
class Program:
    """An installed version of quorumlog, and the Python interpreter that runs it."""

    version: str
    python: str

    @property
    def node_command(self) -> tuple[str, ...]:
        return self.python, "-P", "-m", "quorumlog.node"

    def run(self, *words: object, text: str = "", status: int | None = 0) -> subprocess.CompletedProcess[str]:
        """Run this version's `quorumlog` command with `text` as input, and assert its exit status unless `status` is None."""
        command = [self.python, "-P", "-m", "quorumlog.cli.main", *map(str, words)]
        done = subprocess.run(command, input=text, capture_output=True, text=True, check=False, timeout=TIMEOUT_S)
        assert status in (None, done.returncode), f"{self.version}: {words}: {done.stdout}{done.stderr}"
        return done


def read_releases(path: Path) -> list[Release]:
    """Return the releases listed in the file, oldest first."""
    return [Release(*line.split()) for line in path.read_text().splitlines() if not line.startswith("#")]


RELEASES = read_releases(Path(__file__).with_name("releases.txt"))
WORKING_TREE = Program("working tree", sys.executable)


def install(release: Release, directory: Path) -> Program:
    """Create a virtual environment in `directory` that runs the release.

    A `.pth` file in a folder that a `.pth` file names is not read: the environment has the dependencies, but not the editable
    installation of the working tree.
    """
    venv.create(directory, with_pip=False, symlinks=True)
    [packages] = (directory / "lib").glob("python*/site-packages")
    (packages / "released.pth").write_text(f"{_built(release)}\n{sysconfig.get_path('purelib')}\n")
    return Program(release.version, str(directory / "bin" / "python"))


@contextmanager
def running(program: Program, directory: Path) -> Iterator[LocalProcesses]:
    """Run a one-node cluster of this version during the `with` block.

    Automatic topic creation is off, because a client of another test may still use the port.
    """
    settings = {key: str(value) for key, value in TEST_SETTINGS.items()} | {"auto_create_topics": "false"}
    cluster, ports = LocalProcesses(directory, die_with_parent=True, node_command=program.node_command), ReservedPorts(1)
    try:
        cluster.up(node_count=1, base_port=ports.base_port, settings=settings)
        yield cluster
    finally:
        cluster.kill_all()
        ports.release()


def _built(release: Release) -> Path:
    """Return the cache directory in which the release is installed, building it from its commit if needed."""
    cache = Path(os.environ.get("QUORUMLOG_RELEASES_CACHE") or "~/.cache/quorumlog-releases").expanduser()
    target = cache / f"{release.version}-{release.commit}-{sys.implementation.cache_tag}"
    if target.exists():
        return target
    archive = subprocess.run(["git", "archive", release.commit], cwd=ROOT, capture_output=True, check=False, timeout=TIMEOUT_S)
    if archive.returncode:
        raise LookupError(f"git has no commit {release.commit}; in a shallow clone, run: git fetch --unshallow")
    cache.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=cache) as directory:
        source, installed = Path(directory, "source"), Path(directory, "installed")
        source.mkdir()
        subprocess.run(["tar", "-x", "-C", source], input=archive.stdout, check=True, timeout=TIMEOUT_S)
        dependencies = tomllib.loads((source / "pyproject.toml").read_text())["project"]["dependencies"]
        pins = [dependency for dependency in dependencies if "==" in dependency.partition(";")[0]]
        if not release.is_at_least("0.6"):
            pins += DROPPED_DEPENDENCIES
        options = ["--quiet", "--no-deps", "--no-build-isolation", "--ignore-requires-python", "--target", str(installed)]
        subprocess.run([sys.executable, "-m", "pip", "install", *options, source, *pins], check=True, timeout=TIMEOUT_S)
        try:
            installed.rename(target)
        except OSError:
            if not target.exists():  # otherwise another process was faster
                raise
    return target
