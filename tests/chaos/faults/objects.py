"""The object store of a tiered cluster fails."""

import random
from dataclasses import dataclass
from typing import ClassVar, Self

from tests.chaos.faults.fault import Fault, Struck
from tests.chaos.stage import FaultContext
from tests.chaos.targets import Ability


@dataclass
class KillObjectStore(Fault):
    """SIGKILL of the S3 server. Sometimes the busiest leader is killed, too, so that its successor finds no store."""

    name: ClassVar[str] = "kill-object-store"
    needs: ClassVar[frozenset[Ability]] = frozenset({Ability.OBJECTS})
    with_leader: bool

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=rng.uniform(0.0, 5.0), with_leader=rng.random() < 0.5)

    def begin(self, stage: FaultContext) -> Struck:
        self._nodes = (stage.leader(),) if self.with_leader else ()
        stage.target.objects.kill()
        stage.target.kill(*self._nodes)
        return Struck((0, *self._nodes), "0 is the object store")

    def end(self, stage: FaultContext) -> None:
        for node in self._nodes:
            stage.target.start_node(node, wait=False)
        stage.target.objects.start()
