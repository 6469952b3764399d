"""What a leader knows about its followers, beside the core's next and match index: probes, doubts and confirmations."""

from collections.abc import Iterable


class Followers:
    """One leader's view, reset at each election. Followers are the other voters and the learners; times are the clock's seconds.

    A leader sends a follower the whole rest of the log. If the end of the follower's log is unknown, the follower refuses each
    frame, and each refusal would cause the next frames, without end. Such a follower is therefore *probed*: it gets one frame a
    period, from a place that only moves back until one matches.
    """

    def __init__(self, period_s: float) -> None:
        self._period_s = period_s
        self._probed_at: dict[int, float] = {}
        self._bounds: dict[int, int] = {}
        self._confirmed: dict[int, tuple[int, int]] = {}
        self._suspected: dict[int, int] = {}

    def begin_term(self, peers: Iterable[int]) -> None:
        """This voter was elected. It knows nothing about the logs of the others."""
        self._bounds.clear()
        self._suspected.clear()
        for peer in peers:
            self.probe(peer)

    def probe(self, follower: int) -> None:
        """The end of its log is unknown. The next frame may leave at once."""
        self._probed_at[follower] = float("-inf")

    def probe_after(self, follower: int, now: float) -> None:
        """The end of its log is unknown. The next frame may leave in a period."""
        self._probed_at[follower] = now

    def may_send(self, follower: int, now: float) -> bool:
        """Whether log entries may be sent now. If they are a probe, its period begins."""
        probed_at = self._probed_at.get(follower)
        if probed_at is None:
            return True
        if now - probed_at < self._period_s:
            return False
        self._probed_at[follower] = now
        return True

    def on_match(self, follower: int) -> None:
        self._bounds.pop(follower, None)
        self._suspected.pop(follower, None)
        self._probed_at.pop(follower, None)

    def on_mismatch(self, follower: int, next_index: int, *, conflicts: bool, match_index: int) -> int:
        """Where to send from: never behind an entry that conflicted, never before the entries that are known to match."""
        if conflicts:
            self._bounds[follower] = next_index
        self.probe(follower)
        return max(min(next_index, self._bounds.get(follower, next_index)), match_index + 1)

    def suspect(self, follower: int, answered_round: int, next_round: int) -> bool:
        """The follower's answer contradicts its acknowledgments. True if it answers a frame that was sent after the first such
        answer. False if not: then the next frames carry `next_round`.
        """
        if follower in self._suspected:
            return answered_round >= self._suspected[follower]
        self._suspected[follower] = next_round
        self.probe(follower)
        return False

    def is_suspected(self, follower: int) -> bool:
        return follower in self._suspected

    def clear_suspicion(self, follower: int) -> None:
        self._suspected.pop(follower, None)

    def on_confirmed(self, follower: int, term: int, round_: int) -> None:
        """It answered a frame of this term and read round: it followed this leader then."""
        self._confirmed[follower] = max(self._confirmed.get(follower, (0, 0)), (term, round_))

    def confirmations(self, voters: Iterable[int], term: int, round_: int) -> int:
        """How many of these voters have confirmed this leader in this read round or a later one."""
        return sum(1 for peer in voters if self._confirmed.get(peer, (0, 0)) >= (term, round_))
