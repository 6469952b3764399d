"""Measures whether this node gets a CPU when it needs one. The controller compares nodes by it (`metadata/probations.py`)."""

from collections.abc import Callable

SHORT_FRACTION = 0.1  # of the time. It is low, because a node with little work waits little, also on an overloaded machine.


class CpuWaits:
    """A meter for the fraction of time in which this node waits for a CPU.

    The broker's session owns it, and sends the result in its heartbeats.
    """

    def __init__(self, now: Callable[[], float], waited_s: Callable[[], float | None]) -> None:
        self._now = now
        self._waited_s = waited_s
        self._last = now(), waited_s()
        self._fraction = 0.0

    def were_short(self) -> bool:
        """Return whether this node has waited little for a CPU since the last call, and shortly before it.

        Return False if the machine does not count the waits.
        """
        (last_at, waited_before_s), self._last = self._last, (self._now(), self._waited_s())
        now, waited_s = self._last
        if waited_before_s is None or waited_s is None or now <= last_at:
            return False
        fraction = (waited_s - waited_before_s) / (now - last_at)
        self._fraction = max(fraction, (fraction + self._fraction) / 2)  # rises at once, and falls slowly
        return self._fraction < SHORT_FRACTION
