"""Moves leadership away from drained nodes, and replicas away from decommissioned nodes a few at a time.

All of the state is in the image: the lists of nodes, and the moves in progress. So any controller continues what another one
has begun. A replica leaves a node when its successor is in sync, as in every move (`reassignment.py`), and so a partition never
has fewer replicas than before. The exceptions have more replicas than nodes remain: a tenant's partition, and one of the
cluster's own state that has gained its replicas by growth (`state_copies.py`).
"""

from collections import Counter
from collections.abc import Mapping

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId
from quorumlog.wire.wording import counted

from ..configs.maintenance import NODE_LISTS, decommissioned_nodes, drained_nodes
from ..configs.replication_factors import automatic_factor, follows_cluster
from ..configs.tenant import tenants_of
from ..draft import Draft
from ..elections import move_leaders_off_drained, restore_preferred_leaders
from ..features.tenants import REPLICAS_MIN
from ..image import CLUSTER_DEFAULT, NO_LEADER, Image, PartitionState
from ..records import ConfigRecord, ResourceKind
from ..search import Search
from .placement import BrokerLoad, Placer, Replicas
from .reassignment import move

ATTEMPTS_AT_ONCE_MAX = 200  # to find a node for a replica, in one decision
ENOUGH_REPLICAS = 3  # a tenant that has chosen more cannot keep the cluster from shrinking


def on_changed_lists(draft: Draft, before: Image) -> None:
    """Check a change of the lists of drained and decommissioned nodes, and move leadership accordingly.

    Raises INVALID_REQUEST for an unknown node, and POLICY_VIOLATION for a decommission that could never finish.
    """
    old, new = drained_nodes(before), drained_nodes(draft.image)
    if unknown := sorted(new - old - set(draft.image.brokers)):
        raise ClusterError(ErrorCode.invalid_request, f"broker {unknown[0]} is not registered")
    if decommissioned_nodes(draft.image) - decommissioned_nodes(before):
        _check_room(draft)
    cluster_settings: Mapping[str, str] = draft.image.broker_configs.get(CLUSTER_DEFAULT, {})
    for key in NODE_LISTS:
        if cluster_settings.get(key) == "":
            draft.add(ConfigRecord(ResourceKind.BROKER, CLUSTER_DEFAULT, key, None))
    if new != old:
        move_leaders_off_drained(draft)
        restore_preferred_leaders(draft, old - new)


def _check_room(draft: Draft) -> None:
    """Raise POLICY_VIOLATION if a decommission would leave fewer nodes than an affected partition needs for its replicas."""
    decommissioned = decommissioned_nodes(draft.image)
    remaining = len(set(draft.image.brokers) - decommissioned)
    for topic, state in draft.partitions_on(*decommissioned):
        if (
            len(state.replicas) > remaining  # the quickest test first
            and len(state.target) > remaining
            and not decommissioned.isdisjoint(state.target)
            and not _may_shrink(draft, topic, remaining)
        ):
            raise ClusterError(
                ErrorCode.policy_violation,
                f"{topic}-{state.partition} has {counted(len(state.target), 'replica')}, "
                f"and {counted(remaining, 'node')} would be left; add a node first",
            )


def _may_shrink(draft: Draft, topic: str, node_count: int) -> bool:
    """Return whether the topic follows the cluster's size or belongs to a tenant, and may be reduced to `node_count` replicas."""
    defaults = draft.config.broker_defaults
    if follows_cluster(topic, defaults):
        return node_count >= automatic_factor(draft.image, defaults)
    tenant = tenants_of(draft.image).owner(topic)
    return tenant is not None and node_count >= max(ENOUGH_REPLICAS, tenant.numbers.get(REPLICAS_MIN, 1))


def _fitting(draft: Draft, topic: str, replicas: Replicas, decommissioned: frozenset[NodeId]) -> Replicas:
    """Return the replicas without those on decommissioned nodes for which no other node remains, if the topic may shrink."""
    remaining = len(set(draft.image.brokers) - decommissioned)
    if len(replicas) <= remaining or not _may_shrink(draft, topic, remaining):
        return replicas
    dropped = [node for node in replicas if node in decommissioned][: len(replicas) - remaining]
    return tuple(node for node in replicas if node not in dropped)


class Evacuation:
    """The part of the controller that moves replicas away from decommissioned nodes.

    It goes through their partitions in order, and waits at the next one until a move may begin. So a move costs the same in a
    cluster of any size. A partition that cannot move yet is visited again in the next pass.
    """

    def __init__(self) -> None:
        self._nodes: frozenset[NodeId] = frozenset()
        self._search: Search | None = None  # None between two passes
        self._has_moved = False  # in this pass
        self._topic_load: tuple[str, BrokerLoad] | None = None  # of the topic that the pass has reached
        self.is_interrupted = False  # the last call has stopped at its limit of work, and more moves may begin

    def continue_moves(self, draft: Draft) -> bool:
        """Begin moves, so that at most `evacuation_moves_max` are in progress. Return whether any is, or has been in this pass.

        Moves that wait for a node that is down do not count, so they delay no others.
        """
        nodes = decommissioned_nodes(draft.image)
        if self._search is None or nodes != self._nodes:
            self._nodes = nodes
            self._search = Search(draft.image, nodes)
            self._has_moved = False
            self._topic_load = None
        in_progress = sum(
            not nodes.isdisjoint(state.replicas) and _is_copying(draft, state) for _, state in draft.moving_partitions()
        )
        if nodes and in_progress < draft.config.evacuation_moves_max:
            in_progress += self._begin_moves(draft, self._search, draft.config.evacuation_moves_max - in_progress)
        if self._search.is_done or not nodes:
            self._search = None
        self.is_interrupted = self._search is not None and in_progress < draft.config.evacuation_moves_max
        return in_progress > 0 or self._has_moved

    def _begin_moves(self, draft: Draft, search: Search, moves_max: int) -> int:
        """Begin up to `moves_max` moves among the next partitions of the pass, and return their number."""
        placer = Placer(draft.image)
        begun = 0
        for topic, state in search.next_partitions(draft.image, ATTEMPTS_AT_ONCE_MAX):
            if not _can_begin(state, self._nodes):
                continue
            if self._topic_load is None or self._topic_load[0] != topic:
                self._topic_load = topic, _load_of(draft.image, topic)
            target = placer.substitute(self._topic_load[1], _fitting(draft, topic, state.target, self._nodes), self._nodes)
            if target is not None:
                move(draft, topic, state, target)
                self._has_moved = True
                begun += 1
            if begun == moves_max:
                break
        return begun


def _is_copying(draft: Draft, state: PartitionState) -> bool:
    """Return whether the partition has a move that can make progress: it has a leader, and its new replicas are live."""
    return state.is_moving and state.leader != NO_LEADER and all(draft.is_active_broker(node) for node in state.adding)


def _can_begin(state: PartitionState, decommissioned: frozenset[int]) -> bool:
    """Return whether a move of this partition away from decommissioned nodes is needed and can start now.

    A move in progress has priority, unless it adds a replica on a decommissioned node.
    """
    is_free = not state.is_moving or not decommissioned.isdisjoint(state.adding)
    return is_free and state.leader != NO_LEADER and not decommissioned.isdisjoint(state.target)


def _load_of(image: Image, topic: str) -> BrokerLoad:
    """Count the leaders and replicas of a topic that each broker will have after the current moves."""
    states = image.topics[topic].partitions.values()
    load = BrokerLoad()
    for replicas, times in Counter(state.target if state.removing else state.replicas for state in states).items():
        load.count(replicas, times)
    return load
