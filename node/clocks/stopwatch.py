"""Measures an age that must not be underestimated, whatever happens to the wall clock."""

from quorumlog.host.ports import Clock


class Stopwatch:
    """A measure of the time since its creation, by the monotonic clock or the wall clock, whichever has advanced more.

    Tombstones expire early when the wall clock jumps forward, and new ones expire on time after it was set back. Neither clock
    alone therefore says whether one can have expired.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._started_at = clock.now()
        self._started_ms = clock.wall_ms()

    def elapsed_ms(self) -> float:
        return max(1000 * (self._clock.now() - self._started_at), self._clock.wall_ms() - self._started_ms)
