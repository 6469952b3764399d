"""Tests that the pipeline checker detects lost, duplicated, reordered and damaged rows."""

import pytest

from tests.streams.pipelines.rows import CUSTOMERS, Mistakes, mistakes_in, text_of

ROWS = 2 * CUSTOMERS
RECORDS = [(0, b'{"after": {"note": "%s"}}' % text_of(number).encode()) for number in range(ROWS)]


def test_rows_of_different_customers_may_have_any_order() -> None:
    assert not mistakes_in([RECORDS[1], RECORDS[0], *RECORDS[2:]], ROWS)


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        (RECORDS[:-1], Mistakes(lost=1)),
        ([*RECORDS, (1, RECORDS[0][1])], Mistakes(twice=1)),
        ([*RECORDS[1:], RECORDS[0]], Mistakes(out_of_order=1)),
        ([*RECORDS, (0, text_of(ROWS).encode())], Mistakes(unknown=1)),
        ([(0, text_of(0)[:-1].encode()), *RECORDS[1:]], Mistakes(lost=1, unknown=1)),
    ],
    ids=["lost", "twice in another partition", "out of order", "never written", "damaged"],
)
def test_each_mistake_is_counted(records: list[tuple[int, bytes]], expected: Mistakes) -> None:
    found = mistakes_in(records, ROWS)
    assert found
    assert found == expected
