"""What the copiers' judge sees: each record once, in its partition, in order. Offsets may differ."""

import pytest

from tests.streams.copying import compare
from tests.support.events import Found

GIVEN = [Found(0, 0, b"a", 0), Found(0, 1, b"b", 2), Found(1, 0, b"c", 1)]


def test_markers_between_the_records_are_no_difference() -> None:
    assert compare(GIVEN, [Found(one.partition, 3 * one.offset, one.key, one.number) for one in GIVEN]) == []


@pytest.mark.parametrize(
    "found",
    [GIVEN[:2], [*GIVEN, GIVEN[0]], [GIVEN[1], GIVEN[0], GIVEN[2]], [*GIVEN[:2], Found(0, 2, b"c", 1)]],
    ids=["lost", "twice", "out of order", "in another partition"],
)
def test_every_mistake_is_named(found: list[Found]) -> None:
    (sentence,) = compare(GIVEN, found)
    assert sentence.startswith(f"3 records were copied to {len(found)}")
