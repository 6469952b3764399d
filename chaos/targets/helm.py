"""The target of a Helm release. It needs only `kubectl`. The load runs in the admin's pod, which can reach the nodes."""

import json
from typing import Any

import msgspec

from quorumlog.chaos.errors import ChaosError
from quorumlog.chaos.programs import run_program
from quorumlog.local.kubernetes.release import KAFKA_PORT, Release, nodes_of_pods, pod_of, port_of, suffix_of

from .target import Action, Target

# The node is the child of the container's first process, deploy/container.sh.
SIGNAL = "import psutil, signal; [node.send_signal(signal.{}) for node in psutil.Process(1).children()]"
ENDED_WITH_CONTAINER = 137


def helm_target(release: str, namespace: str | None, *, needs_servers: bool, whole_hosts: bool = False) -> Target:
    """Return the target for a release in the current context of kubectl. Raises ChaosError."""
    # Each command names the context and the namespace, because the user may switch them during the run.
    context = run_program(["kubectl", "config", "current-context"], statuses=(0, 1)).strip()
    selector = f"--selector=app.kubernetes.io/name=quorumlog,app.kubernetes.io/instance={release}"
    listing = ["get", "statefulsets,deployments", selector, "--output=json"]
    items = json.loads(run_program([*_kubectl(context, namespace), *listing]))["items"]
    components = {item["metadata"]["labels"].get("app.kubernetes.io/component"): item for item in items}
    if "node" not in components:
        raise ChaosError(
            f"there is no release {release!r} of quorumlog in this namespace: see `helm list -A`, and give --namespace"
        )
    metadata = components["node"]["metadata"]
    kubectl = _kubectl(context, metadata["namespace"])
    inside: tuple[str, ...] = ()
    if needs_servers:
        if "admin" not in components:
            raise ChaosError(f"release {release!r} has no pod for the load: set admin.enabled=true, or give --bootstrap-server")
        inside = (*kubectl, "exec", "--stdin", f"deployment/{components['admin']['metadata']['name']}", "--")
    nodes_per_pod = int(metadata.get("annotations", {}).get("quorumlog/nodes-per-pod", 1))
    nodes = nodes_of_pods(components["node"]["spec"]["replicas"], nodes_per_pod)
    stops_pod = whole_hosts or nodes_per_pod == 1
    status = components["node"].get("status", {})
    return Target(
        f"the Helm release {release} in namespace {metadata['namespace']}" + (f" of context {context}" if context else ""),
        {node: _actions(kubectl, f"{metadata['name']}-{pod_of(node)}", node, stops_pod=stops_pod) for node in nodes},
        json.loads(metadata.get("annotations", {}).get("quorumlog/fixed", "{}")).get("clusterId"),
        addresses={} if inside else _addresses(components["node"], nodes),
        inside=inside,
        is_rolling=status.get("currentRevision") != status.get("updateRevision"),
    )


def _addresses(stateful_set: dict[str, Any], nodes: list[int]) -> dict[int, list[str]]:
    """Return all addresses that each node advertises. Releases of one name have the same cluster id."""
    pod = stateful_set["spec"]["template"]["spec"]
    containers = [*pod.get("initContainers", ()), *pod["containers"]]
    variables = {variable["name"]: variable.get("value", "") for container in containers for variable in container.get("env", ())}
    try:
        release = msgspec.json.decode(variables.get("RELEASE", ""), type=Release)
    except msgspec.DecodeError as error:
        raise ChaosError(f"cannot read the addresses of the release: {error}. Use the command of the chart's version") from error
    return {
        node: [
            f"{release.host(node)}:{port_of(node, KAFKA_PORT)}",
            *([release.external.address(node)] if release.external else []),
        ]
        for node in nodes
    }


def _kubectl(context: str, namespace: str | None) -> tuple[str, ...]:
    options = {"context": context, "namespace": namespace}
    return ("kubectl", *(f"--{name}={value}" for name, value in options.items() if value))


def _actions(kubectl: tuple[str, ...], pod: str, node: int, *, stops_pod: bool) -> dict[str, Action]:
    """Return the faults of one node. Unless `stops_pod`, its stop leaves the other nodes of the pod running."""

    def send(signal: str) -> tuple[str, ...]:
        return (*kubectl, "exec", pod, f"--container=node{suffix_of(node)}", "--", "python", "-c", SIGNAL.format(signal))

    return {
        "kill": Action(send("SIGKILL"), statuses=(0, ENDED_WITH_CONTAINER)),
        "stop": Action((*kubectl, "delete", "pod", pod))
        if stops_pod
        else Action(send("SIGTERM"), statuses=(0, ENDED_WITH_CONTAINER)),
        "pause": Action(send("SIGSTOP"), send("SIGCONT")),
    }
