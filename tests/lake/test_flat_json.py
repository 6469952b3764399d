"""Tests that the fast path through Arrow's JSON reader either declines or matches the general path."""

import itertools
from decimal import Decimal

import pytest

from quorumlog.connect.lake.arrays import columns_of
from quorumlog.connect.lake.flat_json import flat_columns
from quorumlog.connect.lake.json_values import loads

KIND = {"fields": {"s": "string", "n": "long", "b": "boolean", "d": "decimal(18)", "w": "decimal(0)", 'x"d': "long"}}
GOOD = b'{"s": "a", "n": 1, "b": true, "d": 0.1, "w": 5}'
TOKENS = rb"""0 -0 01 -01 1. .5 +1 - 1.0 1.50 00.5 1e2 1e30 1e300 1e999999999 1e-19 0x10 9223372036854775807 9223372036854775808
-9223372036854775809 123456789012345678901.5 99999999999999999999.999999999999999999 0.1234567890123456789 NaN Infinity
true tru truex false null nul nullx
"1.5" "" "\ud800" "\ud83d\ude00" "\u0000" "\x" "a"b [] [1] {} 1,"n":2 1, 1}{"n":2 1}1{ 1}null{ 1}}""".split()
TOKENS += [b'"\xff"', b'"\t"', b'"\xed\xa0\x80"', b"1 2", b"1}\n{", b"1}\r{", b"\n1", b"1\0", b""]


def check(values):
    if (columns := flat_columns(KIND, values)) is not None:
        assert columns == columns_of(KIND, list(map(loads, values))), values


def test_ordinary_records_take_the_fast_path():
    columns = flat_columns(KIND, [GOOD, b'{"d":null}', b"{}"])
    assert columns[3].to_pylist() == [Decimal("0.1"), None, None]


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("name", [b"s", b"n", b"b", b"d", b"w", rb"\u0064", b"other"])
def test_the_fast_path_declines_or_matches_the_general_path_for_any_token(name):
    for token, before in itertools.product(TOKENS, (b"", rb'"x\"d": 1, ')):
        value = b'{%b"%b": %b}' % (before, name, token)
        check([value, GOOD])
        check([GOOD, value])


def test_no_object_spans_two_records():
    pieces = [b'{"n":', b"1}", b'{"s": "}', b'{"}', b"{}{}", b"{}\n{}", b"{}", b"", b"null", b"{", b"}"]
    for values in itertools.product(pieces, repeat=3):
        check(values)
