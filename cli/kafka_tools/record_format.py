"""Formats a record for `kafka-console-consumer`, as its --property options say."""

import struct
from collections.abc import Callable, Mapping

from confluent_kafka import TIMESTAMP_CREATE_TIME, TIMESTAMP_LOG_APPEND_TIME, Message

from quorumlog.admin import InvalidInput
from quorumlog.admin.records.headers import headers_of
from quorumlog.cli.kafka_tools.arguments import UsageError, boolean
from quorumlog.cli.kafka_tools.java_numbers import double_text
from quorumlog.cli.kafka_tools.properties import SERIALIZATION, with_defaults

FIELDS = ("timestamp", "partition", "offset", "headers", "key", "value")  # in the order of the output
DESERIALIZERS: Mapping[str, Callable[[bytes], bytes]] = {
    f"{SERIALIZATION}StringDeserializer": lambda data: data,
    f"{SERIALIZATION}IntegerDeserializer": lambda data: b"%d" % struct.unpack(">i", data)[0],
    f"{SERIALIZATION}LongDeserializer": lambda data: b"%d" % struct.unpack(">q", data)[0],
    f"{SERIALIZATION}DoubleDeserializer": lambda data: double_text(*struct.unpack(">d", data)).encode(),
}
DEFAULTS = {
    **{f"print.{field}": str(field == "value") for field in FIELDS},
    "key.separator": "\t",
    "line.separator": "\n",
    "headers.separator": ",",
    "null.literal": "null",
    "key.deserializer": f"{SERIALIZATION}StringDeserializer",
    "value.deserializer": f"{SERIALIZATION}StringDeserializer",
}
TIME_TYPES = {TIMESTAMP_CREATE_TIME: b"CreateTime", TIMESTAMP_LOG_APPEND_TIME: b"LogAppendTime"}


class RecordFormat:
    """The fields and separators with which records are printed. The constructor raises UsageError."""

    def __init__(self, given: Mapping[str, str]) -> None:
        properties = with_defaults(given, DEFAULTS)
        self._fields = [field for field in FIELDS if boolean(f"print.{field}", properties[f"print.{field}"])]
        self._texts = {name: value.encode(errors="surrogateescape") for name, value in properties.items()}
        self._deserializers = {field: properties[f"{field}.deserializer"].strip() for field in ("key", "value")}
        for field, name in self._deserializers.items():
            if name not in DESERIALIZERS:
                raise UsageError(
                    f"the {field}.deserializer {name} is not supported, only {', '.join(DESERIALIZERS)}; for schemas, see "
                    "`quorumlog consume --help`"
                )

    def line(self, message: Message) -> bytes:
        """Return the output for a record. Raises InvalidInput if a deserializer cannot read it."""
        if not self._fields:
            return b""
        return (
            self._texts["key.separator"].join(self._field(message, field) for field in self._fields)
            + self._texts["line.separator"]
        )

    def _field(self, message: Message, field: str) -> bytes:
        match field:
            case "timestamp":
                kind, timestamp_ms = message.timestamp()
                return b"%s:%d" % (TIME_TYPES[kind], timestamp_ms) if kind in TIME_TYPES else b"NO_TIMESTAMP"
            case "partition":
                return f"Partition:{message.partition()}".encode()
            case "offset":
                return f"Offset:{message.offset()}".encode()
            case "headers":
                null = self._texts["null.literal"]
                pairs = [name.encode() + b":" + (null if value is None else value) for name, value in headers_of(message) or ()]
                return self._texts["headers.separator"].join(pairs) or b"NO_HEADERS"
        return self._content(message, field)

    def _content(self, message: Message, field: str) -> bytes:
        data = message.key() if field == "key" else message.value()
        if data is None:
            return self._texts["null.literal"]
        try:
            return DESERIALIZERS[self._deserializers[field]](data)
        except struct.error:
            where = f"{message.topic()}-{message.partition()}, offset {message.offset()}"
            raise InvalidInput(f"{self._deserializers[field]} cannot read the {field} of {len(data)} bytes at {where}") from None
