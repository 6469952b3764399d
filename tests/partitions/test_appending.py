"""Tests of the inspection that precedes an append, and of which error a batch gets if several apply."""

from dataclasses import replace

import pytest

from quorumlog.partitions.checks.inspection import DECOMPRESSED_AT_ONCE_MAX
from quorumlog.partitions.results import AppendResult
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch
from tests.partitions.stage import Host, batch_of


def test_a_full_disk_refuses_all_pipelined_batches_alike() -> None:
    """On a full disk, every pipelined batch gets a storage error rather than a sequence error.

    After OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka takes a new epoch, and writes batches of other partitions twice.
    """
    appender = Host().leader().appender

    def append(sequence: int, *, has_room: bool) -> AppendResult:
        batch = batch_of([b"a"], producer_id=7, base_sequence=sequence)
        return appender.append(appender.inspect(batch, wall_ms=1000), acks=-1, now=0.0, wall_ms=1000, has_room=has_room)

    append(0, has_room=True)
    assert append(0, has_room=False).duplicate
    for sequence in (1, 2):
        with pytest.raises(ClusterError) as refusal:
            append(sequence, has_room=False)
        assert refusal.value.code is ErrorCode.kafka_storage_error
    assert [append(sequence, has_room=True).base_offset for sequence in (1, 2)] == [1, 2]


@pytest.mark.parametrize("settings", [{"compression_type": "zstd"}, {"quorumlog_dedup_window_ms": 60_000}])
def test_only_the_inspection_decompresses(settings, monkeypatch) -> None:
    """Appending an inspected batch, or its retry, does not decompress the batch again.

    `inspect_if_small` declines a batch that is too large for the event loop.
    """
    partition = Host().leader()
    partition.apply_config(replace(partition.config, quorumlog_record_validation="uncompressed", **settings))
    records = [Record(timestamp=1000, value=bytes(5_000), headers=(("event-id", b"a"),))]
    batch = build_batch(records, compression=Compression.GZIP, producer_id=7, producer_epoch=0, base_sequence=0)
    assert partition.appender.inspect_if_small(batch, wall_ms=1000, bytes_max=4_000) is None
    inspected = partition.appender.inspect(batch, wall_ms=1000)
    monkeypatch.setattr("quorumlog.wire.records.compression._unframe", None)
    results = [partition.appender.append(inspected, acks=-1, now=0.0, wall_ms=1000) for _ in range(2)]
    assert [(one.base_offset, one.duplicate) for one in results] == [(0, False), (0, True)]


def test_a_large_batch_must_be_sent_again_if_the_settings_changed_after_its_inspection() -> None:
    partition = Host().leader()
    batch = build_batch([Record(timestamp=1000, value=bytes(DECOMPRESSED_AT_ONCE_MAX))], compression=Compression.ZSTD)
    inspected = partition.appender.inspect(batch, wall_ms=1000)
    partition.apply_config(replace(partition.config, compression_type="gzip"))
    with pytest.raises(ClusterError, match="settings of the topic have changed") as refusal:
        partition.appender.append(inspected, acks=-1, now=0.0, wall_ms=1000)
    assert refusal.value.code.retriable and partition.log_end_offset == 0
