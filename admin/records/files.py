"""The input of a producer as bytes: a file or a pipe, which may be compressed with gzip."""

import gzip
import io
import os
import stat
import zlib
from collections.abc import Buffer, Callable, Iterator
from contextlib import contextmanager
from typing import BinaryIO

from quorumlog.admin import text
from quorumlog.admin.errors import InvalidInput
from quorumlog.host.terminal import wait_readable
from quorumlog.host.text import SAVE_AS_UTF_8

GZIP = b"\x1f\x8b\x08"
OTHERS = {
    b"PK\x03\x04": "a ZIP archive or a workbook",
    b"\xd0\xcf\x11\xe0": "a workbook",
    b"\x28\xb5\x2f\xfd": "compressed with zstd",
    b"\xfd7zX": "compressed with xz",
}
CHUNK_BYTES = 1 << 16


class Input:
    """A file or pipe that is read once, as lines or bytes. The caller closes the file.

    `name` is used in messages. Each iterator raises InvalidInput.
    """

    def __init__(self, file: BinaryIO, name: str, encoding: str | None = None) -> None:
        self._file = file
        self.name = name
        self._encoding = encoding
        self.position = 0  # in the file, before decompression

    @property
    def size(self) -> int | None:
        """The size of the file in bytes, or None for a pipe."""
        try:
            status = os.fstat(self._file.fileno())
        except OSError:
            return None
        return status.st_size if stat.S_ISREG(status.st_mode) else None

    def has_more(self, timeout_s: float) -> bool:
        """Return whether a read would not block, waiting up to `timeout_s` for a pipe."""
        try:
            return wait_readable(self._file, timeout_s)
        except OSError, ValueError:  # it is in memory
            return True

    def check_encoding(self) -> None:
        """Read a regular file in advance, raise InvalidInput if its encoding is wrong, and rewind it.

        Other errors are left to the real pass, which first sends the lines before them.
        """
        if not self.size:
            return
        try:
            with self.trial() as trial:
                for _ in trial.lines():
                    pass
        except InvalidInput as error:
            if str(error).endswith(SAVE_AS_UTF_8):
                raise

    @contextmanager
    def trial(self) -> Iterator[Input]:
        """Lend a second reader of a regular file that has not been read yet, and rewind the file afterwards."""
        start = self._file.tell()
        try:
            yield Input(self._file, self.name, self._encoding)
        finally:
            self._file.seek(start)

    def lines(self) -> Iterator[str]:
        """Yield the lines of the input with their ends, as `csv` needs them. CRLF becomes LF, and a CR alone stays."""
        lines = text.lines(self._unpacked(), self.name, encoding=self._encoding, newline="")
        return (line.replace("\r\n", "\n") for line in lines)

    def byte_lines(self) -> Iterator[bytes]:
        """Yield the lines of the input in UTF-8, without LF or CRLF. A CR alone is data."""
        for number, line in enumerate(text.lines(self._unpacked(), self.name, encoding=self._encoding, newline="\n"), start=1):
            if number == 1 and not line.endswith("\n") and "\r" in line.removesuffix("\r"):
                raise InvalidInput(f"{self.name} has CR as its line end; save it with LF or CRLF")
            yield line.removesuffix("\n").removesuffix("\r").encode()

    def raw_lines(self) -> Iterator[bytes]:
        """Yield the bytes between line feeds, without decoding or decompressing them."""
        return (line.removesuffix(b"\n") for line in text.raw_lines(_stream_of(self._read), self.name))

    def _read(self, size: int) -> bytes:
        """Read up to `size` bytes. From a pipe, return what is available instead of waiting for more."""
        try:
            data: bytes = getattr(self._file, "read1", self._file.read)(size)
        except OSError as error:
            raise InvalidInput(f"cannot read {self.name}: {error.strerror or error}") from error
        self.position += len(data)
        return data

    def _unpacked(self) -> io.BufferedReader[_Reader]:
        """Return the input as a stream, decompressed if it is gzip. Raises InvalidInput for other archives and for workbooks."""
        head = b""
        while len(head) < 4 and b"\n" not in head and (more := self._read(4 - len(head))):
            head += more
        if kind := OTHERS.get(head):
            remedy = "; if it is from Excel, save it as CSV" if "workbook" in kind else ""
            raise InvalidInput(f"{self.name} is {kind}; expected is text, which may be compressed with gzip{remedy}")
        unread = io.BytesIO(head)
        stream = _stream_of(lambda size: unread.read(size) or self._read(size))
        if not head.startswith(GZIP):
            return stream
        unzipped = gzip.GzipFile(fileobj=stream, mode="rb")

        def unzip(size: int) -> bytes:
            try:
                return unzipped.read1(size)
            except (OSError, EOFError, zlib.error) as error:
                raise InvalidInput(f"{self.name} is damaged or incomplete (gzip): {error}") from error

        return _stream_of(unzip)


class _Reader(io.RawIOBase):
    """A stream of the bytes that a function returns."""

    def __init__(self, read: Callable[[int], bytes]) -> None:
        self._read = read

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Buffer) -> int:
        view = memoryview(buffer)
        data = self._read(len(view))
        view[: len(data)] = data
        return len(data)


def _stream_of(read: Callable[[int], bytes]) -> io.BufferedReader[_Reader]:
    return io.BufferedReader(_Reader(read), CHUNK_BYTES)
