"""Finds the delayed records and the cancellations in a producer's batch, and separates them from the other records.

The others keep their offsets and sequences: readers see a gap where a delayed record was. If none remains, the batch stays
without records, so that the producer's sequence and transaction continue. The functions are safe to call from any thread.
"""

import math
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import NamedTuple

from quorumlog.compiled.walk import RawHeader, RawRecord, Reader
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.metadata.features.delays import DELAY_ENABLE, DELAY_MAX
from quorumlog.wire.batches import HEADER_SIZE, NO_PRODUCER, NO_SEQUENCE, BatchHeader, read_header
from quorumlog.wire.delays import DELAYED_UNTIL, DELIVER_AFTER, DELIVER_AT, DELIVER_CANCEL, DELIVER_ID, ID_BYTES_MAX, OFFSET_ID
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset, TopicPartition
from quorumlog.wire.produce import RecordError
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.delay_entries import (
    CANCELLATION,
    CancellationTarget,
    Item,
    batch_of_records,
    encode_as_records,
    encode_targets,
)
from quorumlog.wire.records.record import signed_varint, walk_with_headers
from quorumlog.wire.records.rewriting import emptied, with_only

from ..checks.topic_rules import RECORD_ERRORS_MAX, RecordsRefused, level_of, wanted_compression

DELAYED_MAX = 20_000  # in one batch: each replica applies them in one step
SECONDS = range(10**9, 10**11)  # from 2001 on, in seconds; as milliseconds they are before 1974
SHOWN_BYTES = 40
_AT, _AFTER, _ID, _CANCEL, _UNTIL = (
    name.encode() for name in (DELIVER_AT, DELIVER_AFTER, DELIVER_ID, DELIVER_CANCEL, DELAYED_UNTIL)
)
_DELAY_HEADERS = frozenset({_AT, _AFTER, _ID, _CANCEL, _UNTIL})
_OFFSET_ID = OFFSET_ID.encode()
_NUMBER = re.compile(rb"[0-9]{1,18}")


class DelayRequest(NamedTuple):
    """A producer's record that asks for a delay or a cancellation, parsed from its headers, before it has an offset."""

    offset_delta: int
    at_ms: int  # the due time; 0 if `after_ms` applies; CANCELLATION for a cancellation
    after_ms: int  # the delay from the append on
    id: bytes
    body: bytes
    key: bytes = b""  # of a cancellation, if it can find records by it


@dataclass(frozen=True, slots=True)
class Split:
    """A producer's batch, separated into its delayed records and cancellations, and the batch of the remaining records."""

    requests: list[DelayRequest]
    rest: bytes  # the batch without them
    targets: Sequence[CancellationTarget] | None = None  # of the cancellations with a key, if all partitions were searched

    @property
    def delayed_count(self) -> int:
        """The number of delayed records, without the cancellations."""
        return sum(request.at_ms != CANCELLATION for request in self.requests)

    @property
    def cancellations(self) -> frozenset[int]:
        """The indexes, in the original batch, of the records that are cancellations."""
        return frozenset(request.offset_delta for request in self.requests if request.at_ms == CANCELLATION)

    def items(self, base_offset: Offset, now_ms: int) -> list[Item]:
        """Return the delayed records and cancellations with their offsets and due times, for a batch at `base_offset`.

        Delays count from `now_ms`. A due time in the past becomes `now_ms`.
        """
        return [
            Item(base_offset + delta, at_ms if at_ms == CANCELLATION else max(at_ms, now_ms + after_ms), record_id, body)
            for delta, at_ms, after_ms, record_id, body, _ in self.requests
        ]

    @property
    def keyed(self) -> list[tuple[bytes, bytes]]:
        """The distinct pairs of id and record key of the cancellations that have a key."""
        return list(dict.fromkeys((request.id, request.key) for request in self.requests if request.key))

    def with_targets(self, targets: Sequence[CancellationTarget], *, are_cancelled: bool) -> Split:
        """Return a copy with `targets`, the waiting records that a search of all partitions has found for its cancellations.

        Unless they `are_cancelled` already, they are also encoded into the first cancellation that has a record key. If a
        cancellation with a key names an offset, that offset is removed: in this partition it could name a record with another
        key.
        """
        requests = [
            request._replace(id=_OFFSET_ID) if request.key and is_offset(request.id) else request for request in self.requests
        ]
        if not are_cancelled:
            first = next(index for index, request in enumerate(requests) if request.key)
            requests[first] = requests[first]._replace(body=encode_targets(targets))
        return replace(self, requests=requests, targets=targets)

    def only_cancellations(self) -> Split:
        """Return a copy without delayed records and ordinary records: only cancellations, and an empty batch without a producer.

        A cancellation with the id or the key of a delayed record of the batch is left out, because that record may be the
        replacement of what it cancels.
        """
        delayed = [request for request in self.requests if request.at_ms != CANCELLATION]
        ids = {request.id for request in delayed}
        keys = {key_of(request) or None for request in delayed}
        kept = [request for request in self.requests if request.id not in ids and request.key not in keys]
        header = read_header(self.rest)._replace(producer_id=NO_PRODUCER, producer_epoch=-1, base_sequence=NO_SEQUENCE)
        return replace(self, requests=kept, rest=emptied(header))


def is_offset(name: bytes) -> bool:
    """Return whether the id in a cancellation names a record by its offset, instead of by its `deliver-id`."""
    return name.startswith(_OFFSET_ID)


def refuse_requests(tp: TopicPartition, data: bytes, header: BatchHeader) -> None:
    """Raise INVALID_RECORD if a record asks for a delay or a cancellation, in a topic without delays. Raises BatchError, too."""
    errors = list[RecordError]()
    for index, (_, headers) in enumerate(walk_with_headers(data, header)):
        names = (name.lower() for name, _, _ in headers)
        if name := next((name for name in names if name in (_AT, _AFTER, _CANCEL)), None):
            reason = f"The header {name.decode()} needs {DELAY_ENABLE}=true on the topic, which has no delays."
            errors.append(RecordError(index, reason))
            if len(errors) == RECORD_ERRORS_MAX:
                break
    if errors:
        raise RecordsRefused.of(tp, ErrorCode.invalid_record, tuple(errors))


def split(tp: TopicPartition, data: bytes, header: BatchHeader, config: TopicConfig, wall_ms: int) -> Split | None:
    """Separate the delayed records and cancellations of a batch from its other records.

    Return None if it has neither. `data` is the decompressed payload. Raises BatchError, and ClusterError for invalid headers or
    too many delayed records.
    """
    requests = list[DelayRequest]()
    kept = list[RawRecord]()
    errors = list[RecordError]()
    for record, headers in walk_with_headers(data, header):
        try:
            request = _request(record, headers, config.quorumlog_delay_max_ms, wall_ms)
        except ValueError as error:
            errors.append(RecordError(record.offset_delta, str(error)))
            if len(errors) == RECORD_ERRORS_MAX:
                break
            continue
        if request is None:
            kept.append(record)
        else:
            requests.append(request)
    if errors:
        raise RecordsRefused.of(tp, ErrorCode.invalid_record, tuple(errors))
    if len(requests) > DELAYED_MAX:
        reason = f"{tp}: a batch with {len(requests)} delayed records; at most {DELAYED_MAX} are allowed"
        raise ClusterError(ErrorCode.message_too_large, reason)
    return Split(requests, _rest(header, kept, config)) if requests else None


def delivered_batch(items: Sequence[Item], config: TopicConfig, wall_ms: int) -> bytes:
    """Build the batch that delivers due records to consumers, with the present time and the header `delayed-until`."""
    data = encode_as_records(items, DELAYED_UNTIL)
    count = len(items)
    compression = wanted_compression(config)
    level = None if compression is None else level_of(compression, config)
    if compression is None:  # a single record may have passed the limit only because its producer had compressed it
        compression = Compression.GZIP if HEADER_SIZE + len(data) > config.max_message_bytes else Compression.NONE
    return batch_of_records(data, count, wall_ms, compression, level)


def key_of(item: Item | DelayRequest) -> bytes | None:
    """Return the record key of a delayed record, or None if it has none."""
    reader = Reader(item.body, 0, len(item.body))
    return reader.last_field(reader.skip_field())


def _rest(header: BatchHeader, kept: list[RawRecord], config: TopicConfig) -> bytes:
    """Rebuild a batch with only the `kept` records. Its range of offsets is unchanged."""
    if not kept:
        return emptied(header)
    wanted = wanted_compression(config)
    # A level belongs to one codec. If the batch has another one, the inspection converts the result, and checks its size.
    level = level_of(wanted, config) if wanted is not None and wanted == header.compression else None
    return with_only(header, kept, level=level)


def _request(record: RawRecord, headers: list[RawHeader], delay_max_ms: int, wall_ms: int) -> DelayRequest | None:
    """Parse the delay headers of a record.

    Return None for an ordinary record. Raises ValueError with a message for the producer if the headers are invalid.
    """
    delay_headers = dict[bytes, bytes]()
    kept_headers = list[bytes]()
    repeated = b""
    for written_name, value, encoded in headers:
        name = written_name.lower()
        if name in _DELAY_HEADERS and name != _UNTIL:
            repeated = name if name in delay_headers else repeated
            delay_headers[name] = value or b""
        if name == _ID or name not in _DELAY_HEADERS:
            kept_headers.append(encoded)
    chosen = [name.decode() for name in (_AT, _AFTER, _CANCEL) if name in delay_headers]
    if not chosen:
        return None
    if len(chosen) > 1:
        raise ValueError(f"The headers {' and '.join(chosen)} exclude each other.")
    if repeated:
        raise ValueError(f"The header {repeated.decode()} occurs more than once.")
    if _CANCEL in delay_headers:
        name = _id(DELIVER_CANCEL, delay_headers[_CANCEL])
        key = record.key or b""
        is_placeholder = key == name and is_offset(name)  # earlier versions of `quorumlog delays cancel` send this key
        return DelayRequest(record.offset_delta, CANCELLATION, 0, name, b"", b"" if is_placeholder else key)
    at_ms, after_ms = (_time(delay_headers[_AT]), 0) if _AT in delay_headers else (0, _delay(delay_headers[_AFTER]))
    if (delay_ms := max(after_ms, at_ms - wall_ms)) > delay_max_ms:
        raise ValueError(f"The header {chosen[0]} requests a delay of {delay_ms} ms; {DELAY_MAX} is {delay_max_ms}.")
    # The count includes `delayed-until`, which is added at the delivery.
    body = b"".join([record.key_and_value, signed_varint(len(kept_headers) + 1), *kept_headers])
    return DelayRequest(
        record.offset_delta, at_ms, after_ms, _id(DELIVER_ID, delay_headers[_ID]) if _ID in delay_headers else b"", body
    )


def _delay(value: bytes) -> int:
    """Parse the value of the header `deliver-after-ms` as milliseconds. Raises ValueError."""
    if not _NUMBER.fullmatch(value.strip()):
        raise ValueError(f"The header {DELIVER_AFTER} is {_shown(value)}; it must be milliseconds in decimal digits, as 60000.")
    return int(value)


def _time(value: bytes) -> int:
    """Parse the value of the header `deliver-at`, Unix milliseconds or ISO 8601 with a zone, as Unix ms. Raises ValueError."""
    if _NUMBER.fullmatch(value.strip()):
        if int(value) in SECONDS:
            raise ValueError(f"The header {DELIVER_AT} is {_shown(value)}, which looks like seconds; it must be milliseconds.")
        return int(value)
    try:
        time = datetime.fromisoformat(value[:SHOWN_BYTES].decode("ascii").strip().upper())
        if time.tzinfo is not None and len(value) <= SHOWN_BYTES:
            return max(0, math.ceil(round(time.timestamp() * 1000, 3)))
    except ValueError, OverflowError:
        pass  # the message follows
    raise ValueError(
        f"The header {DELIVER_AT} is {_shown(value)}; it must be milliseconds since 1970 in decimal digits, "
        "or a time with its zone, as 2030-01-31T12:00:00Z."
    )


def _id(name: str, value: bytes) -> bytes:
    """Validate and return the id in the header `name`. Raises ValueError."""
    if not 0 < len(value) <= ID_BYTES_MAX:
        raise ValueError(f"The header {name} has {len(value)} bytes; it must have 1 to {ID_BYTES_MAX}.")
    if value.startswith(_OFFSET_ID) and (name == DELIVER_ID or not _NUMBER.fullmatch(value[1:])):
        raise ValueError(
            f"The header {name} is {_shown(value)}; {OFFSET_ID} is reserved for {OFFSET_ID}OFFSET in {DELIVER_CANCEL}."
        )
    return value


def _shown(value: bytes) -> str:
    """Quote a header's value for an error message, and shorten it if it is long."""
    return repr(value[:SHOWN_BYTES])[1:] + ("..." if len(value) > SHOWN_BYTES else "")
