"""Tests that the walkthrough can leave out one section of a page."""

import pytest

from tests.compose.stack import ROOT
from tests.compose.walkthrough import PAGES, without_sections


def test_only_the_named_section_of_the_guide_is_left_out():
    guide = (ROOT / PAGES["guide"]).read_text()
    start, end = guide.index("## Run chaos"), guide.index("## Check the orders")
    assert without_sections(guide, ["Run chaos"]) == guide[:start] + guide[end:]


def test_an_unknown_heading_is_refused():
    with pytest.raises(SystemExit, match="no section 'Run'"):
        without_sections("## Run chaos\n", ["Run"])
