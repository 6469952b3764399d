"""Flow control for the requests to a receiver. As in TCP, the limit grows with successes and halves at an overload.

For example, the limit starts at 4, and four successes raise it to 8. An overload halves it to 4. After that, each success adds
only 1 / limit.

A record that crashes or blocks its handler gets the same 502 or timeout as each record does at an overload. Only their number
tells the two apart: the first few records that fail are blamed themselves, and successes renew that tolerance.
"""

from collections import deque
from collections.abc import Hashable
from email.utils import mktime_tz, parsedate_tz
from itertools import islice

from quorumlog.admin.sharing.locked import LockedRecord, RecordPosition
from quorumlog.host.waiting import pause_after

from .waiting import WaitingQueues

LIMIT_AT_START = 4
PAUSE_MIN_S, PAUSE_MAX_S = 0.1, 30.0
RETRY_AFTER_MAX_S = 3600.0
OVERLOADED = frozenset({429, 502, 503, 504})
QUEUE_TARGET_MAX = 500
TOLERATED_MAX = 16  # records
TOLERATED_PER_SUCCESS = 0.1
BLAMED_MAX = 1_000
SLOW_S = 1.0


class Flow:
    """The adaptive limit on concurrent requests of one subscription in one gateway.

    A record that fails for a reason of its own does not lower the limit.
    """

    def __init__(self, limit_max: int) -> None:
        self.limit_max = limit_max
        self.paused_until = 0.0
        self._limit = float(min(LIMIT_AT_START, limit_max))
        self._has_met_overload = False
        self._reduced_at = float("-inf")  # when the limit was last halved
        self._pause_count = 0
        self._second = 0
        self._finished = 0
        self._finished_before = 0
        self._tolerance = float(TOLERATED_MAX)  # how many more records may fail before failures count as an overload
        self._blamed: deque[RecordPosition] = deque(maxlen=BLAMED_MAX)  # records whose failures do not count as an overload
        self._has_just_failed = False
        self._is_slow = False  # the last successful request took longer than SLOW_S
        self._open: dict[LockedRecord, float] = {}  # with the times at which their requests began, in order
        self._open_retries = 0

    @property
    def limit(self) -> int:
        return min(int(self._limit), self.limit_max)

    def free_slots(self, open_requests: int, now: float) -> int:
        """Return how many more requests may begin now."""
        return 0 if now < self.paused_until else max(0, self.limit - open_requests)

    def begin[Source: Hashable](self, waiting: WaitingQueues[Source], now: float) -> tuple[Source, LockedRecord] | None:
        """Take the next waiting record and count its request as open, or return None if no request may begin now.

        Retries get at most half of the requests, because they may hang.
        """
        if not waiting or len(self._open) >= self.limit_max or not self.free_slots(len(self._open) - self._hanging(now), now):
            return None
        taken = waiting.take(may_retry=self._open_retries < max(1, self.limit_max // 2), prefers_new=self._has_just_failed)
        if taken is not None:
            self._open[taken[1]] = now
            self._open_retries += taken[1].is_retry
        return taken

    def end(self, locked: LockedRecord) -> None:
        del self._open[locked]
        self._open_retries -= locked.is_retry

    def _hanging(self, now: float) -> int:
        """Return the number of slow requests that do not count against the limit, because their records may be the cause."""
        if self._tolerance < 1 or self._is_slow:
            return 0
        slow = [locked for locked, began_at in islice(self._open.items(), TOLERATED_MAX) if now - began_at > SLOW_S]
        return min(len(slow), int(self._tolerance) + sum(locked.is_retry for locked in slow))

    def queue_target(self, now: float) -> int:
        """Return how many records should be queued: about one second's worth, so that other gateways get the rest."""
        self._roll_second(now)
        if now < self.paused_until:
            return int(self.paused_until - now <= PAUSE_MAX_S)  # a new record must be here when the pause ends
        return min(QUEUE_TARGET_MAX, max(self.limit, self._finished, self._finished_before))

    def on_finished(self, now: float) -> None:
        """Count a record that was delivered or filtered out, to measure the throughput."""
        self._roll_second(now)
        self._finished += 1

    def on_success(self, duration_s: float = 0.0) -> None:
        """Raise the limit after a successful request. Per round trip, it doubles until the first overload, then grows by one."""
        self._pause_count = 0
        self._has_just_failed = False
        self._is_slow = duration_s > SLOW_S
        self._tolerance = min(TOLERATED_MAX, self._tolerance + TOLERATED_PER_SUCCESS)
        self._limit = min(self.limit_max, self._limit + (1 / self._limit if self._has_met_overload else 1))

    def on_failure(self, position: RecordPosition, *, began_at: float, now: float, retry_after_s: float = 0.0) -> None:
        """Handle a status in OVERLOADED or a missing response: blame the record while tolerance remains, else lower the limit.

        With Retry-After, the receiver itself says that it is overloaded.
        """
        self._has_just_failed = True
        if retry_after_s:
            self.on_overload(began_at=began_at, now=now, retry_after_s=retry_after_s)
        elif position in self._blamed:
            return
        elif self._tolerance >= 1:
            self._tolerance -= 1
            self._blamed.append(position)
        else:
            self.on_overload(began_at=began_at, now=now)

    def on_overload(self, *, began_at: float, now: float, retry_after_s: float = 0.0) -> None:
        """Halve the limit, and pause if needed.

        Requests that were open together count once. At a limit of one, the pause between requests doubles.
        """
        if began_at >= self._reduced_at:
            if self.limit == 1:
                self._pause_count += 1
            self._limit = max(1.0, self.limit / 2)
            self._reduced_at = now
            self._has_met_overload = True
        pause_s = pause_after(self._pause_count, first_s=PAUSE_MIN_S, max_s=PAUSE_MAX_S) if self._pause_count else 0.0
        self.paused_until = max(self.paused_until, now + max(pause_s, retry_after_s))

    def _roll_second(self, now: float) -> None:
        """Start a new count of finished records if a new second has begun."""
        if (second := int(now)) != self._second:
            self._finished_before = self._finished if second == self._second + 1 else 0
            self._second = second
            self._finished = 0


def retry_after_s(header: str, wall_s: float) -> float:
    """Parse a Retry-After header, in seconds or as a date (RFC 9110, 10.2.3), into seconds to wait. 0 if it is neither."""
    try:
        if header.isascii() and header.isdecimal():
            return min(RETRY_AFTER_MAX_S, float(header))
        date = parsedate_tz(header)
        return 0.0 if date is None else min(RETRY_AFTER_MAX_S, max(0.0, mktime_tz(date) - wall_s))
    except ValueError, OverflowError:
        return 0.0
