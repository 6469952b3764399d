"""Parses PostgreSQL's text for arrays and hstore values."""

import re
from functools import cache

# An element is quoted, or has none of these characters. Braces within an array are those of its dimensions.
ELEMENT = r'"((?:[^"\\]|\\.)*)"|([^{}%s"\\]+)'
PAIR = re.compile(r'"((?:[^"\\]|\\.)*)"=>(?:"((?:[^"\\]|\\.)*)"|NULL)')
ESCAPED = re.compile(r"\\(.)", re.DOTALL)


@cache
def _element(delimiter: str) -> re.Pattern[str]:
    return re.compile(ELEMENT % re.escape(delimiter))


def parse_array(text: str, delimiter: str = ",") -> list[str | None]:
    """Parse an array such as `{1,NULL,"a b"}` into a flat list of its elements.

    The dimensions of an array are not part of its type, and are left out.
    """
    if text.startswith("["):  # bounds other than 1: [0:1]={a,b}
        text = text.partition("=")[2]
    elements: list[str | None] = []
    for quoted, plain in _element(delimiter).findall(text):
        if plain:
            elements.append(None if plain == "NULL" else plain)
        else:
            elements.append(ESCAPED.sub(r"\1", quoted))
    return elements


def parse_hstore(text: str) -> dict[str, str | None]:
    """Parse an hstore value such as `"a"=>"1", "b"=>NULL` into a dictionary."""
    return {ESCAPED.sub(r"\1", pair[1]): None if pair[2] is None else ESCAPED.sub(r"\1", pair[2]) for pair in PAIR.finditer(text)}
