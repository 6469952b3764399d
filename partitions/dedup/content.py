"""The hashes of a record's content, by which a retry is distinguished from another record with the same event id.

The hashes are stored, so a change of this file needs a new level.
"""

from hashlib import blake2b
from operator import itemgetter

from quorumlog.compiled.walk import RawHeader, RawRecord
from quorumlog.wire.delays import DELAYED_UNTIL
from quorumlog.wire.event_ids import EVENT_ID, EVENT_SCOPE

from .event_ids import ID_BYTES

# These headers can differ between a record and its retry: the due time of a relative delay, and the context of a trace.
IGNORED_HEADERS = frozenset({DELAYED_UNTIL.encode(), b"traceparent", b"tracestate", b"baggage", b"b3"})
_EMPTY_DIGEST = blake2b(digest_size=ID_BYTES, person=b"content")  # a copy is cheaper than a new one
_NAME = itemgetter(0)


def event_id_in(headers: list[RawHeader]) -> bytes | None:
    """Return the value of the last header `event-id`. An empty one counts as none."""
    for name, value, _ in reversed(headers):
        if name == EVENT_ID:
            return value or None
    return None


def hash_content(record: RawRecord, headers: list[RawHeader]) -> tuple[bytes, bytes | None]:
    """Hash the key, the value and the headers of a record. The order of the headers does not count.

    Also return the record's scope, which is not hashed, or None if it lacks that header.
    """
    digest = _EMPTY_DIGEST.copy()
    digest.update(record.key_and_value)
    scope = None
    for name, value, encoded in sorted(headers, key=_NAME) if len(headers) > 1 else headers:  # one name's values keep their order
        if name == EVENT_SCOPE:
            scope = value or b""
        elif name not in IGNORED_HEADERS:
            digest.update(encoded)
    return digest.digest(), scope


def hash_key_and_value(record: RawRecord, id_hash: bytes) -> bytes:
    """Hash the key and the value of a record, together with the hash of an event id."""
    return blake2b(record.key_and_value, digest_size=ID_BYTES, key=id_hash, person=b"key and value").digest()
