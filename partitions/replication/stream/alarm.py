"""The time at which a core of the stream next wants to send, or to check its deadlines."""

from dataclasses import dataclass
from math import inf

from quorumlog.host.ports import NEVER

AT_ONCE = -inf
TIMER_ERROR_S = 0.001  # uvloop rounds its timers to milliseconds, so a deadline counts as reached this much earlier


@dataclass(slots=True, eq=False)
class Alarm:
    """The earliest deadline of a core. The core sets it, and the shell reads it after each call and sets its timer."""

    at: float = NEVER

    def ring(self) -> None:
        """Request a call at once."""
        self.at = AT_ONCE

    def ring_by(self, deadline: float) -> None:
        """Request a call at `deadline`, unless an earlier one is requested."""
        if deadline < self.at:
            self.at = deadline
