"""Tests that the working tree keeps the public interface of every released version."""

import json
import re
import subprocess
import tomllib
from collections.abc import Iterator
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
from tools.public_api import OPEN_PACKAGES, PUBLIC_MODULES, RELEASES_WITH_OPEN_PACKAGES, UNLISTED_CLASSES

from .released import RELEASES, ROOT, WORKING_TREE, Program, running
from .surface import python_api

pytestmark = pytest.mark.slow

# As in Kafka, whose tools take a described rate for a throttle. tests/node/handlers/test_as_kafka.py checks that they remain.
DESCRIBED_ONLY_IF_SET = {
    "setting of a broker: follower.replication.throttled.rate",
    "setting of a broker: leader.replication.throttled.rate",
    "setting of a broker: replica.alter.log.dirs.io.max.bytes.per.second",
}
# Each is run with `--output json`, by the versions that have it.
QUESTIONS = """
cluster status; cluster health; cluster events; topics list; topics describe orders; groups list; groups describe billing;
groups reset billing --topic orders --to earliest; configs describe topic orders --all; transactions list; nodes list;
quorum status; features describe; disk usage; acls list; users list; quotas list; balance plan; balance status; topics moves;
groups explain billing; cluster explain orders:0; consume orders --from beginning --max 1; transactions find-hanging
"""
# Where two releases disagree, the working tree follows the later one.
CHANGED_BY_A_RELEASE = {"0.1.0": ["setting pipelined_requests_max: default is 100 instead of 1000"]}
# With these defaults, an outage of 15 s moved all jobs to the dead-letter topic. Existing queues keep their settings.
CORRECTED = {
    "0.4.0": [
        "flag quorumlog queues create --attempts: default is None instead of 5",
        "flag quorumlog queues create --backoff: default is None instead of '1s'",
        "parameter quorumlog.admin.queues:Queues.create(attempts): default is None instead of 5",
        "parameter quorumlog.admin.queues:Queues.create(backoff_ms): default is None instead of 1000",
    ]
}


def surface_of(program: Program) -> tuple[list[str], dict[str, Any]]:
    """Return a version's public Python names, and a description of its commands, settings, routes and signatures."""
    script = Path(__file__).with_name("surface.py")
    open_packages = OPEN_PACKAGES if program.version in RELEASES_WITH_OPEN_PACKAGES else ()
    command = [program.python, "-P", script, *map(json.dumps, (PUBLIC_MODULES, open_packages, UNLISTED_CLASSES))]
    surface = json.loads(subprocess.check_output(command, timeout=120))
    return surface["names"], surface["facts"]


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


@pytest.fixture(scope="module")
def surface() -> dict[str, Any]:
    return surface_of(WORKING_TREE)[1]


def test_commands_flags_settings_routes_and_names_are_kept(released: Program, surface: dict[str, Any]) -> None:
    names, old = surface_of(released)
    assert {"flag quorumlog topics create --partitions", "setting kafka_listen"} <= set(old)
    assert "name quorumlog.testing:LocalCluster.kill" in old
    assert ("name quorumlog.admin.topics:Topics.create" in old) == (released.version not in ("0.1.0", "0.2.0"))
    assert ("name quorumlog.admin.records.reading:place_of" in old) == (released.version == "0.3.0")
    assert ("route GET /subjects" in old) == (released.version != "0.1.0"), "the release is imported, not the working tree"
    new = surface | dict(python_api(names))
    expected = CHANGED_BY_A_RELEASE.get(released.version, []) + CORRECTED.get(released.version, [])
    assert differences(without_constructors_of_admin_attributes(old), new) == expected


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
        done = program.run(*question.split(), "--output", "json", *at, status=0 if program is WORKING_TREE else None)
        if done.returncode != 2:  # the status of a command that this version does not have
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
    assert old - served == old & DESCRIBED_ONLY_IF_SET
