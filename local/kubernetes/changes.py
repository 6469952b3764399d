"""Refuses changes of the values that would harm the cluster. A Secret records the last complete release, beyond an uninstall."""

import json

from .api import Kubernetes, StatefulSet
from .release import ChartError, DesiredState, Release

APPLIED = "applied"
SPENT = "spent"  # its key for the one-time values of earlier releases, as a list of NAME=VALUE in JSON
SPENT_MAX = 100


def check(kubernetes: Kubernetes, release: Release, goal: DesiredState) -> None:
    """Check that the release's new values do not harm the existing cluster. Raises ChartError."""
    applied = _applied(kubernetes, release)
    spent = spent_values(kubernetes, release)
    if nodes := kubernetes.stateful_set():
        _check_fixed_values(nodes, goal)
        if release.nodes_per_pod > 1 and not nodes.supports_hosts:
            raise ChartError("the running pods do not know `nodesPerPod`: upgrade the chart first, and raise it afterwards")
        if release.maintenance or nodes.maintenance:
            _check_maintenance(nodes, release, goal, spent)
        elif "template" in applied and applied["template"] != goal.template:
            _check_restart(nodes, goal, spent)
    elif "template" in applied and kubernetes.has_volumes():
        replicas = int(applied["replicas"])
        cluster_id = applied["clusterId"]
        if replicas > goal.replicas or cluster_id != release.cluster_id:
            raise ChartError(
                f"the volumes belong to a cluster with replicas={replicas} and clusterId={cluster_id}: begin with these"
            )
        if int(applied.get("nodesPerPod", 1)) > release.nodes_per_pod:
            raise ChartError(f"the volumes belong to a cluster with nodesPerPod={applied['nodesPerPod']}: begin with that")


def is_requested(override: str, nodes: StatefulSet | None, goal: DesiredState, spent: list[str]) -> bool:
    """Return whether this release sets a one-time value anew. One that Helm reuses, or that a rollback restores, is spent."""
    if override not in goal.overrides or f"{override}={goal.overrides[override]}" in spent:
        return False
    return nodes is None or (goal.overrides[override] != nodes.overrides.get(override) and not _is_rollback(nodes, goal))


def _is_rollback(nodes: StatefulSet, goal: DesiredState) -> bool:
    return goal.revision < nodes.revision


def _applied(kubernetes: Kubernetes, release: Release) -> dict[str, str]:
    return kubernetes.secret(release.secret(APPLIED)) or {}


def spent_values(kubernetes: Kubernetes, release: Release) -> list[str]:
    """Return the one-time values that earlier releases had."""
    return list(json.loads(_applied(kubernetes, release).get(SPENT, "[]")))


def record_spent_values(kubernetes: Kubernetes, release: Release) -> None:
    """Save the StatefulSet's one-time values, and its revision if that stops the nodes, before a release replaces them."""
    before = spent_values(kubernetes, release)
    nodes = kubernetes.stateful_set()
    if nodes is None:  # an installation counts its revisions anew
        spent = [value for value in before if not value.startswith("maintenance=")]
    else:
        current = [f"{name}={word}" for name, word in nodes.overrides.items()] if nodes.revision else []
        if nodes.maintenance and nodes.revision > 1:  # with `helm template`, each release has revision 1
            current.append(f"maintenance={nodes.revision}")
        spent = [value for value in before if value not in current] + current
    if spent != before:
        _update_record(kubernetes, release, {SPENT: json.dumps(spent[-SPENT_MAX:])})


def has_record(kubernetes: Kubernetes, release: Release) -> bool:
    """Return whether a release has been completed with the present Secrets."""
    return "template" in _applied(kubernetes, release)


def create_record(kubernetes: Kubernetes, release: Release) -> None:
    """Create the empty Secret that records the applied release, so that `finish` needs no permission to create Secrets."""
    if kubernetes.secret(release.secret(APPLIED)) is None:
        kubernetes.write_secret(release.secret(APPLIED), APPLIED, {})


def record(kubernetes: Kubernetes, release: Release, goal: DesiredState) -> None:
    """Save the numbers of nodes, the cluster id and the pod digest of the completed release in its Secret."""
    values = {"replicas": str(goal.replicas), "clusterId": release.cluster_id, "template": goal.template}
    values["nodesPerPod"] = str(release.nodes_per_pod)
    _update_record(kubernetes, release, values)


def _update_record(kubernetes: Kubernetes, release: Release, values: dict[str, str]) -> None:
    kubernetes.write_secret(release.secret(APPLIED), APPLIED, _applied(kubernetes, release) | values, replace=True)


def _check_fixed_values(nodes: StatefulSet, goal: DesiredState) -> None:
    for name, value in nodes.fixed.items():
        if (wanted := goal.fixed.get(name, value)) != value:
            advice = '; see "Larger volumes" in docs/operations/helm.md' if name.startswith("storage.") else ""
            raise ChartError(f"an upgrade cannot change {name} from {value!r} to {wanted!r}{advice}")


def _check_maintenance(nodes: StatefulSet, release: Release, goal: DesiredState, spent: list[str]) -> None:
    if goal.replicas < nodes.declared:
        raise ChartError(f"stopped nodes cannot hand over their records: keep replicas={nodes.declared} until `maintenance` ends")
    if release.nodes_per_pod < nodes.nodes_per_pod:
        raise ChartError(
            f"stopped nodes cannot hand over their records: keep nodesPerPod={nodes.nodes_per_pod} until `maintenance` ends"
        )
    if nodes.ready and not nodes.maintenance and (_is_rollback(nodes, goal) or f"maintenance={goal.revision}" in spent):
        raise ChartError(f"revision {goal.revision} has maintenance=true, which stops all nodes: roll back to another revision")


def _check_restart(nodes: StatefulSet, goal: DesiredState, spent: list[str]) -> None:
    """Refuse a rolling restart while some nodes are down, because Kubernetes would stop the highest pod anyway.

    A failed update, or a cluster that is completely down, may still be repaired.
    """
    if goal.forced or is_requested("forceRestart", nodes, goal, spent):
        return
    if 0 < nodes.ready < nodes.declared and not nodes.is_updating:
        used = (nodes.overrides | goal.overrides).get("forceRestart") if goal.revision else None
        if not used and "forceRestart=true" in spent:
            used = "true"
        remedy = f"a new value of forceRestart, such as today's date: {used!r} is spent" if used else "forceRestart=true"
        raise ChartError(
            f"this change restarts the nodes, but only {nodes.ready} of {nodes.declared} are ready. Repair the others first, "
            f"or accept an outage with {remedy}"
        )
