"""Forecasts how large logs grow before retention limits them, and when a disk will be full."""

from collections.abc import Sequence
from dataclasses import dataclass

DAY_S = 86_400.0
AGE_MIN_S = 3_600.0  # a younger log says little about a day
UNLIMITED = -1


@dataclass(frozen=True, slots=True)
class Log:
    """The size, age and retention limits of one partition's log: the input of the forecast."""

    size: int
    oldest_s: float | None  # age of its first record
    retention_ms: int = UNLIMITED
    retention_bytes: int = UNLIMITED
    is_compacted: bool = False  # and not deleted by age or size
    finished_ms: int = UNLIMITED  # of a queue: it limits the log unless an older job is unfinished
    total_size: int | None = None  # includes the bytes in the object store; the limits are then the local ones

    @property
    def per_day(self) -> float | None:
        """The average number of bytes written per day, or None if the log is too young or its age is unknown."""
        size = self.total_size or self.size
        if not size:
            return 0.0
        return None if self.oldest_s is None or self.oldest_s < AGE_MIN_S else size * DAY_S / self.oldest_s

    @property
    def limit(self) -> float | None:
        """The size in bytes at which retention stops the log's growth, or None if there is no limit or it is unknown."""
        if self.is_compacted:
            return None
        keeps_up = (self.oldest_s or 0) <= self.finished_ms / 1000 + DAY_S
        ages_ms = [age_ms for age_ms in (self.retention_ms, self.finished_ms if keeps_up else UNLIMITED) if age_ms >= 0]
        by_age = self.per_day * min(ages_ms) / 1000 / DAY_S if ages_ms and self.per_day is not None else None
        by_size = float(self.retention_bytes) if self.retention_bytes >= 0 else None
        limits = [bound for bound in (by_age, by_size) if bound is not None]
        return max(min(limits), 0.0) if limits else None


@dataclass(frozen=True, slots=True)
class Growth:
    """The growth of one log: its bytes per day, and how many more bytes retention allows (`room`; None if unlimited)."""

    per_day: float
    room: float | None

    def within(self, days: float) -> float:
        """Return the bytes that the log adds in this time."""
        return self.per_day * days if self.room is None else min(self.per_day * days, self.room)


def growth(logs: Sequence[Log]) -> list[Growth]:
    """Return the growth rate and the remaining room of each log that is still growing."""
    growing = []
    for log in logs:
        rate = log.per_day
        limit = log.limit
        if rate and (limit is None or limit > log.size):
            growing.append(Growth(rate, None if limit is None else limit - log.size))
    return growing


def days_until(free: float, growing: Sequence[Growth]) -> float | None:
    """Return the days until the growing logs have used `free` bytes, or None if retention stops them earlier.

    Example: 100 bytes are free, and two logs grow by 10 a day. One has room for 20 more, the other has no limit. Together they
    use 40 bytes in 2 days. The second uses the other 60 in 6 days, so the result is 8.
    """
    days = 0.0
    rate = sum(log.per_day for log in growing)
    for end, log in sorted(((log.room / log.per_day, log) for log in growing if log.room is not None), key=lambda pair: pair[0]):
        if rate * (end - days) >= free:
            break
        free -= rate * (end - days)
        days = end
        rate = rate - log.per_day
    else:
        if not any(log.room is None for log in growing):
            return None
    return days + free / rate if rate > 0 else None
