"""Chooses the brokers for the replicas of new partitions. The same image always gives the same placement.

The rules for each topic:

- Leaders are spread evenly: the counts of any two live brokers differ by at most one.
- The replicas of a partition are on as many hosts and racks as possible (`failure_domains.py`).
- Replicas are spread evenly: without racks and hosts, the counts differ by at most two. Ties go to the broker that shares the
  fewest partitions with the leader, and then to the one with the fewest replicas in the cluster.
- If all hosts have the same number of nodes, at least two, a leader has few followers: each is one of the two nearest candidates
  behind it in `FailureDomains.ring`. A round of replication costs a message and a sync for each follower, whatever it contains.
- The first follower, the *heir*, takes over when the leader fails. It is the follower that is this leader's heir least often, so
  that a failure does not move all of a broker's leaderships to one other broker.

Example with an empty cluster of brokers 1, 2, 3, and a topic with three partitions of two replicas:

    partition   leader                                       follower
    0           1: all are equal, so the lowest id           2: the lowest id again
    1           3: leads nothing, fewer replicas than 2      1: follows nothing, unlike 2
    2           2: the only one that leads nothing           3: follows nothing, unlike 1

Leaders are always live. A follower may be a fenced broker if there are too few live ones, or none on another host or rack, as in
Kafka. So a broker that is down does not block the creation of topics; it gets its replicas when it returns. Stopping or drained
brokers also become followers if two replicas would otherwise share a host or a rack: the restart of a machine must not have a
lasting effect on the placement. A broker that is avoided because of broken links counts as drained.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from functools import partial
from itertools import cycle, islice, permutations

from quorumlog.wire.ids import NodeId

from ..configs.maintenance import decommissioned_nodes, drained_nodes
from ..image import Image
from ..replica_index import ReplicaIndex
from .failure_domains import FailureDomains

Replicas = tuple[int, ...]

NEAREST_MAX = 2  # candidates for each follower: with three replicas, a leader has four followers in all


class Placer:
    """The chooser of brokers for new replicas during one request. Each choice takes the earlier ones into account."""

    def __init__(self, image: Image, *, nearest_max: int = NEAREST_MAX) -> None:
        usable = {node: broker for node, broker in sorted(image.brokers.items()) if broker.fenced or not broker.in_shutdown}
        self._usable = list(usable)
        self._places = FailureDomains(image.brokers)
        self._live = [node for node, broker in usable.items() if not broker.fenced]
        self._drained = drained_nodes(image).union(image.links.avoided)
        self._staying = sorted(set(image.brokers) - decommissioned_nodes(image))
        self._ring = {node: position for position, node in enumerate(self._places.ring(self._staying))}
        self._nearest_max = nearest_max
        self._candidates: dict[Replicas, Sequence[NodeId]] = {}  # for the next follower, by the replicas so far
        self._cluster = BrokerLoad.of_cluster(image.replica_index)

    @property
    def broker_count(self) -> int:
        """The number of brokers that can take replicas, which is the highest possible replication factor. 0 if none is live."""
        return len(self._usable) if self._live else 0

    @property
    def host_count(self) -> int:
        return self._places.host_count

    def place(self, existing: Iterable[Replicas], count: int, replication_factor: int) -> list[Replicas]:
        """Return the replicas, preferred leader first, for `count` new partitions of a topic with the `existing` partitions."""
        assert 1 <= replication_factor <= self.broker_count, (replication_factor, self.broker_count)
        topic = BrokerLoad()
        for replicas in existing:
            topic.count(replicas)
        placed: list[Replicas] = []
        added = BrokerLoad()
        while len(placed) < count:
            replicas = self._next(topic, replication_factor)
            for load in (topic, added, self._cluster):
                load.count(replicas)
            placed.append(replicas)
            if len(placed) % len(self._usable) == 0 and added.is_even(self._usable):
                return placed + self._repeated(placed, count - len(placed))
        return placed

    def substitute(self, topic: BrokerLoad, replicas: Replicas, gone: Collection[int]) -> Replicas | None:
        """Return a partition's replicas with each node in `gone` replaced by another live node, and update the load counts.

        Return None if there are too few nodes, or while the only free host is down.
        """
        placed = list(replicas)
        kept = [node for node in replicas if node not in gone]
        for position, node in enumerate(replicas):
            if node not in gone:
                continue
            free = self._successors(replicas, kept)
            if not free:
                return None
            if position == 0:
                placed[0] = min(self._places.farthest_from(free, kept), key=lambda node: self._leader_cost(topic, node))
            else:
                placed[position] = min(
                    self._places.farthest_from(free, kept), key=lambda node: self._follower_cost(topic, placed[0], node)
                )
            kept.append(placed[position])
        for load in (topic, self._cluster):
            load.discount(replicas)
            load.count(tuple(placed))
        return tuple(placed)

    def extend(self, topic: BrokerLoad, replicas: Replicas, count: int) -> Replicas | None:
        """Return a partition's replicas with further live nodes, up to `count` in all, and update the load counts.

        Return None if no node can be added now.
        """
        placed = list(replicas)
        while len(placed) < count and (free := self._successors(replicas, placed)):
            placed.append(min(self._places.farthest_from(free, placed), key=partial(self._follower_cost, topic, placed[0])))
        if len(placed) == len(replicas):
            return None
        topic.count(tuple(placed))
        self._cluster.discount(replicas)
        self._cluster.count(tuple(placed))
        return tuple(placed)

    def _successors(self, replicas: Replicas, kept: Sequence[NodeId]) -> Sequence[NodeId]:
        """Return the live nodes that can replace a replica, or join the kept ones.

        Drained ones count only if two replicas would otherwise share a host.
        """
        free = [node for node in self._live if node not in self._drained and node not in (*replicas, *kept)]
        if not free or self._places.on_other_hosts(free, kept):
            return free
        apart = self._places.on_other_hosts([node for node in self._staying if node not in (*replicas, *kept)], kept)
        return [node for node in apart if node in self._live] if apart else free

    def _repeated(self, even: list[Replicas], count: int) -> list[Replicas]:
        """Place `count` more partitions by repeating a sequence of placements that loads all brokers equally.

        Such a sequence raises all costs alike, so `_next` would choose the same again.
        """
        repeated = list(islice(cycle(even), count))
        for replicas, times in Counter(repeated).items():
            self._cluster.count(replicas, times)
        return repeated

    def _next(self, topic: BrokerLoad, replication_factor: int) -> Replicas:
        """Choose the replicas of one more partition: the leader first, and then the followers in order of succession."""
        replicas = [min(self._undrained(self._live), key=lambda node: self._leader_cost(topic, node))]
        while len(replicas) < replication_factor:
            leader = replicas[0]
            chosen = tuple(replicas)
            if chosen not in self._candidates:
                self._candidates[chosen] = self._nearest(leader, self._followers(replicas))
            cost = self._neighbour_cost if self._ring else self._follower_cost
            replicas.append(min(self._candidates[chosen], key=partial(cost, topic, leader)))
        leader, *followers = replicas
        return (leader, *sorted(followers, key=lambda node: self._heir_cost(topic, leader, node)))

    def _followers(self, chosen: list[int]) -> Sequence[int]:
        """Return the candidates for the next follower: brokers on a host and rack that `chosen` does not use, if any."""
        free = self._undrained([node for node in self._usable if node not in chosen])
        if self._places.are_equal:
            return free
        best = self._places.farthest_from(free, chosen)
        with_drained = [*best, *(node for node in self._staying if node not in chosen and node not in free)]
        farthest = self._places.farthest_from(with_drained, chosen)
        return best if best[0] in farthest else farthest

    def _nearest(self, leader: NodeId, candidates: Sequence[NodeId]) -> Sequence[NodeId]:
        """Return the candidates that come first behind the leader in the ring, or all if there is no ring. Live ones go first."""
        ring = self._ring
        if leader not in ring or not all(map(ring.__contains__, candidates)):
            return candidates
        available = [node for node in candidates if node in self._live] or candidates
        return sorted(available, key=lambda node: (ring[node] - ring[leader]) % len(ring))[: self._nearest_max]

    def _undrained(self, nodes: Sequence[NodeId]) -> Sequence[int]:
        """Return the nodes that are not drained, or all of them if every one is drained."""
        return [node for node in nodes if node not in self._drained] or nodes

    def _leader_cost(self, topic: BrokerLoad, node: NodeId) -> tuple[int, ...]:
        """Return the sort key of a node as a partition's leader. The lowest key wins."""
        cluster = self._cluster
        if self._ring:  # a topic's replicas gather in some parts of the ring, and the other parts would lead ever more
            return topic.leaders[node], cluster.leaders[node], topic.replicas[node], cluster.replicas[node], node
        return topic.leaders[node], topic.replicas[node], cluster.leaders[node], cluster.replicas[node], node

    def _follower_cost(self, topic: BrokerLoad, leader: NodeId, node: NodeId) -> tuple[int, ...]:
        """Return the sort key of a node as a follower of `leader`. The lowest key wins."""
        # Count only followed partitions: a broker that has not become a leader in this round yet soon will.
        cluster = self._cluster
        follows = topic.replicas[node] - topic.leaders[node]
        return (
            node not in self._live,
            follows,
            topic.pairs[leader, node],
            cluster.pairs[leader, node],
            cluster.replicas[node],
            node,
        )

    def _neighbour_cost(self, topic: BrokerLoad, leader: NodeId, node: NodeId) -> tuple[int, ...]:
        """Return what `_follower_cost` does, for a ring. That is even if each leader uses its few followers in turn."""
        pair = leader, node
        return node not in self._live, topic.pairs[pair], self._cluster.pairs[pair], *self._follower_cost(topic, leader, node)

    def _heir_cost(self, topic: BrokerLoad, leader: NodeId, node: NodeId) -> tuple[int, ...]:
        """Return the sort key of a follower as the successor of `leader`. The lowest key comes first in the replica list."""
        return node not in self._live or node in self._drained, topic.heirs[leader, node], self._cluster.heirs[leader, node]


class BrokerLoad:
    """Counts of the leaders, replicas and leader-follower pairs on each broker, for one topic or the whole cluster."""

    def __init__(self) -> None:
        self.leaders: Counter[int] = Counter()
        self.replicas: Counter[int] = Counter()
        self.pairs: Counter[Replicas] = Counter()  # (preferred leader, follower)
        self.heirs: Counter[Replicas] = Counter()  # (preferred leader, first follower), if there is one

    @classmethod
    def of_cluster(cls, index: ReplicaIndex) -> BrokerLoad:
        """Return the counts for all partitions. The time depends only on the number of nodes."""
        load = cls()
        load.pairs.update(dict(index.pairs.items()))
        load.heirs.update(dict(index.heirs.items()))
        for replicas, count in index.heirs.items():
            load.leaders[replicas[0]] += count
        load.replicas.update(load.leaders)
        for (_, follower), count in index.pairs.items():
            load.replicas[follower] += count
        return load

    def count(self, replicas: Replicas, times: int = 1) -> None:
        """Add `times` partitions with these replicas to the counts."""
        leader = replicas[0]
        self.leaders[leader] += times
        self.replicas[leader] += times
        self.heirs[replicas[:2]] += times
        for follower in replicas[1:]:
            self.replicas[follower] += times
            self.pairs[leader, follower] += times

    def is_even(self, nodes: Sequence[NodeId]) -> bool:
        """Return whether each count is the same for all these brokers, and for all pairs of them."""
        if any(len({counts[node] for node in nodes}) > 1 for counts in (self.leaders, self.replicas)):
            return False
        return all(len({counts[pair] for pair in permutations(nodes, 2)}) <= 1 for counts in (self.pairs, self.heirs))

    def discount(self, replicas: Replicas) -> None:
        """Subtract one partition with these replicas from the counts."""
        self.count(replicas, -1)
