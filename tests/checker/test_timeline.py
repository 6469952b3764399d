"""Tests of the rates, latencies and acknowledgment gaps that the timeline computes from a history."""

import math

import pytest

from quorumlog.checker.history import Operation, Outcome, Poll, Send
from quorumlog.checker.timeline import WINDOWS_MAX, Band, Silence, timeline, window_width


def send(invoked: float, completed: float | None, outcome: Outcome = Outcome.OK, values: int = 1) -> Operation:
    steps = tuple(Send("orders-0", f"{invoked}-{number}", None) for number in range(values))
    return Operation(1, "send", invoked, completed, outcome, steps)


def poll(invoked: float, completed: float, values: int, outcome: Outcome = Outcome.OK) -> Operation:
    records = tuple((number, f"{invoked}-{number}") for number in range(values))
    return Operation(2, "poll", invoked, completed, outcome, (Poll("orders-0", records),))


def test_records_count_in_the_window_where_their_operation_ended() -> None:
    """Acknowledged, read and uncertain records count towards the rate of the 0.1 s window in which their operation ended."""
    run = timeline(
        [
            send(0.0, 0.05, values=3),
            send(0.01, 0.15),
            poll(0.1, 0.25, values=7),
            poll(0.1, 0.25, values=100, outcome=Outcome.UNKNOWN),
            send(0.2, None, Outcome.UNKNOWN, values=2),
            send(0.21, 0.31, Outcome.FAIL),
            send(0.1, 0.4),
        ],
        [],
        wanted=(),
    )
    assert run.windows.width_s == pytest.approx(0.1)
    assert run.windows.acknowledged == pytest.approx([30, 10, 0, 10])
    assert run.windows.read == pytest.approx([0, 0, 70, 0])
    assert run.windows.unsure == pytest.approx([0, 0, 20, 10])
    assert run.records == {"acknowledged": 5, "read": 7, "unknown": 2, "refused": 1}
    assert run.outcomes["send", Outcome.OK] == 3
    assert run.outcomes["poll", Outcome.UNKNOWN] == 1


def test_a_history_without_an_acknowledgment_has_a_timeline() -> None:
    assert timeline([send(1.0, 2.0, Outcome.FAIL)], [], wanted=()).records["refused"] == 1


def test_latencies_are_of_acknowledged_sends_alone() -> None:
    """Latency percentiles include only acknowledged sends, not polls or failed and unknown sends."""
    run = timeline(
        [
            *(send(0.0, number / 1000) for number in range(1, 101)),
            send(0.0, 0.1, Outcome.FAIL),
            send(0.0, 9.0, Outcome.UNKNOWN),
            poll(0.0, 8.0, 1),
        ],
        [],
        wanted=(),
    )
    assert run.p50_ms == pytest.approx(50)
    assert run.p99_ms == pytest.approx(99)
    assert run.windows.p99_ms[0] == pytest.approx(99)
    assert math.isnan(run.windows.p50_ms[-1])


def test_the_longest_silence_lies_between_two_acknowledgments() -> None:
    """Only an acknowledged send ends a gap in acknowledgments; polls and refused sends do not."""
    run = timeline(
        [send(0, 0.1), send(1, 1.1), poll(2, 2.1, 1), send(2, 2.5, Outcome.FAIL), send(3, 3.6), send(4, 4.1)], [], wanted=()
    )
    assert run.longest_silence == Silence(1.1, 3.6)
    assert run.longest_silence.seconds == pytest.approx(2.5)


@pytest.mark.parametrize(
    ("operations", "silence"),
    [
        pytest.param([send(1, 5), send(5, 5.5)], Silence(1, 5), id="before the first acknowledgment"),
        pytest.param([send(1, 1.5), send(7, None, Outcome.UNKNOWN)], Silence(1.5, 7), id="to the last call, never answered"),
        pytest.param([poll(0, 9, 1)], None, id="nothing was sent"),
        pytest.param([], None, id="nothing was done"),
    ],
)
def test_silence_is_measured_from_the_first_send_to_the_last(operations: list[Operation], silence: Silence | None) -> None:
    """An acknowledgment gap can start at the first send or end at the last, and a history without sends has none."""
    assert timeline(operations, [], wanted=()).longest_silence == silence


@pytest.mark.parametrize(
    ("begin", "end", "silence"),
    [(0.5, 0.8, Silence(0.1, 1.1)), (1.2, 2.0, Silence(1.1, 4.1)), (4.0, 4.05, Silence(1.1, 4.1)), (4.2, 9.0, Silence(4.1, 5.1))],
)
def test_a_silence_that_overlaps_a_fault_is_reported_in_full(begin: float, end: float, silence: Silence) -> None:
    """An acknowledgment gap that overlaps a fault is reported in full, even if it starts earlier or ends later."""
    run = timeline([send(0, 0.1), send(1, 1.1), send(4, 4.1), send(5, 5.1)], [], wanted=())
    assert run.silence_during(begin, end) == silence


def test_wanted_operations_are_placed_in_time() -> None:
    """The timeline gives each requested operation its completion time, or its invocation time if it never completed."""
    run = timeline([send(0, 0.5), send(1, None, Outcome.UNKNOWN), send(2, 2.5)], [], wanted={1, 2})
    assert run.times == {1: 1, 2: 2.5}


def test_faults_widen_the_run() -> None:
    """The timeline extends to include faults before the first operation and after the last."""
    run = timeline([send(5, 6)], [Band("kill", 1, 2), Band("pause", 8, 9)], wanted=())
    assert (run.begin, run.end) == (1, 9)


@pytest.mark.parametrize(("begin", "end"), [(2.0, 1.0), (math.nan, 1.0), (0.0, math.inf)])
def test_a_band_with_invalid_times_is_refused(begin: float, end: float) -> None:
    """A fault interval is refused if it ends before it begins, or if one of its times is NaN or infinite."""
    with pytest.raises(ValueError, match="'kill' lasts from"):
        Band("kill", begin, end)


@pytest.mark.parametrize(
    ("span_s", "width_s"), [(0, 0.1), (30, 0.1), (30.1, 0.2), (60, 0.2), (300, 1), (301, 2), (3600, 20), (86_400, 500)]
)
def test_windows_are_few_and_round(span_s: float, width_s: float) -> None:
    """A window is 1, 2 or 5 times a power of ten seconds wide, at least 0.1 s, and a run has at most 300 windows."""
    assert window_width(span_s) == pytest.approx(width_s)
    assert span_s / window_width(span_s) <= WINDOWS_MAX + 1e-6


def test_the_last_window_absorbs_the_remainder_of_the_run() -> None:
    """The remainder of a run joins the last full window, because a very short window would show a misleading rate."""
    run = timeline([*(send(second / 10, second / 10 + 0.05) for second in range(40)), send(39.0, 40.01)], [], wanted=())
    assert len(run.windows.begins) == 200
    assert run.windows.acknowledged[-1] == pytest.approx(1 / (0.2 + 0.01))
