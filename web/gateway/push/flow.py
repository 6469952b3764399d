"""How many requests a receiver gets at once, and when. As in TCP, the limit grows with successes and halves at an overload."""

from email.utils import mktime_tz, parsedate_tz

LIMIT_AT_START = 4
PAUSE_MIN_S, PAUSE_MAX_S = 0.1, 30.0
RETRY_AFTER_MAX_S = 3600.0
OVERLOADED = frozenset({429, 502, 503, 504})
STOCK_MAX = 500


class Flow:
    """Of one subscription in one gateway. A record that fails for a reason of its own changes nothing here."""

    def __init__(self, limit_max: int) -> None:
        self.limit_max = limit_max
        self.paused_until = 0.0
        self._limit = float(min(LIMIT_AT_START, limit_max))
        self._has_met_overload = False
        self._reduced_at = float("-inf")
        self._pause_s = 0.0
        self._second, self._finished, self._finished_before = 0, 0, 0

    @property
    def limit(self) -> int:
        return min(int(self._limit), self.limit_max)

    def room(self, open_requests: int, now: float) -> int:
        """How many requests may begin now."""
        return 0 if now < self.paused_until else max(0, self.limit - open_requests)

    def stock(self, now: float) -> int:
        """How many records should wait for a request: about those of a second, so that other gateways get the rest."""
        self._turn(now)
        return 0 if now < self.paused_until else min(STOCK_MAX, max(self.limit, self._finished, self._finished_before))

    def on_finished(self, now: float) -> None:
        """A record is delivered, or is left out by the filter."""
        self._turn(now)
        self._finished += 1

    def on_success(self) -> None:
        """The limit doubles with each round of requests until the first overload, and then grows by one."""
        self._pause_s = 0.0
        self._limit = min(self.limit_max, self._limit + (1 / self._limit if self._has_met_overload else 1))

    def on_overload(self, *, began_at: float, now: float, retry_after_s: float = 0.0) -> None:
        """Requests that were open together count once. At a limit of one, the pause between requests doubles."""
        if began_at >= self._reduced_at:
            if self.limit == 1:
                self._pause_s = min(PAUSE_MAX_S, max(PAUSE_MIN_S, 2 * self._pause_s))
            self._limit, self._reduced_at, self._has_met_overload = max(1.0, self.limit / 2), now, True
        self.paused_until = max(self.paused_until, now + max(self._pause_s, retry_after_s))

    def _turn(self, now: float) -> None:
        if (second := int(now)) != self._second:
            self._finished_before = self._finished if second == self._second + 1 else 0
            self._second, self._finished = second, 0


def retry_after_s(header: str, wall_s: float) -> float:
    """Of seconds or a date (RFC 9110, 10.2.3). 0 if it is neither."""
    try:
        if header.isascii() and header.isdecimal():
            return min(RETRY_AFTER_MAX_S, float(header))
        date = parsedate_tz(header)
        return 0.0 if date is None else min(RETRY_AFTER_MAX_S, max(0.0, mktime_tz(date) - wall_s))
    except (ValueError, OverflowError):
        return 0.0
