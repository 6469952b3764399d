"""The one parser of the records in a decompressed batch.

    record   length varint, attributes int8 (unused), timestamp delta varlong, offset delta varint,
             key length varint (-1 null), key, value length varint (-1 null), value, header count varint,
             [name length varint, name UTF-8, value length varint (-1 null), value]

All varints are zigzag. Source: Kafka protocol guide, "Record"; KIP-82 for headers.

`Summary` checks each field of a produced batch. `Walk` reads stored batches, some of which were admitted without that check.
So it parses a record only as far as it is used, and takes each negative length for null, as Kafka's Java client does.

Everything here raises BatchError. No `i64` may overflow, because only the compiled form would wrap around.
"""

from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from .errors import BatchError

NULL: Final = -1  # as a length
HEADERS_MAX: Final = 500_000  # in one piece of work: a header can take only two bytes, and almost none if it is compressed

RawHeader = tuple[bytes, bytes | None, bytes]
"""A header's name, its value, and both as they are encoded."""


@final
@mypyc_attr(acyclic=True)
class Reader:
    """A position in the records of a batch, which may not pass `end`."""

    def __init__(self, data: bytes, position: i64, end: i64) -> None:
        self.data: Final = data
        self.position = position
        self.end = end
        self.has_overlong_number = False

    def byte(self) -> i64:
        if self.position >= self.end:
            raise self.damaged("a field is truncated")
        self.position += 1
        return self.data[self.position - 1]

    def varint(self) -> i64:
        """Read a zigzag number of up to 64 bits. Its lowest bit is the sign."""
        byte = self.byte()
        sign = byte & 1
        magnitude = (byte & 0x7F) >> 1
        shift: i64 = 6
        while byte > 0x7F:
            byte = self.byte()
            if shift == 62 and byte > 1:
                raise self.damaged("a number has more than 64 bits")
            magnitude |= (byte & 0x7F) << shift
            shift += 7
        return magnitude ^ -sign

    def limited_varint(self, bytes_max: i64 = 5) -> i64:
        """Read a number, and note if it takes more bytes than other readers accept. Java's accepts five for 32 bits."""
        start = self.position
        value = self.varint()
        if self.position - start > bytes_max:
            self.has_overlong_number = True
        return value

    def skip(self, size: i64) -> None:
        """Pass so many bytes, or none if the size is that of null."""
        if size > self.end - self.position:
            raise self.damaged(f"a length of {size} exceeds the rest")
        if size > 0:
            self.position += size

    def skip_field(self) -> i64:
        """Pass a byte string with its length, and return that length."""
        size = self.limited_varint()
        self.skip(size)
        return size

    def last_field(self, size: i64) -> bytes | None:
        """Return the byte string that was passed last, given its length."""
        return None if size < 0 else self.data[self.position - size : self.position]

    def header_count(self) -> i64:
        count = self.limited_varint()
        if not 0 <= count <= self.end - self.position:
            raise self.damaged(f"a record cannot have {count} headers")
        return count

    def skip_header_name(self) -> i64:
        size = self.skip_field()
        if size < 0:
            raise self.damaged("the name of a header is null")
        return size

    def finish(self, what: str) -> None:
        if self.position != self.end:
            raise self.damaged(f"{self.end - self.position} bytes follow {what}")

    def damaged(self, reason: str) -> BatchError:
        return BatchError(f"{reason}, at byte {self.position} of the records")


@final
@mypyc_attr(acyclic=True)
class RawRecord:
    """One record, as positions in the data of its batch. Its deltas are relative to the batch's header."""

    def __init__(self, reader: Reader) -> None:
        """Parse the record at the reader's position up to the length of its value, and limit the reader to that record."""
        self.data: Final = reader.data
        self.start: Final = reader.position
        length = reader.limited_varint()
        if not 0 <= length <= reader.end - reader.position:
            raise reader.damaged(f"a record cannot have {length} bytes")
        reader.end = reader.position + length
        self.end: Final = reader.end
        reader.byte()  # the attributes
        self.timestamp_start: Final = reader.position
        self.timestamp_delta: Final = reader.limited_varint(9)  # a delete horizon can add the tenth byte
        self.timestamp_end: Final = reader.position
        self.offset_delta: Final = reader.limited_varint()
        self.body_start: Final = reader.position
        self.key_size: Final = reader.skip_field()
        self.key_end: Final = reader.position
        self.value_size: Final = reader.limited_varint()
        self.value_start: Final = reader.position

    @property
    def key(self) -> bytes | None:
        return None if self.key_size < 0 else self.data[self.key_end - self.key_size : self.key_end]

    @property
    def has_value(self) -> bool:
        return self.value_size >= 0

    @property
    def value(self) -> bytes | None:
        return self._after_value().last_field(self.value_size)

    @property
    def header_count(self) -> i64:
        return self._after_value().header_count()

    def headers(self) -> list[RawHeader]:
        reader = self._after_value()
        headers: list[RawHeader] = []
        for _ in range(reader.header_count()):
            start = reader.position
            name = reader.last_field(reader.skip_header_name()) or b""
            value = reader.last_field(reader.skip_field())
            headers.append((name, value, self.data[start : reader.position]))
        reader.finish("the headers of a record")
        return headers

    @property
    def encoded(self) -> bytes:
        """The whole record, with its length."""
        return self.data[self.start : self.end]

    @property
    def key_and_value(self) -> bytes:
        """The key and the value, as they are encoded."""
        return self.data[self.body_start : self._after_value().position]

    def _after_value(self) -> Reader:
        reader = Reader(self.data, self.value_start, self.end)
        reader.skip(self.value_size)
        return reader


@final
@mypyc_attr(acyclic=True)
class Walk:
    """An iterator over the `count` records that fill `data`, whose offset deltas must be from 0 to `last_offset_delta`."""

    def __init__(self, data: bytes, count: i64, last_offset_delta: i64) -> None:
        if count < 0:
            raise BatchError(f"the record count {count} is negative")
        self._data: Final = data
        self._position: i64 = 0
        self._count_left = count
        self._last_offset_delta: Final = last_offset_delta

    def __iter__(self) -> "Walk":
        return self

    def __next__(self) -> RawRecord:
        reader = Reader(self._data, self._position, len(self._data))
        if not self._count_left:
            reader.finish("the last record")
            raise StopIteration
        record = RawRecord(reader)
        if not 0 <= record.offset_delta <= self._last_offset_delta:
            raise reader.damaged(f"the offset delta {record.offset_delta} is not from 0 to {self._last_offset_delta}")
        self._position = record.end
        self._count_left -= 1
        return record


@final
@mypyc_attr(acyclic=True)
class Summary:
    """The check of the `count` records that must fill `data`, and what it has found. Call `check` until it returns True."""

    def __init__(self, data: bytes, count: i64, watched_prefix: bytes) -> None:
        self._reader: Final = Reader(data, 0, len(data))
        self._count: Final = count
        self._checked_count: i64 = 0
        self._watched_prefix: Final = watched_prefix
        self.oldest: i64 = 0  # the least timestamp delta
        self.newest: i64 = 0
        self.has_keys = True  # each record has one
        self.is_numbered = True  # the offset deltas are 0, 1, 2 and so on
        self.has_watched_header = False  # the name of one begins with the prefix, in any letter case

    def check(self, count_max: i64) -> bool:
        """Check about so many further records and headers, and return whether none is left. No other thread runs meanwhile."""
        reader = self._reader
        while count_max > 0 and self._checked_count < self._count:
            record = RawRecord(reader)
            if record.key_size < NULL or record.value_size < NULL:
                raise reader.damaged("a length is negative")
            if not -(2**31) <= record.offset_delta < 2**31:
                raise reader.damaged("an offset delta has more than 32 bits")
            reader.skip(record.value_size)
            count_max -= 1 + self._check_headers(reader)
            if reader.has_overlong_number:
                raise reader.damaged("a number takes too many bytes")
            reader.end = len(reader.data)
            self._add(record)
        if self._checked_count < self._count:
            return False
        reader.finish("the last record")
        return True

    def _check_headers(self, reader: Reader) -> i64:
        """Check the headers of a record, and return their number."""
        count = reader.header_count()
        if count > HEADERS_MAX:
            raise reader.damaged(f"a record has {count} headers; at most {HEADERS_MAX} are allowed")
        for _ in range(count):
            size = reader.skip_header_name()
            if size >= len(self._watched_prefix) and not self.has_watched_header:
                self.has_watched_header = self._has_prefix_at(reader.position - size)
            if reader.skip_field() < NULL:
                raise reader.damaged("a length is negative")
        reader.finish("the headers of a record")
        return count

    def _has_prefix_at(self, position: i64) -> bool:
        """Return whether the data has the prefix there. It can be wrong for other characters than letters."""
        prefix = self._watched_prefix
        for index in range(i64(len(prefix))):  # noqa: SIM110 - `all` would box each byte
            if self._reader.data[position + index] | 0x20 != prefix[index] | 0x20:
                return False
        return True

    def _add(self, record: RawRecord) -> None:
        if not self._checked_count or record.timestamp_delta < self.oldest:
            self.oldest = record.timestamp_delta
        if not self._checked_count or record.timestamp_delta > self.newest:
            self.newest = record.timestamp_delta
        if record.key_size == NULL:
            self.has_keys = False
        if record.offset_delta != self._checked_count:
            self.is_numbered = False
        self._checked_count += 1
