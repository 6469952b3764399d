"""Tests of `Timers`, the coordinators' set of deadlines by key."""

from quorumlog.coordinators.timers import Timers
from quorumlog.host.ports import NEVER


def test_postponed_deadlines_keep_their_order_and_can_be_changed() -> None:
    """`postpone` shifts all deadlines equally and keeps their order, also after some were reset or cancelled."""
    timers = Timers()
    for key, at in (("a", 1.0), ("b", 2.0), ("c", 3.0), ("a", 2.0), ("c", 9.0)):
        timers.set((key,), at)
    timers.cancel(("c",))
    timers.postpone(10.0)
    assert (timers.deadline(("a",)), timers.deadline(("c",)), len(timers)) == (12.0, NEVER, 2)
    timers.set(("d",), 11.0)
    assert [timers.pop_expired(now) for now in (10.9, 11.0, 12.0, 12.0, 12.0)] == [None, ("d",), ("b",), ("a",), None]
    assert timers.next_deadline() == NEVER
