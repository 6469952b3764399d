"""Tests of compacting a log that contains a batch whose records cannot be parsed.

Such a batch comes from a version whose leaders did not validate records, or from a topic that does not validate compressed
batches.
"""

from dataclasses import replace

import pytest

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.partitions.partition import Partition
from quorumlog.wire.batches import HEADER_SIZE, LENGTH_OVERHEAD, read_header
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch
from quorumlog.wire.records.rewriting import rebuilt
from tests.partitions.appending import inspect_and_append, to_verify
from tests.partitions.compaction.stage import COMPACT, close_segment, compact, headers, keyed, put
from tests.partitions.stage import Host, changed, stored
from tests.partitions.transactions import end

CLOSED = replace(COMPACT, cleanup_policy="delete", quorumlog_record_validation="uncompressed")


def garbage(**producer: int) -> bytes:
    """Build a gzip batch with a valid header and a payload that cannot be decompressed."""
    batch = keyed([(b"a", b"lost")], compression=Compression.GZIP, **producer)
    return changed(batch[:HEADER_SIZE] + b"garbage", batch_length=HEADER_SIZE + 7 - LENGTH_OVERHEAD)


def partly_malformed_batch() -> bytes:
    """Build a gzip batch whose first record, with key `a`, is valid, but which has a malformed record later."""
    batch = bytearray(build_batch([Record(i, 1000, b"a" if not i else b"b", b"v" * 20) for i in range(200)]))
    batch[batch.rindex(b"v" * 20, 0, len(batch) // 2) - 3] = 0xFE  # the length of a key
    return rebuilt(
        read_header(batch), bytes(batch[HEADER_SIZE:]), record_count=200, newest_timestamp=1000, compression=Compression.GZIP
    )


def append(partition: Partition, batch: bytes) -> None:
    inspect_and_append(partition, batch, acks=1, now=0.0, wall_ms=1000)


@pytest.mark.parametrize("odd", [garbage(), partly_malformed_batch()])
def test_a_batch_that_cannot_be_read_stays_and_stops_nothing(odd: bytes) -> None:
    """Compaction keeps an unreadable batch, ignores its keys, and continues after it.

    A record that those keys would replace may be the last readable one.
    """
    host = Host(config=CLOSED)
    partition = host.leader()
    put(partition, [(b"a", b"readable")])
    append(partition, odd)
    for _ in range(3):
        put(partition, [(b"c", b"again")])
    partition.apply_config(COMPACT)
    close_segment(partition, host)
    before = stored(partition)
    for _ in range(2):
        done = compact(partition, host)
        assert done is not None
        assert (done.unreadable, done.first_unreadable) == (1, 1)
        assert done.end_offset == partition.log_end_offset
    assert partition.damage is None
    after = stored(partition)
    assert after[:2] == before[:2]
    assert [base for base, _, _ in after[2:]] == [before[-1][0]]


def test_the_abort_marker_of_an_unreadable_batch_is_kept() -> None:
    """The abort marker of an unreadable batch is kept, or its transaction would appear open or committed."""
    host = Host(config=CLOSED)
    partition = host.leader()
    batch = changed(garbage(producer_id=7, producer_epoch=0, base_sequence=0), attributes=0x11)
    asked = to_verify(partition, batch)
    assert asked is not None
    inspect_and_append(partition, batch, acks=1, now=0.0, wall_ms=1000, guard=asked[1])
    end(partition, producer_id=7, commit=False)
    put(partition, [(b"c", b"v")])
    partition.apply_config(replace(COMPACT, delete_retention_ms=0))
    for wall_ms in (1000, 100_000, 200_000):
        close_segment(partition, host, wall_ms=wall_ms)
        assert compact(partition, host, wall_ms=wall_ms) is not None
    assert [header.is_control for header in headers(partition)][:2] == [False, True]


def test_a_batch_above_the_decompression_limit_counts_as_unreadable() -> None:
    """A batch above the decompression limit (64 MiB by default) counts as unreadable and does not stop compaction."""
    host = Host(config=TopicConfig(segment_bytes=1 << 20), settings=replace(Host().settings, decompressed_bytes_max=1000))
    partition = host.leader()
    partition.apply_config(replace(CLOSED, max_message_bytes=1 << 20))
    append(partition, keyed([(b"a", bytes(2000))], compression=Compression.ZSTD))
    partition.apply_config(COMPACT)
    close_segment(partition, host)
    done = compact(partition, host)
    assert done is not None
    assert done.unreadable == 1
