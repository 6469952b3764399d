"""Gathers the facts about one partition, from which `causes.py` derives what is wrong with it."""

import time
from collections.abc import Mapping, Sequence
from dataclasses import replace

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.logs import comparison_states, full_disks, replica_states
from quorumlog.admin.moves import LISTS, RATES
from quorumlog.admin.node_states import TIMEOUT_S
from quorumlog.wire import reports
from quorumlog.wire.ids import TopicPartition

from .causes import Facts, Replica
from .state import MIN_IN_SYNC, read_state

GROWTH_INTERVAL_S = 1.0
THROTTLED, RATE = LISTS[1], RATES[1]  # of followers


def read_facts(admin: Admin, place: TopicPartition) -> Facts:
    """Read the leader, replicas, damage, move and throttles of a partition for its diagnosis.

    This takes a second if a replica lags. Raises AdminError.
    """
    state = read_state(admin)
    topic = admin.topics.describe(place.topic)
    topic.places([place.partition])
    partition = topic.partitions[place.partition]
    settings = admin.configs.of_topic(place.topic)
    responding = [node for node in partition.replicas if node in state.up]
    lagging = [node for node in responding if node not in partition.in_sync]
    verifications = replica_states(
        admin.transport, place.topic, reports.VERIFICATIONS, reports.Verification, nodes=responding, timeout_s=TIMEOUT_S
    )
    corrupt = replica_states(
        admin.transport, place.topic, reports.CORRUPT_RECORDS, reports.CorruptRecords, nodes=responding, timeout_s=TIMEOUT_S
    )
    leaders = [node for node in responding if node == partition.leader]
    comparisons = comparison_states(admin.transport, place.topic, nodes=leaders, timeout_s=TIMEOUT_S)
    return Facts(
        name=f"{place.topic}:{place.partition}",
        # Without a quorum, the ISR and the leader are those of the time before.
        leader=partition.leader if state.complaint is None or partition.leader in state.up else None,
        replicas=partition.replicas,
        in_sync=sorted(partition.in_sync) or ([] if state.complaint else admin.topics.eligible_leaders(place)),
        nodes={node.id: node.state for node in state.summary.nodes},
        complaint=state.complaint,
        move=state.moves.get(place),
        found=_growing(admin, place, responding) if lagging else {},
        throttles=_throttles(admin, settings.get(THROTTLED, ""), place.partition, lagging),
        min_in_sync=int(settings[MIN_IN_SYNC]),
        slow=state.slow,
        broken_links=state.broken_links,
        full=[] if topic.is_internal else full_disks(admin.logs, responding)[0],
        corrupt=[records for records in corrupt if records.partition == place.partition],
        stalled_repairs=[
            replica.node for replica in verifications if replica.partition == place.partition and replica.is_irreplaceable
        ],
        difference=next((comparison.difference for comparison in comparisons if comparison.partition == place.partition), None),
    )


def _growing(admin: Admin, partition: TopicPartition, nodes: Sequence[int]) -> dict[int, Replica]:
    """Measure the replicas on these nodes twice, a second apart, and return each with its growth rate."""
    first = _replicas(admin, partition, nodes)
    began_s = time.monotonic()
    time.sleep(GROWTH_INTERVAL_S)
    second = _replicas(admin, partition, nodes)
    passed_s = time.monotonic() - began_s
    return {
        node: replace(replica, bytes_per_s=max(0, replica.size - first.get(node, replica).size) / passed_s)
        for node, replica in second.items()
    }


def _replicas(admin: Admin, partition: TopicPartition, nodes: Sequence[int]) -> Mapping[int, Replica]:
    """Return the size and lag of the partition's replica on each of these nodes.

    A directory that is out of service lists no logs, so its error is reported for a node that lists the replica nowhere else.
    """
    replicas: dict[int, Replica] = {}
    for directory in admin.logs.directories([partition], nodes):
        if directory.error:
            replicas.setdefault(directory.node, Replica(0, 0, error=directory.error))
        if log := directory.logs.get(partition):
            replicas[directory.node] = Replica(log.size, log.behind)
    return replicas


def _throttles(admin: Admin, throttled_replicas: str, number: int, nodes: Sequence[int]) -> dict[int, int]:
    """Return the replication limit in bytes per second of each of these nodes that is throttled for the partition."""
    throttled = [
        node for node in nodes if throttled_replicas.strip() == "*" or f"{number}:{node}" in throttled_replicas.split(",")
    ]
    described = admin.configs.describe_all(map(Resource.broker, throttled))
    return {
        int(node.name): int(rate) for node, settings in described.items() if RATE in settings and (rate := settings[RATE].value)
    }
