"""Tests of the generated configuration reference page."""

from pathlib import Path

from quorumlog.metadata.configs.broker import BROKER_SETTINGS
from quorumlog.metadata.configs.topic import TOPIC_SETTINGS
from quorumlog.node.config.page import render

PAGE = Path(__file__).parents[2] / "docs" / "reference" / "configuration.md"


def test_the_configuration_page_is_up_to_date() -> None:
    """The configuration reference page matches the settings in the code.

    `python -m quorumlog.node settings > docs/reference/configuration.md` regenerates the page.
    """
    assert PAGE.read_text(encoding="utf-8") == render()


def test_the_page_names_every_setting() -> None:
    page = render()
    assert [name for name in (*TOPIC_SETTINGS, *BROKER_SETTINGS) if f"`{name}`" not in page] == []
