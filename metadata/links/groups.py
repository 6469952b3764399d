"""Chooses the nodes that keep the work of a cluster with broken links, and the voter that should be its controller.

A transaction needs a link from its coordinator to each leader. All leaders should therefore be in one *group*: a set of nodes
that all reach each other. Example with the voters 1, 2 and 3, the controller 1, and three replicas of each partition:

    broken links    groups                chosen     avoided
    2-3             {1, 2}, {1, 3}        {1, 2}     3
    1-4, 2-4, 3-4   {1, 2, 3}, {4}        {1, 2, 3}  4
    2-1, 3-1        {1}, {2, 3}           {2, 3}     1, and node 2 becomes the controller
"""

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass

from quorumlog.wire.ids import NodeId

from .broken import BrokenLink

GROUPS_MAX = 64  # each further broken link between two other nodes doubles their number

Group = frozenset[NodeId]


@dataclass(frozen=True, slots=True)
class QuorumMembers:
    """The active controller, and the voters among which it was elected."""

    controller: NodeId
    voters: frozenset[NodeId]

    def is_majority(self, nodes: Group) -> bool:
        return 2 * len(nodes & self.voters) > len(self.voters)


@dataclass(frozen=True, slots=True)
class Demand:
    """What a partition needs to commit: `min_isr` of its replicas."""

    replicas: frozenset[NodeId]
    min_isr: int


@dataclass(frozen=True, slots=True)
class Arrangement:
    """The nodes that should lead nothing, and the voter that should replace the controller, if any."""

    avoided: tuple[NodeId, ...] = ()
    successor: NodeId | None = None


def arrange(
    racks: Mapping[NodeId, str | None],
    broken: Collection[BrokenLink],
    quorum: QuorumMembers,
    demands: Counter[Demand],
    avoided_before: Collection[NodeId],
) -> Arrangement:
    """Choose the group that keeps the work, and a better controller if there is one.

    `racks` has the rack of each running node, and `demands` counts the partitions. If no group has a majority of the voters, no
    node is to blame, and none is avoided.
    """
    nodes = frozenset(racks)
    unreachable = {node: _unreachable_from(node, broken) for node in nodes}
    failed_dials = Counter(link.target for link in broken)

    def merit(group: Group) -> tuple[object, ...]:
        return (
            _served_count(group, demands),
            len({racks[node] for node in group}),
            len(group),
            quorum.controller in group,
            group.isdisjoint(avoided_before),  # otherwise leadership could move back and forth
            -sum(failed_dials[node] for node in group),
            [-node for node in sorted(group)],
        )

    groups = [group for group in _largest_groups(nodes, unreachable) if quorum.is_majority(group)]
    if not groups:
        return Arrangement()
    chosen = max(groups, key=merit)
    controller = _best_controller(quorum, chosen, {node: nodes - unreachable[node] for node in nodes}, demands)
    return Arrangement(tuple(sorted(nodes - chosen)), None if controller == quorum.controller else controller)


def _best_controller(quorum: QuorumMembers, chosen: Group, linked: Mapping[NodeId, Group], demands: Counter[Demand]) -> NodeId:
    """Return the voter under which the most partitions can commit. A controller fences the nodes that it is not linked with.

    `linked` has, for each node, that node and those with which its links work.
    """

    def merit(voter: NodeId) -> tuple[int, bool, bool, int]:
        served_count = sum(
            count for demand, count in demands.items() if _can_commit(demand.replicas & linked[voter], demand.min_isr, linked)
        )
        return served_count, voter in chosen, voter == quorum.controller, -voter

    # The handover needs a link to the successor. Normally the chosen group has such a voter, because two majorities overlap.
    # If not, a new firewall rule has spared the controller's old connections, and the handover can use those.
    near = quorum.voters & linked.get(quorum.controller, frozenset())
    voters = near if not near.isdisjoint(chosen) else quorum.voters & chosen
    return max((voter for voter in voters if quorum.is_majority(linked[voter])), key=merit)


def _can_commit(replicas: Group, min_isr: int, linked: Mapping[NodeId, Group]) -> bool:
    """Return whether one of these replicas is linked with enough of them to lead."""
    return any(len(replicas & linked[leader]) >= min_isr for leader in replicas)


def _unreachable_from(node: NodeId, broken: Collection[BrokenLink]) -> Group:
    """Return the nodes with which the node has a broken link, in either direction."""
    return frozenset(link.target if link.source == node else link.source for link in broken if node in (link.source, link.target))


def _largest_groups(nodes: Group, unreachable: Mapping[NodeId, Group]) -> list[Group]:
    """Return the groups to which no node can be added; the GROUPS_MAX largest if there are more.

    Each node with broken links splits the candidates in two: one without that node, and one without those that it cannot reach.
    """
    groups = [nodes]
    for node in sorted(node for node in nodes if unreachable[node]):
        split: set[Group] = set()
        for group in groups:
            has_conflict = node in group and not group.isdisjoint(unreachable[node])
            split |= {group - {node}, group - unreachable[node]} if has_conflict else {group}
        maximal = [group for group in split if not any(group < other for other in split)]
        groups = sorted(maximal, key=lambda group: (-len(group), sorted(group)))[:GROUPS_MAX]
    return groups


def _served_count(nodes: Group, demands: Counter[Demand]) -> int:
    """Count the partitions that have enough replicas on these nodes to commit."""
    return sum(count for demand, count in demands.items() if len(demand.replicas & nodes) >= demand.min_isr)
