"""A queue of clients that wait for memory, in which the tenants take turns."""

from collections.abc import Callable, Collection

NO_TENANT = ""
TENANT_DIVISOR = 2  # the clients of one tenant get half of a limit


class WaitingLine[Waiter, Lane = str]:
    """The waiters of each lane in the order of their arrival.

    A lane is a tenant, or a part of its clients. Clients outside all tenants count as one more tenant.
    """

    def __init__(self) -> None:
        self._by_lane: dict[Lane, dict[Waiter, None]] = {}  # the lane whose turn is next comes first
        self._lanes: dict[Waiter, Lane] = {}

    def __len__(self) -> int:
        return len(self._lanes)

    def __contains__(self, waiter: Waiter) -> bool:
        return waiter in self._lanes

    @property
    def lanes(self) -> Collection[Lane]:
        """The lanes that have waiters."""
        return self._by_lane.keys()

    def has_waiters(self, lane: Lane) -> bool:
        return lane in self._by_lane

    def count(self, lane: Lane) -> int:
        return len(self._by_lane.get(lane, ()))

    def add(self, waiter: Waiter, lane: Lane) -> None:
        """Append a waiter, unless it has its place already."""
        if waiter not in self._lanes:
            self._lanes[waiter] = lane
            self._by_lane.setdefault(lane, {})[waiter] = None

    def discard(self, waiter: Waiter) -> None:
        lane = self._lanes.pop(waiter, None)
        if lane is not None:
            del self._by_lane[lane][waiter]
            if not self._by_lane[lane]:
                del self._by_lane[lane]

    def first(self, is_within_limit: Callable[[Waiter, Lane], bool]) -> Waiter | None:
        """Return the waiter whose turn it is. A lane is skipped if its first waiter is not within the lane's limit."""
        for lane, waiters in self._by_lane.items():
            waiter = next(iter(waiters))
            if is_within_limit(waiter, lane):
                return waiter
        return None

    def serve(self, waiter: Waiter) -> None:
        """Remove a waiter whose turn has come, and put its lane behind the others."""
        lane = self._lanes[waiter]
        self._by_lane[lane] = self._by_lane.pop(lane)
        self.discard(waiter)
