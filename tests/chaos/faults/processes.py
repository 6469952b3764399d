"""Faults that kill, pause or restart node processes."""

import random
import time
from dataclasses import dataclass
from typing import ClassVar, Self

from tests.chaos.faults.fault import Fault, FaultImpact
from tests.chaos.stage import FaultContext, Victim


@dataclass
class Kill(Fault):
    """A fault that kills one node with SIGKILL, and restarts it later."""

    name: ClassVar[str] = "kill"
    victim: Victim

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.choice([0.0, rng.uniform(0.0, 4.0)]), victim=Victim.draw(rng))

    def begin(self, stage: FaultContext) -> FaultImpact:
        self._node = stage.node_of(self.victim)
        stage.target.kill(self._node)
        return FaultImpact((self._node,), str(self.victim))

    def end(self, stage: FaultContext) -> None:
        stage.target.start_node(self._node, wait=False)


@dataclass
class KillLeaderAndController(Fault):
    """A fault that kills the busiest leader and the active controller at once, which usually leaves no majority."""

    name: ClassVar[str] = "kill-both"

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.uniform(0.0, 2.0))

    def begin(self, stage: FaultContext) -> FaultImpact:
        self._nodes = tuple(sorted({stage.leader(), stage.target.active_controller()}))
        stage.target.kill(*self._nodes)
        return FaultImpact(self._nodes, "leader and controller")

    def end(self, stage: FaultContext) -> None:
        for node in self._nodes:
            stage.target.start_node(node, wait=False)


@dataclass
class KillAll(Fault):
    """A fault that kills all nodes at once with SIGKILL."""

    name: ClassVar[str] = "kill-all"

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.uniform(0.0, 1.0))

    def begin(self, stage: FaultContext) -> FaultImpact:
        stage.target.kill(*stage.target.nodes)
        return FaultImpact(stage.target.nodes)

    def end(self, stage: FaultContext) -> None:
        for node in stage.living:
            stage.target.start_node(node, wait=False)


@dataclass
class KillTwice(Fault):
    """A fault that kills a node, restarts it, and kills it again as soon as it is ready."""

    name: ClassVar[str] = "kill-twice"
    victim: Victim

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.uniform(0.0, 1.0), victim=Victim.draw(rng))

    def begin(self, stage: FaultContext) -> FaultImpact:
        self._node = stage.node_of(self.victim)
        stage.target.kill(self._node)
        stage.target.start_node(self._node)
        stage.target.kill(self._node)
        return FaultImpact((self._node,), str(self.victim))

    def end(self, stage: FaultContext) -> None:
        stage.target.start_node(self._node, wait=False)


@dataclass
class KillInStart(Fault):
    """A fault that kills a node, and kills it again during startup: in log recovery, metadata replay or registration."""

    name: ClassVar[str] = "kill-in-start"
    victim: Victim
    into_start_s: float

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.uniform(0.0, 1.0), victim=Victim.draw(rng), into_start_s=rng.uniform(0.1, 1.5))

    def begin(self, stage: FaultContext) -> FaultImpact:
        self._node = stage.node_of(self.victim)
        stage.target.kill(self._node)
        stage.target.start_node(self._node, wait=False)
        time.sleep(self.into_start_s)
        stage.target.kill(self._node)
        return FaultImpact((self._node,), str(self.victim))

    def end(self, stage: FaultContext) -> None:
        stage.target.start_node(self._node, wait=False)


@dataclass
class Pause(Fault):
    """A fault that suspends a node with SIGSTOP for about the session timeout, so that it resumes with stale state."""

    name: ClassVar[str] = "pause"
    victim: Victim

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.choice([rng.uniform(0.2, 2.5), rng.uniform(2.5, 12.0)]), victim=Victim.draw(rng))

    def begin(self, stage: FaultContext) -> FaultImpact:
        self._node = stage.node_of(self.victim)
        stage.target.pause(self._node)
        return FaultImpact((self._node,), str(self.victim))

    def end(self, stage: FaultContext) -> None:
        stage.target.resume(self._node)


@dataclass
class Restart(Fault):
    """A fault that stops a node cleanly, so that it hands over its leaderships, and then restarts it."""

    name: ClassVar[str] = "restart"
    victim: Victim

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.choice([0.0, rng.uniform(0.0, 3.0)]), victim=Victim.draw(rng))

    def begin(self, stage: FaultContext) -> FaultImpact:
        self._node = stage.node_of(self.victim)
        stage.target.stop_node(self._node)
        return FaultImpact((self._node,), str(self.victim))

    def end(self, stage: FaultContext) -> None:
        stage.target.start_node(self._node, wait=False)
