"""A helper that renders the Helm chart with `helm template`."""

import json
import subprocess
from pathlib import Path
from typing import Any

import msgspec
import yaml

from quorumlog.local.kubernetes.release import DesiredState, Release
from tests.kubernetes.namespace import CHART

NODES = ("StatefulSet", "quorumlog")
OPTIONS = {name: {"enabled": True} for name in ("console", "gateway", "registry")} | {
    "external": {"enabled": True, "host": "kafka-{id}.example", "annotations": {"dns": "kafka-{id}.example"}},
    "monitoring": {"podMonitor": True, "alerts": True, "dashboard": True, "labels": {"release": "prometheus"}},
    "networkPolicy": {"enabled": True, "monitoring": [{"namespaceSelector": {}}]},
    "tieredStorage": {"url": "s3://bucket/prefix"},
    "serviceAccount": {"annotations": {"role": "storage"}},
    "settings": {"segment_bytes": 1 << 29, "auto_create_topics": False, "super_users": "User:o'$(HOME)"},
    "envFrom": [{"secretRef": {"name": "bucket"}}],
    "volumes": [{"name": "audit", "emptyDir": {}}],
    "volumeMounts": [{"name": "audit", "mountPath": "/audit"}],
    "spreadVoters": True,
    "tolerations": [{"operator": "Exists"}],
}


def render(name: str = "quorumlog", chart: object = CHART, version: str = "1.30.0", **values: Any) -> dict[tuple[str, str], Any]:
    """Render the chart with these values, and return its resources by kind and name.

    Raises ValueError with Helm's message if rendering fails.
    """
    command = ["helm", "template", name, str(chart), "--namespace=shop", f"--kube-version={version}", "--values=-"]
    done = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False, timeout=60)
    if done.returncode:
        raise ValueError(done.stderr)
    resources = [*filter(None, yaml.load_all(done.stdout, yaml.CSafeLoader))]
    by_key = {(resource["kind"], resource["metadata"]["name"]): resource for resource in resources}
    assert len(by_key) == len(resources)
    return by_key


def sourced(path: Path, **given: str) -> dict[str, str]:
    """Return the variables of quorumlog that a node's container has after it has read this file, with `given` from its `env`."""
    text = subprocess.check_output(["sh", "-ec", f". {path}; env -0"], env=given, text=True, timeout=60)
    return dict(entry.split("=", 1) for entry in text.split("\0") if entry.startswith("QUORUMLOG_"))


def pods_in(value):
    if isinstance(value, dict):
        yield from [value] if "containers" in value else (pod for one in value.values() for pod in pods_in(one))


def arguments_in(resources):
    [job] = pods_in(resources["Job", "quorumlog-prepare"])
    given = {one["name"]: one["value"] for one in job["containers"][0]["env"]}
    assert "$" not in given["RELEASE"]
    return msgspec.json.decode(given["RELEASE"], type=Release), msgspec.json.decode(given["GOAL"], type=DesiredState)
