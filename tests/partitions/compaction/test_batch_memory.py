"""Tests that compaction needs no more memory for a batch, or for an index, than the node has."""

from dataclasses import replace

import pytest

from quorumlog.host.ports import StorageError
from quorumlog.partitions.compaction.cleaner import FilesOfDisk, clean
from quorumlog.partitions.compaction.job import CleanedGroup, CleanedLog
from quorumlog.partitions.log.index import BLOCK_ENTRIES
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.compression import Compression
from tests.partitions.compaction.stage import close_segment, put, with_config
from tests.partitions.stage import Host

BATCH_BYTES_MAX = 12_800


def host_with(**config):
    settings = replace(Host().settings, batch_bytes_max=BATCH_BYTES_MAX)
    return Host(config=with_config(segment_bytes=1 << 20, **config), settings=settings)


def steps_of(partition, host, **changes):
    close_segment(partition, host)
    job = partition.compaction.begin(1000, map_bytes=1 << 20, map_load=0.9).job
    return list(clean(replace(job, **changes), FilesOfDisk(host.disk)))


def test_a_compacted_topic_refuses_a_batch_of_too_many_records_and_compacts_the_largest_that_it_accepts():
    host = host_with()
    partition = host.leader()
    with pytest.raises(ClusterError, match="can compact 100") as refusal:
        put(partition, [(b"key", b"")] * 101)
    assert refusal.value.code is ErrorCode.message_too_large
    put(partition, [(b"key", bytes(105))] * 100, compression=Compression.ZSTD)
    done = steps_of(partition, host)[-1]
    assert isinstance(done, CleanedLog)
    assert (done.records_kept, done.unreadable) == (1, 0)


def test_a_stored_batch_beyond_the_memory_fails_the_pass_and_is_not_skipped():
    host = host_with()
    partition = host.leader()
    put(partition, [(b"key", b"")] * 100)
    with pytest.raises(StorageError, match=r"the batch at offset 0 needs .* give the node more memory"):
        steps_of(partition, host, batch_bytes_max=BATCH_BYTES_MAX // 10)


def test_an_index_of_several_blocks_is_complete():
    host = host_with(index_interval_bytes=0)
    partition = host.leader()
    for number in range(2 * BLOCK_ENTRIES + 2):
        put(partition, [(b"%d" % number, b"")])
    (group,) = [step for step in steps_of(partition, host) if isinstance(step, CleanedGroup)]
    assert [offset for offset, _ in group.index_blocks] == [1, BLOCK_ENTRIES + 1, 2 * BLOCK_ENTRIES + 1]
