"""The few requests to Kubernetes' API server that the chart's programs need, with the pod's service account."""

import base64
import http.client
import json
from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Any

from quorumlog.host.trust import client_context

from .release import ChartError, Release

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
MAINTENANCE = "quorumlog/maintenance"  # an annotation of the StatefulSet and its pods
TIMEOUT_S = 10.0
TOKEN_S = 600  # the shortest life that Kubernetes allows

Send = Callable[[str, str, object, str], tuple[int, bytes]]  # method, path, body and token -> status and body


class Forbidden(ChartError):
    """The service account lacks the permission, or was deleted."""


@dataclass(frozen=True, slots=True)
class StatefulSet:
    """The size and the rollout status of the StatefulSet that runs the nodes."""

    replicas: int
    declared: int  # the value `replicas` of the chart, which `kubectl scale` does not change
    ready: int
    is_rolled_out: bool
    is_updating: bool  # a change of the pods has begun, and is not complete
    fixed: dict[str, str]  # see DesiredState
    overrides: dict[str, str]
    revision: int
    updated: int  # the pods that have the newest template
    maintenance: bool
    nodes_per_pod: int
    supports_hosts: bool  # False if a chart without `nodesPerPod` has made it


@dataclass(frozen=True, slots=True)
class PodStatus:
    """The identity and the state of a node's pod."""

    uid: str
    is_ready: bool
    maintenance: bool


def send_to(address: str, method: str, path: str, body: object, token: str) -> tuple[int, bytes]:
    """Send a request to the Kubernetes API server, and return the status and the body.

    An empty token means the pod's own, which is read each time because the kubelet replaces it.
    """
    try:
        token = token or (ACCOUNT / "token").read_text("ascii")
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        context = client_context(ca_file=ACCOUNT / "ca.crt")
        with closing(http.client.HTTPSConnection(address, timeout=TIMEOUT_S, context=context)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read()
    except (OSError, http.client.HTTPException) as error:
        raise ChartError(f"cannot use Kubernetes' API server at {address}: {error}") from error


class Kubernetes:
    """A client for the Kubernetes resources of one release. Each method raises ChartError."""

    def __init__(self, release: Release, send: Send, token: str = "") -> None:
        self._release = release
        self._send = send
        self._token = token
        self._core = f"/api/v1/namespaces/{release.namespace}"
        self._labels = {"app.kubernetes.io/name": "quorumlog", "quorumlog/cluster": release.name}

    def as_account(self, name: str) -> Kubernetes:
        """Return a client with the permissions of another service account, valid for TOKEN_S seconds."""
        granted = self._request("POST", f"{self._core}/serviceaccounts/{name}/token", {"spec": {"expirationSeconds": TOKEN_S}})
        return Kubernetes(self._release, self._send, granted["status"]["token"])

    def secret(self, name: str) -> dict[str, str] | None:
        """Return the decoded values of a Secret, or None if it does not exist."""
        if (resource := self._request("GET", f"{self._core}/secrets/{name}")) is None:
            return None
        return {key: base64.b64decode(value).decode(errors="replace") for key, value in resource.get("data", {}).items()}

    def values(self, name: str, *keys: str) -> list[str]:
        """Return the values of these keys in a Secret. Raises ChartError if the Secret or a value is missing."""
        if (secret := self.secret(name)) is None:
            raise ChartError(f"the Secret {name} does not exist")
        if missing := [key for key in keys if not secret.get(key)]:
            raise ChartError(f"the Secret {name} has no {missing[0]}")
        return [secret[key] for key in keys]

    def password(self, suffix: str) -> str:
        """Return the password in the release's Secret with this suffix."""
        [password] = self.values(self._release.secret(suffix), "password")
        return password.rstrip("\r\n")

    def write_secret(self, name: str, component: str, values: Mapping[str, str], *, replace: bool = False) -> None:
        """Create or replace a Secret. It gets no label `app.kubernetes.io/instance`, because Argo CD would then prune it."""
        body = {
            "metadata": {"name": name, "labels": self._labels | {"app.kubernetes.io/component": component}},
            "data": {key: base64.b64encode(value.encode()).decode() for key, value in values.items()},
        }
        if replace:
            self._request("PUT", f"{self._core}/secrets/{name}", body)
        else:
            self._request("POST", f"{self._core}/secrets", body)

    def delete_secret(self, name: str) -> None:
        self._request("DELETE", f"{self._core}/secrets/{name}")

    def stateful_set(self) -> StatefulSet | None:
        """Return the status of the nodes' StatefulSet, or None if it does not exist or is being deleted."""
        resource = self._request("GET", f"/apis/apps/v1/namespaces/{self._release.namespace}/statefulsets/{self._release.name}")
        if resource is None or "deletionTimestamp" in resource["metadata"]:
            return None
        replicas = resource["spec"]["replicas"]
        status = resource["status"]
        counts = {status.get(name, 0) for name in ("replicas", "readyReplicas", "updatedReplicas")}
        is_current = status.get("observedGeneration") == resource["metadata"]["generation"]
        annotations = resource["metadata"].get("annotations", {})
        declared = int(annotations.get("quorumlog/replicas", replicas))
        fixed = json.loads(annotations.get("quorumlog/fixed", "{}"))
        is_updating = status.get("currentRevision") != status.get("updateRevision")
        return StatefulSet(
            replicas=replicas,
            declared=declared,
            ready=status.get("readyReplicas", 0),
            is_rolled_out=is_current and counts == {replicas},
            is_updating=is_updating,
            fixed=fixed,
            # The chart of 0.4 does not say whether `forceRestart` is left over from an earlier upgrade.
            overrides=json.loads(annotations.get("quorumlog/overrides", '{"forceRestart": "true"}')),
            revision=int(annotations.get("quorumlog/revision", 0)),
            updated=status.get("updatedReplicas", 0),
            maintenance=MAINTENANCE in annotations,
            nodes_per_pod=int(annotations.get("quorumlog/nodes-per-pod", 1)),
            supports_hosts="quorumlog/nodes-per-pod" in annotations,
        )

    def pod(self, node: int) -> PodStatus | None:
        """Return the status of a node's pod, or None if it does not exist."""
        if (resource := self._request("GET", f"{self._core}/pods/{self._release.name}-{node}")) is None:
            return None
        metadata = resource["metadata"]
        conditions = {condition["type"]: condition["status"] for condition in resource["status"].get("conditions", ())}
        return PodStatus(
            metadata["uid"],
            is_ready=conditions.get("Ready") == "True" and "deletionTimestamp" not in metadata,
            maintenance=MAINTENANCE in metadata.get("annotations", {}),
        )

    def delete_pod(self, node: int, uid: str) -> None:
        """Begin to stop the pod of a node. Raises ChartError if another pod has replaced it."""
        self._request("DELETE", f"{self._core}/pods/{self._release.name}-{node}", {"preconditions": {"uid": uid}})

    def write_config_map(self, name: str, component: str, values: dict[str, str]) -> None:
        """Create a ConfigMap, or replace its values. It keeps the annotations by which other tools copy it to namespaces."""
        path = f"{self._core}/configmaps"
        if (existing := self._request("GET", f"{path}/{name}")) is None:
            labels = self._labels | {"app.kubernetes.io/component": component}
            self._request("POST", path, {"metadata": {"name": name, "labels": labels}, "data": values})
        elif existing.get("data") != values:
            self._request("PUT", f"{path}/{name}", existing | {"data": values})

    def has_volumes(self) -> bool:
        """Return whether the release has a volume claim that is not being deleted."""
        path = f"{self._core}/persistentvolumeclaims?labelSelector=quorumlog/cluster%3D{self._release.name}"
        return any("deletionTimestamp" not in claim["metadata"] for claim in self._request("GET", path)["items"])

    def machine_label(self, machine: str, label: str) -> str:
        """Return the value of a label of a Kubernetes node, or "" if there is none."""
        resource = self._request("GET", f"/api/v1/nodes/{machine}")
        return str(resource["metadata"].get("labels", {}).get(label, "")) if resource else ""

    def _request(self, method: str, path: str, body: object = None) -> Any:
        """Send a request and return its parsed JSON response, or None if there is nothing to read or to delete."""
        status, content = self._send(method, path, body, self._token)
        if status == HTTPStatus.NOT_FOUND and method in ("GET", "DELETE"):
            return None
        if status >= HTTPStatus.MULTIPLE_CHOICES:
            kind = Forbidden if status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN) else ChartError
            raise kind(f"Kubernetes refuses {method} {path} with status {status}: {content.decode(errors='replace')[:500]}")
        return json.loads(content)
