"""The records that a gateway holds of one partition. Their locks can outlast a leader and a connection.

    certain -> (an error, or another leader) -> in doubt: renew the locks -> repeat the acknowledgments -> certain

In doubt, open requests continue, but none begins, because another gateway may have the records. Nothing is fetched either,
because a fetch ends the locks that the leader has inherited, unless they were renewed.
"""

from collections.abc import Callable, Mapping

from quorumlog.admin import ErrorCode
from quorumlog.admin.subscriptions.member import Acknowledgment, Locked, RecordPosition

RENEWALS_PER_LOCK = 3
REST_S = 1.0  # after a failure in doubt, so that the other partitions of the node are fetched
UNDECIDED = (ErrorCode.not_leader_or_follower, ErrorCode.leader_not_available, ErrorCode.request_timed_out)

Acknowledgments = Mapping[RecordPosition, Acknowledgment]


class Holding:
    """Lives as long as the gateway's member. The feed of the partition's leader serves it."""

    def __init__(self) -> None:
        self.held: dict[RecordPosition, Locked] = {}
        self.settled: dict[RecordPosition, Acknowledgment] = {}  # until a leader has decided on them
        self.is_in_doubt = False
        self.wake: Callable[[], None] = lambda: None  # its feed
        self._postponed: list[Locked] = []
        self._renew_at = self._rests_until = 0.0

    def add(self, locked: Locked, now: float, lock_s: float) -> bool:
        """False if the record is still here: a node that has lost its locks hands it out again."""
        if locked.place in self.held or locked.place in self.settled:
            return False
        if not self.held:
            self._renew_at = now + lock_s / RENEWALS_PER_LOCK
        self.held[locked.place] = locked
        return True

    def begin(self, locked: Locked) -> bool:
        """Whether a request may begin. In doubt, the record is kept for `resume`."""
        if self.held.get(locked.place) is not locked:
            return False
        if self.is_in_doubt:
            self._postponed.append(locked)
        return not self.is_in_doubt

    def resume(self) -> list[Locked]:
        if self.is_in_doubt:
            return []
        postponed, self._postponed = self._postponed, []
        return postponed

    def settle(self, locked: Locked, acknowledgment: Acknowledgment) -> None:
        if self.held.get(locked.place) is locked:
            del self.held[locked.place]
            self.settled[locked.place] = acknowledgment
            self.wake()

    def doubt(self) -> None:
        self.is_in_doubt = bool(self.held or self.settled)
        self._renew_at = self._rests_until = 0.0

    def due(self, now: float) -> Acknowledgments:
        """In doubt, renewals go alone: a repeated acknowledgment can be refused although the locks remain."""
        if now < self._rests_until:
            return {}
        renewals = dict.fromkeys(self.held if now >= self._renew_at else (), Acknowledgment.RENEW)
        return renewals if renewals and self.is_in_doubt else self.settled | renewals

    def on_answer(self, sent: Acknowledgments, error: ErrorCode | None, now: float, lock_s: float) -> None:
        if error in UNDECIDED:
            rests = self.is_in_doubt
            self.doubt()
            self._rests_until = now + REST_S if rests else 0.0
            return
        ended = [place for place, kind in sent.items() if kind is not Acknowledgment.RENEW]
        for place in ended:
            self.settled.pop(place, None)
        if renews := len(ended) < len(sent):
            self._renew_at = now + lock_s / RENEWALS_PER_LOCK
        if self.is_in_doubt:
            if renews and error is not None:
                self.held.clear()
            self.is_in_doubt = bool(self.settled if renews else self.held and now >= self._renew_at)
        elif error is not None:
            self.doubt()
