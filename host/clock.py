"""The machine's clocks."""

import time


class SystemClock:
    """Implements `Clock` with the monotonic clock for deadlines and Unix time for timestamps."""

    now = staticmethod(time.monotonic)  # not wrapped in a method, because each request reads the clock several times

    def wall_ms(self) -> int:
        return time.time_ns() // 1_000_000
