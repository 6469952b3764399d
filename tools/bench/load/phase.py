"""A time with a fixed rate. The same clients serve one phase after the other, so no measurement includes their start."""

import time
from dataclasses import dataclass

LATE_MAX_S = 60.0  # after the end of a phase, clients wait this long for its records


@dataclass(frozen=True, slots=True)
class Phase:
    """`begin` is a time of the machine's monotonic clock. `rate` counts records or batches a second, and may be 0."""

    begin: float
    seconds: float
    rate: float
    is_warm_up: bool = False  # a client that is late may then omit the rest

    @property
    def end(self) -> float:
        return self.begin + self.seconds

    @property
    def count(self) -> int:
        return round(self.seconds * self.rate)

    def wait_for(self, index: int) -> float:
        """Sleep until the record or batch with this index is due, and return that time."""
        due = self.begin + index / self.rate
        sleep_until(due)
        return due


def sleep_until(due: float) -> None:
    if (early := due - time.monotonic()) > 0:
        time.sleep(early)
