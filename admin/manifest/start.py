"""Applies a manifest at the start of a cluster, where nobody can confirm anything."""

from collections.abc import Sequence
from dataclasses import replace
from os import PathLike

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import if_permitted
from quorumlog.admin.retry import poll
from quorumlog.admin.wording import counted, join_limited

from .applying import apply_steps
from .model import Claims, Manifest
from .planning import check_possible, plan, target_of, validated
from .reading.file import read_manifest
from .steps import ACL, CREATE, QUEUE, SCHEMA, TOPIC, Step

NODES_S = 60.0  # for the other nodes of a new cluster to register
PAUSE_S = 0.2


def apply_at_start(admin: Admin, path: str | PathLike[str]) -> list[str]:
    """Apply a manifest to a cluster that has just started, and return lines that say what was done.

    Nothing is deleted. A change that needs a confirmation, or that an existing topic cannot have, is skipped with a line. New
    ACLs are never skipped. A replication factor is lowered to the number of nodes. Several nodes may call this at once.

    Raises AdminError, whose `details` are further lines.
    """
    manifest = replace(read_manifest(path), claims=Claims())
    manifest, lines = _with_possible_replicas(admin, manifest)
    target = target_of(admin)
    planned = plan(target, manifest)
    skipped = [step for step in planned if _is_skipped(step)]
    steps = [step for step in planned if not _is_skipped(step)]
    _wait_for_nodes(admin, manifest, steps)
    steps = validated(admin, steps)
    check_possible(manifest, steps)
    done: list[Step] = []
    skipped += apply_steps(target, manifest, steps, done.append, skipped=skipped)

    lines += map(str, done)
    for step in skipped:
        reason = step.refusal or f"it needs a confirmation, which `quorumlog apply {manifest.path}` asks for. {step.risks[0]}"
        lines.append(manifest.located(step.line, f"skipped: {step}: {reason}"))
    summary = counted(len(done), "change") + (f", {len(skipped)} skipped" if skipped else "")
    return [*lines, f"applied {manifest.path}: {summary}"]


def _is_skipped(step: Step) -> bool:
    """Return whether a step is left to the operator. The data of an earlier start must not prevent this one."""
    if step.kind == ACL:  # without it, the cluster would allow more than the file does
        return False
    is_new_subject = step.kind == SCHEMA and step.action == CREATE  # its refusal is a mistake in the file
    return step.needs_confirmation or (step.refusal is not None and not is_new_subject)


def _with_possible_replicas(admin: Admin, manifest: Manifest) -> tuple[Manifest, list[str]]:
    """Lower each replication factor to the number of nodes, and return the manifest with a line that says so.

    Voters count before they have started. Otherwise, the first nodes of a new cluster would give its topics too few replicas.
    """
    if not any(topic.replication_factor for topic in manifest.topics.values()):
        return manifest, []
    count = _node_count(admin)
    lowered = {
        name: replace(topic, replication_factor=count)
        for name, topic in manifest.topics.items()
        if (topic.replication_factor or 0) > count
    }
    if not lowered:
        return manifest, []
    text = f"the cluster has {counted(count, 'node')}, so the replication factor is {count} for {join_limited(list(lowered))}"
    return replace(manifest, topics={**manifest.topics, **lowered}), [manifest.located(None, text)]


def _wait_for_nodes(admin: Admin, manifest: Manifest, steps: Sequence[Step]) -> None:
    """Wait until enough nodes have registered for the replicas of the new topics. After the timeout, the validation fails."""
    created = [step for step in steps if step.action == CREATE and step.kind in (TOPIC, QUEUE, SCHEMA)]
    if not created:
        return
    usual = min(3, _node_count(admin))  # the default, also of queues and of the registry's topic
    needed = max((manifest.topics[step.name].replication_factor or usual) if step.kind == TOPIC else usual for step in created)
    poll(lambda: len(admin.nodes.all()) >= needed, bool, timeout_s=NODES_S, pause_s=PAUSE_S)


def _node_count(admin: Admin) -> int:
    """Count the registered nodes, including those that are down, and the voters."""
    return len({*admin.nodes.all(), *(if_permitted(admin.quorum.voters) or ())})
