"""The index of partitions by node, a part of the image. With it, a decision costs what it changes, and not what exists.

It depends only on the partitions' lists of replicas. A change of a leader or an ISR does not touch it, so it adds nothing to
the replay of a failover. It is not stored: a node derives it while it replays records or loads a snapshot.

The partitions of one topic on one node are the bits of an integer. Example:

    orders-0 on 1 2     orders-1 on 2 3     orders-2 on 3 1         node 1: orders 0b101   node 2: 0b011   node 3: 0b110
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from quorumlog.wire.ids import NodeId

from .persistent import PersistentMap

Replicas = tuple[NodeId, ...]
TopicBits = PersistentMap[str, int]  # a set of partitions: by topic, an integer with a bit for each partition

NO_PARTITIONS: TopicBits = PersistentMap()


@dataclass(frozen=True, slots=True)
class ReplicaIndex:
    """The partitions that each node has a replica of, and the counts that placement needs. No map contains a zero."""

    by_node: PersistentMap[NodeId, TopicBits] = field(default_factory=PersistentMap)
    moving: TopicBits = NO_PARTITIONS  # the partitions with a reassignment in progress
    # The number of partitions by their preferred leader and one of its followers.
    pairs: PersistentMap[Replicas, int] = field(default_factory=PersistentMap)
    # The number of partitions by their preferred leader and its first follower, if they have one.
    heirs: PersistentMap[Replicas, int] = field(default_factory=PersistentMap)
    partition_count: int = 0

    def on_nodes(self, node_ids: Iterable[NodeId]) -> Iterator[tuple[str, list[int]]]:
        """Yield each topic with a replica on one of these nodes, and the numbers of those partitions. Both are sorted."""
        united: dict[str, int] = {}
        for node_id in node_ids:
            for topic, bits in self.by_node.get(node_id, NO_PARTITIONS).items():
                united[topic] = united.get(topic, 0) | bits
        yield from _listed(united)

    def in_motion(self) -> Iterator[tuple[str, list[int]]]:
        """Yield each topic with a reassignment in progress, and the numbers of those partitions. Both are sorted."""
        return _listed(self.moving)


def _listed(partitions: Mapping[str, int]) -> Iterator[tuple[str, list[int]]]:
    for topic in sorted(partitions):
        digits = bin(partitions[topic])[::-1]
        numbers = []
        number = digits.find("1")
        while number >= 0:
            numbers.append(number)
            number = digits.find("1", number + 1)
        yield topic, numbers


class Placed(Protocol):
    """What the index needs of a partition's state."""

    @property
    def partition(self) -> int: ...
    @property
    def replicas(self) -> Replicas: ...
    @property
    def is_moving(self) -> bool: ...


class IndexUpdate:
    """The changes of the index during the replay of one entry. They are collected, so that each map is copied once."""

    def __init__(self, index: ReplicaIndex) -> None:
        self._index = index
        # Each addition sets a bit that was clear, and each removal clears one that was set. So all changes are sums.
        self._by_node: defaultdict[NodeId, defaultdict[str, int]] = defaultdict(partial(defaultdict, int))
        self._moving: defaultdict[str, int] = defaultdict(int)
        self._counts: defaultdict[Replicas, int] = defaultdict(int)  # of the partitions with these replicas

    def add(self, topic: str, states: Iterable[Placed]) -> None:
        """Note partitions that are new, or that have these states after `remove`."""
        self._note(topic, states, 1)

    def remove(self, topic: str, states: Iterable[Placed]) -> None:
        """Note that partitions no longer have these states."""
        self._note(topic, states, -1)

    def _note(self, topic: str, states: Iterable[Placed], sign: int) -> None:
        for state in states:
            bit = sign << state.partition
            for node_id in state.replicas:
                self._by_node[node_id][topic] += bit
            if state.is_moving:
                self._moving[topic] += bit
            self._counts[state.replicas] += sign

    def result(self) -> ReplicaIndex:
        """Return the index with all changes, or the same object if there are none."""
        index = self._index
        if not self._counts:
            return index
        pairs: defaultdict[Replicas, int] = defaultdict(int)
        heirs: defaultdict[Replicas, int] = defaultdict(int)
        for replicas, count in self._counts.items():
            heirs[replicas[:2]] += count
            for follower in replicas[1:]:
                pairs[replicas[0], follower] += count
        by_node = {node: _plus(index.by_node.get(node, NO_PARTITIONS), bits) for node, bits in self._by_node.items()}
        return ReplicaIndex(
            by_node=_with_values(index.by_node, by_node),
            moving=_plus(index.moving, self._moving),
            pairs=_plus(index.pairs, pairs),
            heirs=_plus(index.heirs, heirs),
            partition_count=index.partition_count + sum(self._counts.values()),
        )


def _plus[K](old: PersistentMap[K, int], amounts: Mapping[K, int]) -> PersistentMap[K, int]:
    """Return the map with these amounts added to its values, or the same map if all are zero."""
    return _with_values(old, {key: old.get(key, 0) + amount for key, amount in amounts.items() if amount})


def _with_values[K, V: (int, TopicBits)](old: PersistentMap[K, V], values: dict[K, V]) -> PersistentMap[K, V]:
    """Return the map with these values, and without the keys whose value is zero or empty."""
    new = old.update(values) if values else old
    for key, value in values.items():
        if not value:
            new = new.delete(key)
    return new
