"""Helpers that derive the pods and their environment variables from the manifests in `deploy/kubernetes/`."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[2]
FOLDER = ROOT / "deploy" / "kubernetes"
NAMESPACE, ZONE = "default", "zone-a"
REFERENCE = re.compile(r"\$\((\w+)\)")


def resources() -> list[dict[str, Any]]:
    return list(yaml.safe_load_all((FOLDER / "quorumlog.yaml").read_text()))


def resource(kind: str, name: str = "quorumlog") -> dict[str, Any]:
    [matching] = [candidate for candidate in resources() if (candidate["kind"], candidate["metadata"]["name"]) == (kind, name)]
    return matching


def pod_numbers() -> range:
    spec = resource("StatefulSet")["spec"]
    start = spec["ordinals"]["start"]
    return range(start, start + spec["replicas"])


def container() -> dict[str, Any]:
    [spec] = resource("StatefulSet")["spec"]["template"]["spec"]["containers"]
    return dict(spec)


def environment(number: int) -> dict[str, str]:
    """Return the environment variables of the pod with this ordinal, with `$(NAME)` references expanded."""
    fields = {
        "metadata.name": f"quorumlog-{number}",
        "metadata.namespace": NAMESPACE,
        "metadata.labels['apps.kubernetes.io/pod-index']": str(number),
        "metadata.labels['topology.kubernetes.io/zone']": ZONE,
    }
    variables: dict[str, str] = {}
    for variable in container()["env"]:
        value = _value(variable, fields)
        if value is not None:
            variables[variable["name"]] = REFERENCE.sub(lambda match: variables[match[1]], value)
    return variables


def _value(variable: Mapping[str, Any], fields: Mapping[str, str]) -> str | None:
    """Return the value of a container's `env` entry, or None if it comes from an optional ConfigMap."""
    source = variable.get("valueFrom")
    if source is None:
        return str(variable["value"])
    if "fieldRef" in source:
        return fields[source["fieldRef"]["fieldPath"]]
    assert source["configMapKeyRef"]["optional"], variable
    return None
