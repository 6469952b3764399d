"""Serializes metadata records and the controller's requests and replies (proto/metadata.proto, proto/controller.proto)."""

from collections.abc import Iterable
from typing import Any

from quorumlog.proto import controller_pb2, metadata_pb2

from .dataclass_protobuf import ChoiceForm, parse
from .records import CorruptRecord, Record
from .requests import Reply, Request

RECORD = ChoiceForm(Record, metadata_pb2.Record)
REQUEST = ChoiceForm(Request, controller_pb2.ControllerRequest)
REPLY = ChoiceForm(Reply, controller_pb2.ControllerReply)


def encode_records(records: Iterable[Record], *, time_ms: int = 0) -> bytes:
    """Serialize records as one command of the metadata log. `time_ms` is the wall time of the decision, 0 if unknown."""
    return metadata_pb2.Batch(records=record_messages(records), time_ms=time_ms).SerializeToString(deterministic=True)


def decode_batch(data: bytes) -> tuple[tuple[Record, ...], int]:
    """Parse a command of the metadata log into its records and the time of the decision in ms. Raises CorruptRecord."""
    try:
        batch = parse(metadata_pb2.Batch, data)
        return records_of(batch.records), batch.time_ms
    except ValueError as error:
        raise CorruptRecord(f"cannot decode a metadata command of {len(data)} bytes: {error}") from error


def record_messages(records: Iterable[Record]) -> list[dict[str, Any]]:
    """Convert records to dictionaries of Protobuf fields, which the constructor of a batch or snapshot accepts."""
    return [RECORD.to_fields(record) for record in records]


def records_of(messages: Iterable[metadata_pb2.Record]) -> tuple[Record, ...]:
    """Convert Protobuf messages to metadata records. Raises ValueError."""
    return tuple(RECORD.from_message(message) for message in messages)


def encode_request(request: Request) -> bytes:
    return REQUEST.encode(request)


def decode_request(data: bytes) -> Request:
    """Parse a request to the controller. Raises CorruptRecord for anything but a request that this version knows."""
    return _decoded(REQUEST, data)  # type: ignore[no-any-return]


def encode_reply(reply: Reply) -> bytes:
    return REPLY.encode(reply)


def decode_reply(data: bytes) -> Reply:
    """Parse a reply of the controller. Raises CorruptRecord."""
    return _decoded(REPLY, data)  # type: ignore[no-any-return]


def _decoded(form: ChoiceForm, data: bytes) -> Any:
    try:
        return form.decode(data)
    except ValueError as error:
        raise CorruptRecord(f"cannot decode a message of {len(data)} bytes: {error}") from error
