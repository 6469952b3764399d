"""The hosts and racks of nodes: how far apart the replicas of a partition can be.

Two replicas share no host while another one is free, and then no rack. All nodes of a host are normally in one rack, so another
rack is always another host, too. If the settings of a host's nodes differ, the host is more important.

A node without the setting `host` is a host of its own. So are the nodes of versions that do not have the setting.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain

from quorumlog.wire.ids import NodeId
from quorumlog.wire.values import Value

from ..image import Broker


class FailureDomain(Value, frozen=True):
    """The host and rack of one node."""

    host: str | NodeId  # the node itself if it has no such setting
    rack: str | None


class FailureDomains:
    """The hosts and racks of a set of brokers, for choosing nodes that are unlikely to fail together."""

    def __init__(self, brokers: Mapping[NodeId, Broker]) -> None:
        self._by_node = {node: FailureDomain(broker.host or node, broker.rack) for node, broker in brokers.items()}
        self._all = tuple(dict.fromkeys(self._by_node.values()))
        self._hosts = {domain.host for domain in self._all}
        self._racks = {domain.rack for domain in self._all}
        self.are_equal = len(self._racks) <= 1 and len(self._hosts) == len(
            self._by_node
        )  # it does not matter which nodes are chosen
        self._host_of = {node: domain.host for node, domain in self._by_node.items()}
        self._rack_of = {node: domain.rack for node, domain in self._by_node.items()}

    def __getitem__(self, node: NodeId) -> FailureDomain:
        """Return a node's host and rack. An unknown node, such as an unregistered one, is its own host without a rack."""
        return self._by_node.get(node) or FailureDomain(node, None)

    def farthest_from(self, nodes: Sequence[NodeId], chosen: Collection[NodeId]) -> Sequence[NodeId]:
        """Return the `nodes` that are farthest from the chosen ones: on another host if possible, and then in another rack."""
        hosts, racks = self._used(chosen)
        others = [node for node in nodes if self[node].host not in hosts] or nodes
        return [node for node in others if self[node].rack not in racks] or others

    def on_other_hosts(self, nodes: Sequence[NodeId], chosen: Collection[NodeId]) -> Sequence[NodeId]:
        """Return those of `nodes` that share no host with the chosen ones."""
        hosts, _ = self._used(chosen)
        return [node for node in nodes if self[node].host not in hosts]

    @property
    def host_count(self) -> int:
        return len(self._hosts)

    def are_all_apart(self, nodes: Collection[NodeId]) -> bool:
        """Return whether these known nodes share no host, and no rack if there are several. Then `is_apart` holds for each."""
        count = len(nodes)
        if len(set(map(self._host_of.get, nodes))) < count:
            return False
        return len(self._racks) == 1 or len(set(map(self._rack_of.get, nodes))) == count

    def is_apart(self, node: NodeId, chosen: Collection[NodeId]) -> bool:
        """Return whether `node` is as far from the chosen nodes, by host and then by rack, as any known node is."""
        if self.are_equal:
            return True
        domain, (hosts, racks) = self[node], self._used(chosen)
        shares_host = domain.host in hosts
        if shares_host and not self._hosts <= hosts:
            return False
        if domain.rack not in racks or self._racks <= racks:
            return True
        return not any(candidate.rack not in racks and (shares_host or candidate.host not in hosts) for candidate in self._all)

    def ring(self, nodes: Iterable[NodeId]) -> list[NodeId]:
        """Return the nodes in an order in which racks and hosts take turns, so that each node has the same surroundings.

        There is one only if all racks have as many hosts, and all hosts as many nodes, at least two. Otherwise it is empty.
        """
        racks: dict[str | None, dict[str | NodeId, list[NodeId]]] = {}
        for node in sorted(nodes):
            racks.setdefault(self[node].rack, {}).setdefault(self[node].host, []).append(node)
        if len({len(hosts) for hosts in racks.values()}) != 1:
            return []
        hosts_in_turn = list(chain.from_iterable(zip(*(hosts.values() for hosts in racks.values()), strict=True)))
        if len({len(host) for host in hosts_in_turn}) > 1 or len(hosts_in_turn[0]) < 2 or len(hosts_in_turn) < 2:
            return []
        return list(chain.from_iterable(zip(*hosts_in_turn, strict=True)))

    def _used(self, nodes: Collection[NodeId]) -> tuple[set[str | NodeId], set[str | None]]:
        """Return the hosts and the racks of these nodes."""
        domains = [self[node] for node in nodes]
        return {domain.host for domain in domains}, {domain.rack for domain in domains}
