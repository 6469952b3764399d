"""Generates the tables at the end of `docs/reference/kafka-settings.md`. A test compares the two."""

import textwrap
from collections.abc import Iterable

from quorumlog.metadata.configs.broker import BROKER_SETTINGS

from .table import RENAMED, ROWS, Effect, row_for

MARK = "<!-- `python -m quorumlog.node kafka-settings` generates the rest of this page. -->\n"
PAGE_WIDTH = 130


def render() -> str:
    """Return the generated part of the page, in Markdown."""
    same_words = sorted(name for name, own_name in RENAMED.items() if own_name == name.replace(".", "_"))
    defaults = [name for name in BROKER_SETTINGS if name not in RENAMED and row_for(name).effect is Effect.DEFAULT]
    renamed = [f"| `{name}` | `{own_name}` |" for name, own_name in sorted(RENAMED.items()) if name not in same_words]
    return "\n".join(
        (
            MARK,
            "## Translated settings\n",
            _table("Becomes", [*_rows(Effect.TRANSLATED), *renamed]),
            _paragraph(f"These become the node setting with underscores for the dots: {_code(same_words)}."),
            _paragraph(f"These become defaults in `broker_settings`: {_code(defaults)}."),
            "## Refused settings\n",
            _table("Remedy", _rows(Effect.REFUSED)),
            "## Settings without a meaning\n",
            _table("Reason", _rows(Effect.NO_MEANING)),
            _paragraph(
                "The same holds for the [settings without an effect](configuration.md#settings-without-an-effect), and for those "
                "that tune Kafka's threads, buffers and queues."
            ),
        )
    )


def _rows(effect: Effect) -> list[str]:
    return [f"| {_code(row.names.split())} | {row.text} |" for row in ROWS if row.effect is effect]


def _table(title: str, rows: Iterable[str]) -> str:
    return "".join(f"{line}\n" for line in (f"| Kafka's setting | {title} |", "|---|---|", *rows))


def _paragraph(text: str) -> str:
    return textwrap.fill(text, PAGE_WIDTH, break_on_hyphens=False) + "\n"


def _code(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)
