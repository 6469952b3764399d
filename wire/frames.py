"""Kafka's frames on a TCP stream: an int32 size in bytes, then so many bytes.

receive(bytes as they come) -> whole frames
"""

import struct
from collections.abc import Iterator, Sequence

from quorumlog.wire.batches import Buffer

SIZE = struct.Struct(">i")
TLS_HANDSHAKE = b"\x16\x03"
HTTP_METHODS = (b"GET ", b"POST", b"PUT ", b"HEAD", b"OPTI", b"PRI ")


class FrameError(ValueError):
    """A frame size that is negative or too large. The rest of the stream cannot be read, so the connection must be closed."""


class FrameReader:
    """Splits the bytes of one connection into frames. It holds at most one unfinished frame.

    A frame that arrives in one piece is returned as a view of the received, immutable bytes. A frame that arrives in several
    pieces is collected in its own buffer, which is handed over with the frame. That buffer grows with the received bytes, never
    with the size that the frame announces.
    """

    def __init__(self, max_bytes: int) -> None:
        """Create a reader for frames of up to `max_bytes`, without the size field. The limit can be changed between frames."""
        self.max_bytes = max_bytes
        self._unfinished = bytearray()  # size field included
        self._wanted = SIZE.size  # bytes that _unfinished needs before the next check of it

    @property
    def unfinished_bytes(self) -> int:
        """The number of buffered bytes of the frame that is still incomplete."""
        return len(self._unfinished)

    @property
    def missing_bytes(self) -> int:
        """The number of bytes that the incomplete frame, or its size field, still lacks. 0 between frames."""
        return self._wanted - len(self._unfinished) if self._unfinished else 0

    def receive(self, data: bytes) -> list[memoryview]:
        """Consume received bytes, and return the frames that they complete, as read-only views.

        Raises FrameError if a size is negative or too large.
        """
        view = memoryview(data)
        frames: list[memoryview] = []
        position = self._continue_unfinished(view, frames) if self._unfinished else 0
        while len(view) - position >= SIZE.size:
            start = position + SIZE.size
            end = start + self._frame_size(view, position)
            if end > len(view):
                break
            frames.append(view[start:end])
            position = end
        if position < len(view):  # the start of a frame whose remaining bytes have not arrived
            rest = view[position:]
            self._unfinished += rest
            if len(rest) >= SIZE.size:
                self._wanted = SIZE.size + self._frame_size(rest, 0)
        return frames

    def _continue_unfinished(self, view: memoryview, frames: list[memoryview]) -> int:
        """Append the missing bytes from `view` to the unfinished frame, and return how many were consumed."""
        position = 0
        while self._unfinished and position < len(view):
            lacking = self._wanted - len(self._unfinished)
            self._unfinished += view[position : position + lacking]
            position = min(position + lacking, len(view))
            if len(self._unfinished) == self._wanted:
                self._check_unfinished(frames)
        return position

    def _check_unfinished(self, frames: list[memoryview]) -> None:
        """Read the unfinished frame's size once that field is complete, and move the frame to `frames` once it is complete."""
        if self._wanted == SIZE.size:
            self._wanted += self._frame_size(self._unfinished, 0)
        if len(self._unfinished) == self._wanted:
            frames.append(memoryview(self._unfinished).toreadonly()[SIZE.size :])
            self._unfinished = bytearray()
            self._wanted = SIZE.size

    def _frame_size(self, buffer: Buffer, position: int) -> int:
        size: int = SIZE.unpack_from(buffer, position)[0]
        if not 0 <= size <= self.max_bytes:
            start = bytes(buffer[position : position + SIZE.size])
            raise FrameError(_other_protocol_message(start) or f"the frame has {size} bytes, allowed are 0 to {self.max_bytes}")
        return size


def _other_protocol_message(start: bytes) -> str | None:
    """Return an error message if a frame's size field is really the start of TLS or HTTP, otherwise None."""
    if start.startswith(TLS_HANDSHAKE):
        return "it uses TLS, and this listener does not"
    return "it is no Kafka client: it uses HTTP" if start in HTTP_METHODS else None


def framed(parts: Sequence[Buffer]) -> list[Buffer]:
    """Prepend the size field to the parts of one frame. Nothing is copied: pass the list to a gathering write."""
    return [SIZE.pack(sum(map(len, parts))), *parts]


def split_buffers(parts: Sequence[Buffer], bytes_max: int) -> Iterator[list[Buffer]]:
    """Split the buffers into consecutive lists of views, each with at most `bytes_max` bytes. Nothing is copied."""
    piece: list[Buffer] = []
    room = bytes_max
    for part in parts:
        view = memoryview(part)
        while len(view) > room:
            yield [*piece, view[:room]]
            view = view[room:]
            piece = []
            room = bytes_max
        piece.append(view)
        room -= len(view)
    yield piece
