"""Helpers that manage a Kubernetes test namespace and a Helm release in it."""

import base64
import json
import os
import secrets
import shlex
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.waiting import wait_until
from tests.upgrade.released import RELEASES, ROOT

CHART = ROOT / "deploy" / "helm" / "quorumlog"
CLIENTS = Path(__file__).with_name("clients.py").read_text(encoding="utf-8")
VOLUMES = 16
TIMEOUT_S = 600


class CommandFailed(AssertionError):
    """The error raised when an external command exits with a nonzero status."""


def run(*words: str, text: str = "") -> str:
    done = subprocess.run(words, input=text, capture_output=True, text=True, check=False, timeout=2 * TIMEOUT_S)
    if done.returncode:
        raise CommandFailed(f"{shlex.join(words)[:300]}\n{done.stdout}{done.stderr}")
    return done.stdout


def released_chart(directory: Path) -> Path:
    """Put the chart of the last release below this directory, and return its path."""
    archive = str(directory / "released.tar")
    run("git", "-C", str(ROOT), "archive", "--output", archive, RELEASES[-1].commit, "deploy")
    run("tar", "-xf", archive, "-C", str(directory))
    return directory / CHART.relative_to(ROOT)


def wait_for(what: str, is_true: Callable[[], object], timeout_s: float = 240) -> None:
    """Wait at a pace that suits kubectl, and try again after a failed command."""
    wait_until(is_true, what, timeout_s=timeout_s, pause_s=3, retry_on=CommandFailed)


class Namespace:
    """A temporary Kubernetes namespace that enforces Pod Security `restricted`.

    `values` holds the Helm values that adapt the chart to this Kubernetes.
    """

    def __init__(self, directory: Path) -> None:
        self.name, self.directory = f"trial-{secrets.token_hex(3)}", directory
        self.values: dict[str, Any] = {
            "antiAffinity": False,
            "resources": {"requests": {"cpu": "50m", "memory": "256Mi"}, "limits": {"memory": "1Gi"}},
            "storage": {"size": "1Gi"},
            "tools": {"image": os.environ["QUORUMLOG_IMAGE"]},
            "rackLabel": "kubernetes.io/hostname",  # each machine has this label
        }

    def kubectl(self, command: str, *words: str, text: str = "") -> str:
        return run("kubectl", "-n", self.name, *command.split(), *words, text=text)

    def get(self, what: str) -> Any:
        return json.loads(self.kubectl(f"get -o json {what}"))

    def create(self) -> None:
        self.kubectl(f"create namespace {self.name}")
        self.kubectl(f"label namespace {self.name} pod-security.kubernetes.io/enforce=restricted")
        if "(default)" not in self.kubectl("get storageclasses"):
            self._create_volumes()
        wait_for("the CA of Kubernetes", lambda: self.get("configmap kube-root-ca.crt"))
        if not self.get("configmap kube-root-ca.crt")["data"]["ca.crt"]:
            self._configure_api_server()

    def delete(self) -> None:
        for release in run("helm", "-n", self.name, "list", "--short").split():
            run("helm", "-n", self.name, "uninstall", release)
        self.kubectl(f"delete namespace {self.name}")
        self.kubectl(f"delete persistentvolumes,storageclasses -l trial={self.name}")

    def print_logs(self) -> None:
        print(self.kubectl("get pods,persistentvolumeclaims,jobs"))
        options = ["--all-containers", "--prefix", "--ignore-errors", "--tail=30", "--selector=quorumlog/cluster"]
        subprocess.run(["kubectl", "-n", self.name, "logs", *options], check=False, timeout=TIMEOUT_S)

    def _configure_api_server(self) -> None:
        """Add the API server's address and CA to the Helm values, since a minimal Kubernetes gives pods neither."""
        cluster = json.loads(self.kubectl("config view --minify --flatten -o json"))["clusters"][0]["cluster"]
        ca = base64.b64decode(cluster["certificate-authority-data"]).decode()
        self.kubectl("create configmap api-server", f"--from-literal=ca.crt={ca}")
        self.values["tools"] |= {"apiServer": cluster["server"].removeprefix("https://"), "apiServerCa": "api-server"}

    def _create_volumes(self) -> None:
        self.values["storage"]["className"] = self.name
        labels = {"trial": self.name}
        kind = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": self.name, "labels": labels}}
        kind |= {"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}
        self.kubectl("create -f -", text=json.dumps(kind))
        anywhere = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}
        for number in range(VOLUMES):
            (path := self.directory / str(number)).mkdir()
            spec = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": self.name}
            spec |= {"local": {"path": str(path)}, "nodeAffinity": {"required": anywhere}}
            metadata = {"name": f"{self.name}-{number}", "labels": labels}
            volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}
            self.kubectl("create -f -", text=json.dumps(volume))


class InstalledRelease:
    """A Helm release of the chart. Its name must contain `quorumlog`, so that its StatefulSet has the same name."""

    def __init__(self, namespace: Namespace, name: str, **values: Any) -> None:
        self.namespace, self.name, self.values = namespace, name, namespace.values | values
        self.kubectl = namespace.kubectl

    def helm(self, command: str, *words: str) -> str:
        return run("helm", "-n", self.namespace.name, command, self.name, *words, text=json.dumps(self.values))

    def apply(self, timeout_s: int = TIMEOUT_S, **values: Any) -> str:
        self.values |= values
        return self.helm("upgrade", str(CHART), "--install", "--values=-", f"--timeout={timeout_s}s")

    def time_out(self, option: str) -> None:
        """Apply a change that cannot complete, and let Helm give up. On a slow machine, `prepare` needs a longer timeout."""
        for timeout_s in (30, 90, 270):
            with pytest.raises(CommandFailed, match=r"(pre|post)-upgrade") as failure:
                self.helm("upgrade", str(CHART), "--reset-then-reuse-values", option, f"--timeout={timeout_s}s")
            if "post-upgrade" in str(failure.value):
                return
        raise failure.value

    def command(self, command: str, text: str = "") -> str:
        return self.kubectl(f"exec -i deploy/{self.name}-admin -- quorumlog {command}", text=text)

    def json(self, command: str) -> Any:
        return json.loads(self.command(f"{command} --output json"))

    def call(self, *words: str, pod: str = "admin") -> Any:
        """Run a function of clients.py in a pod, and return its parsed JSON output."""
        return json.loads(run(*self._client(*words, pod=pod)))

    @contextmanager
    def running(self, *words: str) -> Iterator[Callable[[], list[Any]]]:
        """Run a function of clients.py in the admin pod during the block. Yield a function that returns its output so far."""
        path = self.namespace.directory / words[0]
        with path.open("w") as output, subprocess.Popen(self._client(*words), stdin=subprocess.PIPE, stdout=output) as client:
            try:
                yield lambda: [json.loads(line) for line in path.read_text().split("\n")[:-1]]
                client.communicate(timeout=TIMEOUT_S)
                assert client.returncode == 0, words
            finally:
                client.kill()

    def _client(self, *words: str, pod: str = "admin") -> list[str]:
        return [*f"kubectl -n {self.namespace.name} exec -i deploy/{self.name}-{pod} -- python -c".split(), CLIENTS, *words]

    def secret(self, ending: str, key: str) -> str:
        return base64.b64decode(self.namespace.get(f"secret {self.name}-{ending}")["data"][key]).decode()

    def pods(self, component: str = "node") -> list[Any]:
        return self.namespace.get(f"pods -l quorumlog/cluster={self.name},app.kubernetes.io/component={component}")["items"]

    def containers(self) -> set[str]:
        """Return the container ids of the node pods. The ids change at each restart."""
        return {status["containerID"] for pod in self.pods() for status in pod["status"]["containerStatuses"]}

    def level(self) -> int:
        return next(
            feature["level"]
            for feature in self.json("features describe")["features"]
            if feature["feature"] == "quorumlog.version"
        )

    def voters(self) -> list[int]:
        return [member["id"] for member in self.json("quorum describe") if member["role"] in ("leader", "voter")]

    def settle(self) -> None:
        """Wait until exactly the release's nodes are ready, in service and in sync."""
        count = self.values.get("replicas", 3) * self.values.get("nodesPerPod", 1)
        self.kubectl(f"rollout status statefulset/{self.name} --timeout={TIMEOUT_S}s")
        option = "--allow-unchecked" if self._has_new_commands_for_old_nodes() else ""  # as docs/operations/upgrades.md says
        wait_for("health", lambda: self.command(f"cluster health --wait 60 --nodes {count} {option}"))
        wait_for("service", lambda: [node["service"] for node in self.json("nodes list")] == ["in service"] * count)

    def _has_new_commands_for_old_nodes(self) -> bool:
        def images(component: str) -> set[str]:
            return {pod["spec"]["containers"][0]["image"] for pod in self.pods(component)}

        return os.environ["QUORUMLOG_OLD_IMAGE"] in images("node") - images("admin")
