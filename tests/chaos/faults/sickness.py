"""Nodes that work, but slowly. The cluster must stop waiting for them."""

import random
from abc import abstractmethod
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from typing import ClassVar, Self

from tests.chaos.faults.fault import Fault, Struck
from tests.chaos.slow.delays import STUTTER_STOPS_S, stuttering
from tests.chaos.stage import FaultContext, Victim
from tests.chaos.targets import Ability


@dataclass
class Sickness(Fault):
    """`delay_s` is what the node adds to a write that waits for it."""

    delays_s: ClassVar[tuple[float, float]]
    victim: Victim
    delay_s: float

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        hold_s = rng.uniform(0.5, 4.0) if rng.random() < 0.25 else rng.uniform(11.0, 15.0)
        return cls(hold_s=hold_s, victim=Victim.draw(rng), delay_s=rng.uniform(*cls.delays_s))

    def begin(self, stage: FaultContext) -> Struck:
        node = stage.node_of(self.victim)
        self._cure = ExitStack()
        self._infect(stage, node)
        return Struck((node,), f"{self.victim}, {self.delay_s:.1f} s")

    def end(self, stage: FaultContext) -> None:
        self._cure.close()

    @abstractmethod
    def _infect(self, stage: FaultContext, node: int) -> None: ...


@dataclass
class Stutter(Sickness):
    """SIGSTOP and SIGCONT in turn. The node runs long enough for its heartbeats."""

    name: ClassVar[str] = "stutter"
    delays_s: ClassVar[tuple[float, float]] = (STUTTER_STOPS_S, STUTTER_STOPS_S)

    def _infect(self, stage: FaultContext, node: int) -> None:
        self._cure.enter_context(stuttering(partial(stage.target.pause, node), partial(stage.target.resume, node)))


@dataclass
class SlowDisk(Sickness):
    """Each sync takes `delay_s` longer."""

    name: ClassVar[str] = "slow-disk"
    needs: ClassVar[frozenset[Ability]] = frozenset({Ability.DELAYS})
    delays_s: ClassVar[tuple[float, float]] = (0.3, 1.0)

    def _infect(self, stage: FaultContext, node: int) -> None:
        stage.target.delay(node, sync_s=self.delay_s)
        self._cure.callback(stage.target.delay, node)


@dataclass
class SlowLink(Sickness):
    """A round trip to the other nodes takes `delay_s` longer."""

    name: ClassVar[str] = "slow-link"
    needs: ClassVar[frozenset[Ability]] = frozenset({Ability.DELAYS})
    delays_s: ClassVar[tuple[float, float]] = (0.3, 0.8)

    def _infect(self, stage: FaultContext, node: int) -> None:
        stage.target.delay(node, link_s=self.delay_s / 2)
        self._cure.callback(stage.target.delay, node)
