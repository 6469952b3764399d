"""Splits a producer's input into pieces (lines, CSV rows or files), and converts each piece to a record."""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from quorumlog.admin import exact_json
from quorumlog.admin.errors import InvalidInput

from .files import Input
from .lines import Header, LineError, Record, content_of, read_record
from .tables import Table

FILE_BYTES_MAX = 1_000_000_000  # librdkafka's highest


class Piece(NamedTuple):
    """The raw input for one record: a line, a JSON value, a CSV row or a file.

    `line` is None for a whole file. `key` is set for a row that has a key column.
    """

    source: str
    line: int | None
    content: bytes
    key: bytes | None = None
    is_json_value: bool = False  # taken from an array or from indented JSON

    @property
    def name(self) -> str:
        return self.source if self.line is None else f"{self.source}, line {self.line}"


Split = Callable[[bytes], tuple[bytes | None, bytes]]
Read = Callable[[Piece], Record]


def lines_of(source: Input, *, is_raw: bool = False, keeps_blank: bool = False) -> Iterator[Piece]:
    """Yield each line of a text input as a piece, by default without blank lines. With `is_raw`, bytes are not decoded."""
    for number, line in enumerate(source.raw_lines() if is_raw else source.byte_lines(), start=1):
        if is_raw or keeps_blank or line.strip():
            yield Piece(source.name, number, line)


def rows_of(source: Input, key: str | None = None, separator: str | None = None) -> Iterator[Piece]:
    """Yield each CSV row as a piece that contains a JSON object of strings. An empty field in the column `key` is no key."""
    table = Table(source.lines(), source.name, separator=separator, key=key)
    for number, row in table:
        row_key = None if table.key_column is None else row[table.key_column].encode()
        yield Piece(source.name, number, json.dumps(row, ensure_ascii=False).encode(), row_key or None)


def files_of(paths: Iterable[Path]) -> Iterator[Piece]:
    """Yield the content of each file, unchanged, as one piece."""
    return (Piece(str(path), None, content_in(path)) for path in paths)


def content_in(path: Path) -> bytes:
    """Read a whole file. Raises InvalidInput if it cannot be read, or is too large for a record."""
    try:
        with path.open("rb") as file:
            if path.stat().st_size <= FILE_BYTES_MAX and len(content := file.read(FILE_BYTES_MAX + 1)) <= FILE_BYTES_MAX:
                return content
    except OSError as error:
        raise InvalidInput(f"{path} cannot be read: {(error.strerror or str(error)).lower()}") from error
    raise InvalidInput(f"{path} is too large for a record; allowed are {FILE_BYTES_MAX} bytes")


def key_from_field(field: str) -> Split:
    """Return a splitter that takes the key from a field of the line's JSON object, and keeps the whole line as the value.

    A string is used as it is, null means no key, and anything else is written as JSON.
    """

    def split(line: bytes) -> tuple[bytes | None, bytes]:
        try:
            fields = exact_json.loads(line, exact_json.BY_VALUE)
        except ValueError as error:
            raise LineError(f"is not JSON, so it has no field {field!r}: {error}") from error
        if not isinstance(fields, dict) or field not in fields:
            is_path = any(character in field for character in "./[")
            hint = " (the key must be a top-level field: nested fields are not reached)" if is_path else ""
            raise LineError(f"is not a JSON object with a field {field!r}{hint}")
        return content_of(fields[field], field, ensure_ascii=True), line

    return split


def key_before(separator: str) -> Split:
    r"""Return a splitter that divides a line into key and value at the first separator. \t also stands for a tab."""
    pattern = re.compile(re.escape(separator.encode(errors="surrogateescape")) + (b"|\t" if separator == r"\t" else b""))

    def split(line: bytes) -> tuple[bytes | None, bytes]:
        match = pattern.search(line)
        if not match:
            raise LineError(f"has no separator {separator!r}")
        return line[: match.start()], line[match.end() :]

    return split


def fixed_key(key: bytes | None) -> Split:
    """Return a splitter that gives every line the same key, or none."""
    return lambda line: (key, line)


def plain(split: Split, headers: Sequence[Header] = (), *, tombstones: bool = False) -> Read:
    """Return a function that makes a record of a piece, with `split` to separate key and value.

    With `tombstones`, an empty value becomes null.
    """

    def read(piece: Piece) -> Record:
        key, value = split(piece.content)
        return Record(piece.key or key, None if tombstones and not value else value, headers)

    return read


def exported(headers: Sequence[Header] = ()) -> Read:
    """Return a function that parses a piece as an exported record in JSON, and adds these headers."""

    def read(piece: Piece) -> Record:
        record = read_record(piece.content, is_strict=piece.is_json_value)
        return replace(record, headers=(*record.headers, *headers)) if headers else record

    return read
