"""The failures of one subscription that wait to be stored. Each report is a write to the metadata, so most are left out."""

from typing import NamedTuple

from quorumlog.host.waiting import pause_after

INTERVAL_MIN_S, INTERVAL_MAX_S = 2.0, 300.0
TRANSIENT_S = 30.0  # longer than a failover


class FailureReport(NamedTuple):
    """A failure to store in the cluster. With `disables`, it also disables the subscription."""

    reason: str
    disables: bool


class Reports:
    """Keeps the newest failure of a subscription, and limits how often one is stored.

    The first failure is due at once. While failures go on, the time between two reports doubles.
    """

    def __init__(self) -> None:
        self._newest: FailureReport | None = None
        self._due_at = float("-inf")
        self._report_count = 0  # about the present trouble
        self._trouble_began_at = self._trouble_seen_at = float("-inf")

    def on_retriable_error(self, reason: str, now: float) -> None:
        """Note a retriable error of the cluster. It becomes a failure only if such errors last longer than TRANSIENT_S."""
        if now - self._trouble_seen_at > TRANSIENT_S:
            self._trouble_began_at = now
        self._trouble_seen_at = now
        if now - self._trouble_began_at > TRANSIENT_S:
            self.on_failure(reason)

    def on_failure(self, reason: str) -> None:
        if self._newest is None or not self._newest.disables:
            self._newest = FailureReport(reason, disables=False)

    def on_gone(self, reason: str) -> None:
        """Note a failure that disables the subscription. It is due at once."""
        self._newest = FailureReport(reason, disables=True)

    def take(self, now: float) -> FailureReport | None:
        """Remove and return the newest report if it is due, else None."""
        if self._newest is None or (now < self._due_at and not self._newest.disables):
            return None
        is_new_trouble = now > self._due_at + INTERVAL_MAX_S
        self._report_count = 1 if is_new_trouble else self._report_count + 1
        self._due_at = now + pause_after(self._report_count, first_s=INTERVAL_MIN_S, max_s=INTERVAL_MAX_S)
        report = self._newest
        self._newest = None
        return report
