"""The one reader of text files that people write. It imports nothing of quorumlog, so that each package can use it.

encoding     UTF-8, with or without a byte order mark, unless the caller names another one; nothing is detected
line ends    LF, CRLF and CR, unless the caller says otherwise
errors       name the file, the line and the cause, and never the content, which may be a secret
"""

import io
import os
import re
from collections.abc import Iterator
from itertools import count
from os import PathLike
from typing import Any, BinaryIO

FILE_BYTES_MAX = 4 << 20
LINE_BYTES_MAX = 64 << 20
BYTE_ORDER_MARK = "\ufeff"
SAVE_AS_UTF_8 = "save the file as UTF-8"  # ends each message about a wrong encoding


class TextError(ValueError):
    """A file cannot be read as text."""


def read_text(path: str | PathLike[str], *, bytes_max: int = FILE_BYTES_MAX) -> str:
    """Read a small text file, and decode it with `decode`. Raises TextError."""
    try:
        with open(path, "rb") as file:
            data = file.read(bytes_max + 1)
    except OSError as error:
        raise TextError(f"cannot read {path}: {error.strerror}") from error
    if len(data) > bytes_max:
        raise TextError(f"{path} is too large; allowed are {bytes_max} bytes")
    return decode(data, str(path))


def decode(data: bytes, name: str) -> str:
    """Decode a text file's bytes as UTF-8, with LF for each line end. `name` is for messages. Raises TextError."""
    return "".join(lines(io.BytesIO(data), name))


def lines(
    file: BinaryIO, name: str, *, bytes_max: int = LINE_BYTES_MAX, encoding: str | None = None, newline: str | None = None
) -> Iterator[str]:
    """Yield each line of a file or pipe with its line end, as soon as it is complete. `newline` is that of `open`.

    Raises TextError for a line that is not text in this encoding, and as soon as a line exceeds `bytes_max`.
    """
    encoding = encoding or "utf-8"
    try:
        reader = io.TextIOWrapper(file, encoding, "surrogateescape", newline)  # so that an invalid byte is found in its line
    except LookupError:
        raise TextError(f"{encoding!r} is no known encoding; examples are cp1252 and utf-16") from None
    try:
        for number in count(1):
            try:
                line = reader.readline(bytes_max + 1)
                size = len(line.removesuffix("\n").encode())
            except UnicodeEncodeError as error:
                (byte,) = line[error.start].encode(errors="surrogateescape")
                raise _not_text(name, number, f"the byte 0x{byte:02x} is not {encoding.upper()}") from None
            except UnicodeDecodeError as error:
                raise TextError(f"{name} is not {encoding.upper()}: {error.reason}; {SAVE_AS_UTF_8}") from None
            except OSError as error:
                raise TextError(f"cannot read {name}: {error.strerror}") from error
            if not line:
                return
            if size > bytes_max:
                raise _too_long(name, number, bytes_max)
            if "\0" in line:
                raise _not_text(name, number, "it has a NUL character, as UTF-16 and binary files do")
            yield line.removeprefix(BYTE_ORDER_MARK)  # files that were joined have several marks
    finally:
        if not reader.closed:
            reader.detach()  # the caller closes the file


def raw_lines(file: BinaryIO, name: str, *, bytes_max: int = LINE_BYTES_MAX) -> Iterator[bytes]:
    """Yield the bytes of a file or pipe up to and with each line feed. Raises TextError for a line over `bytes_max`."""
    for number in count(1):
        line = file.readline(bytes_max + 1)
        if not line:
            return
        if len(line) > bytes_max and not line.endswith(b"\n"):
            raise _too_long(name, number, bytes_max)
        yield line


def parse_toml(text: str, name: str) -> dict[str, Any]:
    """Parse TOML. Raises TextError with the file's `name` and the line."""
    import tomllib

    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        last_line = text.rstrip("\n").count("\n") + 1
        raise TextError(f"{name} is not TOML: line {min(error.lineno, last_line)}: {error.msg}") from None
    except (ValueError, RecursionError) as error:
        raise TextError(f"{name} is not TOML: {error}") from None


def prefix_with_location(message: str, text: str, name: str) -> str:
    """Prefix a message about a key of a TOML or properties file with the file's name, and the line if only one sets the key.

    The key is the first word of the message, the first after a colon, or the first in quotation marks.
    """
    for key in (*re.findall(r"(?:^|: )([\w.]+)", message)[:2], *re.findall(r"'([^']+)'", message)[:1]):
        setting = re.compile(rf"""\s*\[*["']?{re.escape(key)}["']?\s*[=:\]]""")
        line_numbers = [number for number, line in enumerate(text.split("\n"), start=1) if setting.match(line)]
        if len(line_numbers) == 1:
            return f"{name}, line {line_numbers[0]}: {message}"
    return f"{name}: {message}"


def expand_path(text: str) -> str:
    """Return a configured path without surrounding blanks, and with ~ expanded. A path that exists as written is unchanged."""
    return text if os.path.lexists(text) else os.path.expanduser(text.strip())


def _not_text(name: str, line: int, cause: str) -> TextError:
    return TextError(f"{name}, line {line}: {cause}; {SAVE_AS_UTF_8}")


def _too_long(name: str, line: int, bytes_max: int) -> TextError:
    return TextError(f"{name}, line {line}: the line is longer than {bytes_max} bytes")
