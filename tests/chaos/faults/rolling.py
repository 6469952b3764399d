"""Faults that imitate rolling restarts, rolling upgrades and leadership rebalancing."""

import random
from dataclasses import dataclass
from typing import ClassVar, Self

from tests.chaos.faults.fault import Fault, FaultImpact
from tests.chaos.stage import FaultContext

IN_SYNC_TIMEOUT_S = 30.0
MOVE_TIMEOUT_S = 30.0


@dataclass
class RollingRestart(Fault):
    """A fault that cleanly restarts each node in turn, as soon as the previous node is ready."""

    name: ClassVar[str] = "rolling-restart"
    first: int

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=0.0, first=rng.randrange(1 << 16))

    def begin(self, stage: FaultContext) -> FaultImpact:
        for node in in_turn(stage.living, self.first):
            stage.target.stop_node(node)
            stage.target.start_node(node)
        return FaultImpact(stage.living)

    def end(self, stage: FaultContext) -> None:
        """Do nothing, because `begin` has already restarted every node."""


@dataclass
class RollingUpgrade(Fault):
    """A fault that restarts each node in turn, as an upgrade does, after waiting until all replicas are in sync.

    The version does not change.
    """

    name: ClassVar[str] = "rolling-upgrade"
    first: int

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=0.0, first=rng.randrange(1 << 16))

    def begin(self, stage: FaultContext) -> FaultImpact:
        for node in in_turn(stage.living, self.first):
            stage.wait_in_sync(IN_SYNC_TIMEOUT_S)
            stage.target.stop_node(node)
            stage.target.start_node(node)
        return FaultImpact(stage.living)

    def end(self, stage: FaultContext) -> None:
        """Do nothing, because `begin` has already restarted every node."""


@dataclass
class MoveLeadership(Fault):
    """A fault that cleanly restarts the busiest leader, and waits until it leads its preferred partitions again.

    The periodic rebalance (`leader_rebalance_interval_s`) moves the leaderships back.
    """

    name: ClassVar[str] = "move"

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.uniform(0.0, 2.0))

    def begin(self, stage: FaultContext) -> FaultImpact:
        self._node = stage.leader()
        led = sum(place.leader == self._node for place in stage.places())
        stage.target.stop_node(self._node)
        stage.target.start_node(self._node)
        return FaultImpact((self._node,), f"{led} partitions")

    def end(self, stage: FaultContext) -> None:
        stage.wait_for(f"leadership back at node {self._node}", lambda: self._leads_preferred_partitions(stage), MOVE_TIMEOUT_S)

    def _leads_preferred_partitions(self, stage: FaultContext) -> bool:
        return all(place.leader == self._node for place in stage.places() if place.replicas[0] == self._node)


def in_turn(nodes: tuple[int, ...], first: int) -> tuple[int, ...]:
    """Return the nodes rotated to start at index `first`, modulo their number."""
    start = first % len(nodes)
    return nodes[start:] + nodes[:start]
