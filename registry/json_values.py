"""JSON from clients: limits on its nesting, and numbers that keep their exact decimal value."""

import json
import re
from decimal import Decimal
from typing import Any

DEPTH_MAX = 400  # of the values of a new schema: 100 types within each other need up to four each
EXPONENT_MAX = 1_000  # of a decimal; arithmetic with larger ones takes too long
MARK = "\ud800"  # half of a surrogate pair, which no stored text has
MARKED = re.compile(f'"{MARK}([-+.0-9E]+)"')


def depth_of(value: Any) -> int:
    """Return how deeply objects and lists are nested in a JSON value."""
    depth = 0
    level = [value]
    while level := [item for item in level if isinstance(item, dict | list)]:
        depth += 1
        level = [inner for container in level for inner in (container.values() if isinstance(container, dict) else container)]
    return depth


def check_depth(value: Any, depth_max: int = DEPTH_MAX) -> None:
    """Raise ValueError if objects and lists are nested more than `depth_max` levels deep."""
    if depth_of(value) > depth_max:
        raise ValueError(f"more than {depth_max} objects and lists within each other")


def check_numbers(text: str) -> None:
    """Raise ValueError if the JSON text has NaN, an infinity, or a number that `exact_loads` cannot keep exactly."""

    def check(number: str) -> None:
        if _is_beyond(number):
            raise ValueError(f"the number {number[:40]} has more than {EXPONENT_MAX} characters, or a larger exponent than that")

    def refuse(word: str) -> None:
        raise ValueError(f"{word} is no number of JSON")

    json.loads(text, parse_float=check, parse_constant=refuse)


def exact_loads(text: str | bytes) -> Any:
    """Parse JSON, and return each number that a float would round as a Decimal. Raises ValueError and RecursionError."""
    return json.loads(text, parse_float=_number)


def _number(text: str) -> float | Decimal:
    number = float(text)
    return number if repr(number) == text or _is_beyond(text) or Decimal(repr(number)) == Decimal(text) else Decimal(text)


def _is_beyond(text: str) -> bool:
    """Return whether a number has too many characters, or too large an exponent, to be kept as a Decimal."""
    return len(text) > EXPONENT_MAX or int(text.lower().partition("e")[2].lstrip("+-") or 0) > EXPONENT_MAX


def exact_dumps(value: Any, *, sort_keys: bool = False) -> str:
    """Serialize a value as compact JSON, with Decimals as exact numbers.

    Decimals are first written as strings that begin with MARK. If another string contains MARK, they stay so, and the text cannot
    be encoded.
    """
    decimals = []

    def marked(number: Decimal) -> str:
        decimals.append(number)
        return f"{MARK}{number:E}"

    text = json.dumps(value, separators=(",", ":"), ensure_ascii=False, sort_keys=sort_keys, default=marked)
    return MARKED.sub(r"\1", text) if text.count(MARK) == len(decimals) else text


def size_as_string(text: str) -> int:
    """Return how many bytes the text takes as a JSON string, with quotes and escapes."""
    return len(json.dumps(text, ensure_ascii=False).encode(errors="replace"))


def decimal_of(number: float | Decimal) -> Decimal:
    """Convert a number to the Decimal that its author wrote: 0.1, and not the nearest binary fraction."""
    return Decimal(repr(number)) if isinstance(number, float) else Decimal(number)
