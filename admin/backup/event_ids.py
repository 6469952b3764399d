"""Finds the record from which a restore can turn deduplication on, so that the topic learns its event ids.

A partition learns ids only while deduplication is on, and then it also drops or refuses records. The origin may have a record
twice: beyond the window, or in transactions. Therefore deduplication is turned on for the longest suffix of each partition in
which no record is repeated.
"""

from collections import OrderedDict
from collections.abc import Iterable, Iterator
from hashlib import blake2b

from quorumlog.admin.records.block import Block, Headers
from quorumlog.wire import event_ids
from quorumlog.wire.delays import DELIVER_AT

WINDOW = "quorumlog.dedup.window.ms"
EVENT_ID = event_ids.EVENT_ID.decode()
EVENT_SCOPE = event_ids.EVENT_SCOPE.decode()
EXPIRED_IDS_MAX = 1_000_000  # beyond this number, the suffix does not reach back further than the window


def unique_end(blocks: Iterable[Block], *, since_ms: int, waiting: Iterable[Block] = (), window_ms: int = 0) -> tuple[int, int]:
    """Find the longest suffix of a partition's records in which none can be a duplicate of another, or reuse its idempotency key.

    Returns the index of its first record, and the number of events that deduplication will not know: those that occur only
    before the suffix, at or after `since_ms`. For the events a, b, a, c with recent times the result is (1, 0). For b, a, a, c it
    is (2, 1), because b is lost.

    The suffix also has no record that a `waiting` delayed one repeats more than `window_ms` later.
    """
    start = 0
    last_seen = OrderedDict[bytes, tuple[int, int]]()  # by the hash of an event: the index and the time of its last record
    rows = (row for block in blocks for row in zip(block.keys, block.values, block.headers, block.times_ms, strict=True))
    for index, (key, value, headers, time_ms) in enumerate(rows):
        for own, rival in _hashes(key, value, headers or ()):
            for event in (own, rival):
                if event in last_seen:
                    start = max(start, last_seen.pop(event)[0] + 1)
            last_seen[own] = index, time_ms
        if len(last_seen) > EXPIRED_IDS_MAX and next(iter(last_seen.values()))[1] < since_ms:
            start = max(start, last_seen.popitem(last=False)[1][0] + 1)
    for key, value, headers in (row for block in waiting for row in zip(block.keys, block.values, block.headers, strict=True)):
        due_ms = int(dict(headers or ())[DELIVER_AT] or 0)
        for event in (event for pair in _hashes(key, value, headers or ()) for event in pair):
            if event in last_seen and due_ms - last_seen[event][1] > window_ms:
                start = max(start, last_seen.pop(event)[0] + 1)
    return start, len({index for index, time_ms in last_seen.values() if index < start and time_ms >= since_ms})


def _hashes(key: bytes | None, value: bytes | None, headers: Headers) -> Iterator[tuple[bytes, bytes]]:
    """Yield each hash under which a record is noted, with a further one whose record it can repeat."""
    last_values = dict(headers)
    if event_id := last_values.get(EVENT_ID):
        content = _hash(event_id, key, value)
        if EVENT_SCOPE in last_values:
            yield _hash(event_id, last_values[EVENT_SCOPE] or b""), content
        if not last_values.get(EVENT_SCOPE):
            yield content, content


def _hash(*parts: bytes | None) -> bytes:
    return blake2b(b"".join(b"-" if part is None else b"%d:%s" % (len(part), part) for part in parts), digest_size=16).digest()
