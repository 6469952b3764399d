"""Tests of push flow control (`Flow`, `WaitingQueues`) with a simulated share group and receiver, on virtual time."""

from collections import Counter

import pytest

from quorumlog.admin.sharing.locked import LockedRecord, Record, RecordPosition
from quorumlog.web.gateway.push.flow import PAUSE_MAX_S, TOLERATED_MAX, Flow
from quorumlog.web.gateway.push.waiting import WaitingQueues

STEP_S, BACKOFF_S, TIMEOUT_S = 0.25, 5, 15


def push(written_at, respond, *, seconds, concurrency=32):
    """Simulate pushing records to a receiver, and return the delivery delays and the attempt counts by offset.

    `respond(offset, now)` returns the request's duration, and whether it succeeds.
    """
    flow, waiting, requests = Flow(concurrency), WaitingQueues(), {}
    due, attempts, delays = dict(enumerate(written_at)), Counter(), {}
    for now in (step * STEP_S for step in range(int(seconds / STEP_S))):
        for locked, (began_at, duration_s, is_accepted) in list(requests.items()):
            if now < began_at + duration_s:
                continue
            del requests[locked]
            flow.end(locked)
            if is_accepted:
                flow.on_success(duration_s)
                delays[locked.position.offset] = now - written_at[locked.position.offset]
            else:
                flow.on_failure(locked.position, began_at=began_at, now=now)
                due[locked.position.offset] = now + BACKOFF_S * 2 ** (locked.attempt - 1)
        if (wanted := flow.queue_target(now) - waiting.queued_count("node")) > 0:
            for offset in sorted(one for one in due if due[one] <= now)[:wanted]:
                del due[offset]
                attempts[offset] += 1
                waiting.add("node", LockedRecord(RecordPosition(0, offset), attempts[offset], Record()))
        while taken := flow.begin(waiting, now):
            requests[taken[1]] = now, *respond(taken[1].position.offset, now)
        assert len(requests) <= concurrency
    return delays, attempts


@pytest.mark.parametrize("duration_s", [0, TIMEOUT_S])
@pytest.mark.parametrize(("bad", "concurrency", "tried_at"), [(1, 32, 0), (8, 32, 3), (15, 32, 5), (8, 4, 2 * TIMEOUT_S + 2)])
def test_a_few_records_that_always_fail_delay_no_other(bad, concurrency, tried_at, duration_s):
    """A few records that always fail or hang delay other records only during their first attempts, until `tried_at`.

    Only a first attempt can show that a record hangs.
    """
    good = range(0, 590, 7)

    def respond(offset, _):
        return (duration_s, False) if offset < bad else (0, True)

    delays, attempts = push([*[0] * bad, *good], respond, seconds=600, concurrency=concurrency)
    assert len(delays) == len(good)
    assert {at: delays[one] for one, at in enumerate(good, bad) if delays[one] > max(0, tried_at - at) + 1} == {}
    assert min(attempts[one] for one in range(bad)) >= 5


def test_after_a_pause_a_new_record_precedes_many_that_have_failed():
    delays, _ = push([*[0] * 30, 200], lambda offset, _: (0, offset == 30), seconds=300)
    assert delays[30] <= PAUSE_MAX_S + 1


def test_a_receiver_that_fails_for_all_records_gets_few_of_them():
    _, attempts = push([0] * 300, lambda *_: (0, False), seconds=600)
    assert attempts.total() <= 2 * (2 * TOLERATED_MAX + 600 / PAUSE_MAX_S + 10)


def test_an_overloaded_receiver_gets_what_it_can_take():
    arrivals = Counter()

    def respond(_, now):
        arrivals[now] += 1
        return 0, arrivals[now] <= 8

    delays, attempts = push([0] * 1000, respond, seconds=200)
    assert len(delays) == 1000
    assert attempts.total() < 1200


def test_a_slow_single_threaded_receiver_is_not_flooded_with_retries():
    free_at = 0

    def respond(_, now):
        nonlocal free_at
        free_at = max(free_at, now) + 2
        return min(free_at - now, TIMEOUT_S), free_at - now <= TIMEOUT_S

    delays, attempts = push([0] * 500, respond, seconds=2000)
    assert len(delays) == 500
    assert attempts.total() < 800
    assert max(attempts.values()) < 10
