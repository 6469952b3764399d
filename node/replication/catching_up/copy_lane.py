"""Sends old records to a follower that is outside the ISR, without delaying the new records on the same stream.

The partitions take turns in one message at a time. That message travels in pieces, as fast as `CopyWindow` allows. So a new
record waits neither for a long queue on the link, nor for the whole of a large batch.
"""

from collections import deque

from quorumlog.host.ports import Buffer

from ..messages import encode_piece
from .copy_window import CopyWindow


class CopyLane[T]:
    """The partitions that wait for their turn to be copied on one stream, and the message that is being sent.

    `ReplicaSender` owns it.
    """

    def __init__(self, *, piece_bytes_max: int) -> None:
        self.window = CopyWindow()
        self.waiting: dict[T, None] = {}  # in the order of their turns
        self.in_message: dict[T, None] = {}  # nothing else of these may be sent, because it would overtake the message
        self._piece_bytes_max = piece_bytes_max
        self._unsent: deque[memoryview] = deque()

    @property
    def has_message(self) -> bool:
        return bool(self._unsent)

    def is_due(self, now: float) -> bool:
        """Return whether there is something to copy, and the window has room."""
        return bool(self._unsent or self.waiting) and self.window.room(now) > 0

    def begin_message(self, buffers: list[Buffer]) -> None:
        assert not self._unsent
        self._unsent.extend(memoryview(buffer) for buffer in buffers)

    def next_piece(self, now: float) -> list[Buffer]:
        """Return the next piece of the message, and count it as sent. `is_due(now)` must be true."""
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

    def discard(self, partition: T) -> None:
        self.waiting.pop(partition, None)
        self.in_message.pop(partition, None)
