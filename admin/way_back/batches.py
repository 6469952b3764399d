"""Reads the headers of stored batches, which show what a consumer does not: their producers, markers and removed records."""

from collections.abc import Iterator
from functools import partial

from quorumlog.admin.client import Admin
from quorumlog.admin.fetching import fetch
from quorumlog.wire.batches import HEADER_SIZE, read_header
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.markers import read_marker

from .checks import StoredBatch


def stored_batches(admin: Admin, partition: TopicPartition, offsets: range) -> Iterator[StoredBatch]:
    """Yield the batches that the partition still has at these offsets. Raises AdminError."""
    offset = max(offsets.start, admin.topics.watermarks([partition])[partition].start)
    while offset < offsets.stop:
        data = memoryview(admin.transport.persist(partial(fetch, admin, partition, offset)))
        fetched_from = offset
        while len(data) >= HEADER_SIZE:
            header = read_header(data)
            if header.size > len(data) or header.base_offset >= offsets.stop:  # Kafka truncates the last batch of a response
                break
            marker = read_marker(data[: header.size], header) if header.is_control and header.is_transactional else None
            yield StoredBatch(header, is_abort=marker is not None and not marker.is_commit)
            offset = header.next_offset
            data = data[header.size :]
        if offset <= fetched_from:
            return
