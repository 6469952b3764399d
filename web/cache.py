"""A cache for what clients poll, so that the load on the nodes does not grow with the number of their requests."""

import threading
import time
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from typing import Any

from quorumlog.admin import Unavailable

ENTRIES_MAX = 32
WAIT_MAX_S = 30.0


@dataclass(slots=True)
class _Entry:
    reading: threading.Lock = field(default_factory=threading.Lock)
    read_s: float | None = None
    value: Any = None


class ResultCache:
    """A thread-safe cache of recent results, which evicts the least recently used key.

    If several threads need the same key, one reads it and the others get its result. The cache does not check permissions:
    results that depend on the user need a cache per user, or a key that identifies the user.
    """

    def __init__(self, entries_max: int = ENTRIES_MAX) -> None:
        self._entries_max = entries_max
        self._entries: dict[Hashable, _Entry] = {}  # the least recently used first
        self._lock = threading.Lock()

    def __call__[Value](self, key: Hashable, max_age_s: float | Callable[[Value], float], read: Callable[[], Value]) -> Value:
        """Return the cached value of `key`, or call `read` if the value is missing or older than `max_age_s`.

        `max_age_s` can be a function of the cached value. Errors are not cached.
        """
        with self._lock:
            entry = self._entries[key] = self._entries.pop(key, _Entry())
            if len(self._entries) > self._entries_max:
                del self._entries[next(iter(self._entries))]
        if not entry.reading.acquire(timeout=WAIT_MAX_S):
            raise Unavailable(f"the cluster has not responded for {WAIT_MAX_S:g} s")
        try:
            age_s = None if entry.read_s is None else time.monotonic() - entry.read_s
            if age_s is None or age_s > (max_age_s(entry.value) if callable(max_age_s) else max_age_s):
                entry.value = read()
                entry.read_s = time.monotonic()
            value: Value = entry.value
            return value
        finally:
            entry.reading.release()

    def peek(self, key: Hashable, max_age_s: float) -> Any:
        """Return the cached value if it is at most `max_age_s` old, else None. Never blocks, so an event loop may call it."""
        entry = self._entries.get(key)
        return None if entry is None or entry.read_s is None or time.monotonic() - entry.read_s > max_age_s else entry.value

    def clear(self) -> None:
        with self._lock:
            self._entries.clear()
