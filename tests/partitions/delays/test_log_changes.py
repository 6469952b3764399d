"""Tests of delayed records under log truncation, deletion, transactional cancellation and topic compression."""

from dataclasses import replace

import pytest

from quorumlog.partitions.delays import table
from quorumlog.partitions.delays.schedule import Schedule
from quorumlog.wire.batches import read_header
from quorumlog.wire.records.compression import Compression
from tests.partitions.delays.stage import START_MS, DelaysHarness, record
from tests.partitions.stage import stored


def later(value, name="a"):
    return record(value, deliver_after_ms=5, deliver_id=name)


def delivered(stage):
    stage.now_ms += 6
    return [one.value for one in stage.run()]


def test_a_floor_releases_the_log_only_if_it_is_committed_and_stays():
    stage = DelaysHarness()
    stage.send([later(b"v")])
    partition, stage.schedule.wanted_start = stage.partition, 2
    for _ in ("moved", "floor"):
        stage.host.flush(partition)
        assert stage.waiting() == [1]
        partition.appender.append_entry(
            *stage.schedule.next_cleanup_entry(START_MS, is_compaction_requested=False), now=0.0, wall_ms=START_MS
        )
    assert partition.kept_from == 0
    stage.host.flush(partition)
    assert partition.kept_from == 2
    stage.lose_last_batch()
    stage.send([record(b"in its place")])
    assert partition.kept_from == 0


def test_a_deletion_up_to_the_last_entry_keeps_its_record():
    stage = DelaysHarness()
    stage.send([record(bytes(1_000))])
    stage.send([later(b"v")])
    stage.partition.appender.delete_records(1)
    stage.host.flush(stage.partition)
    stage.partition.apply_retention(START_MS)
    assert stage.partition.kept_from == 1
    assert delivered(stage) == [b"v"]


def test_a_transaction_cancels_only_earlier_records_and_keeps_its_entry_until_it_ends():
    stage = DelaysHarness()
    stage.send([record(b"", deliver_cancel="a")], transaction=1)
    stage.schedule.wanted_start = stage.partition.log_end_offset
    stage.run()
    assert stage.partition.kept_from == 0
    stage.send([later(b"after")])
    stage.end(1, commit=True)
    assert delivered(stage) == [b"after"]


def test_a_truncated_cancellation_of_a_transaction_is_forgotten():
    stage = DelaysHarness()
    stage.send([record(b"", deliver_cancel="a")], transaction=1)
    assert list(stage.table.unsettled_entries()) == [(0, 1)]
    for _ in range(2):
        stage.lose_last_batch()
    assert list(stage.table.unsettled_entries()) == []


@pytest.mark.parametrize("transaction", [None, 1])
def test_a_cancellation_takes_as_many_steps_as_its_records_need(monkeypatch, transaction):
    monkeypatch.setattr(table, "CANCELLED_AT_ONCE_MAX", 2)
    stage = DelaysHarness()
    stage.send([later(b"cancelled")] * 5 + [later(b"other", "b")])
    stage.send([record(b"", deliver_cancel="a")], transaction=transaction)
    if transaction is not None:
        stage.end(transaction, commit=True)
    assert delivered(stage) == [b"other"]


def test_batches_have_the_compression_of_the_topic_and_the_time_of_their_own_records():
    stage = DelaysHarness(compression_type="zstd")
    stage.send([record(b"now"), replace(later(b"v"), timestamp=START_MS + 3)])
    assert delivered(stage) == [b"v"]
    headers = [header for _, _, data in stored(stage.partition) if not (header := read_header(data)).is_control]
    assert [(one.compression, one.max_timestamp - START_MS) for one in headers] == [(Compression.ZSTD, 0), (Compression.ZSTD, 6)]


def test_the_level_of_the_topic_is_not_applied_to_the_codec_of_the_producer():
    """A topic's zstd level 19 is not applied to a producer's gzip batch, because gzip has no such level."""
    stage = DelaysHarness(compression_type="zstd", compression_zstd_level=19)
    stage.send([record(b"now"), later(b"v")], compression=Compression.GZIP)
    assert delivered(stage) == [b"v"]
    headers = [header for _, _, data in stored(stage.partition) if not (header := read_header(data)).is_control]
    assert [header.compression for header in headers] == [Compression.ZSTD] * 2


def test_a_deletion_of_an_earlier_role_moves_no_record():
    stage = DelaysHarness()
    stage.send([record(b"later", deliver_after_ms=60_000)])
    stage.schedule.wanted_start = end = stage.partition.log_end_offset
    stage.schedule = Schedule(stage.partition)
    stage.run()
    assert stage.partition.log_end_offset == end


def test_a_compaction_that_is_still_requested_in_a_new_role_passes_the_waiting_records():
    stage = DelaysHarness()
    stage.send([record(b"later", deliver_after_ms=60_000)])
    end = stage.partition.log_end_offset
    assert stage.table and stage.schedule.next_cleanup_entry(
        stage.now_ms, is_compaction_requested=True
    )  # this decision is never appended
    stage.schedule = Schedule(stage.partition)
    stage.run(is_compaction_requested=True)
    assert stage.partition.kept_from >= end
