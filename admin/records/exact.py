"""JSON whose numbers keep all their digits."""

import json
from dataclasses import dataclass
from decimal import Decimal, InvalidOperation
from typing import Any


@dataclass(frozen=True, slots=True)
class Number:
    """A number with a fraction or an exponent, as it was written."""

    text: str


def _float_if_exact(text: str) -> float | Number:
    try:
        return float(text) if Decimal(repr(float(text))) == Decimal(text) else Number(text)
    except InvalidOperation:  # an exponent beyond all limits
        return Number(text)


AS_WRITTEN, BY_VALUE = json.JSONDecoder(parse_float=Number), json.JSONDecoder(parse_float=_float_if_exact)


def loads(content: bytes, decoder: json.JSONDecoder = AS_WRITTEN) -> Any:
    """With BY_VALUE, 1.50 and 1.5 are the same number. Raises ValueError."""
    try:
        return decoder.decode(content.decode(json.detect_encoding(content)))
    except RecursionError:
        raise ValueError("it is nested too deeply") from None
    except json.JSONDecodeError as error:
        raise ValueError(f"{error.msg} at character {error.pos + 1}") from None


def dumps(value: Any, *, ensure_ascii: bool = False) -> str:
    """As `json.dumps`. Raises RecursionError."""
    match value:
        case Number(text=text):
            return text
        case dict():
            pairs = (
                f"{dumps(key, ensure_ascii=ensure_ascii)}: {dumps(one, ensure_ascii=ensure_ascii)}" for key, one in value.items()
            )
            return f"{{{', '.join(pairs)}}}"
        case list():
            return f"[{', '.join(dumps(one, ensure_ascii=ensure_ascii) for one in value)}]"
        case _:
            return json.dumps(value, ensure_ascii=ensure_ascii)
