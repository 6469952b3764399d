"""The rate limit for the bytes of replicas that catch up. The node decides to which partitions it applies (KIP-73)."""

BURST_S = 0.2  # what was not used is saved for so long
PORTION_S = 0.05  # wait until the bytes of so many seconds may be sent, to avoid many tiny messages
CHECK_S = 1.0  # longest wait before a changed setting shows


class TokenBucket:
    """A rate limiter for bytes. A batch is sent whole, so it may leave a debt, which is paid before the next batch."""

    def __init__(self, rate: int, now: float) -> None:
        self.rate = rate  # bytes a second
        self._tokens = 0.0
        self._filled_at = now

    def room(self, now: float) -> int:
        """Return the number of bytes that may be sent now; zero or less while there is a debt."""
        self._tokens = min(self.rate * BURST_S, self._tokens + self.rate * (now - self._filled_at))
        self._filled_at = now
        return int(self._tokens)

    def take(self, size: int) -> None:
        self._tokens -= size

    def wait_s(self, now: float) -> float:
        """Return the seconds until the next portion of bytes may be sent, at most CHECK_S."""
        missing = max(1.0, self.rate * PORTION_S) - self.room(now)
        return CHECK_S if missing > self.rate * CHECK_S else max(0.0, missing / self.rate)
