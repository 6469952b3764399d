"""Tests of the fixed-rate benchmarks: the search for the highest rate, the warm-up, and the counted writes."""

import time
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tools.bench.crew import BehindError
from tools.bench.load.batches import _Sender
from tools.bench.load.ordinary import GROUPS
from tools.bench.load.phase import LATE_MAX_S, Phase
from tools.bench.workloads import FULL, batches, offering
from tools.bench.workloads.offering import Offering, Outcome
from tools.bench.workloads.ordinary import Attempts, confirmed_rate, highest_rate


def outcome(*, wait_s=0.01, compiling_cores=0.0, unread=0):
    return Outcome(Phase(0, 1, 100), [wait_s] * (100 * GROUPS - unread), 1, 1, compiling_cores)


@pytest.mark.parametrize("limit", [50, 70, 1_234, 30_000])
def test_the_rate_is_at_most_a_tenth_below_the_limit(limit):
    assert limit / 1.1 <= highest_rate(lambda rate: rate <= limit, 50) <= limit


def test_a_system_that_fails_at_the_first_rate_sustains_none():
    assert highest_rate(lambda _: False, 50) == 0


def test_one_pause_does_not_end_the_search():
    pauses = iter([False, True])
    assert highest_rate(lambda rate: not next(pauses, False) and rate <= 400, 50) == 400


@pytest.mark.parametrize(("found", "limit", "rate"), [(800, 900, 800), (800, 700, 673), (800, 50, 50), (800, 49, 0), (0, 60, 50)])
def test_the_result_has_passed_a_long_attempt(found, limit, rate):
    assert round(confirmed_rate(lambda offered: offered <= limit, found=found, first=50)) == rate


@pytest.mark.parametrize(
    ("first", "is_sustained"),
    [
        ([outcome(wait_s=0.2)], False),
        ([outcome(unread=1)], False),
        ([outcome(wait_s=0.2, compiling_cores=0.5)] * 2, True),
        ([outcome(wait_s=0.2, compiling_cores=0.5)] * 3, False),
    ],
)
def test_a_failed_attempt_is_repeated_only_while_a_jvm_compiles(first, is_sustained):
    load = Mock(offer=Mock(side_effect=[*first, outcome()]))
    assert Attempts(load, print, seconds=1, repeats_left=2).is_sustained(100) == is_sustained


@pytest.mark.parametrize(("compiles_s", "durations"), [(0, [33, 3, 18]), (90, [90, 3, 18]), (9_999, [93, 63, 78])])
def test_a_warm_up_lasts_while_a_jvm_compiles_and_serves_later_workloads(monkeypatch, compiles_s, durations):
    phases = []

    def offer(self, rate, seconds, *, is_warm_up):
        phases.append(seconds)
        return outcome(compiling_cores=float(sum(phases) < compiles_s))

    monkeypatch.setattr(Offering, "offer", offer)
    monkeypatch.setattr(offering, "time", SimpleNamespace(monotonic=lambda: sum(phases)))
    monkeypatch.setattr("os.sync", lambda: None)
    load = Offering(Mock(), Mock())
    assert [load.warm_up(name, 50, FULL, has_jvm=True)[0].value for name in "aab"] == durations


def test_a_late_producer_omits_batches_only_in_a_warm_up(monkeypatch):
    monkeypatch.setattr(_Sender, "_send", lambda *_: None)
    sender, now = _Sender(None, "topic", [0], 1, batches.LONE), time.monotonic()
    waits = sender.follow(Phase(now - 3, 1, 10), range(10))
    assert len(waits) == 10 and min(waits) > 2
    assert sender.follow(Phase(now - 3, 1, 10, is_warm_up=True), range(10)) == []
    with pytest.raises(BehindError):
        sender.follow(Phase(now - LATE_MAX_S, 1, 10), range(10))


def test_deferred_writes_count_but_not_those_of_the_warm_up(monkeypatch):
    device = SimpleNamespace(written=0, deferred=0)

    def offer(*_, **__):
        device.written += len(outcome().waits)
        device.deferred += 2 * len(outcome().waits)
        return outcome()

    def sync():
        device.written, device.deferred = device.written + device.deferred, 0

    monkeypatch.setattr("os.sync", sync)
    monkeypatch.setattr(batches, "device_writes", lambda _: (device.written, 0))
    monkeypatch.setattr(batches, "_producers", lambda *_: nullcontext(SimpleNamespace(offer=offer)))
    assert {one.what: one.value for one in batches.measure_writes(None, Mock(scale=FULL))}[batches.DEVICE_WRITES] == 3
