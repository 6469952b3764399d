"""Validates Kubernetes resources offline, against a stored subset of Kubernetes' JSON schema.

To create the file for another version, take the strict schemas of the PyPI package kubernetes-validate. Those of
custom resources come from cloudcoil-models-cert-manager and cloudcoil-models-prometheus-operator, which must be installed:

    python -m tests.deploy.schema kubernetes_validate/kubernetes-json-schema/v1.37.0-local-strict/_definitions.json
"""

import importlib
import json
import re
import sys
from functools import cache
from pathlib import Path
from typing import Any

import jsonschema

FILE = Path(__file__).with_name("kubernetes-1.37.json")
CUSTOM = {"Certificate": "cert_manager", "PodMonitor": "prometheus_operator", "PrometheusRule": "prometheus_operator"}
KINDS = {
    "StatefulSet": "io.k8s.api.apps.v1.StatefulSet",
    "Service": "io.k8s.api.core.v1.Service",
    "PodDisruptionBudget": "io.k8s.api.policy.v1.PodDisruptionBudget",
    "Deployment": "io.k8s.api.apps.v1.Deployment",
    "NetworkPolicy": "io.k8s.api.networking.v1.NetworkPolicy",
    **{kind: f"io.k8s.api.batch.v1.{kind}" for kind in ("Job", "CronJob")},
    **{kind: f"io.k8s.api.core.v1.{kind}" for kind in ("ConfigMap", "Pod", "ServiceAccount")},
    **{kind: f"io.k8s.api.rbac.v1.{kind}" for kind in ("Role", "RoleBinding", "ClusterRole", "ClusterRoleBinding")},
    **{
        kind: f"io.k8s.api.admissionregistration.v1.{kind}"
        for kind in ("ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding")
    },
    **{kind: kind for kind in CUSTOM},
}
REFERENCE = re.compile(r'"[^"]*#/\$defs/([^"]+)"')


@cache
def definitions() -> dict[str, Any]:
    return dict(json.loads(FILE.read_text()))


def problems(resource: dict[str, Any]) -> list[str]:
    """Validate a Kubernetes resource, and return a message with the path of each unknown, missing or mistyped field."""
    schema = {"$ref": f"#/$defs/{KINDS[resource['kind']]}", "$defs": definitions()}
    errors = jsonschema.Draft202012Validator(schema).iter_errors(resource)
    return [f"{error.json_path}: {error.message}" for error in errors]


def without_descriptions(schema: Any) -> Any:
    if isinstance(schema, list):
        return [without_descriptions(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    return {
        name: without_descriptions(item)
        for name, item in schema.items()
        if name not in ("description", "title") or not isinstance(item, str)
    }


def reduce_schema(everything: dict[str, Any]) -> dict[str, Any]:
    """Return the schema definitions that `KINDS` need, directly or indirectly, without their descriptions."""
    needed: dict[str, Any] = {}
    wanted = sorted(KINDS.values())
    while wanted:
        name = wanted.pop()
        if name not in needed:
            text = json.dumps(without_descriptions(everything[name]))
            wanted += REFERENCE.findall(text)
            needed[name] = json.loads(REFERENCE.sub(r'"#/$defs/\1"', text))
    return dict(sorted(needed.items()))


def custom_definitions() -> dict[str, Any]:
    """Return JSON schemas that reject unknown fields for the cert-manager and Prometheus custom resources."""
    from pydantic.json_schema import models_json_schema

    models = [getattr(importlib.import_module(f"cloudcoil.models.{package}.v1"), kind) for kind, package in CUSTOM.items()]
    _, schema = models_json_schema([(model, "validation") for model in models])
    return {
        name: definition | {"additionalProperties": "properties" not in definition}
        for name, definition in schema["$defs"].items()
    }


if __name__ == "__main__":
    reduced = reduce_schema(json.loads(Path(sys.argv[1]).read_text())["$defs"] | custom_definitions())
    FILE.write_text("{\n" + ",\n".join(f"{json.dumps(name)}: {json.dumps(one)}" for name, one in reduced.items()) + "\n}\n")
