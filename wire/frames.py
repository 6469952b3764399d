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
    """A frame size that no client may send. The stream cannot be read any further: close the connection."""


class FrameReader:
    """Splits one connection's bytes into frames. Belongs to the connection, and holds at most one unfinished frame.

    A frame that lies in one piece is a view of the bytes received (which are immutable, so it stays what it is). A frame that
    comes in pieces is collected in a buffer of its own, which grows with what has come and never with what the size claims, and
    which is handed over with the frame.
    """

    def __init__(self, max_bytes: int) -> None:
        """`max_bytes` bounds a frame, its size field not counted. It can be changed for the frames to come."""
        self.max_bytes = max_bytes
        self._unfinished = bytearray()  # size field included
        self._wanted = SIZE.size  # bytes that _unfinished needs before the next check of it

    @property
    def unfinished_bytes(self) -> int:
        """What is held of the frame that is still coming."""
        return len(self._unfinished)

    def receive(self, data: bytes) -> list[memoryview]:
        """The frames that are complete with `data`, read-only. Raises FrameError on a negative or too large size."""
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
        if position < len(view):
            self._keep(view[position:])
        return frames

    def _continue_unfinished(self, view: memoryview, frames: list[memoryview]) -> int:
        """Gives the unfinished frame what it lacks; returns how much of `view` that took."""
        position = 0
        while self._unfinished and position < len(view):
            lacking = self._wanted - len(self._unfinished)
            self._unfinished += view[position : position + lacking]
            position = min(position + lacking, len(view))
            if len(self._unfinished) == self._wanted:
                self._check_unfinished(frames)
        return position

    def _check_unfinished(self, frames: list[memoryview]) -> None:
        if self._wanted == SIZE.size:
            self._wanted += self._frame_size(self._unfinished, 0)
        if len(self._unfinished) == self._wanted:
            frames.append(memoryview(self._unfinished).toreadonly()[SIZE.size :])
            self._unfinished = bytearray()
            self._wanted = SIZE.size

    def _keep(self, rest: memoryview) -> None:
        self._unfinished += rest
        if len(rest) >= SIZE.size:
            self._wanted = SIZE.size + self._frame_size(rest, 0)

    def _frame_size(self, buffer: Buffer, position: int) -> int:
        size: int = SIZE.unpack_from(buffer, position)[0]
        if not 0 <= size <= self.max_bytes:
            start = bytes(buffer[position : position + SIZE.size])
            raise FrameError(_foreign(start) or f"frame of {size} bytes, allowed are 0 to {self.max_bytes}")
        return size


def _foreign(start: bytes) -> str | None:
    """Which other protocol begins in this way. Its first bytes would be the size of an enormous frame."""
    if start.startswith(TLS_HANDSHAKE):
        return "it uses TLS, and this listener does not"
    return "it is no Kafka client: it uses HTTP" if start in HTTP_METHODS else None


def framed(parts: Sequence[Buffer]) -> list[Buffer]:
    """The parts of one frame, with the size in front. Nothing is copied: hand the list to a gathering write."""
    return [SIZE.pack(sum(map(len, parts))), *parts]


def divided(parts: Sequence[Buffer], bytes_max: int) -> Iterator[list[Buffer]]:
    """The same bytes in pieces of limited size. Nothing is copied."""
    piece: list[Buffer] = []
    room = bytes_max
    for part in parts:
        view = memoryview(part)
        while len(view) > room:
            yield [*piece, view[:room]]
            view, piece, room = view[room:], [], bytes_max
        piece.append(view)
        room -= len(view)
    yield piece
