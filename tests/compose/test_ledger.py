"""Tests that the Compose test's record checker detects every kind of violation."""

import pytest

from tests.compose.ledger import BrokenPromiseError, PartitionOffset, Record, compare

ACKNOWLEDGED: dict[int, PartitionOffset] = {0: (0, 0), 1: (1, 0), 2: (0, 1)}
STORED = [Record(b"a", 0, (0, 0)), Record(b"a", 2, (0, 1)), Record(b"b", 1, (1, 0))]


def test_everything_in_its_place_is_accepted() -> None:
    """`compare` accepts records that match their acknowledgements, in any order of partitions."""
    compare(ACKNOWLEDGED, STORED)
    compare(ACKNOWLEDGED, [STORED[2], *STORED[:2]])


@pytest.mark.parametrize(
    ("stored", "complaint"),
    [
        pytest.param(STORED[:2], "not where they were acknowledged", id="lost"),
        pytest.param([*STORED, Record(b"b", 1, (1, 1))], "there twice", id="twice"),
        pytest.param([STORED[1], STORED[0], STORED[2]], "follows record", id="out of order"),
        pytest.param([*STORED[:2], Record(b"b", 1, (1, 7))], "not where they were acknowledged", id="moved"),
        pytest.param([*STORED, Record(b"c", 9, (2, 0))], "not where they were acknowledged", id="never sent"),
    ],
)
def test_compare_reports_each_kind_of_violation(stored: list[Record], complaint: str) -> None:
    """`compare` reports a record that is lost, duplicated, reordered, at another offset, or was never sent."""
    with pytest.raises(BrokenPromiseError, match=complaint):
        compare(ACKNOWLEDGED, stored)
