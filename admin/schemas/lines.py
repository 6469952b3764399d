"""Finds the line of a schema file to which a problem belongs, from a path in the schema.

Avro           /fields/2/type       a JSON pointer
JSON Schema    #/properties/total   a JSON pointer
Protobuf       #/Order/Item/3       messages, and the number of a field
"""

import re
from collections.abc import Iterator

from quorumlog.registry.avro.parsing import without_comments

TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|[{}\[\]:,]|[^\s{}\[\]:,"]+', re.DOTALL)
NAMED_LINE = re.compile(r"\bline (\d+)\b")
NAMED_PLACE = re.compile(r"#/[^\s:]*")
QUOTED = re.compile(r'"[^"]+"')
Pointer = tuple[str, ...]


def line_of(text: str, schema_type: str, place: str) -> int | None:
    """Return the line number, from 1, of the path `place` in a schema. If the path is missing, its nearest ancestor counts."""
    parts = tuple(part.replace("~1", "/").replace("~0", "~") for part in place.lstrip("#").split("/") if part)
    if schema_type == "PROTOBUF":
        return _line_in_protobuf(text, parts)
    lines: dict[Pointer, int] = {}
    for pointer, line in _places(without_comments(text) if schema_type == "AVRO" else text):
        lines.setdefault(pointer, line)
    return next((lines[parts[:size]] for size in range(len(parts), -1, -1) if parts[:size] in lines), None)


def line_of_error(text: str, schema_type: str, message: str) -> int:
    """Guess the line number to which a parser's error message refers, from a line, a path or a quoted word in it."""
    if match := NAMED_LINE.search(message):
        return int(match[1])
    if match := NAMED_PLACE.search(message):
        return line_of(text, schema_type, match[0]) or 1
    quoted = next((word for word in QUOTED.findall(message) if word in text), "")
    return text.count("\n", 0, text.find(quoted)) + 1


def _places(text: str) -> Iterator[tuple[Pointer, int]]:
    """Yield the pointer and the line number of each key and each value in a JSON text."""
    path: list[str] = []
    inside: list[str] = []  # brackets
    key = ""
    is_value = True
    line = 1
    end = 0
    for token in TOKEN.finditer(text):
        line = line + text.count("\n", end, token.start())
        end = token.start()
        word = token[0]
        if word in "]}" and inside:
            inside.pop()
            path = path[:-1] if path else path
            is_value = False
        elif word == ",":
            if inside and inside[-1] == "[" and path:
                path[-1] = str(int(path[-1]) + 1)
            is_value = bool(inside) and inside[-1] == "["
        elif word == ":":
            is_value = True
        elif inside and inside[-1] == "{" and not is_value:
            key = word[1:-1]
            path[-1] = key
            yield tuple(path), line
        else:
            yield tuple(path), line
            if word in "[{":
                inside.append(word)
                path.append("0" if word == "[" else "")
                is_value = word == "["


def _line_in_protobuf(text: str, parts: Pointer) -> int | None:
    """Return the line of a path of message names and field numbers in a Protobuf file, as far as the path can be followed."""
    start = 0
    for part in parts:
        pattern = rf"=\s*{part}\b" if part.isdecimal() else rf"\b(?:message|enum|oneof|group)\s+{re.escape(part)}\b"
        match = re.compile(pattern).search(text, start)
        if match is None:
            break
        start = match.start()
    return text.count("\n", 0, start) + 1
