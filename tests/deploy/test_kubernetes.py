"""Tests that the manifests in `deploy/kubernetes/` are valid, and give each pod a valid node configuration."""

import copy
import shutil
import subprocess
from dataclasses import fields
from pathlib import Path

import pytest
import yaml

from quorumlog.node.config import ENVIRONMENT_PREFIX, NodeConfig, load_config
from quorumlog.node.kafka.tls.certificates import Certificates
from tests.deploy.pages import run_block
from tests.deploy.pods import FOLDER, container, environment, pod_numbers, resource, resources
from tests.deploy.schema import problems

SETTINGS = {ENVIRONMENT_PREFIX + one.name.upper() for one in fields(NodeConfig)}
OTHERS = {"POD_NAME", "POD_NAMESPACE", "QUORUMLOG_ADD_SCRAM", "QUORUMLOG_COMMAND_CONFIG"}


@pytest.fixture(scope="module")
def prepared(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A copy of `deploy/kubernetes/` after the setup commands of docs/operations/kubernetes.md have run."""
    root = tmp_path_factory.mktemp("repository")
    shutil.copytree(FOLDER, root / "deploy" / "kubernetes", ignore=shutil.ignore_patterns("certs"))
    run_block("kubernetes.md", root)
    return root / "deploy" / "kubernetes"


def test_every_resource_matches_the_schema() -> None:
    """Every manifest passes Kubernetes' strict schema, which detects unknown fields and wrong types."""
    assert {manifest["metadata"]["name"] for manifest in resources()} == {"quorumlog", "quorumlog-nodes"}
    for manifest in resources():
        assert problems(manifest) == [], manifest["kind"]
    wrong = copy.deepcopy(resource("StatefulSet"))
    wrong["spec"]["template"]["spec"]["containers"][0]["volumeMount"] = []
    wrong["spec"]["replicas"] = "3"
    assert len(problems(wrong)) == 2


def test_each_pod_is_a_node_with_valid_certificates(prepared: Path, caplog: pytest.LogCaptureFixture) -> None:
    """Each pod's environment is a valid node configuration whose addresses match the voter list and its certificate."""
    for number in pod_numbers():
        variables = environment(number)
        assert set(variables) <= SETTINGS | OTHERS
        config = load_config(environment={name: text.replace("/certs", f"{prepared}/certs") for name, text in variables.items()})
        assert (config.node_id, config.rack) == (number, "zone-a")
        assert str(config.voter_addresses[number]) == config.peer_advertised
        assert len(config.voter_addresses) == len(pod_numbers())
        Certificates(config)  # raises ConfigError
    assert caplog.messages == []  # it warns of a certificate that does not name the host


def test_the_secret_has_what_the_pods_read(prepared: Path) -> None:
    """The generated Secret includes every file of the certificates folder, except the CA's private key."""
    [generator] = yaml.safe_load((FOLDER / "kustomization.yaml").read_text())["secretGenerator"]
    assert [name for name in generator["files"] if not (prepared / name).is_file()] == []
    assert {path.name for path in (prepared / "certs").iterdir()} - {Path(name).name for name in generator["files"]} == {"ca.key"}


def test_ports_grace_period_and_volume_match_the_node_settings() -> None:
    """Container and Service ports match the node's listeners, and the grace period exceeds the shutdown timeout."""
    config = load_config(environment=environment(1))
    ports = {one["name"]: one["containerPort"] for one in container()["ports"]}
    listens = {"kafka": str(config.listeners[0].listen), "peer": config.peer_listen, "http": config.http_listen}
    assert {name: int(address.rpartition(":")[2]) for name, address in listens.items()} == ports
    assert {one["name"]: one["port"] for one in resource("Service", "quorumlog-nodes")["spec"]["ports"]} == ports
    pod = resource("StatefulSet")["spec"]["template"]["spec"]
    assert pod["terminationGracePeriodSeconds"] * 1000 > config.shutdown_timeout_ms
    assert [mount["name"] for mount in container()["volumeMounts"] if config.data_dir.startswith(mount["mountPath"])] == ["data"]


@pytest.mark.needs("kubectl")
def test_kubectl_builds_the_folder(prepared: Path) -> None:
    built = subprocess.run(["kubectl", "kustomize", str(prepared)], check=True, capture_output=True, timeout=60).stdout
    assert sorted(one["kind"] for one in yaml.safe_load_all(built)) == sorted(["Secret", *(one["kind"] for one in resources())])
