"""Tests that the balance planner converges and keeps replicas on separate hosts and racks."""

import random
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from uuid import UUID

import pytest

from quorumlog.metadata.configs.balance import GOALS
from quorumlog.metadata.image import Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.metadata.records import BrokerRecord
from quorumlog.metadata.replicas.balance import DISK, NOTHING, PartitionLoad, Planner
from quorumlog.metadata.replicas.placement import Placer
from quorumlog.metadata.replicas.requests import NodeLoad, PlannedMove
from tests.sorting import slow_except

from .given import TOPIC_ID, broker_record, image_of, state

BEGIN, END = 0.2, 0.05
EVEN = (1.0, 1.0, 1.0, 1.0)
STEPS_MAX = 2_000

Loads = Mapping[tuple[UUID, int], PartitionLoad]


def planner_of(image: Image, loads: Loads, weights: Sequence[float], *, moves_replicas: bool = True) -> Planner:
    """Return a planner that has read all partitions."""
    planner = Planner(image, lambda *key: loads.get(key, NOTHING), weights, moves_replicas=moves_replicas)
    list(planner.read())
    return planner


@dataclass(frozen=True)
class ClusterWithLoads:
    image: Image
    loads: Loads

    def planned(self, weights: tuple[float, ...], threshold: float) -> tuple[ClusterWithLoads, list[PlannedMove], Planner]:
        planner = planner_of(self.image, self.loads, weights)
        moves: list[PlannedMove] = []
        for move in filter(None, planner.steps(threshold)):
            moves.append(move)
            assert len(moves) < STEPS_MAX
        return ClusterWithLoads(moved(self.image, moves), self.loads), moves, planner


def moved(image: Image, moves: list[PlannedMove]) -> Image:
    """Return the image that results when all the planned moves are complete."""
    partitions = dict(image.topics["events"].partitions)
    for move in moves:
        assert partitions[move.partition].replicas == move.replicas
        partitions[move.partition] = state(move.target, partition=move.partition)
    return replace(
        image, topics=image.topics.set("events", replace(image.topics["events"], partitions=PersistentMap(partitions)))
    )


def random_cluster(rng: random.Random) -> ClusterWithLoads:
    """Generate a cluster with random racks, hosts, replica placement and partition loads."""
    nodes = rng.randint(2, 9)
    racks = rng.choice((None, "ab", "abc", "abcd"))
    hosts = rng.choice((0, 1, 2, 4))  # in each rack
    brokers: list[int | BrokerRecord] = [random_broker(rng, node, racks, hosts) for node in range(1, nodes + 1)]
    first = image_of(brokers[: rng.randint(2, nodes)])
    count, factor = rng.randint(1, 60), rng.randint(1, min(3, len(first.brokers)))
    placed = Placer(first).place((), count, factor)
    if rng.random() < 0.3:
        placed = [tuple(rng.sample(range(1, nodes + 1), factor)) for _ in placed]
    image = image_of(brokers, [state(replicas, partition=number) for number, replicas in enumerate(placed)])
    loads = {
        (TOPIC_ID, number): PartitionLoad(int(10 ** rng.uniform(0, 9)), int(10 ** rng.uniform(0, 6))) for number in range(count)
    }
    return ClusterWithLoads(image, loads if rng.random() < 0.9 else {})


def random_broker(rng: random.Random, node: int, racks: str | None, hosts: int) -> BrokerRecord:
    rack = None if racks is None else rng.choice(racks)
    return broker_record(node, node, rack=rack, host=f"{rack}{rng.randint(1, hosts)}" if hosts else None)


def rack_count(image: Image, replicas: Iterable[int]) -> int:
    return len({image.brokers[node].rack for node in replicas})


def host_count(image: Image, replicas: Iterable[int]) -> int:
    return len({image.brokers[node].host or node for node in replicas})


def unevenness(loads: tuple[NodeLoad, ...], weights: tuple[float, ...]) -> float:
    """Return the weighted sum of the squared node loads, each relative to the mean. Lower means more even."""
    total = 0.0
    for weight, name in zip(weights, ("replicas", "leaders", "disk_bytes", "traffic_bytes_per_s"), strict=True):
        held = [getattr(load, name) for load in loads]
        mean = sum(held) / len(held)
        total += weight * sum((one / mean) ** 2 for one in held) if mean else 0.0
    return total


@pytest.mark.sampled(every=11)
@pytest.mark.parametrize("seed", slow_except(range(40), range(150)))
def test_plans_converge_and_do_not_undo_themselves(seed: int) -> None:
    """A plan terminates and evens out the load, and replanning finds no moves even after small load changes."""
    rng = random.Random(seed)
    cluster, weights = random_cluster(rng), tuple(rng.choice((0.0, 1.0, 4.0)) for _ in GOALS)
    after, moves, planner = cluster.planned(weights, END)
    racks, hosts = rack_count(cluster.image, cluster.image.brokers), host_count(cluster.image, cluster.image.brokers)
    for number, held in after.image.topics["events"].partitions.items():
        before = cluster.image.topics["events"].partitions[number]
        assert len(set(held.replicas)) == len(before.replicas), "as many replicas as before"
        assert rack_count(after.image, held.replicas) == min(racks, len(held.replicas)), "no two in a rack while another is free"
        assert host_count(after.image, held.replicas) == min(hosts, len(held.replicas)), "nor on a host"
    fresh = planner_of(cluster.image, cluster.loads, weights)
    if moves and not any(move.reason.startswith(("racks", "hosts")) for move in moves):
        assert unevenness(planner.loads(), weights) < unevenness(fresh.loads(), weights)
    assert planner.loads() == planner_of(after.image, after.loads, weights).loads(), "the plan knows its result"
    assert after.planned(weights, END)[1] == []
    changed = {
        key: PartitionLoad(round(load.size_bytes * rng.uniform(0.98, 1.02)), round(load.bytes_per_s * rng.uniform(0.98, 1.02)))
        for key, load in after.loads.items()
    }
    assert replace(after, loads=changed).planned(weights, BEGIN)[1] == []


def test_a_new_node_fills_up() -> None:
    """The planner gives a new node its share with little copying, and moves no replica between the old nodes."""
    sizes = [100, 50, 25, 25, 100, 50, 25, 25, 100, 50, 25, 25]
    placed = [(1 + number % 3, 1 + (number + 1) % 3) for number in range(12)]
    image = image_of([1, 2, 3, 4], [state(replicas, partition=number) for number, replicas in enumerate(placed)])
    loads = {(TOPIC_ID, number): PartitionLoad(size << 20, 0) for number, size in enumerate(sizes)}
    _, moves, planner = ClusterWithLoads(image, loads).planned(EVEN, END)
    held = {load.node_id: load for load in planner.loads()}
    average = 2 * sum(sizes) / 4
    assert 0.7 * average <= held[4].disk_bytes / 2**20 <= 1.1 * average
    assert held[4].leaders == 3
    assert sum(move.copied_bytes for move in moves) <= 1.1 * average * 2**20
    assert all(4 in move.target for move in moves if move.copied_bytes)


def test_leadership_moves_without_a_copy() -> None:
    """If one node leads every partition, the planner spreads leadership over in-sync replicas without copying data."""
    held = [state((1, 2, 3), (1, 2) if number == 5 else None, partition=number) for number in range(6)]
    planner = planner_of(image_of([1, 2, 3], held), {}, EVEN, moves_replicas=False)
    moves = list(filter(None, planner.steps(END)))
    assert Counter(load.leaders for load in planner.loads()) == {2: 3}
    assert {move.copied_bytes for move in moves} == {0}
    assert all(move.target[0] != 3 for move in moves if move.partition == 5)


def test_nodes_out_of_service_and_moving_partitions_are_left_alone() -> None:
    """The planner skips drained and fenced nodes, and counts a moving partition at its target replicas."""
    moving = replace(state((4, 1, 2), (1, 2), leader=1, partition=9), adding=(4,), removing=(2,))
    held = [*(state((1, 2), partition=number) for number in range(8)), moving]
    brokers: list[int | BrokerRecord] = [1, 2, broker_record(3, 3, fenced=True), 4, 5]
    image = image_of(brokers, held, broker_configs={"quorumlog.drained.nodes": "5"})
    planner = planner_of(image, {}, EVEN)
    assert [(load.node_id, load.replicas) for load in planner.loads()] == [(1, 9), (2, 8), (4, 1)]
    moves = list(filter(None, planner.steps(END)))
    assert moves and all({3, 5}.isdisjoint(move.target) and move.partition != 9 for move in moves)


def test_the_reason_names_the_goal() -> None:
    """A move that evens out disk usage gives the disk goal and the two nodes' shares as its reason."""
    held = [state((1 + number // 2,), partition=number) for number in range(4)]
    loads = {(TOPIC_ID, number): PartitionLoad((100 if number < 2 else 1) << 20, 0) for number in range(4)}
    move = next(filter(None, planner_of(image_of([1, 2], held), loads, (0, 0, 1, 0)).steps(END)))
    assert move is not None and (move.replicas, move.target, move.copied_bytes) == ((1,), (2,), 100 << 20)
    assert move.reason == "disk: node 1 has 198% of the average, node 2 has 2%"
    assert GOALS[DISK] == "disk" and NOTHING.size_bytes == 0
