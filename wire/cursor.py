"""Reads the values of Kafka's protocol one by one from a frame that came from the network.

The input is not trusted. Each length and count is checked against the remaining bytes before anything is built from it, so that a
false length cannot allocate memory. Invalid input raises DecodeError with a message that names the field.
"""

import struct
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Any
from uuid import UUID

from quorumlog.wire.ids import NO_TOPIC_ID

Buffer = bytes | bytearray | memoryview

INT8 = struct.Struct(">b")
INT16 = struct.Struct(">h")
INT32 = struct.Struct(">i")
INT64 = struct.Struct(">q")

# Two bytes on the wire can become a struct of 200 bytes in memory, and an error in the response that takes 50 microseconds to
# build. A message with more items than this would block the event loop, so it is decoded outside of it.
ITEMS_MAX = 2_000
RESPONSE_ITEMS_MAX = 1_000_000  # in the response to a request that we sent
TEXT_BYTES_MAX = 0x7FFF  # also where the length is a varint, as in Kafka
VARINT_BYTES_MAX = 5
VARLONG_BYTES_MAX = 10


class DecodeError(ValueError):
    """Bytes that cannot be decoded as the expected message."""


class TooManyItems(DecodeError):
    """A message has more array items than the caller allows. The message itself may be valid."""


class Cursor:
    """A bounds-checked read position in a frame, used to decode one message.

    `end` is the position after the last byte that may be read. `items_left` is the number of array items that the message may
    still have. The `name` argument of each method names the field in error messages.
    """

    __slots__ = ("end", "frame", "items_left", "position")

    def __init__(self, frame: Buffer, position: int = 0, *, items_max: int = ITEMS_MAX) -> None:
        self.frame = frame
        self.position = position
        self.end = len(frame)
        self.items_left = items_max

    def take(self, size: int, name: str) -> int:
        """Advance by `size` bytes, and return the position at which they begin."""
        start = self.position
        if size > self.end - start:
            raise self._too_short(size, name)
        self.position = start + size
        return start

    def unpack(self, layout: struct.Struct, name: str) -> tuple[Any, ...]:
        start = self.position
        if layout.size > self.end - start:
            raise self._too_short(layout.size, name)
        self.position = start + layout.size
        return layout.unpack_from(self.frame, start)

    def _too_short(self, size: int, name: str) -> DecodeError:
        return DecodeError(f"{name} takes {size} bytes at {self.position}, but only {self.end - self.position} are left")

    def int8(self, name: str) -> int:
        return int(INT8.unpack_from(self.frame, self.take(1, name))[0])

    def int16(self, name: str) -> int:
        return int(INT16.unpack_from(self.frame, self.take(2, name))[0])

    def int32(self, name: str) -> int:
        return int(INT32.unpack_from(self.frame, self.take(4, name))[0])

    def int64(self, name: str) -> int:
        return int(INT64.unpack_from(self.frame, self.take(8, name))[0])

    def unsigned_varint(self, name: str) -> int:
        position = self.position
        if position < self.end and (byte := self.frame[position]) < 0x80:  # nearly always one byte
            self.position = position + 1
            return byte
        if position + 1 < self.end and (second_byte := self.frame[position + 1]) < 0x80:  # as the length of a small batch
            self.position = position + 2
            return self.frame[position] & 0x7F | second_byte << 7
        return self._long_varint(name, bytes_max=VARINT_BYTES_MAX)

    def signed_varint(self, name: str) -> int:
        """Read a zigzag-encoded integer of at most 32 bits."""
        value = self.unsigned_varint(name)
        return (value >> 1) ^ -(value & 1)

    def signed_varlong(self, name: str) -> int:
        """Read a zigzag-encoded integer of at most 64 bits."""
        position = self.position
        if position < self.end and (value := self.frame[position]) < 0x80:
            self.position = position + 1
        else:
            value = self._long_varint(name, bytes_max=VARLONG_BYTES_MAX)
        return (value >> 1) ^ -(value & 1)

    def _long_varint(self, name: str, *, bytes_max: int) -> int:
        frame = self.frame
        start = self.position
        value = 0
        for position in range(start, min(start + bytes_max, self.end)):
            byte = frame[position]
            value |= (byte & 0x7F) << 7 * (position - start)
            if byte < 0x80:
                if value >> (32 if bytes_max == VARINT_BYTES_MAX else 64):
                    break
                self.position = position + 1
                return value
        raise DecodeError(f"{name} at {start} is no varint of at most {bytes_max} bytes")

    def text(self, length: int, name: str) -> str:
        """Read `length` bytes as UTF-8. Invalid bytes become U+FFFD."""
        if length > TEXT_BYTES_MAX:
            raise DecodeError(f"{name} has {length} bytes, allowed are {TEXT_BYTES_MAX}")
        start = self.take(length, name)
        raw = self.frame[start : start + length]
        try:
            return str(raw, "utf-8")
        except UnicodeDecodeError:
            return _replaced(raw)

    def blob(self, length: int, name: str) -> bytes:
        """Read `length` bytes as a copy."""
        start = self.take(length, name)
        return bytes(self.frame[start : start + length])

    def view(self, length: int, name: str) -> memoryview:
        """Read `length` bytes without copying them. The view keeps the frame alive."""
        start = self.take(length, name)
        return memoryview(self.frame)[start : start + length]

    def uuid(self, name: str) -> UUID:
        raw = self.blob(16, name)
        return uuid_of(raw)

    def length(self, *, flexible: bool, name: str) -> int:
        """Read the length of a byte string or an array: an int32, or if `flexible` a varint minus one. -1 means null."""
        value = self.unsigned_varint(name) - 1 if flexible else self.int32(name)
        if value < -1:
            raise DecodeError(f"{name} at {self.position} has the invalid length {value}")
        return value

    def text_length(self, *, flexible: bool, name: str) -> int:
        """Read the length of a string: an int16, or if `flexible` a varint minus one. -1 means null."""
        value = self.unsigned_varint(name) - 1 if flexible else self.int16(name)
        if value < -1:
            raise DecodeError(f"{name} at {self.position} has the invalid length {value}")
        return value

    def nullable_text(self, *, flexible: bool, name: str) -> str | None:
        length = self.text_length(flexible=flexible, name=name)
        return None if length < 0 else self.text(length, name)

    def required_text(self, *, flexible: bool, name: str) -> str:
        return self.text(not_null(self.text_length(flexible=flexible, name=name), name), name)

    def count(self, *, flexible: bool, item_bytes_min: int, name: str) -> int:
        """Read the item count of a non-null array, and check it with `claim_items`."""
        count = self.length(flexible=flexible, name=name)
        return self.claim_items(not_null(count, name), item_bytes_min, name) if count else 0

    def claim(self, count: int, item_bytes_min: int, name: str) -> int:
        """Check that the remaining bytes can hold `count` items of at least `item_bytes_min` bytes each, and return `count`."""
        if count * item_bytes_min > self.end - self.position:
            raise DecodeError(f"{name} claims {count} items, but only {self.end - self.position} bytes are left")
        return count

    def claim_items(self, count: int, item_bytes_min: int, name: str) -> int:
        """Check `count` against the remaining bytes, deduct it from the message's budget of items, and return it.

        All arrays of a message share the budget. Raises TooManyItems if it is exceeded.
        """
        self.claim(count, item_bytes_min, name)
        if count > self.items_left:
            raise TooManyItems(f"{name} claims {count} items, and this message may have {self.items_left} more")
        self.items_left -= count
        return count

    def items(self, count: int, read: Callable[[Cursor], Any]) -> tuple[Any, ...]:
        """Read `count` consecutive array items with `read`."""
        return tuple([read(self) for _ in range(count)])

    def kept(self, count: int) -> int:
        """Return how many items of an array of `count` fixed-width numbers to decode: all, except in `FirstItems`."""
        return count

    def int32s(self, *, flexible: bool, name: str) -> tuple[int, ...]:
        count = self.count(flexible=flexible, item_bytes_min=INT32.size, name=name)
        return struct.unpack_from(f">{count}i", self.frame, self.take(count * INT32.size, name))

    def tags(self) -> Iterator[int]:
        """Yield the tag of each tagged field of a struct, with the cursor at the field's value and limited to it.

        The caller must read the whole value, or skip it by setting `position` to `end`.
        """
        end = self.end
        if self.position < end and not self.frame[self.position]:
            self.position += 1
            return
        for _ in range(self._tag_count()):
            tag = self.unsigned_varint("tag")
            size = self.unsigned_varint("size of a tagged field")
            start = self.take(size, "tagged field")
            self.position, self.end = start, start + size
            yield tag
            if self.position != self.end:
                raise DecodeError(f"tagged field {tag} has {size} bytes at {start}, of which {self.position - start} are used")
            self.end = end

    def skip_tags(self) -> None:
        """Skip all tagged fields of a struct."""
        if self.position < self.end and not self.frame[self.position]:  # nearly always there is none
            self.position += 1
            return
        for _ in range(self._tag_count()):
            self.unsigned_varint("tag")
            self.take(self.unsigned_varint("size of a tagged field"), "tagged field")

    def _tag_count(self) -> int:
        return self.claim(self.unsigned_varint("count of tagged fields"), 2, "tagged fields")

    def finish(self) -> None:
        """Check that all bytes up to `end` were read. Raises DecodeError if any remain."""
        if self.position != self.end:
            raise DecodeError(f"{self.end - self.position} bytes follow the message, which ends at {self.position}")


class FirstItems(Cursor):
    """A cursor for an oversized request: it keeps only the first items of the arrays, so that a response can refuse them.

    `items_read` is the number of items that it may still read, whether they are kept or not.
    """

    __slots__ = ("items_read",)

    def __init__(self, frame: Buffer, position: int, *, items_max: int, items_read_max: int) -> None:
        super().__init__(frame, position, items_max=items_max)
        self.items_read = items_read_max

    def claim_items(self, count: int, item_bytes_min: int, name: str) -> int:
        return self.claim(count, item_bytes_min, name)

    def items(self, count: int, read: Callable[[Cursor], Any]) -> tuple[Any, ...]:
        self.items_read -= count
        if self.items_read < 0:
            raise TooManyItems(f"the message has too many items: {count} more would exceed the limit")
        kept_items = []
        for _ in range(count):
            is_kept = self.items_left > 0
            self.items_left -= 1
            item = read(self)
            if is_kept:
                kept_items.append(item)
        return tuple(kept_items)

    def kept(self, count: int) -> int:
        kept = max(0, min(count, self.items_left))
        self.items_left -= kept
        return kept


@lru_cache(maxsize=128)
def uuid_of(raw: bytes) -> UUID:
    """Return the UUID in these 16 bytes. The result is cached, because the same topic ids recur and `UUID()` is slow."""
    return UUID(bytes=raw) if any(raw) else NO_TOPIC_ID


def _replaced(raw: Buffer) -> str:
    """Decode invalid UTF-8 as Kafka does, with U+FFFD in place of the invalid bytes.

    U+FFFD takes three bytes, so the text is truncated if it would be too long to encode again.
    """
    replaced = str(raw, "utf-8", "replace").encode()
    return replaced[:TEXT_BYTES_MAX].decode("utf-8", "ignore")


def not_null(length: int, name: str) -> int:
    """Return the length of a field that must not be null. Raises DecodeError if it is negative, which means null."""
    if length < 0:
        raise DecodeError(f"{name} is null, which it may not be")
    return length
