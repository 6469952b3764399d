"""The records that wait for a request, and which of them is next. Records that keep failing must not block new ones."""

from collections import Counter, deque
from collections.abc import Hashable

from quorumlog.admin.sharing.locked import LockedRecord

PASSED_MAX = 100


class WaitingQueues[Source: Hashable]:
    """The queues of new and retried records of one subscription in one gateway.

    Each record comes with its source, which bounds their number.
    """

    def __init__(self) -> None:
        self._new: deque[tuple[Source, LockedRecord]] = deque()
        self._retries: deque[tuple[Source, LockedRecord]] = deque()
        self._counts = Counter[tuple[Source, bool]]()

    def __bool__(self) -> bool:
        return bool(self._new or self._retries)

    @property
    def sources(self) -> set[Source]:
        """The sources that have added a record."""
        return {source for source, _ in self._counts}

    def queued_count(self, source: Source) -> int:
        """Return how many queued records count against the source's limit.

        A node hands out its oldest records first. The first PASSED_MAX retries do not count, so that newer records are fetched,
        too.
        """
        return self._counts[source, False] + max(0, self._counts[source, True] - PASSED_MAX)

    def add(self, source: Source, locked: LockedRecord) -> None:
        (self._retries if locked.is_retry else self._new).append((source, locked))
        self._counts[source, locked.is_retry] += 1

    def take(self, *, may_retry: bool, prefers_new: bool) -> tuple[Source, LockedRecord] | None:
        """Remove and return the next record with its source, or None. Retries go first, unless the arguments say otherwise."""
        retries_now = may_retry and self._retries and not (prefers_new and self._new)
        if not (queue := self._retries if retries_now else self._new):
            return None
        source, locked = queue.popleft()
        self._counts[source, locked.is_retry] -= 1
        return source, locked
