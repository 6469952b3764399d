"""Plans moves that even out the nodes' replicas, leaders, bytes on disk and traffic (the *goals*). Pure and deterministic.

For each goal, a node's load is measured as a fraction of the average node's load. A step moves a replica, or only the leadership,
from a source node to a destination. It is taken if the source would still exceed the destination by a threshold halfway through:

    difference - moved fraction >= threshold      (weighted over the goals)

Example with two nodes, five partitions of one replica each, only the goal of replicas, and a threshold of 0.1. The average node
has 2.5 replicas, so one replica is a fraction of 0.4:

    replicas   fractions  difference - moved fraction
    4 and 1    1.6  0.4   1.2 - 0.4 = 0.8            move one replica
    3 and 2    1.2  0.8   0.4 - 0.4 = 0              the plan ends: a move would only swap the loads

Each step lowers the sum of the squares of all loads, so every plan ends. Undoing a step would have exactly the opposite gain, so
a step is undone only after the loads have changed by the threshold.

Hosts and racks have priority: two replicas of a partition never share one while another one is free (`failure_domains.py`).
Replicas that do are separated first, whatever the loads.

The planner pauses after each small piece of work, and counts its *effort*, so its caller decides how long it runs. It reads each
partition once. After that, a step costs about the same in a cluster of any size: it compares only a sample of a node's
partitions, and only the pairs of nodes whose loads have changed.
"""

from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from functools import partial
from uuid import UUID

from quorumlog.wire.ids import NodeId
from quorumlog.wire.values import Value

from ..configs.balance import GOALS
from ..configs.maintenance import decommissioned_nodes, drained_nodes
from ..image import NO_LEADER, Image, PartitionState
from ..search import Search
from .failure_domains import FailureDomains
from .requests import NodeLoad, PlannedMove

REPLICAS, LEADERS, DISK, TRAFFIC = range(len(GOALS))
STEP_COST = 0.3  # fixed cost of a step, as a fraction of an average node's bytes: a few large moves beat a thousand tiny ones
# For each goal, the average load below which the goal counts less: balancing a few bytes or a little traffic is useless.
LEAST = (0, 0, 16 << 20, 16 << 10)
SAMPLE_MAX = 256  # of a node's partitions, for one pair of nodes: the heaviest, and as many that are spread over the others
READ_AT_ONCE_MAX = 200  # partitions
SCANS_PER_EFFORT = 20  # so many items of a list are filtered in the time that one move is evaluated
SEARCH_EFFORT_MAX = 1_000_000  # for one step, which is over a thousand pairs of nodes without a move; then the plan ends

Fractions = list[float]
Pair = tuple[NodeId, NodeId]  # a source and a destination


class PartitionLoad(Value, frozen=True):
    """The size of one replica of a partition and the partition's write rate, as its leader reports them."""

    size_bytes: int
    bytes_per_s: int  # that producers write


NOTHING = PartitionLoad(0, 0)
LoadOf = Callable[[UUID, int], PartitionLoad]  # by topic id and partition


class MovablePartition:
    """A partition that the planner may move, with the replicas that it has after the steps planned so far."""

    __slots__ = ("in_sync", "is_movable", "load", "partition", "replicas", "topic")

    def __init__(self, topic: str, state: PartitionState, load: PartitionLoad, *, is_movable: bool) -> None:
        self.topic = topic
        self.partition = state.partition
        self.replicas = state.target if state.removing else state.replicas
        self.in_sync = state.isr
        self.load = load
        self.is_movable = is_movable  # may be moved: it has a leader, is not moving, and all its nodes take part in the plan

    def load_on(self, node: NodeId) -> tuple[int, int, int, int]:
        """Return the load that this partition's replica puts on the node, in the order of GOALS.

        The leader has more traffic, because it sends what it receives to each follower.
        """
        load = self.load
        if self.replicas[0] == node:
            return 1, 1, load.size_bytes, load.bytes_per_s * len(self.replicas)
        return 1, 0, load.size_bytes, load.bytes_per_s

    def leadership_load(self) -> tuple[int, int, int, int]:
        """Return the load that moves to another replica together with the leadership, in the order of GOALS."""
        return 0, 1, 0, self.load.bytes_per_s * (len(self.replicas) - 1)

    def replicas_after_move(self, source: NodeId, destination: NodeId) -> tuple[NodeId, ...]:
        """Return the replica list with `destination` instead of `source`. If both are replicas, they swap positions."""
        swapped = {source: destination, destination: source}
        return tuple(swapped.get(node, node) for node in self.replicas)


class Planner:
    """A greedy planner of moves that balance the nodes of one image. Exhaust `read` first, and then take moves from `steps`.

    Both iterators yield None where their caller may pause.
    """

    def __init__(
        self,
        image: Image,
        load_of: LoadOf,
        weights: Sequence[float],
        *,
        moves_replicas: bool = True,
        is_preview: bool = True,
    ) -> None:
        """Prepare a plan for the nodes that are live, not stopping and not drained.

        `weights` are in the order of GOALS. Only a preview plans further steps for a partition that is still being copied.
        """
        self.effort = 0  # partitions read, and moves and pairs evaluated: a measure of the CPU time, equal on every machine
        self.has_given_up = False  # `steps` has ended at SEARCH_EFFORT_MAX
        self.obstacle = ""  # after `read`: the first partition that keeps all replicas from moving now, and why
        self._image = image
        self._load_of = load_of
        self._weights = weights
        self._moves_replicas = moves_replicas
        self._is_preview = is_preview
        self._decommissioned = decommissioned_nodes(image)
        drained = drained_nodes(image).union(image.links.avoided)  # they neither give nor take
        brokers = {
            node: broker
            for node, broker in sorted(image.brokers.items())
            if not (broker.fenced or broker.in_shutdown or node in drained)
        }
        self._places = FailureDomains(brokers)
        self._held: dict[NodeId, list[MovablePartition]] = {node: [] for node in brokers}
        self._unsorted = set(brokers)  # nodes whose partitions are not yet in the order of their weights
        self._totals = {node: [0] * len(GOALS) for node in brokers}
        self._crowded: list[MovablePartition] = []  # whose replicas share a host or rack although another one is free
        self._means = [0.0] * len(GOALS)
        self._scales = [0.0] * len(GOALS)  # from amounts to fractions of the average node

    # --- reading

    def read(self) -> Iterator[None]:
        """Compute the load of each node from all partitions, and find the replicas that must be separated."""
        nodes = frozenset(self._held)
        may_be_crowded = self._moves_replicas and not self._places.are_equal
        search = Search(self._image)
        while not search.is_done:
            for topic, state in search.next_partitions(self._image, READ_AT_ONCE_MAX):
                self.obstacle = self.obstacle or obstacle_in(topic, state, self._decommissioned)
                is_free = not state.is_moving and state.leader != NO_LEADER and nodes.issuperset(state.replicas)
                candidate = MovablePartition(topic, state, self._load_of(state.topic_id, state.partition), is_movable=is_free)
                for node in candidate.replicas:
                    if node in nodes:
                        self._held[node].append(candidate)
                self._add_load(candidate)
                if may_be_crowded and self._crowded_node(candidate) is not None:
                    self._crowded.append(candidate)
                self.effort += 1
            yield
        count = max(1, len(nodes))
        self._means = [sum(totals[goal] for totals in self._totals.values()) / count for goal in range(len(GOALS))]
        averages = [max(mean, least) for mean, least in zip(self._means, LEAST, strict=True)]
        self._scales = [1 / average if average else 0.0 for average in averages]

    def _add_load(self, candidate: MovablePartition) -> None:
        """Add a partition's load to the totals of those of its nodes that take part in the plan."""
        size = candidate.load.size_bytes
        rate = candidate.load.bytes_per_s
        for node in candidate.replicas:
            if (totals := self._totals.get(node)) is not None:
                totals[REPLICAS] += 1
                totals[DISK] += size
                totals[TRAFFIC] += rate
        if (totals_of_leader := self._totals.get(candidate.replicas[0])) is not None:
            totals_of_leader[LEADERS] += 1
            totals_of_leader[TRAFFIC] += rate * (len(candidate.replicas) - 1)

    def loads(self) -> tuple[NodeLoad, ...]:
        """Return the load of each node that takes part in the plan, after the steps so far."""
        return tuple(NodeLoad(node, *totals) for node, totals in self._totals.items())

    # --- choosing

    def steps(self, threshold: float, *, first_threshold: float | None = None) -> Iterator[PlannedMove | None]:
        """Yield moves, each of which builds on the previous ones, until none gains enough.

        `threshold` is a fraction of the average node's load. With `first_threshold`, the first move must reach that instead.
        Replicas that share a host or rack are separated first.
        """
        has_begun = first_threshold is None
        while self._crowded:
            step = self._separated(self._crowded.pop())
            has_begun |= step is not None
            yield step
        if first_threshold is not None and not has_begun:
            has_begun = yield from self._balancing_steps(first_threshold, only_one=True)
        while has_begun and not self.has_given_up:  # a pair that had no useful move can have one after other moves
            has_begun = yield from self._balancing_steps(threshold, only_one=False)

    def _balancing_steps(self, threshold: float, *, only_one: bool) -> Generator[PlannedMove | None, None, bool]:
        """Give the most unequal pair of nodes its best move, until each pair is even or has none. Return whether any had one."""
        fractions = {node: self._fractions(totals) for node, totals in self._totals.items()}
        imbalances: dict[Pair, float] = {}  # of the pairs that differ by more than the threshold
        useless: set[Pair] = set()
        for source in fractions:
            self._compare([(source, destination) for destination in fractions], fractions, threshold, imbalances)
            yield None
        has_moved = False
        effort_at_move = self.effort
        while imbalances and not (only_one and has_moved):
            if self.effort - effort_at_move > SEARCH_EFFORT_MAX:
                self.has_given_up = True
                break
            highest = max(imbalances.values())
            pair = min(pair for pair, imbalance in imbalances.items() if imbalance == highest)
            self.effort += len(imbalances) // SCANS_PER_EFFORT
            source, destination = pair
            best = self._best_move(source, destination, fractions, threshold)
            if best is None:
                useless.add(pair)
                del imbalances[pair]
                yield None
                continue
            step = self._take(best, source, destination, self._reason(best, source, destination, fractions))
            fractions |= {node: self._fractions(self._totals[node]) for node in pair}
            changed = {(node, other) for node in pair for other in fractions}
            changed |= {(other, node) for node, other in changed}
            self._compare(sorted(changed - useless), fractions, threshold, imbalances)
            has_moved = True
            effort_at_move = self.effort
            yield step
        return has_moved

    def _fractions(self, amounts: Sequence[int]) -> Fractions:
        """Convert an amount for each goal to fractions of the average node's load."""
        return [amount * scale for amount, scale in zip(amounts, self._scales, strict=True)]

    def _compare(
        self, pairs: Sequence[Pair], fractions: Mapping[NodeId, Fractions], threshold: float, imbalances: dict[Pair, float]
    ) -> None:
        """Update `imbalances` for these pairs. It has those whose source exceeds the destination by more than the threshold."""
        self.effort += len(pairs)
        for pair in pairs:
            imbalance = 0.0
            is_uneven = False
            for weight, high, low in zip(self._weights, fractions[pair[0]], fractions[pair[1]], strict=True):
                if weight and high > low:
                    imbalance += weight * (high - low) ** 2
                    is_uneven |= high - low > threshold
            if is_uneven:
                imbalances[pair] = imbalance
            else:
                imbalances.pop(pair, None)

    def _best_move(
        self, source: NodeId, destination: NodeId, fractions: Mapping[NodeId, Fractions], threshold: float
    ) -> MovablePartition | None:
        """Return the partition whose move gains most for the bytes that it copies, or None if none gains enough."""
        differences = [high - low for high, low in zip(fractions[source], fractions[destination], strict=True)]
        best = None
        best_worth = 0.0
        for candidate in self._candidates(source, destination):
            worth = self._worth(candidate, source, destination, differences, threshold)
            if worth > best_worth:
                best = candidate
                best_worth = worth
        return best

    def _candidates(self, source: NodeId, destination: NodeId) -> Sequence[MovablePartition]:
        """Return the source's partitions, or samples if it has many: of those that can change their leader, and of all."""
        held = self._held[source]
        if len(held) <= SAMPLE_MAX:
            return held
        if source in self._unsorted:
            self._unsorted.remove(source)
            held.sort(key=partial(self._weight_of, source), reverse=True)
            self.effort += len(held) // 2
        self.effort += len(held) // SCANS_PER_EFFORT
        shared = [candidate for candidate in held if destination in candidate.replicas and candidate.replicas[0] == source]
        return [*_sample(shared), *(_sample(held) if self._moves_replicas else ())]

    def _weight_of(self, node: NodeId, candidate: MovablePartition) -> float:
        """Return the weighted fraction of an average node's bytes and traffic that a partition's replica puts on the node."""
        _, _, size, traffic = candidate.load_on(node)
        return self._weights[DISK] * self._scales[DISK] * size + self._weights[TRAFFIC] * self._scales[TRAFFIC] * traffic

    def _worth(
        self, candidate: MovablePartition, source: NodeId, destination: NodeId, differences: Sequence[float], threshold: float
    ) -> float:
        """Return the gain in balance of a move divided by its cost, or 0 if the move is not allowed or gains too little."""
        self.effort += 1
        if not self._may_move(candidate, source, destination):
            return 0.0
        moved = self._moved(candidate, source, destination)
        gain = weight = 0.0
        for fraction, importance, difference in zip(moved, self._weights, differences, strict=True):
            weighted_fraction = importance * fraction
            gain += weighted_fraction * (difference - fraction)
            weight += weighted_fraction
        return gain / (moved[DISK] + STEP_COST) if weight and gain >= threshold * weight else 0.0

    def _moved(self, candidate: MovablePartition, source: NodeId, destination: NodeId) -> Fractions:
        """Return the fractions of load that a move would take from the source to the destination."""
        is_swap = destination in candidate.replicas
        return self._fractions(candidate.leadership_load() if is_swap else candidate.load_on(source))

    def _may_move(self, candidate: MovablePartition, source: NodeId, destination: NodeId) -> bool:
        """Return whether the partition's replica, or its leadership, may move from the source to the destination."""
        if not candidate.is_movable:
            return False
        if destination in candidate.replicas:
            return candidate.replicas[0] == source and destination in candidate.in_sync
        return self._moves_replicas and self._keeps_apart(candidate, source, destination)

    def _keeps_apart(self, candidate: MovablePartition, source: NodeId, destination: NodeId) -> bool:
        """Return whether the destination is as far from the other replicas, by host and rack, as any node could be."""
        return self._places.is_apart(destination, [node for node in candidate.replicas if node != source])

    # --- hosts and racks

    def _crowded_node(self, candidate: MovablePartition) -> NodeId | None:
        """Return a replica that shares its host or rack although another one is free, or None.

        The last such replica is chosen, so that leaders stay.
        """
        if not candidate.is_movable or self._places.are_all_apart(candidate.replicas):
            return None
        return next((node for node in reversed(candidate.replicas) if not self._keeps_apart(candidate, node, node)), None)

    def _separated(self, candidate: MovablePartition) -> PlannedMove | None:
        """Plan a move of a replica that shares its host or rack to the least loaded suitable node.

        Return None if there is none.
        """
        source = self._crowded_node(candidate)
        if source is None:
            return None
        self.effort += 2 * len(self._held)
        free = [node for node in self._held if node not in candidate.replicas]
        destination = min(
            (node for node in free if self._keeps_apart(candidate, source, node)),
            key=lambda node: (self._weighted_load(node), node),
        )
        step = self._take(candidate, source, destination, self._reason_to_separate(candidate, source))
        self._crowded.append(candidate)  # there may be more of them
        return step

    def _reason_to_separate(self, candidate: MovablePartition, source: NodeId) -> str:
        domain = self._places[source]
        if any(self._places[node].host == domain.host for node in candidate.replicas if node != source):
            return f"hosts: two replicas are on host {domain.host}"
        return f"racks: two replicas are in rack {domain.rack}"

    def _weighted_load(self, node: NodeId) -> float:
        """Return the node's load as one number: the weighted sum of its fractions."""
        return sum(weight * fraction for weight, fraction in zip(self._weights, self._fractions(self._totals[node]), strict=True))

    # --- taking a step

    def _reason(
        self, candidate: MovablePartition, source: NodeId, destination: NodeId, fractions: Mapping[NodeId, Fractions]
    ) -> str:
        """Return a sentence that explains a move by the goal that gains most from it."""
        moved = self._moved(candidate, source, destination)
        source_fractions = fractions[source]
        destination_fractions = fractions[destination]
        goal = max(
            range(len(GOALS)),
            key=lambda index: (
                self._weights[index] * moved[index] * (source_fractions[index] - destination_fractions[index] - moved[index])
            ),
        )
        source_ratio, destination_ratio = (self._totals[node][goal] / self._means[goal] for node in (source, destination))
        return (
            f"{GOALS[goal]}: node {source} has {source_ratio:.0%} of the average, node {destination} has {destination_ratio:.0%}"
        )

    def _take(self, candidate: MovablePartition, source: NodeId, destination: NodeId, reason: str) -> PlannedMove:
        """Apply a move to the planned replicas and loads, and return its description."""
        is_copied = destination not in candidate.replicas
        before = candidate.replicas
        for node in before:
            self._totals[node] = [
                total - amount for total, amount in zip(self._totals[node], candidate.load_on(node), strict=True)
            ]
        if is_copied:
            self.effort += len(self._held[source]) // SCANS_PER_EFFORT
            self._held[source].remove(candidate)
            if self._is_preview:
                self._held[destination].append(candidate)
        candidate.replicas = candidate.replicas_after_move(source, destination)
        candidate.in_sync = (*candidate.in_sync, destination)
        candidate.is_movable = self._is_preview or not is_copied
        self._add_load(candidate)
        return PlannedMove(
            topic=candidate.topic,
            partition=candidate.partition,
            replicas=before,
            target=candidate.replicas,
            copied_bytes=candidate.load.size_bytes if is_copied else 0,
            reason=reason,
        )


def _sample(heaviest_first: Sequence[MovablePartition]) -> Sequence[MovablePartition]:
    """Return at most SAMPLE_MAX of the partitions: the first half from the start, and the second from all the rest."""
    half = SAMPLE_MAX // 2
    stride = max(1, -(-(len(heaviest_first) - half) // half))
    return [*heaviest_first[:half], *heaviest_first[half::stride]]


def obstacle_in(topic: str, state: PartitionState, decommissioned: frozenset[NodeId]) -> str:
    """Return why this partition keeps all replicas from being balanced now, or an empty string."""
    if state.leader == NO_LEADER:
        return f"{topic}-{state.partition} has no leader"
    if len(state.isr) < len(state.replicas) and not set(state.original) <= set(state.isr):
        return f"{topic}-{state.partition} is under-replicated"
    if not decommissioned.isdisjoint(state.replicas):
        return f"{topic}-{state.partition} is leaving a decommissioned node"
    return ""
