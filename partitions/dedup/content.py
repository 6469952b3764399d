"""The hashes of a record's content, by which a retry is distinguished from another record with the same event id.

The hashes are stored, so a change of this file needs a new level.
"""

from hashlib import blake2b
from operator import itemgetter

from quorumlog.wire.delays import DELAYED_UNTIL
from quorumlog.wire.records.record import varint
from quorumlog.wire.records.walks import EVENT_SCOPE

from .event_ids import ID_BYTES

# These headers can differ between a record and its retry: the due time of a relative delay, and the context of a trace.
IGNORED_HEADERS = frozenset({DELAYED_UNTIL.encode(), b"traceparent", b"tracestate", b"baggage", b"b3"})
_EMPTY_DIGEST = blake2b(digest_size=ID_BYTES, person=b"content")  # a copy is cheaper than a new one
_NAME = itemgetter(0)


def hash_content(data: bytes, start: int) -> tuple[bytes, bytes | None]:
    """Hash the key, the value and the headers of the valid record at byte `start`. The order of the headers does not count.

    Also return the record's scope, which is not hashed, or None if it lacks that header.
    """
    key_at, headers_at = _key_and_value(data, start)
    digest = _EMPTY_DIGEST.copy()
    digest.update(data[key_at:headers_at])
    count, position = varint(data, headers_at)
    headers = []
    scope = None
    for _ in range(count):
        size, name_at = varint(data, position)
        name = data[name_at : name_at + size]
        size, value_at = varint(data, name_at + size)
        end = value_at + size if size > 0 else value_at
        if name == EVENT_SCOPE:
            scope = data[value_at:end]
        elif name not in IGNORED_HEADERS:
            headers.append((name, data[position:end]))
        position = end
    if count > 1:
        headers.sort(key=_NAME)  # the values of one name keep their order
    for _, encoded in headers:
        digest.update(encoded)
    return digest.digest(), scope


def hash_key_and_value(data: bytes, start: int, id_hash: bytes) -> bytes:
    """Hash the key and the value of the valid record at byte `start`, together with the hash of an event id."""
    key_at, headers_at = _key_and_value(data, start)
    return blake2b(data[key_at:headers_at], digest_size=ID_BYTES, key=id_hash, person=b"key and value").digest()


def _key_and_value(data: bytes, start: int) -> tuple[int, int]:
    """Return where a record's key begins, and where its value ends."""
    position = start
    while data[position] > 0x7F:  # the length
        position += 1
    position += 2  # the attributes
    while data[position] > 0x7F:  # the timestamp
        position += 1
    position += 1
    while data[position] > 0x7F:  # the offset
        position += 1
    key_at = position + 1
    size, position = varint(data, key_at)
    size, position = varint(data, position + size if size > 0 else position)
    return key_at, position + size if size > 0 else position
