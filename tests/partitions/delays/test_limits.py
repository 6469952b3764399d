"""Tests of the size limits on deliveries of delayed records, and of moving waiting records forward in the log."""

import random

import pytest

from quorumlog.partitions.delays import schedule
from quorumlog.wire.batches import read_header
from tests.partitions.delays.stage import DelaysHarness, record
from tests.partitions.stage import stored


@pytest.mark.parametrize(("topic_bytes", "step_bytes"), [(2_000, 1 << 20), (1 << 20, 2_000)])
@pytest.mark.parametrize(("count", "size"), [(10, 600), (200, 1)])
def test_records_that_are_due_together_come_in_batches_within_the_limits(monkeypatch, topic_bytes, step_bytes, count, size):
    monkeypatch.setattr(schedule, "STEP_BYTES_MAX", step_bytes)
    stage, rng = DelaysHarness(max_message_bytes=topic_bytes, segment_bytes=1 << 20), random.Random(0)
    values = [rng.randbytes(size) for _ in range(count)]  # compression cannot help
    for value in values:
        stage.send([record(value, deliver_after_ms=5)])
    parked_end, stage.now_ms = stage.partition.log_end_offset, stage.now_ms + 6
    assert [one.value for one in stage.run()] == values
    batches = [data for _, _, data in stored(stage.partition, start=parked_end)]
    assert max(map(len, batches)) <= 2_000
    assert max(read_header(data).record_count for data in batches) > 1


def test_an_abort_drops_only_the_delayed_records_of_its_own_transaction():
    stage = DelaysHarness()
    steps = (1, b"before"), (1, True), (1, b"aborted"), (2, b"beside"), (1, False), (1, b"after"), (1, True), (2, True)
    for transaction, step in (*steps, (1, b"open")):
        if isinstance(step, bool):
            stage.end(transaction, commit=step)
        else:
            stage.send([record(step, deliver_after_ms=5)], transaction=transaction)
    stage.now_ms += 6
    assert [one.value for one in stage.run()] == [b"before", b"beside", b"after"]


@pytest.mark.parametrize("limit", [{"retention_ms": 1_000}, {"cleanup_policy": "compact", "max_compaction_lag_ms": 1_000}])
def test_a_waiting_record_is_moved_for_a_time_limit_although_it_keeps_little(limit):
    stage = DelaysHarness(**limit)
    stage.send([record(bytes(600), deliver_after_ms=60_000)])
    stage.send([record(bytes(600))])
    stage.run()
    assert stage.partition.kept_from == 0
    stage.now_ms += 1_100
    stage.run()
    assert (stage.partition.kept_from, stage.waiting()) == (3, [1])


def test_a_deletion_waits_for_a_transaction_with_delayed_records():
    stage = DelaysHarness()
    stage.send([record(b"open", deliver_after_ms=5)], transaction=1)
    stage.send([record(b"plain", deliver_after_ms=5)])
    stage.schedule.wanted_start = end = stage.partition.log_end_offset
    stage.run()
    assert (stage.partition.kept_from, stage.partition.log_end_offset) == (0, end)
    stage.end(1, commit=True)
    stage.run()
    assert stage.partition.kept_from >= end
    stage.now_ms += 6
    assert [one.value for one in stage.run()] == [b"open", b"plain"]
