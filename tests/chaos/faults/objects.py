"""Faults of the object store of a tiered cluster."""

import random
from dataclasses import dataclass
from typing import ClassVar, Self

from tests.chaos.faults.fault import Fault, FaultImpact
from tests.chaos.stage import FaultContext
from tests.chaos.targets import Ability


@dataclass
class KillObjectStore(Fault):
    """A fault that kills the S3 server, and optionally the busiest leader, so that the next leader finds no store."""

    name: ClassVar[str] = "kill-object-store"
    needs: ClassVar[frozenset[Ability]] = frozenset({Ability.OBJECTS})
    with_leader: bool

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.uniform(0.0, 5.0), with_leader=rng.random() < 0.5)

    def begin(self, stage: FaultContext) -> FaultImpact:
        self._nodes = (stage.leader(),) if self.with_leader else ()
        stage.target.objects.kill()
        stage.target.kill(*self._nodes)
        return FaultImpact((0, *self._nodes), "0 is the object store")

    def end(self, stage: FaultContext) -> None:
        for node in self._nodes:
            stage.target.start_node(node, wait=False)
        stage.target.objects.start()
