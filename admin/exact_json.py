"""JSON whose numbers keep all their digits."""

import json
from dataclasses import dataclass
from decimal import Decimal, InvalidOperation
from typing import Any


@dataclass(frozen=True, slots=True)
class Number:
    """A JSON number with a fraction or an exponent, kept as its original text."""

    text: str


def _float_if_exact(text: str) -> float | Number:
    """Parse a number as a float if that keeps its decimal value, and otherwise keep its text as a `Number`."""
    try:
        return float(text) if Decimal(repr(float(text))) == Decimal(text) else Number(text)
    except InvalidOperation:  # an exponent beyond all limits
        return Number(text)


AS_WRITTEN, BY_VALUE = json.JSONDecoder(parse_float=Number), json.JSONDecoder(parse_float=_float_if_exact)


def loads(content: bytes, decoder: json.JSONDecoder = AS_WRITTEN) -> Any:
    """Parse JSON without rounding its numbers. Raises ValueError.

    By default, numbers keep their spelling. With BY_VALUE, 1.50 and 1.5 are the same number.
    """
    try:
        return decoder.decode(content.decode(json.detect_encoding(content)))
    except RecursionError:
        raise ValueError("it is nested too deeply") from None
    except json.JSONDecodeError as error:
        raise ValueError(f"{error.msg} at character {error.pos + 1}") from None


def dumps(value: Any, *, ensure_ascii: bool = False) -> str:
    """Serialize a value like `json.dumps`, and write each `Number` with its original digits. Raises RecursionError."""
    match value:
        case Number(text=text):
            return text
        case dict():
            pairs = (
                f"{dumps(key, ensure_ascii=ensure_ascii)}: {dumps(item, ensure_ascii=ensure_ascii)}"
                for key, item in value.items()
            )
            return f"{{{', '.join(pairs)}}}"
        case list():
            return f"[{', '.join(dumps(item, ensure_ascii=ensure_ascii) for item in value)}]"
        case _:
            return json.dumps(value, ensure_ascii=ensure_ascii)
