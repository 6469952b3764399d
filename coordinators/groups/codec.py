"""Encodes and decodes all records of `__consumer_offsets`. The first two bytes of a key are the type of the record."""

from quorumlog.metadata.records import CorruptRecord

from ..results import LogRecord
from . import records
from .consumer import records as consumer_records
from .consumer.records import CONSUMER_KEY_TYPES, ConsumerRecord
from .records import GroupMetadata, OffsetCommit
from .share import records as share_records
from .share.records import SHARE_KEY_TYPES, ShareRecord
from .streams import records as streams_records
from .streams.records import STREAMS_KEY_TYPES, StreamsRecord

__all__ = ["CorruptRecord", "Record", "decode_record", "encode_record"]

Record = OffsetCommit | GroupMetadata | ConsumerRecord | ShareRecord | StreamsRecord


def encode_record(record: Record) -> LogRecord:
    if isinstance(record, OffsetCommit | GroupMetadata):
        return LogRecord(records.encode_key(record), records.encode_value(record))
    if isinstance(record, ShareRecord):
        return LogRecord(share_records.encode_key(record), share_records.encode_value(record))
    if isinstance(record, StreamsRecord):
        return LogRecord(streams_records.encode_key(record), streams_records.encode_value(record))
    return LogRecord(consumer_records.encode_key(record), consumer_records.encode_value(record))


def decode_record(key: bytes, value: bytes | None) -> Record | None:
    """Decode a record of `__consumer_offsets`. Return None for an unknown type. Raises CorruptRecord."""
    if len(key) < 2:
        raise CorruptRecord(f"a group record has a key of {len(key)} bytes; at least 2 are needed")
    key_type = int.from_bytes(key[:2], "big")
    if key_type in CONSUMER_KEY_TYPES:
        return consumer_records.decode(key_type, key, value)
    if key_type in SHARE_KEY_TYPES:
        return share_records.decode(key_type, key, value)
    if key_type in STREAMS_KEY_TYPES:
        return streams_records.decode(key_type, key, value)
    return records.decode(key_type, key, value)
