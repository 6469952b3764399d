"""What the replicas on this node do in the background, as settings of a topic, for clients that request them by name."""

from collections.abc import Callable, Sequence
from typing import Any

from quorumlog.metadata.configs.setting import ConfigDescription
from quorumlog.partitions.partition import Partition, Role

from ...kafka.services import RecordServices
from .states import list_state


def replica_states(services: RecordServices, topic: str, names: Sequence[str]) -> list[ConfigDescription]:
    """Those of `names` that are such states: each is a JSON list with an object for each replica of the topic here."""
    entries = []
    for name, state_of in STATES.items():
        if name in names:
            held = sorted((tp.partition, one) for tp, one in services.replicas.partitions.items() if tp.topic == topic)
            entries += list_state(name, ({"partition": number, **state_of(services, one)} for number, one in held))
    return entries


def _compaction(services: RecordServices, partition: Partition) -> dict[str, Any]:
    return {
        "dirty_ratio": round(partition.compaction.dirt(services.clock.wall_ms()).ratio, 4),
        "last_run_ms": partition.compaction.last_run_ms,
        "request_met": partition.compaction.request_met,
    }


def _scrub(services: RecordServices, partition: Partition) -> dict[str, Any]:
    return {
        "size": partition.size,
        "left_bytes": services.scrubber.left_bytes_of(partition),
        "request": partition.config.quorumlog_scrub_request,
        "is_requested": partition.scrubbing.is_requested,
        "damaged_segments": partition.scrubbing.damaged,
        "is_irreplaceable": services.scrubber.is_irreplaceable(partition),
    }


def _remote(services: RecordServices, partition: Partition) -> dict[str, Any]:
    tier, tiering = partition.tier, services.tiering
    led = None if tiering is None else tiering.led.get(partition)
    error = None if tiering is None or led is None else tiering.health.error_of(led) or tiering.health.error_of(tiering.bucket)
    if tiering is None and partition.config.remote_storage_enable:
        error = f"node {partition.node_id} has no remote_storage_url"
    return {
        "is_leader": partition.role is Role.LEADER,
        "start_offset": partition.log_start_offset,
        "local_start_offset": max(partition.log.local_start_offset, partition.log_start_offset),
        "remote_end_offset": tier.end_offset,
        "local_bytes": partition.size,
        "remote_bytes": 0 if tier.recorded is None else tier.recorded.size,
        "lag_bytes": 0 if led is None else led.lag_bytes,
        "lag_ms": 0 if led is None else round(1000 * led.lag_s(services.clock.now())),
        "error": error,
    }


STATES: dict[str, Callable[[RecordServices, Partition], dict[str, Any]]] = {
    "quorumlog.compaction.state": _compaction,
    "quorumlog.remote.state": _remote,
    "quorumlog.scrub.state": _scrub,
}
