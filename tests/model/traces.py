"""Formats the way to a violation: each step, with the metadata and the logs after it."""

from collections.abc import Sequence

from quorumlog.metadata.image import NO_LEADER, PartitionState
from quorumlog.partitions.repair.health import Health

from .memory_log import Record
from .messages import CONTROLLER, NODES
from .node import NodeFacts
from .properties import Violation
from .world import Step, World

INTRODUCTION = """At first node 1 leads, and all replicas are in sync.
In a log, a=1@0 is a record of leader epoch 0, ? marks an unsynced one, and | is the high watermark."""


def format_trace(path: Sequence[tuple[Step, World | None]], violation: Violation) -> str:
    """Return a numbered line for each step, and below it the parts of the state that it has changed."""
    lines = [INTRODUCTION]
    shown = [f"node {node}: |" for node in NODES]
    for number, (step, world) in enumerate(path, start=1):
        lines.append(f"{number:3}. {step}")
        if world is not None:
            parts = [_metadata(world.processes[CONTROLLER].facts.state)]
            parts += (f"node {node}: {_log(world.processes[node].facts)}" for node in NODES)
            lines += (f"{'':9}{part}" for part in parts if part not in shown)
            shown = parts
    return "\n".join([*lines, str(violation)])


def _metadata(state: PartitionState) -> str:
    leader = "no leader" if state.leader == NO_LEADER else f"leader {state.leader}"
    torn = f", torn {[torn_tail.node_id for torn_tail in state.torn_tails]}" if state.torn_tails else ""
    members = f"ISR {list(state.isr)}, ELR {list(state.elr)}{torn}"
    return f"metadata {state.partition_epoch}: {leader} in epoch {state.leader_epoch}, {members}"


def _log(facts: NodeFacts) -> str:
    words = [_record(record) + ("" if record.id in facts.synced else "?") for record in facts.records]
    words[: facts.start_offset] = [
        "deleted" if offset < facts.durable_start_offset else "deleted?" for offset in range(facts.start_offset)
    ]
    words.insert(facts.high_watermark, "|")
    if not facts.is_up:
        words.append("(down)")
    if facts.health is not Health.HEALTHY:
        words.append(f"(damaged, {facts.health.name})")
    if facts.saved:
        words.append(f"(stray/ has offsets {sorted(offset for offset, _ in facts.saved)})")
    return " ".join(words)


def _record(record: Record) -> str:
    if record.key is None:
        return f"compacted@{record.epoch}"
    return f"{record.key.decode()}={'null' if record.value is None else record.value.decode()}@{record.epoch}"
