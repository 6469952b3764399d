"""What Helm makes of the chart."""

import json
import subprocess
from typing import Any

import yaml

from tests.kubernetes.namespace import CHART


def render(name: str = "quorumlog", chart: object = CHART, version: str = "1.30.0", **values: Any) -> dict[tuple[str, str], Any]:
    """By kind and name. Raises ValueError with Helm's message."""
    command = ["helm", "template", name, str(chart), "--namespace=shop", f"--kube-version={version}", "--values=-"]
    done = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False, timeout=60)
    if done.returncode:
        raise ValueError(done.stderr)
    resources = [*filter(None, yaml.load_all(done.stdout, yaml.CSafeLoader))]
    found = {(one["kind"], one["metadata"]["name"]): one for one in resources}
    assert len(found) == len(resources)
    return found
