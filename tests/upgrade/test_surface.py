"""Tests that the working tree keeps the public interface of the last release, except for what the upgrade steps name."""

import json
import re
import subprocess
import tomllib
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import kafka
import pytest
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType
from packaging.version import Version

from quorumlog.admin import Admin
from quorumlog.local.cluster import LocalProcesses
from tools.public_api import PUBLIC_MODULES

from .released import RELEASES, ROOT, WORKING_TREE, Program, running

pytestmark = pytest.mark.slow

# Each is run with `--output json`.
QUESTIONS = """
cluster status; cluster health; cluster events; topics list; topics describe orders; groups list; groups describe billing;
groups reset billing --topic orders --to earliest --dry-run; configs describe topic orders --all; transactions list; nodes list;
quorum describe; features describe; disk usage; acls list; users list; quotas list; balance plan; balance status;
topics reassignments; groups explain billing; cluster explain orders:0; consume orders --from beginning --max 1;
transactions find-hanging
"""


def surface_of(program: Program) -> dict[str, Any]:
    """Return a description of a version's commands, settings, routes and signatures."""
    command = [program.python, "-P", Path(__file__).with_name("surface.py"), *PUBLIC_MODULES]
    return json.loads(subprocess.check_output(command, timeout=120))


def names_in_upgrade_steps(changelog: str) -> list[str]:
    """Return the code spans of the section "Upgrade" of the changelog's newest version."""
    newest = changelog.split("\n## ")[1]
    steps = newest.partition("### Upgrade")[2].partition("\n### ")[0]
    return [" ".join(name.split()) for name in re.findall(r"`([^`]+)`", steps)]


ANNOUNCED = names_in_upgrade_steps((ROOT / "CHANGELOG.md").read_text(encoding="utf-8"))


def unannounced(changes: Iterable[str], names: Iterable[str]) -> list[str]:
    """Return the changes whose subject is none of these names, nor a part of one.

    A name must end the subject, as `Topics.create` ends `quorumlog.admin.topics:Topics.create`. The flags and parameters of a
    command or function count as its parts only if it is gone itself.
    """
    changes = list(changes)
    subjects = {change: re.split(r" is gone$|: \w+ is ", change)[0] for change in changes}
    named = [
        change for change, subject in subjects.items() if any(re.search(rf"[ :]{re.escape(name)}$", subject) for name in names)
    ]
    gone = [subjects[change].partition(" ")[2] for change in named if change.endswith(" is gone")]
    parts = [change for change in changes if any(re.match(rf"\w+ {re.escape(whole)}[ :(.]", change) for whole in gone)]
    return [change for change in changes if change not in (*named, *parts)]


def without_constructors_of_admin_attributes(facts: dict[str, Any]) -> dict[str, Any]:
    """Return `facts` without the constructors of objects such as `admin.topics`, which only `Admin` may create."""
    with Admin("127.0.0.1:1") as admin:  # it connects at its first request
        classes = {type(getattr(admin, name)) for name in dir(admin) if not name.startswith("_")}
    constructors = [f" {kind.__module__}:{kind.__name__}.__init__" for kind in classes if kind.__module__ in PUBLIC_MODULES]
    return {name: fact for name, fact in facts.items() if not any(constructor in name for constructor in constructors)}


def differences(old: dict[str, Any], new: dict[str, Any]) -> list[str]:
    """Return the incompatible changes from `old` to `new`: removals, changed defaults and stricter requirements."""
    changes = [f"{name} is gone" for name in old if name not in new]
    for name in old.keys() & new.keys():
        for key, before in old[name].items():
            now = new[name].get(key, "missing")
            if key == "required":
                is_kept = set(now) <= set(before)
            elif key == "least":
                is_kept = now is None or (before is not None and now <= before)
            else:
                is_kept = now == before
            if not is_kept:
                changes.append(f"{name}: {key} is {now!r} instead of {before!r}")
    return sorted(changes)


def test_each_kind_of_difference_is_found() -> None:
    old = {"a": {}, "b": {"default": 1}, "c": {"required": ["x"]}, "d": {"least": 1}}
    assert differences(old, {"a": {}, "b": {"default": 1}, "c": {"required": []}, "d": {"least": 0}, "e": {}}) == []
    found = differences(old, {"b": {"default": 2}, "c": {"required": ["x", "y"]}, "d": {"least": 2}})
    assert [line[0] for line in found] == ["a", "b", "c", "d"]


def test_only_the_newest_upgrade_steps_excuse_a_change_and_only_by_its_name() -> None:
    changelog = """# Changelog
## [Unreleased]
### Upgrade
- `quorumlog a` and `B.f` are gone. Run `quorumlog c`.
### Fixed
- `quorumlog d`
## [0.1.0]
### Upgrade
- `quorumlog e`
"""
    excused = ["command quorumlog a is gone", "flag quorumlog a --yes is gone", "name m:B.f is gone", "call m:B.f is gone"]
    others = [f"command quorumlog {name} is gone" for name in ("ab", "d", "e")]
    others += ["flag quorumlog c --yes is gone", "name m:AB.f is gone", "name m:B.first is gone"]
    assert unannounced(excused + others, names_in_upgrade_steps(changelog)) == others


def test_commands_flags_settings_routes_and_names_are_kept(released: Program) -> None:
    old = surface_of(released)
    assert {"flag quorumlog topics create --partitions", "setting kafka_listen", "route GET /subjects"} <= set(old)
    assert {"name quorumlog.testing:LocalCluster.kill", "name quorumlog.admin.topics:Topics.create"} <= set(old)
    changes = differences(without_constructors_of_admin_attributes(old), surface_of(WORKING_TREE))
    assert unannounced(changes, ANNOUNCED) == []


def test_the_working_tree_has_a_version_of_its_own() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert all(Version(project["version"]) > Version(release.version) for release in RELEASES)


def served_by(program: Program, cluster: LocalProcesses) -> Iterator[str]:
    """Yield the API versions, settings, endpoints and metrics of a running node, and the JSON fields of the commands."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    program.run("topics", "create", "orders", "--partitions", 1, *at)
    program.run("produce", "orders", *at, text="order 1\n")
    program.run("consume", "orders", "--group", "billing", "--from", "beginning", "--max", 1, *at)
    for question in map(str.strip, QUESTIONS.split(";")):
        done = program.run(*question.split(), "--output", "json", *at)
        yield from fields_of(json.loads(done.stdout), f"quorumlog {question}: ")
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0})
    for kind, name in ((ResourceType.TOPIC, "orders"), (ResourceType.BROKER, "1"), (ResourceType.GROUP, "billing")):
        [answer] = admin.describe_configs([ConfigResource(kind, name)]).values()
        yield from (f"setting of a {kind.name.lower()}: {key}" for key in answer.result(60))
    with closing(kafka.KafkaAdminClient(bootstrap_servers=cluster.bootstrap_servers)) as client:
        for api, (first, last) in client.api_versions().items():
            yield from (f"API {api} v{version}" for version in range(first, last + 1))
    for path in ("healthz", "readyz", "metrics"):
        with urlopen(f"http://{cluster.nodes[0].http}/{path}", timeout=60) as response:
            yield f"GET /{path}"
            yield from (
                f"metric {name}" for name in re.findall(r"^# TYPE (quorumlog\S+)", response.read().decode(), re.MULTILINE)
            )


def fields_of(value: Any, path: str) -> Iterator[str]:
    yield path
    if isinstance(value, dict):
        for key, child in value.items():
            yield from fields_of(child, f"{path}.{key}")
    elif isinstance(value, list):
        for child in value:
            yield from fields_of(child, f"{path}[]")


@pytest.fixture(scope="module")
def served(tmp_path_factory: pytest.TempPathFactory) -> set[str]:
    with running(WORKING_TREE, tmp_path_factory.mktemp("served")) as cluster:
        return set(served_by(WORKING_TREE, cluster))


@pytest.mark.process
@pytest.mark.timeout(600)
def test_apis_settings_metrics_and_json_fields_are_kept(released: Program, served: set[str], tmp_path: Path) -> None:
    with running(released, tmp_path) as cluster:
        old = set(served_by(released, cluster))
    assert {"quorumlog topics list: [].name", "setting of a topic: retention.ms", "GET /readyz"} <= old
    assert unannounced([f"{name} is gone" for name in sorted(old - served)], ANNOUNCED) == []
