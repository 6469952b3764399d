"""The nodes that the clients of one cluster have learned of, so that a later client does not depend on the given addresses."""

from collections.abc import Mapping
from dataclasses import dataclass

ABSENCE_MAX_S = 600.0  # for which a node is remembered that the cluster no longer lists; a restart takes less


@dataclass(frozen=True, slots=True)
class KnownNode:
    """A node as its cluster has last listed it. Its address may belong to another cluster by now."""

    cluster_id: str | None
    id: int
    address: str
    absent_since_s: float | None = None  # None: it is in the latest list


class KnownNodes:
    """The nodes of the latest list of brokers, and those that have left it recently. Several threads may use it.

    A list does not show whether a missing node is down or gone for good, so such a node stays for ABSENCE_MAX_S.
    """

    def __init__(self) -> None:
        self._nodes: tuple[KnownNode, ...] = ()  # replaced as a whole, so it needs no lock

    def all(self) -> tuple[KnownNode, ...]:
        """Return the listed nodes, and then the absent ones."""
        return self._nodes

    def replace(self, cluster_id: str | None, addresses: Mapping[int, str], now_s: float) -> None:
        """Take over a cluster's whole list of brokers. The nodes of any other cluster are forgotten."""
        if not addresses:  # from a node that is starting
            return
        nodes = [KnownNode(cluster_id, node_id, address) for node_id, address in addresses.items()]
        for node in self._nodes:
            since_s = now_s if node.absent_since_s is None else node.absent_since_s
            if node.cluster_id == cluster_id and node.id not in addresses and now_s - since_s < ABSENCE_MAX_S:
                nodes.append(KnownNode(cluster_id, node.id, node.address, since_s))
        self._nodes = tuple(nodes)
