"""On which brokers the replicas of new partitions go.

Per topic, leaders are spread evenly (the counts of any two live brokers differ by at most one), then replicas (without racks and
hosts: by at most two); the replicas of a partition stand on as many hosts and racks as there are (`failure_domains.py`). Ties
go to the broker that shares the fewest partitions with the leader, then to the least busy one in the whole cluster. Of the
followers that comes first, and so leads when the leader dies, who is first behind this leader least often: a broker's death does
not burden one neighbour with all it led. Deterministic: equal images place alike.

Leaders are live. Followers may be fenced brokers where there are not enough live ones, or none on another host or rack, as in
Kafka: one that is down for an hour must not keep anybody from creating topics; it gets its replicas when it is back. Brokers that
are stopping or drained follow too, if two replicas would otherwise share a host: the restart of a machine must leave no trace.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from itertools import cycle, islice, permutations

from quorumlog.wire.ids import NodeId

from ..configs.maintenance import decommissioned_nodes, drained_nodes
from ..image import Image
from .failure_domains import FailureDomains

Replicas = tuple[int, ...]


class Placer:
    """Lives for one request. Remembers what it has placed."""

    def __init__(self, image: Image) -> None:
        usable = {node: broker for node, broker in sorted(image.brokers.items()) if broker.fenced or not broker.in_shutdown}
        self._usable = list(usable)
        self._places = FailureDomains(image.brokers)
        self._live = [node for node, broker in usable.items() if not broker.fenced]
        self._drained = drained_nodes(image)
        self._staying = sorted(set(image.brokers) - decommissioned_nodes(image))
        self._cluster = Load()
        placed = Counter(state.replicas for topic in image.topics.values() for state in topic.partitions.values())
        for replicas, times in placed.items():
            self._cluster.count(replicas, times)
        self.partitions_before = placed.total()

    @property
    def broker_count(self) -> int:
        """Brokers that can take replicas: the greatest replication factor that can be placed. None while nobody could lead."""
        return len(self._usable) if self._live else 0

    @property
    def host_count(self) -> int:
        return self._places.host_count

    def place(self, existing: Iterable[Replicas], count: int, replication_factor: int) -> list[Replicas]:
        """Replicas, the preferred leader first, for `count` more partitions of a topic that has the existing ones."""
        assert 1 <= replication_factor <= self.broker_count, (replication_factor, self.broker_count)
        topic = Load()
        for replicas in existing:
            topic.count(replicas)
        placed: list[Replicas] = []
        added = Load()
        while len(placed) < count:
            replicas = self._next(topic, replication_factor)
            for load in (topic, added, self._cluster):
                load.count(replicas)
            placed.append(replicas)
            if len(placed) % len(self._usable) == 0 and added.is_even(self._usable):
                return placed + self._repeated(placed, count - len(placed))
        return placed

    def substitute(self, topic: "Load", replicas: Replicas, gone: Collection[int]) -> Replicas | None:
        """The replicas of a partition, with another live node in the place of each that is gone; None if there are too few.

        Also None while the only free host is down.
        """
        placed, kept = list(replicas), [node for node in replicas if node not in gone]
        for place, node in enumerate(replicas):
            if node not in gone:
                continue
            free = self._successors(replicas, kept)
            if not free:
                return None
            if place == 0:
                placed[0] = min(self._places.apart(free, kept), key=lambda node: self._leader_cost(topic, node))
            else:
                placed[place] = min(self._places.apart(free, kept), key=lambda node: self._follower_cost(topic, placed[0], node))
            kept.append(placed[place])
        for load in (topic, self._cluster):
            load.discount(replicas)
            load.count(tuple(placed))
        return tuple(placed)

    def _successors(self, replicas: Replicas, kept: Sequence[NodeId]) -> Sequence[NodeId]:
        """Live nodes that can take a replica. Drained ones count only if two replicas would otherwise share a host."""
        free = [node for node in self._live if node not in self._drained and node not in (*replicas, *kept)]
        if not free or self._places.on_other_hosts(free, kept):
            return free
        apart = self._places.on_other_hosts([node for node in self._staying if node not in replicas], kept)
        return [node for node in apart if node in self._live] if apart else free

    def _repeated(self, even: list[Replicas], count: int) -> list[Replicas]:
        """What has raised the costs of all brokers alike changes no choice: `_next` would choose the same again."""
        repeated = list(islice(cycle(even), count))
        for replicas, times in Counter(repeated).items():
            self._cluster.count(replicas, times)
        return repeated

    def _next(self, topic: "Load", replication_factor: int) -> Replicas:
        replicas = [min(self._undrained(self._live), key=lambda node: self._leader_cost(topic, node))]
        while len(replicas) < replication_factor:
            leader = replicas[0]
            replicas.append(min(self._followers(replicas), key=lambda node: self._follower_cost(topic, leader, node)))
        leader, *followers = replicas
        return (leader, *sorted(followers, key=lambda node: self._heir_cost(topic, leader, node)))

    def _followers(self, chosen: list[int]) -> Sequence[int]:
        """Who can be next: on a host and a rack of its own, if there is one."""
        free = self._undrained([node for node in self._usable if node not in chosen])
        if self._places.are_equal:
            return free
        best = self._places.apart(free, chosen)
        if self._places.on_other_hosts(best[:1], chosen):
            return best
        return self._places.apart(self._places.on_other_hosts(self._staying, chosen), chosen) or best

    def _undrained(self, nodes: Sequence[NodeId]) -> Sequence[int]:
        """Those that are not drained; all if every one is."""
        return [node for node in nodes if node not in self._drained] or nodes

    def _leader_cost(self, topic: "Load", node: NodeId) -> tuple[int, ...]:
        cluster = self._cluster
        return topic.leaders[node], topic.replicas[node], cluster.leaders[node], cluster.replicas[node], node

    def _follower_cost(self, topic: "Load", leader: NodeId, node: NodeId) -> tuple[int, ...]:
        # Followed partitions are counted apart from led ones: who has not yet led in this round is going to.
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

    def _heir_cost(self, topic: "Load", leader: NodeId, node: NodeId) -> tuple[int, ...]:
        return node not in self._live or node in self._drained, topic.heirs[leader, node], self._cluster.heirs[leader, node]


class Load:
    """What brokers hold: of one topic, or of all."""

    def __init__(self) -> None:
        self.leaders: Counter[int] = Counter()
        self.replicas: Counter[int] = Counter()
        self.pairs: Counter[Replicas] = Counter()  # (preferred leader, follower)
        self.heirs: Counter[Replicas] = Counter()  # (preferred leader, first follower), if there is one

    def count(self, replicas: Replicas, times: int = 1) -> None:
        leader = replicas[0]
        self.leaders[leader] += times
        self.replicas[leader] += times
        self.heirs[replicas[:2]] += times
        for follower in replicas[1:]:
            self.replicas[follower] += times
            self.pairs[leader, follower] += times

    def is_even(self, nodes: Sequence[NodeId]) -> bool:
        """Whether each count is the same for all these brokers, and for all pairs of them."""
        if any(len({counts[node] for node in nodes}) > 1 for counts in (self.leaders, self.replicas)):
            return False
        return all(len({counts[pair] for pair in permutations(nodes, 2)}) <= 1 for counts in (self.pairs, self.heirs))

    def discount(self, replicas: Replicas) -> None:
        """Take back what `count` has counted."""
        self.count(replicas, -1)
