"""The page of settings."""

from pathlib import Path

from quorumlog.metadata.configs.broker import BROKER_SETTINGS
from quorumlog.metadata.configs.topic import TOPIC_SETTINGS
from quorumlog.node.config.page import render

PAGE = Path(__file__).parents[2] / "docs" / "reference" / "configuration.md"


def test_the_page_is_as_the_code_says() -> None:
    """The page is written from the tables; `python -m quorumlog.node settings > docs/reference/configuration.md` renews it."""
    assert PAGE.read_text(encoding="utf-8") == render()


def test_the_page_names_every_setting() -> None:
    page = render()
    assert [name for name in (*TOPIC_SETTINGS, *BROKER_SETTINGS) if f"`{name}`" not in page] == []
