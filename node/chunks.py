"""Work on thousands of things in parts, so that heartbeats, Raft's messages and clients are served in between."""

from collections.abc import AsyncIterator, Iterable
from itertools import islice

from quorumlog.host.sleep import sleep

PAUSE_S = 0.001  # between two parts: for the node's other threads, and for the faults of the simulator


class InParts[T](AsyncIterator[list[T]]):
    """An async iterator over lists of at most `size` items, with a pause between them. Anything may change during a pause.

    It is a class because an abandoned generator would be closed by the garbage collector, at an unpredictable time.
    """

    def __init__(self, items: Iterable[T], size: int) -> None:
        self._items = iter(items)
        self._size = size
        self._is_pause_due = False

    async def __anext__(self) -> list[T]:
        part = list(islice(self._items, self._size))
        if not part:
            raise StopAsyncIteration
        if self._is_pause_due:
            await sleep(PAUSE_S)
        self._is_pause_due = True
        return part
