"""Converts nodes to values of the type that their key needs. `what` names the value in messages. Each function raises Mistake."""

import re
from collections.abc import Collection

from quorumlog.admin.errors import InvalidInput
from quorumlog.admin.suggest import unknown
from quorumlog.admin.units import duration_ms
from quorumlog.metadata.configs.setting import INT_MAX

from .document import Mistake, Node

LEADING_ZERO = re.compile(r"\s*[-+]?0[0-9]")


def mapping(node: Node, what: str) -> dict[str, Node]:
    """Return the entries of a mapping. An empty value has none."""
    if node.value is None:
        return {}
    if not isinstance(node.value, dict):
        raise Mistake(node.line, f"{what} must be a mapping, with lines such as `KEY: VALUE`, but is {_shown(node)}")
    return node.value


def fields(node: Node, what: str, allowed: Collection[str]) -> dict[str, Node]:
    """Return the entries of a mapping that may have only these keys."""
    entries = mapping(node, what)
    for key, value in entries.items():
        if key not in allowed:
            hint = unknown("key", key[:100], allowed)
            raise Mistake(value.line, f"{what}: {hint}{'' if hint.endswith('?') else '.'} Allowed are {', '.join(allowed)}")
    return entries


def items(node: Node, what: str) -> list[Node]:
    """Return the items of a list. An empty value has none."""
    if node.value is None:
        return []
    if not isinstance(node.value, list):
        raise Mistake(node.line, f"{what} must be a list, with lines that begin with `- `, but is {_shown(node)}")
    return node.value


def one_or_more(node: Node, what: str) -> list[Node]:
    """Return the items of a list that is not empty, or a single value as a list."""
    if not node.value:
        raise Mistake(node.line, f"{what} is empty")
    return node.value if isinstance(node.value, list) else [node]


def text(node: Node, what: str) -> str:
    """Return a single value that is not empty, exactly as it is written."""
    if not node.value:
        raise Mistake(node.line, f"{what} has no value")
    if not isinstance(node.value, str):
        raise Mistake(node.line, f"{what} must be a single value, but is {_shown(node)}")
    return node.value


def number_text(node: Node, what: str) -> str:
    """Return the text of a number, which may have a unit. A leading zero is refused, because some tools read it as octal."""
    written = text(node, what)
    if LEADING_ZERO.match(written):
        raise Mistake(node.line, f"{what} is {_shown(node)}, which YAML may read as an octal number; remove the leading zero")
    return written


def count(node: Node, what: str, *, least: int = 1, most: int = INT_MAX) -> int:
    written = number_text(node, what)
    if not re.fullmatch(r"[0-9]{1,19}", written) or not least <= int(written) <= most:
        raise Mistake(node.line, f"{what} is {_shown(node)}; expected a whole number from {least} to {most}, in digits")
    return int(written)


def flag(node: Node, what: str) -> bool:
    word = text(node, what).lower()
    if word not in ("true", "false"):
        raise Mistake(node.line, f"{what} is {_shown(node)}; expected true or false")
    return word == "true"


def duration(node: Node, what: str) -> int:
    """Return a duration such as 7d in milliseconds."""
    try:
        return duration_ms(number_text(node, what)[:100])
    except InvalidInput as error:
        raise Mistake(node.line, f"{what}: {error}") from None


def choice(node: Node, what: str, allowed: Collection[str]) -> str:
    """Return the one of these upper-case words that the value names, in any letter case."""
    word = text(node, what).upper()
    if word not in allowed:
        raise Mistake(node.line, f"{what} is {_shown(node)}; allowed are {', '.join(allowed)}")
    return word


def _shown(node: Node) -> str:
    if isinstance(node.value, str):
        return repr(node.value[:100])
    return "a list" if isinstance(node.value, list) else "a mapping"
