"""Tests of filtering record values with JSONPath."""

import json

import pytest

from quorumlog.admin import InvalidInput
from quorumlog.admin.records import jsonpath
from quorumlog.admin.records.jsonpath import selects

ORDER = '{"id": 9007199254740993, "country": "Österreich", "note": "a\\rb", "gift": null, "items": [{"price": 2.55}]}'.encode()


@pytest.mark.parametrize(
    ("text", "is_match"),
    [
        ("$.country", True),
        ("$.gift", True),
        ("$.missing", False),
        ("$..price", True),
        ("$.items[?@.price > 2]", True),
        ("$.items[?@.price > 3]", False),
        ("$.country == 'Österreich' && count($.items[*]) == 1", True),
        ("@.country != 'Österreich'", False),
        ("$.items[0].price == 2.55", True),
        ("$.id == 9007199254740993", True),
        ("$.id == 9007199254740992", False),
        ("match($.country, '.ster[r.]eich')", True),
        ("match($.country, 'ster')", False),
        ("search($.country, 'ster')", True),
        ("match($.note, 'a.b')", False),
        ("match($.id, '9.*')", False),
        ("search($.country, '(')", False),
    ],
)
def test_queries_and_conditions_select_matching_values(text, is_match):
    assert selects(text)(ORDER) is is_match


@pytest.mark.parametrize("content", [b"", b"text", b"\xff\xfe\xfd", b"[" * 100_000])
def test_what_is_not_json_does_not_match(content):
    assert not selects("$")(content)


@pytest.mark.parametrize("text", ["country", "$.a ==", "$[", "$.a][?@.b", "$.a == 1e999999", "$[?" + "(" * 900])
def test_a_wrong_query_is_refused(text):
    with pytest.raises(InvalidInput, match="neither a JSONPath"):
        selects(text)


def test_a_pattern_does_not_backtrack():
    assert not selects("match($.a, '(a|aa)+')")(json.dumps({"a": "a" * 10_000 + "b"}).encode())


def test_the_work_for_one_value_is_bounded(monkeypatch):
    monkeypatch.setattr(jsonpath, "VALUE_S_MAX", 0.01)
    with pytest.raises(InvalidInput, match="for one value"):
        selects("$[?$[?$[?$[?$[?$[?@.x]]]]]]")(json.dumps([*range(100)]).encode())


@pytest.mark.parametrize(
    ("value", "is_match"),
    [("12", True), ("10.50", True), ("1E+2", True), (11, True), ("9", False), ("-20", False), ("12 kg", False), ([], False)],
)
def test_number_compares_a_text_as_a_number(value, is_match):
    assert selects("number($.price) > 10")(json.dumps({"price": value}).encode()) is is_match


def test_number_keeps_the_digits_of_an_id():
    assert [selects(f"number($.id) == {2**53 + n}")(b'{"id": "9007199254740993"}') for n in (0, 1)] == [False, True]
