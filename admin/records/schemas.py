"""Converts keys and values between JSON and their encoding with a registry's schemas."""

from collections.abc import Callable
from dataclasses import replace

from confluent_kafka import Message

from quorumlog.admin.errors import NotFound
from quorumlog.admin.schemas.decoder import KEY, VALUE, PayloadError, schema_header, subject_of
from quorumlog.admin.schemas.payloads import Payloads
from quorumlog.registry.validation.framing import HEADERS

from .headers import headers_or_mark
from .lines import LineError, Record
from .sources import Piece, Read


def decode(message: Message, payloads: Payloads, notify: Callable[[str], None]) -> None:
    """Replace a message's key and value by their JSON. Data that does not fit its schema is reported, and stays as it is."""
    headers = headers_or_mark(message)
    for part, content, change in ((KEY, message.key(), message.set_key), (VALUE, message.value(), message.set_value)):
        try:
            change(payloads.text_of(content, schema_header(headers, part), subject_of(message.topic(), part)))
        except PayloadError as error:
            notify(f"the {part} of partition {message.partition()}, offset {message.offset()}: it {error}")


def encoding(read: Read, payloads: Payloads, topic: str) -> Read:
    """Wrap `read` so that it encodes keys and values with the topic's latest schemas.

    Raises NotFound if there is no schema for values.
    """
    keys = payloads.encoder(subject_of(topic, KEY))
    values = payloads.encoder(subject_of(topic, VALUE))
    if values is None:
        raise NotFound(f"there is no schema for values of {topic!r}: see `quorumlog schema register {topic}-value FILE`")
    # An exported record may name its former schema in a header, which would override the new id.
    outdated = {HEADERS[VALUE], *([HEADERS[KEY]] if keys else [])}

    def read_and_encode(piece: Piece) -> Record:
        record = read(piece)
        try:
            return replace(
                record,
                key=record.key if record.key is None or keys is None else keys.encode(record.key, is_key=True),
                value=None if record.value is None else values.encode(record.value),
                headers=[header for header in record.headers if header[0] not in outdated],
            )
        except PayloadError as error:
            raise LineError(str(error)) from error

    return read_and_encode
