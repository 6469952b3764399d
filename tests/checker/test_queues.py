"""Tests of the checker's queue anomalies, each with a small faulty history and similar correct ones."""

import json
import re

import pytest

from quorumlog.checker.analysis import check
from quorumlog.checker.excerpt import describe, excerpt
from quorumlog.checker.history import HistoryError, Operation, Outcome, Queued, Send, read_history, to_json


def given(text):
    """Parse a queue history from a compact text of semicolon-separated operations, one per second.

    "deliver? a2k" is a delivery of a with an unknown outcome, delivery count 2 and ordering key k. "!" marks a failure. The
    values a, b, c are at offsets 0, 1, 2 of partition x.
    """
    history = []
    for place, words in enumerate(text.split(";")):
        kind, *names = words.split()
        outcome = {"?": Outcome.UNKNOWN, "!": Outcome.FAIL}.get(kind[-1], Outcome.OK)
        parsed = [re.fullmatch(r"([abc])(\d?)(\w?)", name).groups() for name in names]
        records = tuple(Queued("x", "abc".index(value), value, int(count or 1), order or None) for value, count, order in parsed)
        if kind.startswith("send"):
            fields = {"steps": tuple(Send("x", record.value, record.offset) for record in records)}
        else:
            fields = {"group": "g", "records": records, "keys": ("x",) if kind == "drained" else ()}
        history.append(Operation(place, kind.rstrip("?!"), place, place + 0.5, outcome, **fields))
    return history


CASES = {
    "send a b; deliver a b; accept a; reject b; dead b; drained": [],
    "send a b; deliver a; accept a; drained": ["queue-loss"],
    "send a; deliver a; release a; drained": ["queue-loss"],
    "send a; deliver a; reject a; drained": ["queue-loss"],
    "send a; deliver a; accept! a; drained": ["queue-loss"],
    "send a; deliver a; accept? a; drained": [],
    "send? a; drained": [],
    "drained; send a": [],
    "deliver a; accept a; deliver a2": ["queue-return"],
    "deliver a; accept a; deliver a": ["queue-return"],
    "deliver a; reject a; deliver a2": ["queue-return"],
    "deliver a; accept? a; deliver a2": [],
    "deliver a; release a; deliver a2": [],
    "deliver a2; accept a2; deliver a1": [],
    "deliver a; accept a; dead a": ["accepted-and-dead"],
    "deliver a; accept? a; dead a; dead a": [],
    "deliver a1k; accept a; deliver b1k": [],
    "deliver a1k b1k; accept a b": ["queue-order"],
    "deliver b1k; accept b; deliver a1k; accept a": ["queue-order"],
    "deliver a1k; release a; deliver b1k; deliver a2k; accept a2": ["queue-order"],
    "deliver a1k; accept! a; deliver b1k; deliver a2k; accept a2": ["queue-order"],
    "deliver a1k; deliver c1k; accept a; deliver b1k; dead b": ["queue-order"],
    "deliver a1k; deliver a2k; accept a2; deliver b1k": [],
    "deliver a1k; deliver b1k; accept? a; dead a": [],
    "deliver a1k b1m c; accept a b c": [],
}


@pytest.mark.parametrize(("text", "kinds"), CASES.items())
def test_a_history_has_exactly_these_anomalies_in_any_order_of_its_lines(text, kinds):
    for history in (given(text), given(text)[::-1]):
        assert [anomaly.kind for anomaly in check(history).anomalies] == kinds


def test_a_group_that_was_not_drained_has_a_note():
    assert check(given("deliver a")).notes == ("groups that were not drained, and may have lost records: g",)


def test_an_excerpt_has_only_the_records_of_its_anomaly():
    history = given("deliver a b; accept a b; deliver b2")
    (anomaly,) = check(history).anomalies
    shown = [describe(*one).partition(" s, ")[2] for one in excerpt(history, anomaly)]
    assert shown == ["accept ok: 'b' at 1 of x, count 1", "deliver ok: 'b' at 1 of x, count 2"]


def test_operations_are_read_as_they_were_written(tmp_path):
    history = given("send a; deliver a2k b; accept? a; dead b; drained")
    (tmp_path / "history").write_text("".join(to_json(one) + "\n" for one in history))
    assert read_history(tmp_path / "history") == history


@pytest.mark.parametrize(
    ("change", "message"),
    [({"group": None}, '"group" is null'), ({"records": [["x", -1, "a", 1]]}, '"records" is'), ({"records": 3}, '"records" is')],
)
def test_a_wrong_field_is_named(tmp_path, change, message):
    (tmp_path / "history").write_text(json.dumps(json.loads(to_json(given("deliver a")[0])) | change))
    with pytest.raises(HistoryError, match=message):
        read_history(tmp_path / "history")
