"""Tests of the output format of `quorumlog cluster events`, and of its `--from` option."""

from typing import Any

import pytest

from quorumlog.admin.diagnosis.events import Event
from tests.cli.conftest import Run


def event(**known: Any) -> dict[str, Any]:
    empty = {"time_ms": 1_700_000_000_000, "kind": "leader", "topic": None, "partition": None, "node": None, "reason": ""}
    return empty | {"what": "leader 2 after 1"} | known


@pytest.mark.parametrize(
    ("known", "text"),
    [
        ({"topic": "t", "partition": 0, "reason": "why"}, "2023-11-14T22:13:20Z  leader   t-0: leader 2 after 1 (why)"),
        ({"topic": "t", "kind": "topic", "what": "created"}, "2023-11-14T22:13:20Z  topic    t: created"),
        ({"node": 2, "kind": "node", "what": "fenced", "time_ms": None}, "unknown time  node     node 2: fenced"),
        ({"node": 2, "kind": "voters", "what": "w"}, "2023-11-14T22:13:20Z  voters   cluster: w"),
    ],
)
def test_a_line_has_the_time_the_subject_and_the_reason(known: dict[str, Any], text: str) -> None:
    assert str(Event(index=1, **event(**known))) == text


def test_since_refuses_a_number_without_a_unit(run: Run) -> None:
    result = run("cluster", "events", "--from", "17", "--bootstrap-server", "127.0.0.1:1")
    assert result.exit_code == 2
    assert "expected is an age like 2h" in result.output
