"""Network faults that silently drop packets. Clients can still reach every node, except an isolated one."""

import random
from collections.abc import Iterable
from dataclasses import dataclass
from typing import ClassVar, Self

from tests.chaos.faults.fault import Fault, FaultImpact
from tests.chaos.stage import FaultContext, Victim
from tests.chaos.targets import Ability, Links, TargetError


@dataclass
class LinkFault(Fault):
    """The base class of faults that drop packets on some links between nodes, and restore all links at the end."""

    needs: ClassVar[frozenset[Ability]] = frozenset({Ability.LINKS})
    victim: Victim

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.choice([rng.uniform(0.5, 3.0), rng.uniform(3.0, 14.0)]), victim=Victim.draw(rng))

    def end(self, stage: FaultContext) -> None:
        links_of(stage).heal()

    def _peer(self, stage: FaultContext, node: int) -> int:
        others = stage.others(node)
        return others[self.victim.number % len(others)]


@dataclass
class CutOneWay(LinkFault):
    """A fault that drops the packets from one node to another, in that direction only."""

    name: ClassVar[str] = "cut-one-way"

    def begin(self, stage: FaultContext) -> FaultImpact:
        node = stage.node_of(self.victim)
        peer = self._peer(stage, node)
        cut(stage, [(node, peer)])
        return FaultImpact((node, peer), f"no packet from the {self.victim} to {peer}")


@dataclass
class CutBothWays(LinkFault):
    """A fault that drops all packets between two nodes, while the third node still reaches both."""

    name: ClassVar[str] = "cut-both-ways"

    def begin(self, stage: FaultContext) -> FaultImpact:
        node = stage.node_of(self.victim)
        peer = self._peer(stage, node)
        cut(stage, [(node, peer), (peer, node)])
        return FaultImpact((node, peer), f"the {self.victim} and {peer} are apart")


@dataclass
class Bridge(LinkFault):
    """A fault that disconnects the active controller from one node, while the third node still reaches both."""

    name: ClassVar[str] = "bridge"

    def begin(self, stage: FaultContext) -> FaultImpact:
        controller = stage.target.active_controller()
        far = self._peer(stage, controller)
        middle = next(node for node in stage.others(controller) if node != far)
        cut(stage, [(controller, far), (far, controller)])
        return FaultImpact(
            (controller, far), f"controller {controller} sees {middle}, {middle} sees {far}, {controller} does not"
        )


@dataclass
class DropOutgoing(LinkFault):
    """A fault that drops all packets that one node sends to the other nodes."""

    name: ClassVar[str] = "mute"

    def begin(self, stage: FaultContext) -> FaultImpact:
        node = stage.node_of(self.victim)
        cut(stage, [(node, other) for other in stage.others(node)])
        return FaultImpact((node,), str(self.victim))


@dataclass
class DropIncoming(LinkFault):
    """A fault that drops all packets that the other nodes send to one node."""

    name: ClassVar[str] = "deaf"

    def begin(self, stage: FaultContext) -> FaultImpact:
        node = stage.node_of(self.victim)
        cut(stage, [(other, node) for other in stage.others(node)])
        return FaultImpact((node,), str(self.victim))


@dataclass
class LeaderAlone(LinkFault):
    """A fault that disconnects the busiest leader from the other nodes, but not from clients; it must not commit alone."""

    name: ClassVar[str] = "leader-alone"

    def begin(self, stage: FaultContext) -> FaultImpact:
        node = stage.leader()
        cut(stage, [link for other in stage.others(node) for link in ((node, other), (other, node))])
        return FaultImpact((node,), "clients still reach it")


@dataclass
class Isolate(Fault):
    """A fault that disconnects a node from all other nodes and from clients."""

    name: ClassVar[str] = "isolate"
    needs: ClassVar[frozenset[Ability]] = frozenset({Ability.ISOLATE})
    victim: Victim

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.choice([rng.uniform(0.5, 3.0), rng.uniform(3.0, 14.0)]), victim=Victim.draw(rng))

    def begin(self, stage: FaultContext) -> FaultImpact:
        self._node = stage.node_of(self.victim)
        stage.target.isolate(self._node)
        return FaultImpact((self._node,), str(self.victim))

    def end(self, stage: FaultContext) -> None:
        stage.target.rejoin(self._node)


def links_of(stage: FaultContext) -> Links:
    if stage.target.links is None:
        raise TargetError(f"the target {stage.target.name} has no links to cut")
    return stage.target.links


def cut(stage: FaultContext, links: Iterable[tuple[int, int]]) -> None:
    for sender, receiver in links:
        links_of(stage).cut(sender, receiver)
