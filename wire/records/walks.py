"""Fast scans of the records of a batch, in one pass and without building `Record` objects.

- `contents_of`: validates the records and summarizes them. A batch of up to `READ_WHOLE` records is read completely. A larger
  one is sampled, at a cost that does not grow with the batch: the first `READ_FIRST` records are read, and a record with the last
  offset delta must end where the data ends. If no such record is found, all records are read, so a failed search alone never
  refuses a batch.
- `records_with_event_ids`: extracts the header `event-id` of each record, for deduplication.

Records can only be parsed forwards, so the last one is found by a search. For example, the last of 40 records has the offset
delta 39, which is 4e as a zigzag varint:

    10       00           00          4e       01         04 68 69   00
    length   attributes   timestamp   offset   null key   "hi"       no headers

The search goes backwards to the byte 4e, and steps over the timestamp to the attributes. From there 8 bytes remain, so the length
before them must be 8, encoded as 10. If it is, and the record parses, it is the last one. Otherwise an earlier 4e is tried.

Most varints in a record take one byte or two. Those are decoded inline, because a call would cost more than all the rest.
"""

from quorumlog.wire.batches import BatchError, BatchHeader, Buffer
from quorumlog.wire.encoding import unsigned_varint
from quorumlog.wire.records.record import varint
from quorumlog.wire.values import Value

READ_WHOLE = 32
READ_FIRST = 8
SEARCHED_BYTES = 2048  # the last record is searched in so many bytes at the end of a batch,
SEARCHED_RECORDS = 3  # or in what so many records take on average
CANDIDATES_MAX = 20
COPIED_BYTES_MAX = 4096  # bytes are indexed faster than a view
RECORDS_MAX = 500_000  # read in one batch: that blocks the event loop for half a second
UINT32_MAX = 2**32 - 1
NULL = 1  # the length -1 as a zigzag varint
EVENT_ID = b"event-id"
EVENT_SCOPE = b"quorumlog-event-scope"  # equal event ids of different scopes are different events
HEADERS_MAX = 500_000  # read in one batch: a header can take only two bytes, and almost none if it is compressed


class RecordsSummary(Value, frozen=True):
    """A summary of the records that were read from a batch. Timestamps are relative to the batch's base timestamp."""

    oldest: int
    newest: int
    has_keys: bool  # whether each of them has a key
    is_numbered: bool  # their offset deltas are 0, 1, 2 ...
    read_count: int
    end: int  # the position after the last one


def contents_of(data: Buffer, record_count: int, *, read_all: bool) -> RecordsSummary:
    """Validate and summarize the uncompressed records of a batch: all of them, or a sample of a large one unless `read_all`.

    Raises BatchError if a record that is read is invalid, or if the data does not end with record number `record_count`.
    """
    if not read_all and record_count > READ_WHOLE:
        first = _read(data, 0, 0, READ_FIRST)
        last = _last_record(data, first.end, record_count)
        if last is not None:
            return _joined(first, last)
    if record_count > RECORDS_MAX:
        raise BatchError(f"the batch has {record_count} records that must all be checked; at most {RECORDS_MAX} are allowed")
    contents = _read(bytes(data) if len(data) <= COPIED_BYTES_MAX else data, 0, 0, record_count)
    if contents.end != len(data):
        raise BatchError(f"{len(data) - contents.end} bytes follow the {record_count} records")
    return contents


def _read(data: Buffer, position: int, first: int, count: int) -> RecordsSummary:
    """Validate and summarize `count` records from `position` on. The first one should have the offset delta `first`."""
    oldest, newest = 2**63, -(2**63)
    has_keys = is_numbered = True
    start = position
    size = len(data)
    try:
        for delta in range(first, first + count):
            start = position
            length = data[position]
            if length < 0x80:
                position += 1
            elif (second_byte := data[position + 1]) < 0x80:
                length += second_byte - 1 << 7
                position += 2
            else:
                length, position = _raw_varint(data, position)
            end = position + (length >> 1)
            time = data[position + 1]  # after the attributes
            if time > 0x7F:
                time, position = _raw_varint(data, position + 1)
            else:
                position += 2
            time = (time >> 1) ^ -(time & 1)
            if time > newest:
                newest = time
            if time < oldest:
                oldest = time
            offset = data[position]
            if offset > 0x7F:
                offset, position = _raw_varint(data, position)
            else:
                position += 1
            if offset != delta + delta:
                is_numbered = False
                if offset > UINT32_MAX:
                    raise BatchError(f"the offset delta at byte {start} has more than 32 bits")
            key_length = data[position]
            if key_length == NULL:
                has_keys = False
                position += 1
            elif key_length > 0x7F or key_length & 1:
                position = _skip_bytes(data, position)
            else:
                position += 1 + (key_length >> 1)
            value_length = data[position]
            if value_length > 0x7F and (second_byte := data[position + 1]) < 0x80 and not value_length & 1:
                position += 2 + ((value_length + (second_byte - 1 << 7)) >> 1)
            elif value_length == NULL:
                position += 1
            else:
                position = _skip_bytes(data, position)
            if data[position]:
                position = _skip_headers(data, position, end)
            else:
                position += 1
            if position != end or end > size or length & 1:
                raise BatchError(f"the record at byte {start} has {end - start} bytes, its fields take {position - start}")
    except IndexError:
        raise BatchError(f"the record at byte {start} is truncated, or has an unterminated varint") from None
    return RecordsSummary(oldest, newest, has_keys, is_numbered, count, position)


def _raw_varint(data: Buffer, position: int) -> tuple[int, int]:
    """Read a varint of two or more bytes, and return its value, still zigzag-encoded, and the position after it."""
    value, second_byte = data[position], data[position + 1]
    if second_byte < 0x80:
        return value + (second_byte - 1 << 7), position + 2
    value, position = varint(data, position)
    return (value << 1) ^ (value >> 127), position


def _skip_bytes(data: Buffer, position: int) -> int:
    """Return the position after a non-null byte string and its varint length."""
    size = data[position]
    if size > 0x7F:
        size, position = varint(data, position)
    else:
        size, position = (size >> 1) ^ -(size & 1), position + 1
    if size < 0:
        raise BatchError(f"the length {size} at byte {position} is negative")
    return position + size


def _skip_headers(data: Buffer, position: int, end: int) -> int:
    """Return the position after the headers of a record, whose count is at `position`."""
    count, position = varint(data, position)
    if not 0 <= count <= end - position:
        raise BatchError(f"a record cannot have {count} headers in {end - position} bytes")
    for _ in range(count):
        position = _skip_bytes(data, position)  # the key, which may not be null
        position = position + 1 if data[position] == NULL else _skip_bytes(data, position)
    return position


def _last_record(data: Buffer, start: int, record_count: int) -> RecordsSummary | None:
    """Search backwards for a record with the last offset delta that ends where the data ends, and summarize it.

    Return None if there is none, or if it is not found within CANDIDATES_MAX candidates.
    """
    searched = bytes(data[max(start, len(data) - max(SEARCHED_BYTES, SEARCHED_RECORDS * len(data) // record_count)) :])
    delta = record_count - 1
    encoded_delta = unsigned_varint(delta + delta)
    delta_position = len(searched)
    for _ in range(CANDIDATES_MAX):
        delta_position = searched.rfind(encoded_delta, 0, delta_position + len(encoded_delta) - 1)
        attributes_position = delta_position - 2
        while attributes_position > 0 and searched[attributes_position] > 0x7F:  # the timestamp's other bytes
            attributes_position -= 1
        if attributes_position < 1:
            return None
        length = unsigned_varint(2 * (len(searched) - attributes_position))
        if searched.endswith(length, 0, attributes_position):
            try:
                last = _read(searched, attributes_position - len(length), delta, 1)
            except BatchError:
                continue
            if last.end == len(searched) and last.is_numbered:
                return last
    return None


def _joined(first: RecordsSummary, last: RecordsSummary) -> RecordsSummary:
    return RecordsSummary(
        min(first.oldest, last.oldest),
        max(first.newest, last.newest),
        first.has_keys and last.has_keys,
        first.is_numbered,
        first.read_count + last.read_count,
        last.end,
    )


Marked = tuple[int, bytes | None, int, int]
"""One record in a decompressed payload: offset delta, event id (or None), start position, end position."""


def records_with_event_ids(data: bytes, header: BatchHeader, name: bytes = EVENT_ID) -> list[Marked]:
    """Return the offset delta, the event id and the position of each record in the decompressed payload.

    The event id is the value of the last header called `name`; an empty value counts as none. Raises BatchError unless the
    records are valid and their offsets rise within the batch.
    """
    records: list[Marked] = []
    position = 0
    previous = -1
    headers_left = HEADERS_MAX
    try:
        for _ in range(header.record_count):
            start = position
            length = data[position]
            if length > 0x7F:
                length, position = varint(data, position)
            else:
                length, position = (length >> 1) ^ -(length & 1), position + 1
            end = position + length
            position += 1  # attributes
            while data[position] > 0x7F:  # timestamp
                position += 1
            delta = data[position + 1]
            if delta > 0x7F:
                delta, position = varint(data, position + 1)
            else:
                delta, position = (delta >> 1) ^ -(delta & 1), position + 2
            for _ in range(2):  # key, value
                size = data[position]
                if size > 0x7F:
                    size, position = varint(data, position)
                else:
                    size, position = (size >> 1) ^ -(size & 1), position + 1
                if size > 0:
                    position += size
            count, position = varint(data, position)
            event_id = None
            if count:
                headers_left -= count
                if count < 0 or headers_left < 0:
                    raise BatchError(
                        f"batch at offset {header.base_offset} has {count} headers in a record, which is negative or too many"
                    )
                event_id, position = _last_id(data, position, count, name)
            if position != end or not previous < delta <= header.last_offset_delta:
                raise BatchError(f"batch at offset {header.base_offset} is damaged behind byte {start}")
            records.append((delta, event_id, start, end))
            previous = delta
    except IndexError:
        raise BatchError(f"batch at offset {header.base_offset} is damaged behind byte {position}") from None
    if position != len(data):
        raise BatchError(f"{len(data) - position} bytes follow the {header.record_count} records at offset {header.base_offset}")
    return records


def _last_id(data: bytes, position: int, count: int, name: bytes) -> tuple[bytes | None, int]:
    """Read `count` record headers, and return the value of the last one called `name` and the position after them.

    Raises IndexError if a header is malformed.
    """
    event_id = None
    for _ in range(count):
        size = data[position]
        if size > 0x7F:
            size, position = varint(data, position)
        else:
            size, position = (size >> 1) ^ -(size & 1), position + 1
        if size < 0:
            raise IndexError(position)
        is_id = size == len(name) and data[position : position + size] == name
        position += size
        size = data[position]
        if size > 0x7F:
            size, position = varint(data, position)
        else:
            size, position = (size >> 1) ^ -(size & 1), position + 1
        if is_id:
            event_id = data[position : position + size] if size > 0 else None
        if size > 0:
            position += size
    return event_id, position
