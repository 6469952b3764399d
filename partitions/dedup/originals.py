"""Finds the earlier records that those of a batch repeat. A record is a duplicate only if its content is repeated, too.

    the record has    a log remembers the hashes of                     one with the same id and other content is
    an event id       its key, value and headers                        stored
    also a scope      its key and value with id and scope; these two    refused, because the id is an idempotency key

Up to version 0.6, a log could remember the hash of an id alone. That proves no retry, so the original is read and compared.
"""

from collections.abc import Callable
from contextlib import suppress

from quorumlog.compiled.walk import RawRecord
from quorumlog.wire.batches import BatchError
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset, TopicPartition
from quorumlog.wire.records.record import payload_of, walk_with_headers

from ..log.log import Log
from ..log.scan import DamagedBatch
from .content import hash_content, hash_key_and_value
from .dedup import Dedup, Events
from .event_ids import hashed

READ_BYTES_MAX = 16 << 20  # of decompressed originals, for one batch: they are read on the event loop
SHOWN_BYTES = 100
CLAIMS_TOPIC = "kombu.claims"  # after a prefix; `clients/celery/claims.py` writes it


class StoredRecords:
    """Reads single records of a log for the check of one batch, until it has decompressed `READ_BYTES_MAX`."""

    def __init__(self, log: Log) -> None:
        self._log = log
        self._records: dict[Offset, RawRecord] = {}
        self._bytes_left = READ_BYTES_MAX

    def at(self, offset: Offset) -> RawRecord | None:
        """Return the record at `offset`, or None if it is deleted or damaged, or the limit is reached."""
        if offset not in self._records and offset >= self._log.start_offset and self._bytes_left > 0:
            with suppress(DamagedBatch, BatchError):
                self._read_batch(offset)
        return self._records.get(offset)

    def _read_batch(self, offset: Offset) -> None:
        if (first := next(self._log.walk_from(offset), None)) is None:
            return
        segment, located = first
        header = located.header
        bytes_max = self._bytes_left
        self._bytes_left = 0  # if the batch is invalid or too large, no further one is read
        data = payload_of(segment.read(located.position, header.size), header, bytes_max) if header.record_count else b""
        self._records |= {header.base_offset + record.offset_delta: record for record, _ in walk_with_headers(data, header)}
        self._bytes_left = bytes_max - max(len(data), header.size)


def find_originals(
    events: Events, dedup: Dedup, record_at: Callable[[Offset], RawRecord | None], wall_ms: int
) -> dict[bytes, Offset]:
    """Return the offset of the original of each duplicate in a batch, by its hash in `events.ids`."""
    originals = dedup.lookup([identity for identity in events.ids if identity is not None], wall_ms)
    keyed = events.keyed
    if keyed:  # an original without a scope matches its retry in every scope
        without_scope = dedup.lookup([key.content_hash for key in keyed.values()], wall_ms)
        for identity, key in keyed.items():
            if key.content_hash in without_scope:
                originals.setdefault(identity, without_scope[key.content_hash])
    if not dedup.may_have_ids_alone:
        return originals
    id_hashes = {
        identity: keyed[identity].id_hash if identity in keyed else hashed(event_id)
        for event_id, identity in zip(events.event_ids, events.ids, strict=True)
        if identity and event_id and identity not in originals
    }
    same_ids = dedup.lookup(list(id_hashes.values()), wall_ms)
    for identity, id_hash in id_hashes.items() if same_ids else ():
        if id_hash in same_ids and (earlier := record_at(same_ids[id_hash])) is not None:
            if identity in keyed:
                earlier_identity = hash_key_and_value(earlier, id_hash)
            else:
                earlier_identity, _ = hash_content(earlier, earlier.headers())
            if earlier_identity == identity:
                originals[identity] = same_ids[id_hash]
    return originals


def first_claims(tp: TopicPartition, events: Events, dedup: Dedup, wall_ms: int) -> dict[bytes, Offset]:
    """Return the offset of the first claim of each task that a batch of a Celery worker claims, by the hash in `events.ids`.

    A worker of version 0.6 reads the winner at that offset. If its claim were refused or stored, it would run the task again.
    """
    if not dedup.has_ids_alone or not tp.topic.endswith(CLAIMS_TOPIC):
        return {}
    # A claim has an empty scope.
    claims = {identity: key.id_hash for identity, key in events.keyed.items() if key.id_hash == hashed(key.event_id)}
    offsets = dedup.lookup(list(claims.values()), wall_ms)
    return {identity: offsets[id_hash] for identity, id_hash in claims.items() if id_hash in offsets}


def refuse_reused_keys(
    tp: TopicPartition, events: Events, dedup: Dedup, originals: dict[bytes, Offset], *, high_watermark: Offset, wall_ms: int
) -> None:
    """Raise DUPLICATE_RESOURCE if a record has the event id and the scope of an earlier one, and is not among its `originals`.

    While the earlier record is not committed, it can still be truncated, so the error is a retriable one.
    """
    new_keys = [key for identity, key in events.keyed.items() if identity not in originals]
    used_at = dedup.lookup([key.id_hash for key in new_keys], wall_ms)
    in_batch = set()
    for key in new_keys:
        offset = used_at.get(key.id_hash)
        if offset is None and key.id_hash not in in_batch:
            in_batch.add(key.id_hash)
            continue
        event_id = repr(key.event_id[:SHOWN_BYTES].decode(errors="replace"))
        if offset is not None and offset >= high_watermark:
            raise ClusterError(ErrorCode.not_enough_replicas, f"{tp}: the first record with event id {event_id} is not committed")
        earlier = "an earlier record of the batch" if offset is None else f"the record at offset {offset}"
        raise ClusterError(
            ErrorCode.duplicate_resource, f"{tp}: {earlier} has the event id {event_id} in this scope, with another key or value"
        )
