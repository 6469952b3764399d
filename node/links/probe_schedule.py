"""Chooses the nodes that `LinkMonitor` probes in each tick. No I/O.

A probe costs a TLS handshake. If all nodes probed all others while there is no controller, they would delay its election.
"""

from bisect import bisect
from collections.abc import Collection

from quorumlog.wire.ids import NodeId

from .reachability import Reachability

TICK_S = 0.5
ROUTINE_TICKS = 20  # between two probes without a reason
ABSENT_TICKS = 10  # between two turns of the nodes that are fenced and unreachable, and so probably dead
TURNS_PER_TICK = 4
NEIGHBOURS = 4


def neighbours_of(node_id: NodeId, others: list[NodeId]) -> set[NodeId]:
    """Return the few nodes whose links this node checks when either end enters service. `others` is sorted.

    They are evenly spaced, so that they are on different hosts. Any other broken link is found when it is used.
    """
    first = bisect(others, node_id)
    return {others[(first + step * len(others) // NEIGHBOURS) % len(others)] for step in range(NEIGHBOURS) if others}


class ProbeSchedule:
    """Decides which nodes are probed in each tick, so that they take turns. `LinkMonitor` owns it."""

    def __init__(self, node_id: NodeId, reachability: Reachability) -> None:
        self._first_turn = node_id  # so that the nodes do not all begin with the same one
        self._reachability = reachability
        self._tick = 0

    def next_tick(
        self, others: list[NodeId], *, fenced: set[NodeId], voters: Collection[NodeId], has_controller: bool
    ) -> set[NodeId]:
        """Return those of the other nodes, which are sorted, that are due for a probe.

        A node with a controller asks the fenced nodes for their reports. One without gives its own report to any other node.
        """
        self._tick += 1
        if self._tick % ROUTINE_TICKS == 0:
            self._reachability.doubt(others[(self._first_turn + self._tick // ROUTINE_TICKS) % len(others)])
        suspects = self._reachability.to_probe.intersection(others)
        if not has_controller:
            return suspects | self._voters_and_some(others, voters, self._tick)
        absent = fenced.intersection(self._reachability.unreachable)
        due = (suspects - absent) | self._voters_and_some(sorted(fenced - absent), voters, self._tick)
        if self._tick % ABSENT_TICKS == 0:
            due |= self._voters_and_some(sorted(absent), voters, self._tick // ABSENT_TICKS)
        return due

    def _voters_and_some(self, nodes: list[NodeId], voters: Collection[NodeId], turn: int) -> set[NodeId]:
        """Return the voters among the nodes, and those of the rest whose turn it is."""
        rest = [node_id for node_id in nodes if node_id not in voters]
        first = self._first_turn + turn * TURNS_PER_TICK
        in_turn = {rest[(first + step) % len(rest)] for step in range(min(TURNS_PER_TICK, len(rest)))}
        return in_turn | {node_id for node_id in nodes if node_id in voters}
