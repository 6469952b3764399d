"""The content of a record, which is part of its identity on a topic with `quorumlog.dedup.by.content`.

The hashes are stored, so a change of this file needs a new level.
"""

from hashlib import blake2b

from quorumlog.wire.delays import DELAYED_UNTIL
from quorumlog.wire.records.record import varint
from quorumlog.wire.records.walks import EVENT_SCOPE

from .event_ids import ID_BYTES

# These headers can differ between a record and its retry: the due time of a relative delay, and the context of a trace.
IGNORED_HEADERS = frozenset({DELAYED_UNTIL.encode(), b"traceparent", b"tracestate", b"baggage", b"b3"})


def hash_content(data: bytes, start: int) -> tuple[bytes, bool]:
    """Hash the key, the value and the headers of the valid record at byte `start`. The order of the headers does not count.

    Also return whether the record has the header of a scope, which is not hashed.
    """
    position = varint(data, start)[1] + 1  # after the length and the attributes
    while data[position] > 0x7F:  # the timestamp
        position += 1
    key_at = varint(data, position + 1)[1]
    headers_at = _after_field(data, _after_field(data, key_at))
    digest = blake2b(data[key_at:headers_at], digest_size=ID_BYTES, person=b"content")
    count, position = varint(data, headers_at)
    headers = []
    has_scope = False
    for _ in range(count):
        size, name_at = varint(data, position)
        name = data[name_at : name_at + size]
        end = _after_field(data, name_at + size)
        if name == EVENT_SCOPE:
            has_scope = True
        elif name not in IGNORED_HEADERS:
            headers.append((name, data[position:end]))
        position = end
    for _, encoded in sorted(headers, key=lambda header: header[0]):  # the values of one name keep their order
        digest.update(encoded)
    return digest.digest(), has_scope


def _after_field(data: bytes, position: int) -> int:
    size, position = varint(data, position)
    return position + max(0, size)
