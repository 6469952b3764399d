"""Sends old records to a follower that is outside the ISR, without delaying the new records on the same stream.

One message at a time travels in pieces, as fast as `CopyWindow` allows. So a new record waits neither for a long queue on the
link, nor for the whole of a large batch.
"""

from collections import deque

from quorumlog.host.ports import Buffer

from ..messages import encode_piece
from .copy_window import CopyWindow


class CopyLane:
    """The unsent bytes of the message that travels in pieces on one stream. `ReplicaSender` owns it."""

    def __init__(self, *, piece_bytes_max: int) -> None:
        self.window = CopyWindow()
        self._piece_bytes_max = piece_bytes_max
        self._unsent: deque[memoryview] = deque()

    @property
    def has_message(self) -> bool:
        return bool(self._unsent)

    def begin_message(self, buffers: list[Buffer]) -> None:
        assert not self._unsent
        self._unsent.extend(memoryview(buffer) for buffer in buffers)

    def next_piece(self, now: float) -> list[Buffer]:
        """Return the next piece of the message, and count it as sent. The window must have room."""
        room = piece_bytes = min(self.window.room(now), self._piece_bytes_max)
        content: list[Buffer] = []
        while self._unsent and room:
            buffer = self._unsent.popleft()
            if len(buffer) > room:
                self._unsent.appendleft(buffer[room:])
                buffer = buffer[:room]
            content.append(buffer)
            room -= len(buffer)
        self.window.on_sent(piece_bytes - room, now)
        return encode_piece(content, is_last=not self._unsent)
