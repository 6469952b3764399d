"""Decides with whom a node exchanges the stored bytes of tenants, and adds up what the other nodes store. No I/O.

One node, the *collector*, exchanges figures with all others. It tells each of them the sum of the rest, so they call only the
collector.
"""

from collections import Counter
from collections.abc import Mapping

from quorumlog.metadata.image import Image
from quorumlog.wire.ids import NodeId

Sizes = Mapping[str, int]  # bytes by tenant


def collector_of(image: Image) -> NodeId | None:
    """Return the lowest live node, preferring one that is not slow and has no broken link."""
    cut_off = {node_id for link in image.links.broken for node_id in (link.source, link.target)}
    return min(image.live_nodes(), key=lambda node_id: (node_id in cut_off, image.is_on_probation(node_id)), default=None)


class OtherNodes:
    """What one node knows of the bytes that tenants store on all other live nodes. `TenantStorage` owns it.

    When the collector changes, `total` stays until the new one has called all nodes, so no tenant gets room in between.
    """

    def __init__(self, node_id: NodeId) -> None:
        self.total: Sizes = {}
        self.partners: list[NodeId] = []  # the nodes with which this one exchanges figures
        self._node_id = node_id
        self._collector: NodeId | None = None
        self._received: dict[NodeId, Sizes] = {}  # by node: the last figures of its own disk
        self._summed: dict[NodeId, Sizes] | None = None  # the parts of `total`; None unless it is this node's own, complete sum

    def begin_cycle(self, image: Image) -> None:
        """Choose the nodes with which to exchange figures in this cycle. A collector sums only those of live nodes."""
        collector = collector_of(image)
        if collector != self._collector:
            self._summed = None
        self._collector = collector
        # A fenced node is left out: its figure would not fall when the tenant deletes records.
        others = [node_id for node_id in image.live_nodes() if node_id != self._node_id]
        self.partners = others if collector is None or collector == self._node_id else [collector]
        if self._summed is not None:
            self._add_up()

    def end_cycle(self) -> None:
        """Add up the partners' figures, unless the collector does that. The last figure of a silent partner stays."""
        if self._collector in (None, self._node_id):
            self._add_up()

    def _add_up(self) -> None:
        self._summed = {node_id: self._received.get(node_id, {}) for node_id in self.partners}
        total = Counter[str]()
        for sizes in self._summed.values():
            total.update(sizes)
        self.total = total

    def rest_for(self, node_id: NodeId) -> Sizes | None:
        """Return the bytes on all nodes but this one and that one. None unless this node has collected them."""
        if self._collector != self._node_id or self._summed is None:
            return None
        return Counter(self.total) - Counter(self._summed.get(node_id, {}))

    def note(self, node_id: NodeId, own: Sizes, rest: Sizes | None) -> bool:
        """Record the figures in another node's message. Return whether another cycle is needed."""
        has_changed = own != self._received.get(node_id)
        self._received[node_id] = own
        if has_changed and self._summed is not None and node_id in self._summed:
            self.total = Counter(self.total) - Counter(self._summed[node_id]) + Counter(own)
            self._summed[node_id] = own
        if node_id != self._collector:
            return has_changed
        if rest is None:  # it has not called all nodes yet, or does not know yet that it collects
            return True
        total_before = self.total
        self.total = Counter(own) + Counter(rest)
        return self.total != total_before
