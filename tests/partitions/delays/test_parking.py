"""Tests of the headers that delay a record, and of how delayed records interact with other topic settings."""

from dataclasses import replace

import pytest

from quorumlog.partitions.delays import headers
from quorumlog.partitions.delays.index import without_entries
from quorumlog.partitions.delays.schedule import Schedule
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record
from tests.partitions.compaction.stage import close_segment, compact
from tests.partitions.delays.stage import START_MS, DelaysHarness, batch_of, record, replayed
from tests.partitions.searching import at_once
from tests.partitions.stage import Host, joined, state_of, stored


@pytest.mark.parametrize(
    ("name", "value", "after_ms"),
    [
        ("deliver-after-ms", b" 60000\n", 60_001),
        ("deliver-after-ms", b"%d" % 2**32, 2**32 + 1),
        ("Deliver-After-Ms", b"0", 1),
        ("deliver-at", b"1700000005000", 5_000),
        ("deliver-at", b"2023-11-14T22:13:25Z", 5_000),
        ("deliver-at", b"2023-11-14 23:13:25.0001+01:00", 5_001),
        ("deliver-at", b"1", 1),
        ("deliver-at", b"0001-01-01T00:00:00+14:00", 1),
    ],
)
def test_a_record_is_delivered_at_its_time_without_the_header(name, value, after_ms):
    stage, others = DelaysHarness(), (("a", None), ("deliver-id", b"x"), ("a", b"\xff"))
    stage.send([Record(0, 5, None, None, ((name, value), ("delayed-until", b"old"), *others))])
    stage.now_ms += after_ms - 1
    assert stage.run() == []
    stage.now_ms += 1
    assert stage.run() == [Record(3, stage.now_ms, None, None, (*others, ("delayed-until", b"%d" % stage.now_ms)))]


@pytest.mark.parametrize(
    ("bad", "said"),
    [
        ([("deliver-after-ms", b"-1")], "deliver-after-ms is '-1'"),
        ([("deliver-after-ms", b"1.5")], "deliver-after-ms is '1.5'"),
        ([("deliver-after-ms", None)], "deliver-after-ms is ''"),
        ([("deliver-after-ms", (5).to_bytes(8))], r"deliver-after-ms is '\x00"),
        ([("deliver-after-ms", b"9" * 5_000)], "9999'...; it must be"),
        ([("deliver-after-ms", b"%d" % (2**63 - 1))], "deliver-after-ms is '9223372036854775807'"),
        ([("deliver-after-ms", b"1001")], "delay of 1001 ms; quorumlog.delay.max.ms is 1000"),
        ([("deliver-at", b"1700000000000000")], "deliver-at requests a delay"),
        ([("deliver-at", b"1700000005")], "looks like seconds"),
        ([("deliver-at", b"2023-11-14T22:13:25")], "a time with its zone"),
        ([("deliver-at", b"\xfftomorrow")], r"deliver-at is '\xfftomorrow'"),
        ([("deliver-at", b"1"), ("deliver-after-ms", b"1")], "exclude each other"),
        ([("deliver-at", b"1"), ("deliver-at", b"2")], "deliver-at occurs more than once"),
        ([("deliver-at", b"1"), ("deliver-id", b"x" * 256)], "deliver-id has 256 bytes"),
        ([("deliver-at", b"1"), ("deliver-id", b"@5")], "@ is reserved"),
        ([("deliver-cancel", b"")], "deliver-cancel has 0 bytes"),
    ],
)
def test_a_bad_header_refuses_its_batch_and_is_named(bad, said):
    stage = DelaysHarness(quorumlog_delay_max_ms=1000)
    with pytest.raises(ClusterError) as refused:
        stage.send([record(b"good", deliver_after_ms=5), Record(0, 5, None, b"bad", tuple(bad))])
    assert refused.value.code is ErrorCode.invalid_record
    assert said in refused.value.message
    assert [one.batch_index for one in refused.value.record_errors] == [1]
    assert stage.partition.log_end_offset == 0


@pytest.mark.parametrize("compression", list(Compression))
def test_a_repeated_batch_is_parked_once_and_its_sequence_goes_on(compression):
    stage, how = DelaysHarness(), {"compression": compression, "producer_id": 4, "producer_epoch": 0}
    mixed = [record(b"later", deliver_after_ms=5), record(b"now"), record(b"last", deliver_after_ms=5)]
    assert [stage.send(mixed, base_sequence=0, **how) for _ in range(2)] == [1, 1]
    stage.now_ms += 6
    stage.run()
    stage.restart(power=True)
    assert stage.send(mixed, base_sequence=0, **how) == 1
    stage.send([record(b"next")], base_sequence=3, **how)
    assert stage.run() == []
    assert [(one.offset, one.value) for one in stage.shown()] == [(2, b"now"), (5, b"later"), (6, b"last"), (7, b"next")]


def test_a_record_without_an_id_is_cancelled_by_its_offset():
    stage = DelaysHarness()
    offset = stage.send([record(b"a", deliver_after_ms=5), record(b"b", deliver_after_ms=5)])
    stage.send([record(b"", deliver_cancel=f"@{offset + 1}"), record(b"", deliver_cancel="@999")])
    assert stage.waiting() == [offset]


def test_duplicates_are_dropped_when_they_are_due():
    stage = DelaysHarness(quorumlog_dedup_window_ms=60_000)
    for delay_ms in (5, 10):
        stage.send([record(b"later", deliver_after_ms=delay_ms, event_id="e"), record(b"now", event_id="n")])
    for _ in range(2):
        stage.now_ms += 6
        stage.run()
    assert [one.value for one in stage.shown()] == [b"now", b"later"]
    assert stage.waiting() == []


def test_new_settings_refuse_no_record_that_waits():
    stage = DelaysHarness(max_message_bytes=2_000)
    large = [record(b"%d" % number * 50_000, deliver_after_ms=5) for number in range(3)]
    stage.send([replace(one, key=None) for one in large], compression=Compression.ZSTD)
    changed = {"quorumlog_delay_enable": False, "max_message_bytes": 500, "message_timestamp_before_max_ms": 0}
    stage.partition.apply_config(replace(stage.partition.config, **changed))
    stage.now_ms += 6
    assert [one.value for one in stage.run()] == [one.value for one in large]
    assert max(len(data) for _, _, data in stored(stage.partition, start=4)) < 500


def test_large_batches_are_split_in_a_thread_and_have_a_limit(monkeypatch):
    monkeypatch.setattr(headers, "DELAYED_MAX", 600)
    appender, batch = DelaysHarness().partition.appender, batch_of([record(b"", deliver_after_ms=5)] * 601)
    assert appender.inspect_if_small(batch, wall_ms=START_MS, bytes_max=1 << 20) is None
    assert appender.inspect(batch, wall_ms=START_MS).refusal.code is ErrorCode.message_too_large


def test_consumers_get_nothing_of_an_entry():
    stage = DelaysHarness()
    stage.send([record(b"secret", deliver_after_ms=5), record(b"plain")])
    shown = joined(without_entries([b"".join(data for _, _, data in stored(stage.partition))]))
    assert b"secret" not in shown
    assert [(one.base_offset, one.record_count, one.is_control) for _, one in iterate_headers(shown)] == [
        (0, 0, False),
        (1, 1, False),
    ]
    assert b"secret" not in joined(stage.partition.reader.read(0, max_bytes=1 << 20).buffers)


@pytest.mark.parametrize("limit", [{"retention_bytes": 1}, {"retention_ms": 100}])
def test_retention_passes_a_waiting_record_and_keeps_it(limit):
    stage = DelaysHarness(**limit)
    stage.send([record(b"later", deliver_after_ms=60_000)])
    for _ in range(30):
        stage.send([record(b"x" * 500)])
        stage.now_ms += 200
        stage.partition.apply_retention(stage.now_ms)
        stage.run()
    assert stage.partition.log_start_offset > 20
    stage.restart(power=True)
    stage.now_ms += 60_000
    assert [one.value for one in stage.run()] == [b"later"]


def test_a_follower_that_has_missed_a_compacted_delivery_does_not_repeat_it():
    stage = DelaysHarness(cleanup_policy="compact")
    follower = Host(node_id=2, config=stage.host.config).open()
    follower.apply_state(state_of(leader=1, leader_epoch=1, partition_epoch=1, replicas=(1, 2)), 0.0)
    schedule = Schedule(follower)

    def copy():
        data = b"".join(data for _, _, data in stored(stage.partition, start=follower.log_end_offset))
        follower.follower.apply(1, data, high_watermark=stage.partition.high_watermark, log_start_offset=0, wall_ms=START_MS)
        return [item.id for item in replayed(schedule, follower.high_watermark).by_time()]

    stage.send([record(b"a", deliver_after_ms=5, deliver_id="a")])
    assert copy() == [b"a"]
    stage.now_ms += 6
    stage.run()
    close_segment(stage.partition, stage.host, wall_ms=stage.now_ms)
    stage.send([record(b"b", deliver_after_ms=5, deliver_id="b")])
    stage.run()
    compact(stage.partition, stage.host, wall_ms=stage.now_ms)
    assert not any("DELIVERED" in line for line in stage.described(0))
    assert copy() == [b"b"]


def test_a_large_open_transaction_does_not_hold_back_others():
    stage = DelaysHarness(segment_bytes=1 << 30)
    for _ in range(1_001):
        stage.send([record(b"open", deliver_after_ms=1)], transaction=1)
    stage.send([record(b"committed", deliver_after_ms=1)], transaction=2)
    stage.now_ms += 10
    assert stage.run() == []
    stage.end(2, commit=True)
    assert [one.value for one in stage.run()] == [b"committed"]
    stage.end(1, commit=True)
    assert len(stage.run()) == 1_001


def test_a_search_by_time_finds_only_records():
    """A timestamp search ignores the control entries of delayed records, even if their timestamps are newer."""
    stage = DelaysHarness(index_interval_bytes=1, segment_bytes=1 << 20)
    stage.now_ms += 60_000
    offsets = []
    for age_ms, how in ((4, {"deliver_after_ms": 1000}), (3, {}), (1, {}), (2, {}), (4, {"deliver_after_ms": 1000})):
        offsets.append(stage.send([replace(record(b"v", **how), timestamp=START_MS - age_ms)]))
    reader = stage.partition.reader
    assert at_once(reader.search_time(START_MS - 2)) == at_once(reader.search_max_time()) == (offsets[2], START_MS - 1)
    assert at_once(reader.search_time(START_MS)) is None
