"""Faults that make a node slow without stopping it. The cluster must stop waiting for such a node."""

import random
from abc import abstractmethod
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from typing import ClassVar, Self

from tests.chaos.faults.fault import Fault, FaultImpact
from tests.chaos.slow.delays import STUTTER_STOPS_S, stuttering
from tests.chaos.stage import FaultContext, Victim
from tests.chaos.targets import Ability


@dataclass
class SlowNodeFault(Fault):
    """The base class of faults that slow a node down, adding `delay_s` to each write that waits for the node."""

    delays_s: ClassVar[tuple[float, float]]
    victim: Victim
    delay_s: float

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        hold_s = rng.uniform(0.5, 4.0) if rng.random() < 0.25 else rng.uniform(11.0, 15.0)
        return cls(hold_s=hold_s, victim=Victim.draw(rng), delay_s=rng.uniform(*cls.delays_s))

    def begin(self, stage: FaultContext) -> FaultImpact:
        node = stage.node_of(self.victim)
        self._cure = ExitStack()
        self._slow_down(stage, node)
        return FaultImpact((node,), f"{self.victim}, {self.delay_s:.1f} s")

    def end(self, stage: FaultContext) -> None:
        self._cure.close()

    @abstractmethod
    def _slow_down(self, stage: FaultContext, node: int) -> None: ...


@dataclass
class Stutter(SlowNodeFault):
    """A fault that repeatedly suspends a node, and resumes it just long enough to send its heartbeats."""

    name: ClassVar[str] = "stutter"
    delays_s: ClassVar[tuple[float, float]] = (STUTTER_STOPS_S, STUTTER_STOPS_S)

    def _slow_down(self, stage: FaultContext, node: int) -> None:
        self._cure.enter_context(stuttering(partial(stage.target.pause, node), partial(stage.target.resume, node)))


@dataclass
class SlowDisk(SlowNodeFault):
    """A fault that adds `delay_s` to each fsync of a node."""

    name: ClassVar[str] = "slow-disk"
    needs: ClassVar[frozenset[Ability]] = frozenset({Ability.DELAYS})
    delays_s: ClassVar[tuple[float, float]] = (0.3, 1.0)

    def _slow_down(self, stage: FaultContext, node: int) -> None:
        stage.target.delay(node, sync_s=self.delay_s)
        self._cure.callback(stage.target.delay, node)


@dataclass
class SlowLink(SlowNodeFault):
    """A fault that adds `delay_s` to each round trip between one node and the other nodes."""

    name: ClassVar[str] = "slow-link"
    needs: ClassVar[frozenset[Ability]] = frozenset({Ability.DELAYS})
    delays_s: ClassVar[tuple[float, float]] = (0.3, 0.8)

    def _slow_down(self, stage: FaultContext, node: int) -> None:
        stage.target.delay(node, link_s=self.delay_s / 2)
        self._cure.callback(stage.target.delay, node)
