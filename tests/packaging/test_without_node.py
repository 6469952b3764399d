"""The package without the extra `node`: the command and `Cluster` work, and all else says what to install.

The subprocesses see only the distributions that pip installs for `quorumlog[testing]`.
"""

import os
import re
import subprocess
import sysconfig
import tomllib
import venv
from collections.abc import Iterable
from importlib.metadata import Distribution, distribution
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from quorumlog.host.node_extra import MODULES
from tests.docs.blocks import ROOT, blocks

pytestmark = pytest.mark.slow

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
LACK = r"this needs the extra 'node' \(there is no module rocksdict\): pip install 'quorumlog\[node\]'"
TESTS = """
import json, os, pkgutil, subprocess, sys
from importlib import import_module
from urllib.request import Request, urlopen

import pytest

def test_the_command_reaches_the_cluster(quorumlog):
    def run(*words, **options):
        environment = os.environ | {"QUORUMLOG_BOOTSTRAP_SERVER": quorumlog.bootstrap_servers}
        return subprocess.check_output([sys.executable, "-m", "quorumlog.cli.main", *words], env=environment, **options)

    topic = quorumlog.create_topic()
    run("produce", topic, input=b"order 1")
    assert b"order 1" in run("consume", topic, "--max", "1")

def test_each_module_of_the_command_has_its_libraries():
    for module in pkgutil.walk_packages(import_module("quorumlog.cli").__path__, "quorumlog.cli."):
        if module.name != "quorumlog.cli.access.certs":
            import_module(module.name)
    for late in ("node.storage.strays", "node.storage.stray_records", "local.memory.remote", "testing.histories.history"):
        import_module(f"quorumlog.{late}")

@pytest.mark.parametrize(("kind", "text"), [
    ("AVRO", '"int"'),
    ("JSON", '{"type": "integer"}'),
    ("PROTOBUF", 'syntax = "proto3"; import "google/type/money.proto"; message Order { google.type.Money total = 1; }'),
])
def test_schemas(quorumlog, kind, text):
    body = json.dumps({"schemaType": kind, "schema": text}).encode()
    url = f"{quorumlog.schema_registry_url.split(',')[0]}/subjects/{kind}/versions"
    assert json.load(urlopen(Request(url, body, {"content-type": "application/json"})))["id"]

def test_a_local_cluster_names_the_extra():
    from quorumlog.testing import LocalCluster, LocalClusterError

    with pytest.raises(LocalClusterError, match="the extra 'node'"):
        LocalCluster()

def test_processes(quorumlog_cluster):
    pass
"""


def installed_for(requirements: Iterable[str], extras: Iterable[str] = ()) -> dict[str, Distribution]:
    """The distributions with all that they require, by name."""
    found: dict[str, Distribution] = {}
    for wanted in map(Requirement, requirements):
        if wanted.marker is None or any(wanted.marker.evaluate({"extra": extra}) for extra in ("", *extras)):
            one = distribution(wanted.name)
            found |= {one.name: one} | installed_for(one.requires or (), wanted.extras)
    return found


@pytest.fixture(scope="module")
def python(tmp_path_factory: pytest.TempPathFactory) -> str:
    """Of an environment that has links to the files of those distributions, and to this editable one."""
    directory, source = tmp_path_factory.mktemp("light"), Path(sysconfig.get_path("purelib"))
    venv.create(directory, symlinks=True)
    [packages] = (directory / "lib").glob("python*/site-packages")
    wanted = installed_for([*PROJECT["dependencies"], *PROJECT["optional-dependencies"]["testing"]])
    own = Distribution.discover(name="quorumlog", path=[str(source)])
    files = [file for one in (*wanted.values(), *own) for file in one.files or ()]
    # `google` is a folder of several distributions, and `..` has their scripts.
    entries = {Path(*file.parts[: 2 if file.parts[0] == "google" else 1]) for file in files if file.parts[0] != ".."}
    (packages / "google").mkdir()
    for entry in entries - {Path("__pycache__")}:
        (packages / entry).symlink_to(source / entry)
    return str(directory / "bin" / "python")


def run(python: str, directory: Path, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"} | variables
    return subprocess.run(
        [python, *words], cwd=directory, env=environment, capture_output=True, text=True, check=False, timeout=100
    )


@pytest.mark.essential
def test_the_readme_the_command_and_the_registry_work(python: str, tmp_path: Path) -> None:
    [of_readme] = [one for one in blocks("README.md", "python") if "(quorumlog)" in one]
    (tmp_path / "test_light.py").write_text(of_readme + TESTS)
    output = run(python, tmp_path, "-m", "pytest", "-q").stdout
    assert "7 passed, 1 error" in output, output
    assert re.search(rf"ERROR at setup of test_processes _+\nquorumlog_cluster: {LACK}\n=", output), output


@pytest.mark.parametrize(
    "command",
    [
        "node run",
        "cli.main log dump x",
        "cli.main local up --secure --dir cluster",
        "cli.main demo",
        "cli.main host --config host.toml",
        "cli.main certs --dir certs --cluster-id c --nodes 1",
    ],
)
def test_a_command_that_needs_the_extra_names_it_and_leaves_nothing(python: str, tmp_path: Path, command: str) -> None:
    done = run(python, tmp_path, "-m", *f"quorumlog.{command}".split())
    assert (done.returncode, done.stdout, os.listdir(tmp_path)) == (1, "", [])
    assert re.fullmatch(f"[Ee]rror: {LACK}\n", done.stderr), done.stderr


def test_completion_offers_such_a_command(python: str, tmp_path: Path) -> None:
    words = {"_QUORUMLOG_COMPLETE": "bash_complete", "COMP_WORDS": "quorumlog cer", "COMP_CWORD": "1"}
    assert run(python, tmp_path, "-m", "quorumlog.cli.main", **words).stdout == "plain,certs\n"


def test_each_library_of_the_extra_is_checked() -> None:
    folders = tuple(f"{name.replace('.', '/')}/" for name in MODULES)
    for wanted in map(Requirement, PROJECT["optional-dependencies"]["node"]):
        assert any(str(file).startswith(folders) for file in distribution(wanted.name).files or ()), wanted
