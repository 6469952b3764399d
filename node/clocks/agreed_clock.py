"""The clock for everything that a node deletes or expires by time."""

from collections.abc import Iterator

from quorumlog.host.ports import Clock
from quorumlog.partitions.log.retention import NOTHING_EXPIRED_MS
from quorumlog.wire.findings import THIS_NODE, Check, NodeFinding

from .agreement import Agreement, CheckedTime


class AgreedClock:
    """A `Clock` that shows this node's wall time while the majority agrees with it, and otherwise the last agreed time.

    The node owns it. Each call checks the wall clock against the monotonic one, so a jump never takes effect before it is
    compared. Without an `agreement`, it trusts the node's clock.
    """

    def __init__(self, clock: Clock, agreement: Agreement | None = None) -> None:
        self._clock = clock
        self._agreement = agreement or Agreement(is_only_machine=True)

    def now(self) -> float:
        return self._clock.now()

    @property
    def error_ms(self) -> int | None:
        """How far this node's clock was ahead of the others when it was last compared; None unless it disagreed."""
        return self._agreement.error_ms

    def findings(self) -> Iterator[NodeFinding]:
        if (error_ms := self.error_ms) is not None:
            yield Check.WRONG_CLOCK.finding(
                f"the clock of {THIS_NODE} is {abs(error_ms) // 1000} s {'ahead of' if error_ms > 0 else 'behind'} "
                "those of other nodes, so it deletes nothing by time; synchronize the clocks"
            )

    def read(self) -> CheckedTime:
        """Return the time together with the permission to delete by it."""
        return self._agreement.judge(self._clock.wall_ms(), self._clock.now())

    def wall_ms(self) -> int:
        """Return the best known wall time. Every append calls it, so the usual case is decided without further calls."""
        wall_ms = self._clock.wall_ms()
        agreement = self._agreement
        if agreement.is_only_machine:
            return wall_ms
        now = self._clock.now()
        lowest_ms, highest_ms = agreement.agreeing_ms
        if lowest_ms <= wall_ms - 1000 * now <= highest_ms:
            return wall_ms
        return agreement.judge(wall_ms, now).wall_ms

    def expiry_ms(self) -> int:
        """Return the time against which to check ages. While expiry is suspended, it is one at which nothing has expired."""
        checked = self.read()
        return checked.wall_ms if checked.may_expire else NOTHING_EXPIRED_MS

    def stamp_ms(self) -> int:
        """Return the time to store in new state whose age counts later: the node's own, unless a comparison has refuted it.

        State that a slow clock has stamped would look old to the other nodes, and expire early.
        """
        return self._clock.wall_ms() if self.error_ms is None else self.wall_ms()
