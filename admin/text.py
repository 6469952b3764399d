"""Users' text files, read by `host/text.py`. Each function raises InvalidInput, which names the file, the line and the cause."""

from collections.abc import Iterator
from contextlib import contextmanager
from os import PathLike
from typing import Any, BinaryIO

from quorumlog.host import text
from quorumlog.host.text import FILE_BYTES_MAX, LINE_BYTES_MAX

from .errors import InvalidInput


def read_text(path: str | PathLike[str], *, bytes_max: int = FILE_BYTES_MAX) -> str:
    """Read a small text file, and decode it as `decode` does."""
    with _translating_errors():
        return text.read_text(path, bytes_max=bytes_max)


def decode(data: bytes, name: str) -> str:
    """Decode UTF-8 to text, without a byte order mark, and with LF for each line end."""
    with _translating_errors():
        return text.decode(data, name)


def read_toml(path: str | PathLike[str]) -> dict[str, Any]:
    """Read and parse a small TOML file."""
    with _translating_errors():
        return text.parse_toml(text.read_text(path), str(path))


def lines(
    file: BinaryIO, name: str, *, bytes_max: int = LINE_BYTES_MAX, encoding: str | None = None, newline: str | None = None
) -> Iterator[str]:
    """Yield each line of a file or a pipe with its line end, as soon as it is complete. `newline` is that of `open`."""
    with _translating_errors():
        yield from text.lines(file, name, bytes_max=bytes_max, encoding=encoding, newline=newline)


def raw_lines(file: BinaryIO, name: str) -> Iterator[bytes]:
    """Yield the bytes of a file or a pipe up to and with each line feed, unchanged."""
    with _translating_errors():
        yield from text.raw_lines(file, name)


@contextmanager
def _translating_errors() -> Iterator[None]:
    """Translate a TextError into InvalidInput."""
    try:
        yield
    except text.TextError as error:
        raise InvalidInput(str(error)) from error
