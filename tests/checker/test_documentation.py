"""Tests that the history checker's reference page and anomaly definitions agree with the code."""

import re
from pathlib import Path

from quorumlog.checker.anomalies import MEANINGS
from quorumlog.checker.history import read_history

DOCS = Path(__file__).parents[2] / "docs"
TEXT = (DOCS / "reference" / "checker.md").read_text(encoding="utf-8")
ANOMALIES = (DOCS / "development" / "anomalies.md").read_text(encoding="utf-8")


def test_the_documented_example_history_can_be_parsed(tmp_path: Path) -> None:
    """`read_history` parses the JSON example in docs/reference/checker.md."""
    (tmp_path / "history.jsonl").write_text(TEXT.partition("```json\n")[2].partition("```")[0], encoding="utf-8")
    assert [operation.kind for operation in read_history(tmp_path / "history.jsonl")] == ["send", "assign", "poll", "txn"]


def test_every_kind_is_defined() -> None:
    """The table in docs/development/anomalies.md defines exactly the kinds of anomaly that the checker reports."""
    table = ANOMALIES.partition("| Kind | Definition | Example |")[2].partition("\n\n")[0]
    assert set(re.findall(r"^\| `([\w-]+)`", table, re.MULTILINE)) == set(MEANINGS)
