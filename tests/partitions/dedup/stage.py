"""Builds batches of events for a partition with deduplication, and reads what it has stored and remembers."""

from collections.abc import Container, Sequence
from dataclasses import replace
from typing import Any

from quorumlog.partitions.dedup.dedup import ID_MEMORY_BYTES, events_of
from quorumlog.partitions.keys import Keys
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.results import AppendResult
from quorumlog.wire.batches import HEADER_SIZE, BatchHeader, iterate_headers, read_header
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch, iterate_records
from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import SETTINGS, TINY, TOPIC_ID, Host, stored

HOUR_MS = 3_600_000
DEDUP = replace(TINY, quorumlog_dedup_window_ms=HOUR_MS)
KEYS = Keys(TOPIC_ID, 0)
ROOMS = [0, 3, 1_000_000]  # the ids that the node's share of memory has room for


def host_with_room(room: int, seed: int = 1, **topic: int) -> Host:
    return Host(seed, config=replace(DEDUP, **topic), settings=replace(SETTINGS, event_id_bytes_total_max=room * ID_MEMORY_BYTES))


def events(ids: Sequence[str | None], *, compression: Compression = Compression.NONE, **producer: Any) -> bytes:
    """Build a producer's batch with one record for each event id, where None gives a record without an id."""
    records = [
        Record(n, 1000 + n, b"k", b"v", () if event_id is None else (("event-id", event_id.encode()),))
        for n, event_id in enumerate(ids)
    ]
    return build_batch(records, compression=compression, **producer)


def identity(event_id: bytes) -> bytes:
    """Return the hash by which a log remembers the record that `events` builds for an event id."""
    batch = events([event_id.decode()])
    return events_of(batch[HEADER_SIZE:], read_header(batch)).ids[0]


def idempotent(ids: Sequence[str | None], sequence: int, *, producer_id: int = 7) -> bytes:
    return events(ids, producer_id=producer_id, producer_epoch=0, base_sequence=sequence)


def put(partition: Partition, batch: bytes, *, wall_ms: int = 1000) -> AppendResult:
    return inspect_and_append(partition, batch, acks=1, now=0.0, wall_ms=wall_ms)


def in_log(partition: Partition) -> list[tuple[int, str | None]]:
    """Return the offset and event id of each record in the replica's log."""
    entries = []
    for _, _, data in stored(partition):
        for _, header in iterate_headers(data):
            if not header.is_control:
                for record in iterate_records(data, header, decompressed_bytes_max=1 << 20):
                    value = dict(record.headers).get("event-id")
                    entries.append((record.offset, None if value is None else value.decode()))
    return entries


def headers(partition: Partition) -> list[BatchHeader]:
    return [header for _, _, data in stored(partition) for _, header in iterate_headers(data)]


def remembered(partition: Partition, *, superseded: Container[int] = ()) -> dict[bytes, int]:
    """Return the remembered ids, and check that a lookup finds each, except at the `superseded` offsets.

    An id at such an offset had left the window, and was stored again. A recovery reads both records, and only the later one
    is found. If a truncation then removes that one, the chunks still list the first.
    """
    assert partition.dedup is not None
    ids = dict(partition.dedup.remembered())
    found = partition.dedup.lookup(list(ids), 0)
    assert found == {event_id: offset for event_id, offset in ids.items() if event_id in found or offset not in superseded}
    return ids


def chunks(host: Host) -> list[int]:
    return [KEYS.number_of(key) for key, _ in host.store.scan(KEYS.event_ids(0), KEYS.end_of(b"d"))]
