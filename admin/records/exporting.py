"""Exports records as JSON lines that `quorumlog produce --input json` reads, or as CSV for a spreadsheet.

A spreadsheet respects a quotation mark only at the start of a cell. If it expects another separator, it splits a value such as
`a;=1+1`, and computes the second part. So a value in which such a part could call a function or a program is encoded.
"""

import base64
import csv
import io
import json
import re
from collections.abc import Iterable, Sequence
from typing import Literal

from confluent_kafka import Message

from quorumlog.admin.schemas.decoder import KEY, VALUE

from .decoding import LenientDecoder, is_text
from .headers import headers_of
from .lines import record_fields
from .shown import time_of

Separator = Literal[",", ";"]
COLUMNS = ("partition", "offset", "time", "key", "key_form", "value", "value_form", "headers")
BYTE_ORDER_MARK = b"\xef\xbb\xbf"  # without it, Excel does not read UTF-8
INNER_CALLS = {  # by the separator of the file: a formula with a call, behind the other separator or a line end
    separator: re.compile(rf'[{other}\r\n][ \t"]*+[=+\-@][^{other}\r\n(|]*+[(|]') for separator, other in (",;", ";,")
}


def json_lines(messages: Iterable[Message]) -> bytes:
    """Format records as JSON lines, with keys and values as they are stored. Raises UnreadableHeaders."""
    return "".join(f"{json.dumps(record_fields(message), ensure_ascii=False)}\n" for message in messages).encode()


def csv_head(separator: Separator = ",") -> bytes:
    """Return the beginning of a CSV export: a byte order mark and the header row."""
    return BYTE_ORDER_MARK + _csv([COLUMNS], separator)


def csv_rows(messages: Iterable[Message], decoder: LenientDecoder, separator: Separator = ",") -> bytes:
    """Format records as CSV rows, with keys and values decoded by the registry. Raises UnreadableHeaders.

    The columns `key_form` and `value_form` are text, base64 or null.
    """
    return _csv((_row(message, decoder, separator) for message in messages), separator)


def _row(message: Message, decoder: LenientDecoder, separator: Separator) -> Sequence[object]:
    key, value = (_cells(decoder.decoded(message, part), separator) for part in (KEY, VALUE))
    headers = json.dumps(record_fields(message)["headers"], ensure_ascii=False) if headers_of(message) else ""
    if INNER_CALLS[separator].search(headers):
        headers = headers.replace("(", r"\u0028").replace("|", r"\u007c")
    offset = message.offset() or 0
    return message.partition(), offset if offset < 10**15 else _text(str(offset)), time_of(message), *key, *value, _text(headers)


def _cells(content: bytes | None, separator: Separator) -> tuple[str, str]:
    """Return the two CSV cells of a key or a value: its text and its form."""
    if content is None:
        return "", "null"
    if is_text(content) and not INNER_CALLS[separator].search(text := content.decode()):
        return _text(text), "text"
    return _text(base64.b64encode(content).decode()), "base64"


def _text(text: str) -> str:
    """Insert an apostrophe before a cell that a spreadsheet could take for a formula, or for a number that it would round."""
    return text if not text or text[0].isalpha() or text[0] in "{[" else f"'{text}"


def _csv(rows: Iterable[Sequence[object]], separator: Separator) -> bytes:
    csv.writer(output := io.StringIO(), delimiter=separator, quoting=csv.QUOTE_ALL).writerows(rows)
    return output.getvalue().encode()
