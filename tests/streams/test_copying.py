"""Tests of the comparison of a copied topic with its original."""

import pytest

from tests.streams.copying import compare
from tests.support.events import StoredEvent

GIVEN = [StoredEvent(0, 0, b"a", 0), StoredEvent(0, 1, b"b", 2), StoredEvent(1, 0, b"c", 1)]


def test_markers_between_the_records_are_no_difference() -> None:
    assert compare(GIVEN, [StoredEvent(one.partition, 3 * one.offset, one.key, one.number) for one in GIVEN]) == []


@pytest.mark.parametrize(
    "found",
    [GIVEN[:2], [*GIVEN, GIVEN[0]], [GIVEN[1], GIVEN[0], GIVEN[2]], [*GIVEN[:2], StoredEvent(0, 2, b"c", 1)]],
    ids=["lost", "twice", "out of order", "in another partition"],
)
def test_every_mistake_is_named(found: list[StoredEvent]) -> None:
    (sentence,) = compare(GIVEN, found)
    assert sentence.startswith(f"3 records were copied to {len(found)}")
