"""Starts a list of parts in its order, and stops them in the reverse order. `Node._parts` is that list for a node."""

from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Any

from .tasks import Tasks


@dataclass(frozen=True, slots=True)
class Part:
    """What starts and stops one part of a node. A part names only the steps that it has."""

    name: str  # also of its task
    _: KW_ONLY
    start: Callable[[], None] | None = None
    run: Callable[[], Coroutine[Any, Any, None]] | None = None  # becomes a task, which runs until the node's `Tasks` are closed
    stop: Callable[[], Awaitable[None] | None] | None = None


def start_parts(parts: Sequence[Part], tasks: Tasks) -> None:
    """Start the parts, from the first to the last. Nothing is awaited, so no task runs before all have started."""
    for part in parts:
        if part.start is not None:
            part.start()
        if part.run is not None:
            tasks.spawn(part.run(), part.name)


async def stop_parts(parts: Sequence[Part]) -> None:
    """Stop the parts, from the last to the first. Each has stopped before the next one begins to stop."""
    for part in reversed(parts):
        stopping = None if part.stop is None else part.stop()
        if stopping is not None:
            await stopping
