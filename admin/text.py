"""Users' text files, read by `host/text.py`. Each function raises InvalidInput, which names the file, the line and the cause."""

from collections.abc import Iterator
from contextlib import contextmanager
from os import PathLike
from typing import Any, BinaryIO

from quorumlog.host import text
from quorumlog.host.text import FILE_BYTES_MAX, LINE_BYTES_MAX

from .errors import InvalidInput


def read_text(path: str | PathLike[str], *, bytes_max: int = FILE_BYTES_MAX, fallback: str | None = None) -> str:
    """A small file, as `decode` returns it."""
    with _explained():
        return text.read_text(path, bytes_max=bytes_max, fallback=fallback)


def decode(data: bytes, name: str) -> str:
    """UTF-8, UTF-16 or UTF-32 as text, without a byte order mark, and with LF for each line end."""
    with _explained():
        return text.decode(data, name)


def read_toml(path: str | PathLike[str]) -> dict[str, Any]:
    """The content of a small file of TOML."""
    with _explained():
        return text.parse_toml(text.read_text(path), str(path))


def lines(file: BinaryIO, name: str, *, bytes_max: int = LINE_BYTES_MAX, encoding: str | None = None) -> Iterator[str]:
    """Each line of a file or a pipe as soon as it is complete, also blank ones, without its end."""
    with _explained():
        yield from text.lines(file, name, bytes_max=bytes_max, encoding=encoding)


def byte_lines(file: BinaryIO, name: str, *, bytes_max: int = LINE_BYTES_MAX, encoding: str | None = None) -> Iterator[bytes]:
    """As `lines`, in UTF-8. Bytes that are not UTF-8 stay as they are."""
    with _explained():
        yield from text.byte_lines(file, name, bytes_max=bytes_max, encoding=encoding)


@contextmanager
def _explained() -> Iterator[None]:
    try:
        yield
    except text.TextError as error:
        raise InvalidInput(str(error)) from error
