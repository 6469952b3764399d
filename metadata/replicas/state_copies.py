"""Adds replicas to the topics that store the cluster's own state, after the cluster has grown.

All of the state is in the image, so any controller continues what another one has begun. A new replica is added by an ordinary
move (`reassignment.py`). A topic whose replication factor is set in the node's settings is left alone.
"""

from collections.abc import Iterator

from ..configs.replication_factors import FACTOR_OF_TOPIC, automatic_factor, follows_cluster
from ..draft import Draft
from ..image import NO_LEADER, PartitionState
from .placement import BrokerLoad, Placer
from .reassignment import move


def add_missing_replicas(draft: Draft) -> bool:
    """Begin moves that give each such partition the automatic number of replicas. Return whether one must be tried again."""
    factor = automatic_factor(draft.image, draft.config.broker_defaults)
    lacking = list(_partitions_below(draft, factor))
    if not lacking:
        return False
    placer = Placer(draft.image)
    load = BrokerLoad()
    for topic, state in lacking:
        if state.leader != NO_LEADER and not state.is_moving and (target := placer.extend(load, state.replicas, factor)):
            move(draft, topic, state, target)
    return any(_partitions_below(draft, factor))


def _partitions_below(draft: Draft, factor: int) -> Iterator[tuple[str, PartitionState]]:
    for topic in FACTOR_OF_TOPIC:
        if topic in draft.image.topics and follows_cluster(topic, draft.config.broker_defaults):
            yield from ((topic, state) for _, state in draft.partitions(topic) if len(state.target) < factor)
