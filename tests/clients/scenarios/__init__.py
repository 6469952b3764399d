"""The scenarios that the matrix runs with every client.

A scenario is a function of a ClientScenario. Any exception other than NotSupported fails it.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from tests.clients.stage import ClientScenario


@dataclass(frozen=True, slots=True)
class Scenario:
    section: str
    title: str
    run: Callable[[ClientScenario], None]


@dataclass(frozen=True, slots=True)
class FaultScenario:
    """A scenario during which a node is killed, written as a generator that yields twice.

    It yields when it is ready to begin, and again in the middle of its work. The node is killed when all clients have reached
    that point.
    """

    title: str
    run: Callable[[ClientScenario, int], Iterator[None]]
