"""Messages to bytes and back, for every API and version in the catalogue.

    decode_request(api_key, version, frame, position) -> Struct        a handler's input
    encode_response(api_key, version, {"topics": [...]}) -> bytes      a handler's answer

Produce and Fetch requests have codecs of their own (produce.py, fetch.py), which do not copy records.
"""

import struct

from quorumlog.wire.cursor import ITEMS_MAX, RESPONSE_ITEMS_MAX, Buffer, Cursor, DecodeError, FirstItems
from quorumlog.wire.decoding import compile_decoder
from quorumlog.wire.encoding import Body, EncodeError, compile_encoder
from quorumlog.wire.message import Struct
from quorumlog.wire.schema import Direction, message_title

__all__ = [
    "DecodeError",
    "EncodeError",
    "Struct",
    "decode_request",
    "decode_request_start",
    "decode_response",
    "encode_request",
    "encode_response",
]


def decode_request(api_key: int, version: int, frame: Buffer, position: int = 0, *, items_max: int = ITEMS_MAX) -> Struct:
    """The request whose body begins at `position`. What follows it is ignored, as Kafka does: librdkafka 2.16 has three bytes too
    many in a Metadata request for all topics.

    Raises DecodeError if it is anything else, TooManyItems if all its arrays together have more than `items_max` items, KeyError
    if the version is not in catalogue.known_versions.
    """
    return _decode(api_key, version, Direction.REQUEST, Cursor(frame, position, items_max=items_max))


def decode_request_start(
    api_key: int, version: int, frame: Buffer, position: int, *, items_max: int, items_read_max: int
) -> Struct:
    """As decode_request, but the arrays have only their first items, at most `items_max` together.

    Raises TooManyItems if more than `items_read_max` structs or texts would have to be read.
    """
    cursor = FirstItems(frame, position, items_max=items_max, items_read_max=items_read_max)
    return _decode(api_key, version, Direction.REQUEST, cursor)


def decode_response(api_key: int, version: int, frame: Buffer, position: int = 0, *, allows_rest: bool = False) -> Struct:
    """As decode_request, but without `allows_rest` the response must end with the frame."""
    cursor = Cursor(frame, position, items_max=RESPONSE_ITEMS_MAX)
    return _decode(api_key, version, Direction.RESPONSE, cursor, is_whole=not allows_rest)


def encode_response(api_key: int, version: int, body: Body) -> bytes:
    """The body of nested mappings and sequences, by the names of the schema.

    What is missing takes the schema's default; what this version lacks is dropped. Raises EncodeError for a name that no version
    has, or a value that its field cannot hold, KeyError if the version is not in catalogue.known_versions.
    """
    return _encode(api_key, version, Direction.RESPONSE, body)


def encode_request(api_key: int, version: int, body: Body) -> bytes:
    """As encode_response."""
    return _encode(api_key, version, Direction.REQUEST, body)


def _decode(api_key: int, version: int, direction: Direction, cursor: Cursor, *, is_whole: bool = False) -> Struct:
    decode = compile_decoder(api_key, version, direction)
    try:
        message = decode(cursor)
        if is_whole:
            cursor.finish()
    except DecodeError as error:
        raise type(error)(f"{message_title(api_key, version, direction)}: {error}") from None
    return message


def _encode(api_key: int, version: int, direction: Direction, body: Body) -> bytes:
    encode = compile_encoder(api_key, version, direction)
    pieces: list[bytes] = []
    try:
        encode(body, pieces.append)
    except (EncodeError, struct.error, TypeError, AttributeError) as error:
        raise EncodeError(f"{message_title(api_key, version, direction)}: {error}") from error
    return b"".join(pieces)
