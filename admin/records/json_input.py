"""Recognizes JSON that is not one value in each line, and splits it into values: arrays, and indented objects.

Only the white space between tokens is removed. Numbers, escapes and repeated names stay as they were written.
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice

from quorumlog.admin.errors import InvalidInput
from quorumlog.host.text import LINE_BYTES_MAX

from .files import Input
from .sources import Piece, lines_of

TOKEN = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|[\[\]{},:]|[^ \t\r"\[\]{},:]+')  # a string cannot span lines
DEPTH_CHANGES = {b"[": 1, b"{": 1, b"]": -1, b"}": -1}
NOT_NUMBERS = {b"NaN", b"Infinity", b"-Infinity"}  # Python accepts them, but most consumers do not
ARRAY_OF_OBJECTS = re.compile(rb'\s*\[\s*\{\s*"')
FAULTY_OPENING = re.compile(rb"""[\[\s]*\{\s*["'].*,\s*|\s*[\[{]\s*/[/*].*""")  # continues after a comma, or has a comment
LINE_SUFFIXES = (".jsonl", ".ndjson")
HELD_BYTES_MAX = 64 << 20  # of an array from a pipe
AS_LINES = "--input lines sends each line as it is"
SYNTAX = json.JSONDecoder(parse_int=str, parse_float=str)

Token = tuple[int, bytes]  # with the number of its line


def lines_or_values(source: Input, *, needs_objects: bool, keeps_blank: bool, notify: Callable[[str], None]) -> Iterator[Piece]:
    """Yield the lines of the input, or its JSON values if it has an array or indented objects. Raises InvalidInput.

    A file whose name says JSON must be JSON. With `needs_objects`, an array cannot be meant as one record.
    """
    name = str(source.name).lower().removesuffix(".gz")
    is_named_json = name.endswith((".json", *LINE_SUFFIXES))
    lines = lines_of(source, keeps_blank=keeps_blank)
    for first in lines:
        if first.content.strip():
            break
        yield first
    else:
        return

    is_array = first.content.lstrip().startswith(b"[")
    has_objects = bool(ARRAY_OF_OBJECTS.match(first.content)) and not name.endswith(LINE_SUFFIXES)
    is_unfinished = _is_unfinished(first.content)
    following = list(islice(lines, 1)) if is_unfinished or source.size else []  # a complete line of a pipe must not wait
    is_whole_file = bool(source.size) and not following
    lines = chain([first], following, lines)
    is_saved_array = is_array and is_whole_file and name.endswith(".json")
    has_preface = first.content.startswith((b"//", b"/*", b"```")) and any(_is_unfinished(line.content) for line in following)
    if (is_unfinished and following) or (has_objects and needs_objects) or is_saved_array or has_preface:
        yield from values_in(source, lines)
        return
    if has_objects and (is_whole_file or not source.size):
        notify(f"{first.name} is sent as one record; --input json-values sends each element of an array as a record")

    may_be_log = not (source.size or is_named_json or needs_objects)
    if may_be_log and first.content.strip() not in (b"{}", b"[]"):  # jq prints these two in one line
        yield from _only_lines(lines, notify) if _is_structure(first.content) else lines
    else:
        yield from _lines_until_indented(source, lines, is_named_json=is_named_json)


def _only_lines(lines: Iterator[Piece], notify: Callable[[str], None]) -> Iterator[Piece]:
    """Yield each line of a pipe that began with a line of JSON, and warn once if indented JSON seems to follow.

    It may be the log of a running program, which an error would cut off.
    """
    for line in lines:
        yield line
        if line.content.strip() in (b"{", b"["):
            notify(f"{line.name} is sent as a record, like each line; --input json-values joins the lines of indented JSON")
            break
    yield from lines


def _lines_until_indented(source: Input, lines: Iterator[Piece], *, is_named_json: bool) -> Iterator[Piece]:
    """Yield the lines, and change to JSON values where an indented object follows lines of JSON. Raises InvalidInput."""
    for index, line in enumerate(lines):
        text = line.content.strip()
        if index and text == b"[":
            raise _ambiguous(line.name, "an array follows other values")
        if (index and text == b"{") or (is_named_json and text and not _is_json(text)):
            yield from values_in(source, chain([line], lines))
            return
        yield line
        looks_like_json = text[:1] + text[-1:] in (b"{}", b"[]") if index else _is_structure(text)  # parsing all is slow
        if text and not is_named_json and not looks_like_json:
            break  # this is plain text, in which a bracket means nothing
    yield from lines


def values_in(source: Input, lines: Iterable[Piece], *, splits_all: bool = False) -> Iterator[Piece]:
    """Yield each JSON value in the lines, and the elements in place of an array. Raises InvalidInput.

    An array beside other values might be meant as one record, so it is refused without `splits_all`.
    """
    name = source.name
    tokens = ((line.line or 0, match[0]) for line in lines for match in TOKEN.finditer(line.content))
    for index, (number, token) in enumerate(tokens):
        if token != b"[":
            yield _value(name, (number, token), tokens)
            continue
        if index and not splits_all:
            raise _ambiguous(f"{name}, line {number}", "an array follows other values")
        elements = _elements(name, number, tokens, is_last=not splits_all)
        yield from elements if source.size else _held(elements)


def _elements(name: str, first_line: int, tokens: Iterator[Token], *, is_last: bool) -> Iterator[Piece]:
    """Yield the elements of an array whose opening bracket has been read. With `is_last`, nothing may follow the array."""

    def take() -> Token:
        for token in tokens:
            return token
        raise _malformed(name, first_line, "the array that begins here is never closed")

    number, token = take()
    while token != b"]":
        yield _value(name, (number, token), tokens)
        separator_line, separator = take()
        if separator == b"]":
            break
        if separator != b",":
            raise _malformed(name, separator_line, "expecting ',' or ']'")
        number, token = take()
        if token == b"]":
            raise _malformed(name, separator_line, "a comma follows the last element")
    if is_last:
        for extra in tokens:
            raise _ambiguous(_value(name, extra, tokens).name, "another value follows the array")


def _value(name: str, first: Token, tokens: Iterator[Token]) -> Piece:
    """Read and validate the value that begins with the token `first`."""
    first_line = last_line = first[0]
    compact = bytearray()
    spaced = bytearray()  # keeps tokens and lines apart, for the validation
    depth = 0
    for number, token in chain([first], tokens):
        if token in NOT_NUMBERS:
            raise _malformed(name, number, f"{token.decode()} is not a number; write null")
        if token.startswith((b"//", b"/*", b"#")):
            raise _malformed(name, number, "comments are not allowed")
        if token.startswith(b"```"):
            raise _malformed(name, number, "remove the fence of Markdown")
        compact += token
        spaced += (b"\n" * (number - last_line) or b" ") + token
        last_line = number
        depth += DEPTH_CHANGES.get(token, 0)
        if depth <= 0:
            break
        if len(compact) > LINE_BYTES_MAX:
            raise InvalidInput(f"{name}, line {first_line}: the JSON value does not end within {LINE_BYTES_MAX} bytes")
    try:
        SYNTAX.decode(spaced.decode())
    except json.JSONDecodeError as error:
        if error.pos == len(error.doc):
            raise _malformed(name, first_line, "the value that begins here is never closed") from None
        cause = error.msg.lower().removesuffix(" at").removesuffix(" starting")
        origin = f", in the value that begins in line {first_line}" if error.lineno > 1 else ""
        raise _malformed(name, first_line + error.lineno - 1, cause + origin) from None
    except RecursionError:
        raise _malformed(name, first_line, "it is nested too deeply") from None
    return Piece(name, first_line, bytes(compact), is_json_value=True)


def _held(elements: Iterable[Piece]) -> list[Piece]:
    """Read a whole array from a pipe, which cannot be checked in advance, so that nothing of a malformed one is sent."""
    held = []
    size = 0
    for element in elements:
        held.append(element)
        size += len(element.content)
        if size > HELD_BYTES_MAX:
            raise InvalidInput(f"{element.name}: an array from a pipe can have {HELD_BYTES_MAX} bytes; save it, and use --file")
    return held


def _is_unfinished(line: bytes) -> bool:
    """Return whether a line begins an array or an object that continues in the next line, unlike `[INFO] started`."""
    if not line.lstrip().startswith((b"[", b"{")):
        return False
    try:
        SYNTAX.decode(line.decode(errors="replace"))
    except json.JSONDecodeError as error:
        is_open = sum(DEPTH_CHANGES.get(token, 0) for token in TOKEN.findall(line)) > 0
        return error.pos == len(error.doc) or (is_open and bool(FAULTY_OPENING.fullmatch(line)))
    except RecursionError:
        pass
    return False


def _is_structure(line: bytes) -> bool:
    """Return whether a line is a whole JSON array or object, unlike `[INFO] started [main]`."""
    return line.lstrip().startswith((b"[", b"{")) and _is_json(line)


def _is_json(line: bytes) -> bool:
    try:
        SYNTAX.decode(line.decode())
    except ValueError, RecursionError:
        return False
    return True


def _malformed(name: str, line: int, cause: str) -> InvalidInput:
    return InvalidInput(f"{name}, line {line} is not JSON: {cause} ({AS_LINES})")


def _ambiguous(place: str, cause: str) -> InvalidInput:
    return InvalidInput(f"{place}: {cause} (--input json-values sends each element of an array as a record, and {AS_LINES})")
