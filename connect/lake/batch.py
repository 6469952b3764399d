"""The rows and the rejected records of one topic that wait for the next commit."""

from collections.abc import Sequence
from contextlib import suppress
from operator import itemgetter
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from confluent_kafka import TIMESTAMP_NOT_AVAILABLE, Message

from quorumlog.admin.records.headers import UNREADABLE, all_headers_or_marks
from quorumlog.registry.validation.framing import HEADERS

from .arrays import columns_of, type_of, widened
from .connect_json import has_schema, is_stored_plain
from .declared import overridden
from .decoding import DecodedFields, FieldDecoder
from .errors import RecordMismatch, TooLarge
from .fitting import Split, extend_kind, move_misfits_to_siblings, splits_in, with_numbers
from .flat_json import flat_columns
from .json_values import all_objects
from .kinds import KEY_COLUMNS, KEY_FIELDS, KEY_JSON, KEY_SCHEMA, MESSAGE, REST, Kind, check_width, fields_of, merged, object_kind
from .layout import PLAIN, RECORD_SCHEMA, REJECTED_SCHEMA, TableLayout

TIME_MAX_MS = 253_402_300_799_999  # the end of the year 9999
PART_BYTES = 4_096  # what the arrays of a part cost beside their values
DECODABLE_KEY = r"(?s)^(\{|\x01.{16}|\x00([^\x00]...|.[^\x00]..|..[^\x00].|...[^\x00]))"  # JSON, a GUID, or an id above 0
SCHEMA_HEADERS = frozenset(HEADERS.values())


class _Record(NamedTuple):
    """A message with its decoded fields."""

    message: Message
    headers: Any
    value: DecodedFields  # with the fields of the key
    key_kind: Kind = None


class _Part(NamedTuple):
    """A run of pending rows: their metadata columns (`own`), and the arrays of their fields."""

    own: pa.RecordBatch
    values: dict[str, pa.Array]  # by field, with the batch's present types


class PreparedRecords(NamedTuple):
    """Polled records with the Arrow arrays that could be built ahead of `PendingRows.add`.

    `own` has the metadata columns if no record needs decoding in Python; `columns` has the fields if the values are also flat
    JSON.
    """

    messages: Sequence[Message]
    headers: list[Any]
    own: pa.RecordBatch | None = None
    columns: list[pa.Array] | None = None
    kind: Kind = None  # of the columns


class PendingRows:
    """The rows and rejected records of one topic that await the next commit.

    `kind` has the table's column types including these rows, and `size` their bytes in memory. `wanted` has the columns that
    this run declares. `declared` also has those of `earlier` runs, which still accept numbers as text.
    """

    def __init__(
        self, kind: Kind, decoder: FieldDecoder, layout: TableLayout = PLAIN, wanted: Kind = None, earlier: Kind = None
    ) -> None:
        self._decoder = decoder
        self._layout = layout
        self._wanted = layout.storable(wanted)
        self.kind = self._fixed = merged(kind, overridden(kind, self._wanted))
        self.declared = merged(self._wanted, earlier)
        self.size = 0
        self.split: Split | None = None  # the first one in these rows
        self._parts: list[_Part] = []
        self._rejected: list[pa.RecordBatch] = []
        self._mismatches: list[tuple[Message, Any, str]] = []

    def prepare(self, messages: Sequence[Message]) -> PreparedRecords:
        """Convert messages to Arrow as far as the fast path allows, for `add`. Changes nothing, so another thread may call it."""
        kind = self.kind
        headers = all_headers_or_marks(messages)
        count = len(messages)
        has_schema_header = any(
            record_headers is UNREADABLE or not SCHEMA_HEADERS.isdisjoint(dict(record_headers))
            for record_headers in filter(None, headers)
        )
        if not messages or has_schema_header or self._decoder.is_raw:
            return PreparedRecords(messages, headers)
        times = _times(messages)
        keys = _keys(messages)
        if max(times) > TIME_MAX_MS or _may_decode(keys):
            return PreparedRecords(messages, headers)
        metadata = [
            *_places(messages),
            _timestamp_array(times),
            keys,
            _headers(headers),
            pa.nulls(count, pa.string()),
            pa.repeat(False, count),
        ]
        columns = flat_columns(kind, list(map(Message.value, messages)))
        return PreparedRecords(messages, headers, pa.record_batch(metadata, schema=RECORD_SCHEMA), columns, kind)

    def add(self, records: PreparedRecords) -> None:
        """Add each record as a row, or as a rejected record if it does not fit. Raises AdminError."""
        self._add(records)
        self._keep_mismatches()

    def add_until_mismatch(self, records: PreparedRecords) -> tuple[int, str] | None:
        """Add the records before the first one that does not fit, and return its index and the reason. Raises AdminError."""
        messages = records.messages
        before = (self.kind, self.split, self.size, list(self._parts))
        self._add(records)
        reasons = {id(message): reason for message, _, reason in self._mismatches}
        if not reasons:
            return None
        self.kind, self.split, self.size, self._parts = before
        self._mismatches.clear()
        index = next(index for index, message in enumerate(messages) if id(message) in reasons)
        return self.add_until_mismatch(self.prepare(messages[:index])) or (index, reasons[id(messages[index])])

    def tables(self) -> tuple[pa.Table, pa.Table]:
        """Return the pending rows and the rejected records as two Arrow tables."""
        schema = self._layout.rows_schema(self.kind)
        fields = type_of(self.kind)
        parts = []
        for own, values in self._parts:
            nulls = pa.nulls(len(own), fields)  # its fields share one buffer
            columns = [values[name] if name in values else nulls.field(index) for index, name in enumerate(fields_of(self.kind))]
            parts.append(pa.record_batch([*columns, *own.columns], schema=schema))
        rejected = pa.Table.from_batches(self._rejected, REJECTED_SCHEMA).rename_columns(self._layout.rejected_schema().names)
        return pa.Table.from_batches(parts, schema), rejected

    @property
    def _reads_connect(self) -> bool:
        """Whether Kafka Connect's JSON events are decoded by their embedded schema.

        They are not if the table has stored them as plain JSON, or if a `--column` declares their schema field.
        """
        return MESSAGE in fields_of(self.kind) or not (is_stored_plain(self.kind) or "schema" in fields_of(self._wanted))

    def _add(self, records: PreparedRecords) -> None:
        if records.own is not None and (columns := self._plain_columns(records)) is not None:
            self._keep(records.own, columns)
        else:
            self._add_decoded(list(filter(None, map(self._decoded, records.messages, records.headers, strict=True))))

    def _plain_columns(self, records: PreparedRecords) -> list[pa.Array] | None:
        """Return the arrays of the values' fields, or None unless each value is a plain JSON object that fits."""
        if records.kind != self.kind:
            records = self.prepare(records.messages)
        if records.columns is not None:
            return records.columns
        objects = all_objects(list(map(Message.value, records.messages)))
        if objects is None or (self._reads_connect and any(map(has_schema, objects))):
            return None
        try:
            return self._columns(self.kind, objects)
        except RecordMismatch:
            return None

    def _add_decoded(self, records: Sequence[_Record]) -> None:
        if not records:
            return
        try:
            columns = self._fit(records)
        except RecordMismatch:
            fitting = self._fitting_records(records)
            # Records that fit one by one may need too much memory together.
            half = len(fitting) // 2 if len(fitting) == len(records) else 0
            self._add_decoded(fitting[:half])
            self._add_decoded(fitting[half:])
            return
        messages, headers, values, _ = zip(*records, strict=True)
        schemas_and_tombstones = [value.schema for value in values], [message.value() is None for message in messages]
        metadata = [
            *_places(messages),
            _timestamp_array(_times(messages)),
            _keys(messages),
            _headers(headers),
            *schemas_and_tombstones,
        ]
        self._keep(pa.record_batch(metadata, schema=RECORD_SCHEMA), columns)

    def _decoded(self, message: Message, headers: Any) -> _Record | None:
        """Decode a message's value and key. If that fails, record the mismatch and return None."""
        topic = message.topic() or ""
        try:
            if headers is UNREADABLE:
                raise RecordMismatch("the name of a header is not UTF-8, so the headers cannot be read")
            if message.timestamp()[1] > TIME_MAX_MS:
                raise RecordMismatch("the timestamp of the record is after the year 9999")
            value = self._decoder.decode(message.value(), headers, topic, reads_connect=self._reads_connect, wanted=self._wanted)
        except RecordMismatch as error:
            self._mismatches.append((message, None if headers is UNREADABLE else headers, str(error)))
            return None
        expects_schema = KEY_SCHEMA in fields_of(self.kind)
        uses_registry = value.schema is not None
        key = self._decoder.decode_key(message.key(), headers, topic, expects_schema=expects_schema, uses_registry=uses_registry)
        if key is None:
            return _Record(message, headers, value)
        value.fields.setdefault(KEY_FIELDS, key.fields)
        value.fields.setdefault(KEY_SCHEMA, key.schema)
        return _Record(message, headers, value, key.kind)

    def _fit(self, records: Sequence[_Record]) -> list[pa.Array]:
        """Return the arrays for the records, and add the columns that their schemas and values need. Raises RecordMismatch."""
        kind = self.kind
        for record in {(id(record.value.kind), id(record.key_kind)): record for record in records}.values():
            of_schemas = merged(record.value.kind, object_kind({KEY_FIELDS: record.key_kind}))
            kind = merged(kind, overridden(self._layout.storable(of_schemas), self._wanted))
        return self._columns(kind, [record.value.fields for record in records])

    def _columns(self, kind: Kind, values: Sequence[dict[str, Any]]) -> list[pa.Array]:
        """Return the arrays for the values, and widen the batch's columns if all values fit. Raises RecordMismatch."""
        wider, columns, split = _fitted(kind, values, fixed=self._fixed, wanted=self._wanted, declared=self.declared)
        try:
            self._widen(wider)
        except ValueError:  # earlier rows have numbers that the wider type would round
            wider, columns, split = _fitted(kind, values, fixed=self.kind, wanted=self._wanted, declared=self.declared)
            self._widen(wider)
        self.split = self.split or split
        return columns

    def _widen(self, kind: Kind) -> None:
        """Convert the pending rows to the wider `kind`. Raises ValueError, without any change, if a number would be rounded."""
        old = fields_of(self.kind)
        new = fields_of(kind)
        if changed := {name for name in old if old[name] != new[name]}:
            self._parts = [
                _Part(
                    own, values | {name: widened(values[name], old=old[name], new=new[name]) for name in changed & values.keys()}
                )
                for own, values in self._parts
            ]
        self.kind = kind

    def _fitting_records(self, records: Sequence[_Record]) -> list[_Record]:
        """Return the records that fit, and record the others as mismatches. Bisects the records to isolate each mismatch."""
        try:
            self._fit(records)
        except RecordMismatch as error:
            if len(records) > 1:
                return self._fitting_records(records[: len(records) // 2]) + self._fitting_records(records[len(records) // 2 :])
            if isinstance(error, TooLarge) and REST not in records[0].value.fields:
                return self._fitting_records([self._with_smaller_key(records[0]) or self._with_rest(records[0])])
            self._mismatches.append((records[0].message, records[0].headers, str(error)))
            return []
        return list(records)

    def _with_smaller_key(self, record: _Record) -> _Record | None:
        """Return the record with its key as JSON, or only as bytes if it is too deep for that.

        Returns None if there is no decoded key, or the table has room for its columns.
        """
        fields = dict(record.value.fields)
        key = {name: fields.pop(name) for name in KEY_COLUMNS if name in fields}
        if not key:
            return None
        with suppress(RecordMismatch):
            self._fit([record._replace(value=DecodedFields(key))])
            return None
        if KEY_FIELDS in key:
            fields |= {KEY_JSON: key[KEY_FIELDS], KEY_SCHEMA: key.get(KEY_SCHEMA)}
        return _Record(record.message, record.headers, record.value._replace(fields=fields))

    def _with_rest(self, record: _Record) -> _Record:
        """Return the record with the fields that fit no existing column gathered into one JSON field."""
        fields: dict[str, Any] = {REST: {}}
        for name, value in record.value.fields.items():
            try:
                columns_of(
                    object_kind({name: fields_of(self.kind).get(name)}), [with_numbers(self.kind, {name: value}, self.declared)]
                )
                fields[name] = value
            except RecordMismatch, RecursionError:
                fields[REST][name] = value
        return _Record(record.message, record.headers, DecodedFields(fields, {"fields": {REST: "json"}}, record.value.schema))

    def _keep(self, part: pa.RecordBatch, columns: list[pa.Array]) -> None:
        """Append rows to the batch, given their metadata columns and the arrays of their fields."""
        self._parts.append(_Part(part, dict(zip(fields_of(self.kind), columns, strict=True))))
        self.size += PART_BYTES + part.nbytes + sum(column.nbytes for column in columns)

    def _keep_mismatches(self) -> None:
        """Turn the recorded mismatches into rows of the table of rejected records."""
        if not self._mismatches:
            return
        messages, headers, reasons = zip(*self._mismatches, strict=True)
        contents = _keys(messages), _headers(headers), list(map(Message.value, messages))
        texts = [reason.encode(errors="backslashreplace").decode() for reason in reasons]
        self._rejected.append(pa.record_batch([*_places(messages), _times(messages), *contents, texts], schema=REJECTED_SCHEMA))
        self.size += PART_BYTES + self._rejected[-1].nbytes
        self._mismatches.clear()


def _fitted(
    kind: Kind, values: Sequence[dict[str, Any]], *, fixed: Kind, wanted: Kind, declared: Kind
) -> tuple[Kind, list[pa.Array], Split | None]:
    """Return the column types, with as few new ones as possible, the arrays that hold the values, and their first split.

    Raises RecordMismatch.
    """
    try:
        check_width(kind)
        with suppress(RecordMismatch):
            return kind, columns_of(kind, values), None
        check_width(kind := extend_kind(kind, values, fixed=fixed, wanted=wanted))
        if declared:
            values = [with_numbers(kind, value, declared) for value in values]
        with suppress(RecordMismatch):
            return kind, columns_of(kind, values), None
        values = [move_misfits_to_siblings(kind, value, wanted) for value in values]
        split = next((split for value in values for split in splits_in(kind, value)), None)
        check_width(kind := extend_kind(kind, values, fixed=kind, wanted=wanted))
        return kind, columns_of(kind, values), split
    except RecursionError:
        raise TooLarge from None


def _keys(messages: Sequence[Message]) -> pa.Array:
    return pa.array(list(map(Message.key, messages)), pa.binary())


def _may_decode(keys: pa.Array) -> bool:
    """Return whether any key may be JSON or begin with a schema id. A fast search for single bytes rules out plain text."""
    text = keys.buffers()[2].to_pybytes()
    return any(byte in text for byte in b"{\0\1") and pc.match_substring_regex(keys, DECODABLE_KEY).true_count > 0


def _places(messages: Sequence[Message]) -> tuple[list[Any], list[Any]]:
    """Return the partitions and the offsets of the messages."""
    return list(map(Message.partition, messages)), list(map(Message.offset, messages))


def _headers(headers: Sequence[Any]) -> pa.Array:
    kind = RECORD_SCHEMA.field("_headers").type
    if any(headers):
        return pa.array([record_headers or () for record_headers in headers], kind)
    return pa.ListArray.from_arrays(pa.repeat(pa.scalar(0, pa.int32()), len(headers) + 1), pa.array([], kind.value_type))


def _times(messages: Sequence[Message]) -> list[int]:
    """Return the timestamp of each message in milliseconds, or -1 if it has none.

    librdkafka reports 0 for a record of Kafka's format 0, which has no timestamp.
    """
    times = list(map(itemgetter(1), map(Message.timestamp, messages)))
    if not all(times):
        times = [
            -1 if timestamp_type == TIMESTAMP_NOT_AVAILABLE else time_ms
            for timestamp_type, time_ms in map(Message.timestamp, messages)
        ]
    return times


def _timestamp_array(times: list[int]) -> pa.Array:
    """Convert milliseconds to the array of the timestamp column, with null for negative values."""
    timestamps = pa.array(
        times if min(times) >= 0 else [time_ms if time_ms >= 0 else None for time_ms in times], pa.timestamp("ms", "UTC")
    )
    return timestamps.cast(RECORD_SCHEMA.field("_timestamp").type)
