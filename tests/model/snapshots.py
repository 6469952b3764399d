"""Immutable states of a process, with their transitions.

Many states of the world share the state of one process, so the result of each of its actions is computed only once.
"""

from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any, NamedTuple, Protocol

from .freezing import Freezer, Frozen
from .messages import Message


@dataclass(frozen=True, slots=True, eq=False)
class Action:
    """A call of a process's method, which changes the process and may send messages."""

    text: str  # for a trace, after the name of the process
    method: Callable[..., None]
    arguments: tuple[Hashable, ...] = ()
    cost: str | None = None  # the field of `Budget` that it uses up


@cache
def action(text: str, method: Callable[..., None], *arguments: Hashable, cost: str | None = None) -> Action:
    """Return the one `Action` with these values."""
    return Action(text, method, arguments, cost)


class Process(Protocol):
    """A shell with its cores."""

    outbox: list[tuple[int, Message]]  # with the address of the receiver

    def actions(self) -> Iterator[Action]:
        """Yield what the process may do next of its own accord."""

    def after_action(self) -> None:
        """Do what follows at once from a change."""

    def facts(self) -> Any:
        """Return what the properties and the environment may know of the process."""


class Transition(NamedTuple):
    snapshot: Snapshot
    sent: tuple[Any, ...]


class Snapshot:
    """One state of a process. Equal states are the same object."""

    __slots__ = ("actions", "facts", "frozen", "transitions")

    def __init__(self, process: Process, frozen: Frozen) -> None:
        self.frozen = frozen
        self.actions = tuple(process.actions())
        self.facts = process.facts()
        self.transitions: dict[Action, Transition] = {}


class Snapshots:
    """All states of processes that one search has met. `wrap` turns a sender, a receiver and a message into what is sent."""

    def __init__(self, wrap: Callable[[int, int, Message], Any]) -> None:
        self._wrap = wrap
        self._freezer = Freezer()
        self._known: dict[Frozen, Snapshot] = {}

    def of(self, process: Process) -> Snapshot:
        frozen = self._freezer.freeze(process, {})
        snapshot = self._known.get(frozen)
        if snapshot is None:
            snapshot = self._known[frozen] = Snapshot(process, frozen)
        return snapshot

    def run(self, address: int, snapshot: Snapshot, chosen: Action) -> Transition:
        """Perform an action on a copy of the process, and remember the result in `snapshot.transitions`."""
        process = snapshot.frozen.thaw([])
        chosen.method(process, *chosen.arguments)
        process.after_action()
        sent = tuple(self._wrap(address, receiver, message) for receiver, message in process.outbox)
        process.outbox.clear()
        transition = snapshot.transitions[chosen] = Transition(self.of(process), sent)
        return transition
