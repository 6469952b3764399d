"""The links between nodes, and between a node and its clients. Each direction can be slow or disconnected.

A disconnected link is silent, like a pulled cable: what was sent waits, and arrives in order when the link works again.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from contextvars import Context
from typing import Final, Literal

CLIENTS: Final = "clients"
Party = int | Literal["clients"]
Link = tuple[Party, Party]  # from, to


class Links:
    """The faults of all links of a cluster."""

    def __init__(self) -> None:
        self.disconnected: set[Link] = set()
        self.delays_s: dict[Link, float] = {}
        self.blocked: set[Channel] = set()

    def is_silent(self, one: Party, other: Party) -> bool:
        """Return whether the link between two parties is disconnected in at least one direction."""
        return (one, other) in self.disconnected or (other, one) in self.disconnected

    def repair(self) -> None:
        self.disconnected.clear()
        self.delays_s.clear()
        for channel in list(self.blocked):
            channel.deliver()


class Channel:
    """An ordered message queue for one direction of a connection, which applies the faults of its link.

    The connection owns it, and limits what it sends.
    """

    def __init__(self, links: Links, link: Link) -> None:
        self._links = links
        self._link = link
        self._loop = asyncio.get_running_loop()
        self._under_way: deque[tuple[float, Callable[[], object]]] = deque()  # with the time when each was sent
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_connected(self) -> bool:
        return self._link not in self._links.disconnected

    def send(self, arrive: Callable[[], object]) -> None:
        """Call `arrive` when a message that is sent now would arrive: at once, if the link has no fault."""
        self._under_way.append((self._loop.time(), arrive))
        if len(self._under_way) == 1:
            self.deliver()

    def deliver(self) -> None:
        """Deliver the queued messages that are due, and set a timer for the next one, unless the link is disconnected."""
        if self._timer is not None:
            self._timer.cancel()
        while self._under_way and self.is_connected:
            due = self._under_way[0][0] + self._links.delays_s.get(self._link, 0.0)
            if due > self._loop.time():
                self._timer = self._loop.call_at(due, self.deliver, context=Context())
                break
            self._under_way.popleft()[1]()
        (self._links.blocked.add if self._under_way else self._links.blocked.discard)(self)

    def clear(self) -> None:
        """Discard all messages in flight."""
        self._under_way.clear()
        self.deliver()
