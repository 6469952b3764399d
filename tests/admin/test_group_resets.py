"""Tests of parsing the target of `quorumlog groups reset --to`, and of the resulting offsets."""

import datetime
from collections.abc import Mapping
from typing import Any

import pytest

from quorumlog.admin import InvalidInput
from quorumlog.admin.records.positions import Ago, At, Earliest, Exactly, Goal, Latest, Shift, goal
from quorumlog.admin.resets import new_offsets

A, B = ("orders", 0), ("orders", 1)


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("earliest", Earliest()),
        ("latest", Latest()),
        ("beginning", Earliest()),
        ("end", Latest()),
        ("20250131", Exactly(20_250_131)),
        ("1234", Exactly(1234)),
        ("+5", Shift(5)),
        ("-100", Shift(-100)),
        ("90s", Ago(90)),
        ("15m", Ago(900)),
        ("2h", Ago(7200)),
        ("1d", Ago(86_400)),
        ("2025-01-31T12:00:00Z", At(1_738_324_800_000)),
        ("2025-01-31T13:00+01:00", At(1_738_324_800_000)),
    ],
)
def test_each_form_of_reset_target_is_parsed(text: str, meant: Goal) -> None:
    """A reset target can be a keyword, an offset, a shift, an age or a timestamp."""
    assert goal(text) == meant


@pytest.mark.parametrize("text", ["", "first", "5x", "1.5", "--5", "99999999999999999999", "2025-13-01", "h"])
def test_an_invalid_reset_target_is_refused(text: str) -> None:
    """An invalid reset target is refused with a message that lists the valid forms."""
    with pytest.raises(InvalidInput, match=r"'earliest', 'latest', an offset, a shift like -100, an age like 2h"):
        goal(text)


def test_a_time_without_a_zone_is_local() -> None:
    """A reset time without a time zone is interpreted in the operator's local time zone."""
    local = datetime.datetime(2025, 1, 31, 12).astimezone()
    assert goal("2025-01-31T12:00:00") == At(round(local.timestamp() * 1000))


def offsets_after_reset(wanted: Goal, *, committed: Mapping[tuple[str, int], int] | None = None) -> dict[Any, int]:
    """Return the offsets that a reset to `wanted` gives for two logs, with offsets 10 to 20 and 0 to 5.

    The second log has no record after timestamp 1000.
    """
    return new_offsets(
        wanted,
        [A, B],
        committed={A: 15, B: 2} if committed is None else committed,
        starts={A: 10, B: 0},
        ends={A: 20, B: 5},
        at_time=lambda timestamp_ms: {A: 12, B: 1} if timestamp_ms < 1000 else {A: 17},
        now_ms=3000,
    )


@pytest.mark.parametrize(
    ("wanted", "first", "second"),
    [
        (Earliest(), 10, 0),
        (Latest(), 20, 5),
        (Exactly(13), 13, 5),
        (Exactly(3), 10, 3),
        (Shift(2), 17, 4),
        (Shift(-10), 10, 0),
        (At(1), 12, 1),
        (At(2000), 17, 5),
        (Ago(1), 17, 5),
        (Ago(3), 12, 1),
    ],
)
def test_offsets_stay_within_the_log(wanted: Goal, first: int, second: int) -> None:
    """A reset clamps offsets to the log, and a time after the last record gives the log end, as in Kafka's tool."""
    assert offsets_after_reset(wanted) == {A: first, B: second}


def test_a_shift_needs_a_committed_offset() -> None:
    """A relative reset is refused if a partition has no committed offset, and the error names that partition."""
    with pytest.raises(InvalidInput, match="orders-1"):
        offsets_after_reset(Shift(1), committed={A: 15})
