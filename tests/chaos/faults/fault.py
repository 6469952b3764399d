"""The base class of all chaos faults, and the description of an injected fault."""

import random
from abc import ABC, abstractmethod
from dataclasses import dataclass, fields
from typing import ClassVar, Self

from tests.chaos.stage import FaultContext
from tests.chaos.targets import Ability


@dataclass(frozen=True, slots=True)
class FaultImpact:
    """The nodes that a fault affects, with a `detail` for the log. Their partitions may be unavailable during the fault."""

    victims: tuple[int, ...]
    detail: str = ""

    def __str__(self) -> str:
        return f"node {' and '.join(map(str, self.victims))}{', ' if self.detail else ''}{self.detail}"


@dataclass
class Fault(ABC):
    """The base class of chaos faults, whose random parameters are chosen before the round begins.

    Each instance is used once: `begin`, a wait of `hold_s` seconds, then `end`. Both methods may raise TargetError, or
    ClusterMisbehaved if the cluster does not behave as required. After `end`, every node that is not lost runs again, but may not
    be ready yet.
    """

    name: ClassVar[str]
    needs: ClassVar[frozenset[Ability]] = frozenset()

    hold_s: float

    @classmethod
    @abstractmethod
    def draw(cls, rng: random.Random) -> Self:
        """Return an instance of the fault with random parameters."""

    @abstractmethod
    def begin(self, stage: FaultContext) -> FaultImpact: ...

    @abstractmethod
    def end(self, stage: FaultContext) -> None: ...

    def __str__(self) -> str:
        shown = [f"{field.name.replace('_', ' ')} {_shown(getattr(self, field.name))}" for field in fields(self)]
        return f"{self.name}: {', '.join(shown)}"


def _shown(value: object) -> str:
    return f"{value:.1f}" if isinstance(value, float) else str(value)
