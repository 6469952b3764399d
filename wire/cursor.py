"""A place in a frame that came from the network, from which values are taken one by one.

Nothing is believed: each length and count is held against the bytes that are left before anything is made from it, so that no
claim of a stranger reserves memory. What does not fit raises DecodeError with a sentence that names the field.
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

# Two bytes on the wire can become a struct of 200 in memory, and an error of its own in the answer, made in 50 microseconds. A
# message with more items than this is not decoded at once, while nobody else is served, but beside the event loop.
ITEMS_MAX = 2_000
RESPONSE_ITEMS_MAX = 1_000_000  # of a node that got our request
TEXT_BYTES_MAX = 0x7FFF  # also where the length is a varint, as in Kafka
VARINT_BYTES_MAX = 5
VARLONG_BYTES_MAX = 10


class DecodeError(ValueError):
    """Bytes that are not the message they claim to be."""


class TooManyItems(DecodeError):
    """More items than the reader of the message wants to build; the message may be right."""


class Cursor:
    """Lives as long as one message is decoded. `end` is the position behind the last byte that may be read."""

    __slots__ = ("end", "frame", "items_left", "position")

    def __init__(self, frame: Buffer, position: int = 0, *, items_max: int = ITEMS_MAX) -> None:
        self.frame = frame
        self.position = position
        self.end = len(frame)
        self.items_left = items_max

    def take(self, size: int, name: str) -> int:
        """Steps over `size` bytes and returns where they begin."""
        start = self.position
        if size > self.end - start:
            raise DecodeError(f"{name} takes {size} bytes at {start}, but only {self.end - start} are left")
        self.position = start + size
        return start

    def unpack(self, layout: struct.Struct, name: str) -> tuple[Any, ...]:
        return layout.unpack_from(self.frame, self.take(layout.size, name))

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
        return self._long_varint(name, bytes_max=VARINT_BYTES_MAX)

    def signed_varint(self, name: str) -> int:
        """Zigzag, at most 32 bits."""
        value = self.unsigned_varint(name)
        return (value >> 1) ^ -(value & 1)

    def signed_varlong(self, name: str) -> int:
        """Zigzag, at most 64 bits."""
        position = self.position
        if position < self.end and (value := self.frame[position]) < 0x80:
            self.position = position + 1
        else:
            value = self._long_varint(name, bytes_max=VARLONG_BYTES_MAX)
        return (value >> 1) ^ -(value & 1)

    def _long_varint(self, name: str, *, bytes_max: int) -> int:
        frame, start = self.frame, self.position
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
        if length > TEXT_BYTES_MAX:
            raise DecodeError(f"{name} has {length} bytes, allowed are {TEXT_BYTES_MAX}")
        start = self.take(length, name)
        raw = self.frame[start : start + length]
        try:
            return str(raw, "utf-8")
        except UnicodeDecodeError:
            return _replaced(raw)

    def blob(self, length: int, name: str) -> bytes:
        start = self.take(length, name)
        return bytes(self.frame[start : start + length])

    def view(self, length: int, name: str) -> memoryview:
        """Bytes that stay where they are; the view keeps the frame alive."""
        start = self.take(length, name)
        return memoryview(self.frame)[start : start + length]

    def uuid(self, name: str) -> UUID:
        raw = self.blob(16, name)
        return uuid_of(raw)

    def length(self, *, flexible: bool, name: str) -> int:
        """The length of bytes, or the count of an array: int32, or varint less one. -1 is null."""
        value = self.unsigned_varint(name) - 1 if flexible else self.int32(name)
        if value < -1:
            raise DecodeError(f"{name} at {self.position} has length {value}")
        return value

    def text_length(self, *, flexible: bool, name: str) -> int:
        """The length of a string: int16, or varint less one. -1 is null."""
        value = self.unsigned_varint(name) - 1 if flexible else self.int16(name)
        if value < -1:
            raise DecodeError(f"{name} at {self.position} has length {value}")
        return value

    def nullable_text(self, *, flexible: bool, name: str) -> str | None:
        length = self.text_length(flexible=flexible, name=name)
        return None if length < 0 else self.text(length, name)

    def required_text(self, *, flexible: bool, name: str) -> str:
        return self.text(not_null(self.text_length(flexible=flexible, name=name), name), name)

    def count(self, *, flexible: bool, item_bytes_min: int, name: str) -> int:
        """The count of an array that may not be null."""
        return self.claim_items(not_null(self.length(flexible=flexible, name=name), name), item_bytes_min, name)

    def claim(self, count: int, item_bytes_min: int, name: str) -> int:
        """`count`, if so many items of at least so many bytes can still follow."""
        if count * item_bytes_min > self.end - self.position:
            raise DecodeError(f"{name} claims {count} items, but only {self.end - self.position} bytes are left")
        return count

    def claim_items(self, count: int, item_bytes_min: int, name: str) -> int:
        """As claim, of items that will be built, of which one message may have only so many in all its arrays together."""
        self.claim(count, item_bytes_min, name)
        if count > self.items_left:
            raise TooManyItems(f"{name} claims {count} items, and this message may have {self.items_left} more")
        self.items_left -= count
        return count

    def items(self, count: int, read: Callable[["Cursor"], Any]) -> tuple[Any, ...]:
        """So many items, one after the other."""
        return tuple([read(self) for _ in range(count)])

    def kept(self, count: int) -> int:
        """How many of so many numbers, which can be stepped over, are to be read."""
        return count

    def int32s(self, *, flexible: bool, name: str) -> tuple[int, ...]:
        count = self.count(flexible=flexible, item_bytes_min=INT32.size, name=name)
        return struct.unpack_from(f">{count}i", self.frame, self.take(count * INT32.size, name))

    def tags(self) -> Iterator[int]:
        """The tags of a struct one by one, the cursor at the value of each and bounded by it. Who does not want a value steps
        to `end`; code that reads it must use it up."""
        end = self.end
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
        """Steps over tagged fields, none of which this version knows."""
        if self.position < self.end and not self.frame[self.position]:  # nearly always there is none
            self.position += 1
            return
        for _ in range(self._tag_count()):
            self.unsigned_varint("tag")
            self.take(self.unsigned_varint("size of a tagged field"), "tagged field")

    def _tag_count(self) -> int:
        return self.claim(self.unsigned_varint("count of tagged fields"), 2, "tagged fields")

    def finish(self) -> None:
        """Raises DecodeError if anything follows the message."""
        if self.position != self.end:
            raise DecodeError(f"{self.end - self.position} bytes follow the message, which ends at {self.position}")


class FirstItems(Cursor):
    """Reads over a message that names too much, and keeps only the first items of its arrays: so that these can be refused."""

    __slots__ = ("items_read",)

    def __init__(self, frame: Buffer, position: int, *, items_max: int, items_read_max: int) -> None:
        super().__init__(frame, position, items_max=items_max)
        self.items_read = items_read_max

    def claim_items(self, count: int, item_bytes_min: int, name: str) -> int:
        return self.claim(count, item_bytes_min, name)

    def items(self, count: int, read: Callable[["Cursor"], Any]) -> tuple[Any, ...]:
        self.items_read -= count
        if self.items_read < 0:
            raise TooManyItems(f"{count} items more are too many to be read over")
        found = []
        for _ in range(count):
            is_kept = self.items_left > 0
            self.items_left -= 1
            item = read(self)
            if is_kept:
                found.append(item)
        return tuple(found)

    def kept(self, count: int) -> int:
        kept = max(0, min(count, self.items_left))
        self.items_left -= kept
        return kept


@lru_cache(maxsize=128)
def uuid_of(raw: bytes) -> UUID:
    """The id in these 16 bytes. Those of the same few topics come again and again, and the constructor of UUID is slow."""
    return UUID(bytes=raw) if any(raw) else NO_TOPIC_ID


def _replaced(raw: Buffer) -> str:
    """Text that is not UTF-8, with U+FFFD in place of what is not, as Kafka reads it.

    U+FFFD takes three bytes: the end is left out if the text would be too long to be written again.
    """
    replaced = str(raw, "utf-8", "replace").encode()
    return replaced[:TEXT_BYTES_MAX].decode("utf-8", "ignore")


def not_null(length: int, name: str) -> int:
    if length < 0:
        raise DecodeError(f"{name} is null, which it may not be")
    return length
