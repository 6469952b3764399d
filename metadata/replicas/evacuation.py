"""Nodes are drained and decommissioned: their leaderships go to others at once, their replicas a few at a time.

The plan is nothing but the image: the lists of nodes, and the moves in progress. So any controller continues what another one
has begun. A replica leaves a node when its successor is in sync, as in every move (`reassignment.py`), and so a partition never
has fewer replicas than before. The exception is a tenant's partition with more replicas than nodes remain.
"""

from collections import defaultdict
from collections.abc import Mapping

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId
from quorumlog.wire.wording import counted

from ..configs.maintenance import NODE_LISTS, decommissioned_nodes, drained_nodes
from ..configs.tenant import tenants_of
from ..draft import Draft
from ..elections import hand_back, hand_over
from ..features.tenants import REPLICAS_MIN
from ..image import CLUSTER_DEFAULT, NO_LEADER, Image, PartitionState
from ..records import ConfigRecord, ResourceKind
from .placement import Load, Placer, Replicas
from .reassignment import move

ENOUGH_REPLICAS = 3  # a tenant that has chosen more cannot keep the cluster from shrinking


def on_changed_lists(draft: Draft, before: Image) -> None:
    """Leaderships follow the new lists. Raises INVALID_REQUEST or, for a decommission that could not end, POLICY_VIOLATION."""
    old, new = drained_nodes(before), drained_nodes(draft.image)
    if unknown := sorted(new - old - set(draft.image.brokers)):
        raise ClusterError(ErrorCode.invalid_request, f"broker {unknown[0]} is not registered")
    if decommissioned_nodes(draft.image) - decommissioned_nodes(before):
        _check_room(draft)
    of_all: Mapping[str, str] = draft.image.broker_configs.get(CLUSTER_DEFAULT, {})
    for key in NODE_LISTS:
        if of_all.get(key) == "":
            draft.add(ConfigRecord(ResourceKind.BROKER, CLUSTER_DEFAULT, key, None))
    if new != old:
        hand_over(draft)
        hand_back(draft, old - new)


def _check_room(draft: Draft) -> None:
    """Each partition needs as many other nodes as it has replicas. Raises POLICY_VIOLATION."""
    gone = decommissioned_nodes(draft.image)
    others = len(set(draft.image.brokers) - gone)
    for topic, state in draft.partitions():
        if len(state.target) > others and not gone.isdisjoint(state.target) and not _may_shrink(draft.image, topic, others):
            raise ClusterError(
                ErrorCode.policy_violation,
                f"{topic}-{state.partition} has {counted(len(state.target), 'replica')}, "
                f"and {counted(others, 'node')} would be left; add a node first",
            )


def _may_shrink(image: Image, topic: str, node_count: int) -> bool:
    tenant = tenants_of(image).owner(topic)
    return tenant is not None and node_count >= max(ENOUGH_REPLICAS, tenant.numbers.get(REPLICAS_MIN, 1))


def _fitting(image: Image, topic: str, replicas: Replicas, gone: frozenset[NodeId]) -> Replicas:
    """Without the replicas on decommissioned nodes for which no node remains, if the topic may lose them."""
    others = len(set(image.brokers) - gone)
    if len(replicas) <= others or not _may_shrink(image, topic, others):
        return replicas
    dropped = [node for node in replicas if node in gone][: len(replicas) - others]
    return tuple(node for node in replicas if node not in dropped)


def evacuate(draft: Draft, moves_max: int) -> bool:
    """Begin to move replicas away from decommissioned nodes, so that at most `moves_max` moves are in progress.

    Returns whether any is. Moves that wait for a node that is down do not count, so that they do not delay the others.
    """
    gone = decommissioned_nodes(draft.image)
    held = _held_by(draft.image, gone) if gone else []
    in_progress = sum(_is_copying(draft, state) for _, state in held)
    waiting = [(topic, state) for topic, state in held if _can_begin(state, gone)]
    if not waiting or in_progress >= moves_max:
        return in_progress > 0
    placer, loads = Placer(draft.image), _loads(draft, {topic for topic, _ in waiting})
    for topic, state in waiting:
        target = placer.substitute(loads[topic], _fitting(draft.image, topic, state.target, gone), gone)
        if target is not None:
            move(draft, topic, state, target)
            in_progress += 1
        if in_progress == moves_max:
            break
    return in_progress > 0


def _held_by(image: Image, nodes: frozenset[NodeId]) -> list[tuple[str, PartitionState]]:
    """Partitions with a replica on these nodes, in a fixed order. Few are, so only those are sorted."""
    found = [
        (name, state)
        for name, topic in image.topics.items()
        for state in topic.partitions.values()
        if not nodes.isdisjoint(state.replicas)
    ]
    return sorted(found, key=lambda one: (one[0], one[1].partition))


def _is_copying(draft: Draft, state: PartitionState) -> bool:
    return state.is_moving and state.leader != NO_LEADER and all(draft.may_lead(node) for node in state.adding)


def _can_begin(state: PartitionState, gone: frozenset[int]) -> bool:
    """An administrator's move comes first, unless it brings a replica to a decommissioned node."""
    is_free = not state.is_moving or not gone.isdisjoint(state.adding)
    return is_free and state.leader != NO_LEADER and not gone.isdisjoint(state.target)


def _loads(draft: Draft, topics: set[str]) -> dict[str, Load]:
    loads: dict[str, Load] = defaultdict(Load)
    for topic in sorted(topics):
        for _, state in draft.partitions(topic):
            loads[topic].count(state.target)
    return loads
