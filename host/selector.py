"""A selector for any number of sockets, also on Windows, where Python's `select` takes at most 512."""

import select
import selectors
from typing import TYPE_CHECKING

SOCKETS_PER_CALL = 500
POLL_S = 0.005

Events = list[tuple[selectors.SelectorKey, int]]


class GroupedSelector(selectors.SelectSelector):
    """A selector that polls its sockets in groups if there are too many for one `select`. It may return before its timeout."""

    def select(self, timeout: float | None = None) -> Events:
        if len(self.get_map()) <= SOCKETS_PER_CALL:
            return super().select(timeout)
        keys = list(self.get_map().values())
        groups = [keys[start : start + SOCKETS_PER_CALL] for start in range(0, len(keys), SOCKETS_PER_CALL)]
        if events := [event for group in groups for event in _ready(group, 0)]:
            return events
        # The first group has the socket by which other threads wake an event loop.
        return _ready(groups[0], POLL_S if timeout is None else max(0, min(timeout, POLL_S)))


def _ready(keys: list[selectors.SelectorKey], timeout_s: float) -> Events:
    readers = [key.fd for key in keys if key.events & selectors.EVENT_READ]
    writers = [key.fd for key in keys if key.events & selectors.EVENT_WRITE]
    readable, writable, failed = map(set, select.select(readers, writers, writers, timeout_s))
    writable |= failed  # Windows reports a failed connect only there
    polled = ((key, selectors.EVENT_READ * (key.fd in readable) | selectors.EVENT_WRITE * (key.fd in writable)) for key in keys)
    return [(key, events) for key, events in polled if events]


if TYPE_CHECKING or selectors.DefaultSelector is selectors.SelectSelector:
    Selector = GroupedSelector
else:
    Selector = selectors.DefaultSelector
