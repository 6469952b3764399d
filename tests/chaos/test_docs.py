"""Tests that the documentation describes every chaos fault, and names the guarantee that it tests."""

import re
from pathlib import Path

from tests.chaos.faults import FAULTS

DOCS = Path(__file__).resolve().parents[2] / "docs" / "development"


def test_every_fault_is_explained() -> None:
    """The fault table in docs/development/chaos.md lists exactly the faults that exist."""
    text = (DOCS / "chaos.md").read_text().partition("## Faults")[2].partition("## Rounds")[0]
    assert re.findall(r"^\| `([a-z-]+)` \|", text, re.MULTILINE) == list(FAULTS)


def test_every_fault_is_listed_under_a_guarantee() -> None:
    """The table of guarantees in docs/development/evidence.md names exactly the faults that exist."""
    text = (DOCS / "evidence.md").read_text()
    named = [name for names in re.findall(r"chaos: (`[^|]*)\|", text) for name in re.findall(r"`([a-z-]+)`", names)]
    assert sorted(named) == sorted(FAULTS)
