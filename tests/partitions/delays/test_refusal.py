"""Tests that a topic without delays refuses each record that asks for one, and no other record."""

import pytest

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.compression import Compression

from .stage import START_MS, DelaysHarness, batch_of, record

PLAIN = record(b"plain")


@pytest.mark.parametrize("compression", list(Compression))
@pytest.mark.parametrize("name", ["deliver_at", "deliver_after_ms", "deliver_cancel", "Deliver_After_Ms", "dELIVEr_aT"])
def test_a_delay_header_is_refused_also_where_no_sample_reads(name: str, compression: Compression) -> None:
    stage = DelaysHarness(quorumlog_delay_enable=False, max_message_bytes=100_000, segment_bytes=100_000)
    with pytest.raises(ClusterError, match=r"number 50: The header deliver-\S+ needs quorumlog.delay.enable=true") as refusal:
        stage.send([*[PLAIN] * 50, record(b"later", **{name: 5}), *[PLAIN] * 50], compression=compression)
    assert (refusal.value.code, stage.partition.log_end_offset) == (ErrorCode.invalid_record, 0)


def test_a_delivered_record_and_other_uses_of_the_names_are_stored() -> None:
    stage = DelaysHarness(quorumlog_delay_enable=False)
    stage.send([record(b"delivered", deliver_id="a", delayed_until=START_MS), record(b"we deliver-at noon", note="deliver-at")])
    stage.send([record(b"longer name", deliver_at_home=1)])
    assert stage.partition.log_end_offset == 3


def test_a_topic_can_ignore_the_headers() -> None:
    stage = DelaysHarness(quorumlog_delay_enable=False, quorumlog_delay_ignore_headers=True)
    stage.send([record(b"at once", deliver_after_ms=5)])
    assert (stage.partition.log_end_offset, stage.waiting()) == (1, [])


def test_only_a_large_batch_with_such_a_name_is_read_in_a_thread() -> None:
    appender = DelaysHarness(quorumlog_delay_enable=False, max_message_bytes=100_000, segment_bytes=100_000).partition.appender
    ordinary = batch_of([record(b'{"deliver-at": 5}')] * 600)
    assert appender.inspect_if_small(ordinary, wall_ms=START_MS, bytes_max=1 << 20).refusal is None
    delayed = batch_of([record(b"", deliver_after_ms=5)] * 600)
    assert appender.inspect_if_small(delayed, wall_ms=START_MS, bytes_max=1 << 20) is None
    assert appender.inspect(delayed, wall_ms=START_MS).refusal.code is ErrorCode.invalid_record
