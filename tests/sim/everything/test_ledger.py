"""Tests that the simulator's ledger accepts only the record losses that a disaster may cause."""

import pytest

from tests.sim.everything.ledger import Ledger, TrackedRecord, Transaction
from tests.sim.everything.topics import Topic
from tests.sim.invariants.sight import Violation

TOPIC, PLACE = Topic(0, ()), ("t0", 0)


def ledger_after_failover(*offsets: int, reported_end: int = 0, whole: Transaction | None = None) -> Ledger:
    """Return a ledger with three acknowledged records, of which those at `offsets` were read after a failover."""
    ledger = Ledger((TOPIC,), lambda: 0.0)
    ledger.sent = {f"r{at}": TrackedRecord(f"r{at}", TOPIC, PLACE, "k", 0.0, 0.0, False, whole, True, at) for at in range(3)}
    ledger.transactions += [whole] if whole else []
    ledger.cut({PLACE: reported_end})
    for at in offsets:
        ledger.on_read(PLACE, at, f"r{at}")
    ledger.promise_below({PLACE: reported_end})
    return ledger


def missing(ledger: Ledger) -> int:
    return len(list(ledger.missing_records()))


def test_only_the_end_of_a_log_may_be_lost_and_only_as_reported() -> None:
    assert [
        missing(one) for one in (ledger_after_failover(0), ledger_after_failover(0, reported_end=2), ledger_after_failover(2))
    ] == [0, 1, 2]


def test_a_part_of_a_transaction_must_be_reported() -> None:
    assert [missing(ledger_after_failover(0, whole=Transaction(1, is_reported=flag))) for flag in (False, True)] == [2, 0]


@pytest.mark.parametrize(("offset", "count"), [(4, 0), (5, 3)])
def test_the_offset_of_a_group_needs_the_records_of_its_transaction(offset: int, count: int) -> None:
    ledger = ledger_after_failover(whole=Transaction(1, (PLACE, 5)))
    ledger.note_positions({PLACE: offset})
    assert missing(ledger) == count


def test_the_ledger_detects_duplicated_and_early_records() -> None:
    ledger = ledger_after_failover(0)
    ledger.sent["r1"].due_at = 1.0
    for name, rule in (("r0", "nothing-is-doubled"), ("r1", "timers-fire")):
        with pytest.raises(Violation, match=rule):
            ledger.on_read(PLACE, 7, name)
