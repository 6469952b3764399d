"""Tests that the ledger's checks find each kind of anomaly, and accept what a topic's features permit."""

import math

import pytest

from quorumlog.checker.history import Outcome

from .ledger import Event, Ledger, SeenEvent
from .plan import Feature, Topic

SENT = {
    Event(0, "a"): Outcome.OK,
    Event(1, "a"): Outcome.OK,
    Event(2, "timer", due_ms=100): Outcome.OK,
    Event(3, "a"): Outcome.FAIL,
    Event(4, "a"): Outcome.UNKNOWN,
}


def ledger_of(*features: Feature) -> Ledger:
    return Ledger(Topic("t", frozenset(features)), SENT)


def seen(*ids: int, at_ms: int = 100) -> list[SeenEvent]:
    return [SeenEvent(event_id, at_ms) for event_id in ids]


@pytest.mark.parametrize(
    ("log", "wrong"),
    [
        (seen(0, 1, 2), []),
        (seen(0, 1, 2, 4), []),
        (seen(1, 2), ["lost: 0"]),
        (seen(0, 1), ["lost: 2"]),
        (seen(0, 1, 2, 1), ["doubled: 1"]),
        (seen(0, 1, 2, at_ms=99), ["early: 2"]),
        (seen(0, 1, 2, 3), ["aborted: 3"]),
        (seen(0, 1, 2, 9), ["never sent: 9"]),
    ],
)
def test_each_anomaly_of_the_log_is_reported(log: list[SeenEvent], wrong: list[str]) -> None:
    assert ledger_of().check(log, due_by_ms=math.inf) == [f"t, the log: {one}" for one in wrong]


def test_a_timer_may_be_missing_until_it_is_due() -> None:
    assert ledger_of().check(seen(0, 1), due_by_ms=99) == []


def test_compaction_may_remove_only_replaced_records() -> None:
    ledger = ledger_of(Feature.COMPACTION)
    assert ledger.check(seen(1, 2), due_by_ms=100) == []
    assert ledger.check(seen(0, 2), due_by_ms=100) == ["t, the log: lost: 1"]


def test_groups_may_repeat_records_but_not_skip_or_reorder_them() -> None:
    ledger = ledger_of()
    ledger.groups = {Feature.CONSUMER_GROUPS: seen(0, 1, 0, 1, 2), Feature.SHARE_GROUPS: seen(2, 1, 0, 1)}
    assert ledger.check_groups(due_by_ms=100) == []
    ledger.groups = {Feature.CONSUMER_GROUPS: seen(1, 0, 2), Feature.SHARE_GROUPS: seen(0, 2)}
    assert ledger.check_groups(due_by_ms=100) == ["t, consumer groups: out of order: 0", "t, share groups: lost: 1"]
