"""The reference of the history checker and the definitions of its anomalies agree with the code."""

import re
from pathlib import Path

from quorumlog.checker.anomalies import MEANINGS
from quorumlog.checker.history import read_history

DOCS = Path(__file__).parents[2] / "docs"
TEXT = (DOCS / "reference" / "checker.md").read_text(encoding="utf-8")
ANOMALIES = (DOCS / "development" / "anomalies.md").read_text(encoding="utf-8")


def test_the_example_is_a_history(tmp_path: Path) -> None:
    """What people copy from there is understood."""
    (tmp_path / "history.jsonl").write_text(TEXT.partition("```json\n")[2].partition("```")[0], encoding="utf-8")
    assert [operation.kind for operation in read_history(tmp_path / "history.jsonl")] == ["send", "assign", "poll", "txn"]


def test_every_kind_is_defined() -> None:
    """The table of anomalies has all kinds, and no other."""
    table = ANOMALIES.partition("| Kind | Definition | Example |")[2].partition("\n\n")[0]
    assert set(re.findall(r"^\| `([\w-]+)`", table, re.MULTILINE)) == set(MEANINGS)
