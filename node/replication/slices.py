"""Divides the long work of partitions by time, so that neither the event loop nor a worker is held for long."""

from collections.abc import Callable

from quorumlog.host.sleep import sleep
from quorumlog.partitions.pausable import Pausable

from ..chunks import PAUSE_S
from ..loop_budget import TURN_S


class Slices:
    """Runs pausable work for the time of one turn of the event loop at once.

    `now` must not be the event loop's clock, which stands still during a turn. A simulated clock does so too, so a slice also
    ends after `steps_max` steps.
    """

    def __init__(self, now: Callable[[], float], steps_max: int) -> None:
        self._now = now
        self._steps_max = steps_max

    def run_one(self, work: Pausable[None]) -> bool:
        """Continue the work for one slice, and return whether it has ended. Safe to call from a worker thread."""
        ends_at = self._now() + TURN_S
        try:
            for _ in range(self._steps_max):
                next(work)
                if self._now() >= ends_at:
                    break
        except StopIteration:
            return True
        return False

    async def run(self, work: Pausable[None]) -> None:
        """Do the work on the event loop, with a pause between two slices. Anything may change during a pause."""
        while not self.run_one(work):
            await sleep(PAUSE_S)
