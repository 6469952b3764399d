"""The input of a producer as bytes: a file or a pipe, which may be compressed with gzip."""

import gzip
import os
import stat
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from typing import BinaryIO, cast

from quorumlog.admin import text
from quorumlog.admin.errors import InvalidInput
from quorumlog.host.terminal import wait_readable
from quorumlog.host.text import LINE_BYTES_MAX

GZIP = b"\x1f\x8b\x08"
OTHERS = {
    b"PK\x03\x04": "a ZIP archive or a workbook",
    b"\xd0\xcf\x11\xe0": "a workbook",
    b"\x28\xb5\x2f\xfd": "compressed with zstd",
    b"\xfd7zX": "compressed with xz",
}
CHUNK_BYTES = 1 << 16
UNDECODABLE = "save the file as UTF-8"  # the end of each message about a wrong encoding


class Input:
    """A file or pipe that is read once, as lines or bytes. The caller closes the file.

    `name` is used in messages. Each iterator raises InvalidInput.
    """

    def __init__(self, file: BinaryIO, name: str, encoding: str | None = None) -> None:
        self._file = file
        self.name = name
        self._encoding = encoding
        self._head = b""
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

    def check_encoding(self, *, needs_text: bool) -> None:
        """Read a regular file in advance, raise InvalidInput if its encoding is wrong, and rewind it.

        Other errors are left to the real pass, which first sends the lines before them.
        """
        if not self.size:
            return
        try:
            with self.trial() as trial:
                for _ in trial.lines() if needs_text else trial.byte_lines():
                    pass
        except InvalidInput as error:
            if str(error).endswith(UNDECODABLE):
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
        return text.lines(self._unpacked(), self.name, encoding=self._encoding)

    def byte_lines(self) -> Iterator[bytes]:
        """Yield the lines of the input in UTF-8, decompressed if necessary. Bytes that are not UTF-8 stay as they are."""
        for line in text.byte_lines(self._unpacked(), self.name, encoding=self._encoding):
            yield line.removeprefix(b"\xef\xbb\xbf")  # files that were joined have several marks

    def raw_lines(self) -> Iterator[bytes]:
        """Yield the bytes between line feeds, without decoding or decompressing them."""
        count = 0
        pending = bytearray()
        while chunk := self.read(CHUNK_BYTES):
            first, *later_lines = chunk.split(b"\n")
            pending += first
            if len(pending) > LINE_BYTES_MAX:
                raise InvalidInput(f"{self.name}, line {count + 1}: the line is longer than {LINE_BYTES_MAX} bytes")
            if later_lines:
                yield from (bytes(pending), *later_lines[:-1])
                count = count + len(later_lines)
                pending = bytearray(later_lines[-1])
        if pending:
            yield bytes(pending)

    def read(self, size: int) -> bytes:
        """Read up to `size` bytes. From a pipe, return what is available instead of waiting for more."""
        data = self._head[:size]
        self._head = self._head[size:]
        return data or self._take(size)

    def _take(self, size: int) -> bytes:
        try:
            data: bytes = getattr(self._file, "read1", self._file.read)(size)
        except OSError as error:
            raise InvalidInput(f"cannot read {self.name}: {error.strerror or error}") from error
        self.position += len(data)
        return data

    def _unpacked(self) -> BinaryIO:
        """Return the input as a stream, decompressed if it is gzip. Raises InvalidInput for other archives and for workbooks."""
        while len(self._head) < 4 and b"\n" not in self._head and (more := self._take(CHUNK_BYTES)):
            self._head += more
        if kind := OTHERS.get(self._head[:4]):
            remedy = "; if it is from Excel, save it as CSV" if "workbook" in kind else ""
            raise InvalidInput(f"{self.name} is {kind}; expected is text, which may be compressed with gzip{remedy}")
        return cast(BinaryIO, _Unzipped(self) if self._head.startswith(GZIP) else self)


class _Unzipped:
    def __init__(self, source: Input) -> None:
        self._source = source
        self._file = gzip.GzipFile(fileobj=cast(BinaryIO, source), mode="rb")

    def read(self, size: int) -> bytes:
        try:
            return self._file.read1(size)
        except (OSError, EOFError, zlib.error) as error:
            raise InvalidInput(f"{self._source.name} is damaged or incomplete (gzip): {error}") from error
