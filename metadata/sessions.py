"""The controller's record of which brokers are alive and which levels they support. It is in memory only, and not replicated."""

from collections.abc import Iterable

from quorumlog.wire.ids import NodeId
from quorumlog.wire.levels import Levels


class Sessions:
    """The heartbeat deadlines of the unfenced brokers, in seconds of the controller's clock.

    `levels` has the supported levels of each broker that has contacted this controller. A new controller starts with new
    sessions.
    """

    def __init__(self, nodes: Iterable[NodeId], now: float, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._deadlines = dict.fromkeys(sorted(nodes), now + timeout_s)
        self._seen_at = now
        self.levels: dict[NodeId, Levels] = {}
        self.restarted: set[NodeId] = set()  # unfenced brokers whose process has ended, until `has_heard_all`

    def extend_after_pause(self, now: float) -> None:
        """Extend the deadlines if the controller itself was paused, so that the pause does not count against the brokers.

        Call it first in each decision.
        """
        slept_s = now - self._seen_at
        self._seen_at = now
        if slept_s > self._timeout_s / 2:
            latest = now + self._timeout_s
            self._deadlines = {node: min(latest, deadline + slept_s) for node, deadline in self._deadlines.items()}

    def refresh(self, node_id: NodeId, now: float) -> None:
        """Give the broker a full session timeout from `now`."""
        self._deadlines[node_id] = now + self._timeout_s

    def end(self, node_id: NodeId) -> None:
        self._deadlines.pop(node_id, None)
        self.restarted.discard(node_id)

    @property
    def has_heard_all(self) -> bool:
        """Whether each unfenced broker has contacted this controller, or is known to be dead. Until then, any may be."""
        return self._deadlines.keys() <= self.levels.keys() | self.restarted

    def is_alive(self, node_id: NodeId, now: float) -> bool:
        return node_id in self._deadlines and now < self._deadlines[node_id]

    def expired(self, now: float) -> list[int]:
        """Return the sorted ids of the brokers whose sessions have timed out."""
        return sorted(node for node, deadline in self._deadlines.items() if deadline <= now)

    def next_deadline(self) -> float:
        """Return when to check the sessions again: soon enough to distinguish a paused controller from silent brokers."""
        if not self._deadlines:
            return float("inf")
        return min(self._seen_at + self._timeout_s / 4, *self._deadlines.values())
