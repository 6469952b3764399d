"""Tests that a segment survey finds every undamaged batch, and mistakes nothing else for a batch."""

import errno
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.partitions.log.scan import LocatedBatch
from quorumlog.partitions.repair.stored import stored_segment_at
from quorumlog.partitions.results import CorruptRange
from quorumlog.wire.batches import PREFIX
from quorumlog.wire.records.record import Record, build_batch
from tests.partitions.stage import Host, send

COUNT = 6


def filled(values=(b"a", b"b")):
    host = Host()
    partition = host.leader()
    for _ in range(COUNT):
        send(partition, list(values))
    host.flush(partition)
    segment = stored_segment_at(partition.log, 0)
    return host, segment, list(segment.survey())


def check(segment, before, start, end):
    """Check that the survey covers all offsets, and misses only the batches that overlap bytes `start` to `end`."""
    findings = list(segment.survey())
    valid = [finding for finding in findings if isinstance(finding, LocatedBatch)]
    assert [batch for batch in before if batch.end <= start or batch.position >= end] == valid
    offset = 0
    for finding in findings:
        is_range = isinstance(finding, CorruptRange)
        assert offset == (finding.start_offset if is_range else finding.header.base_offset)
        offset = finding.end_offset if is_range else finding.header.next_offset
    assert offset == segment.end_offset


@given(st.data())
def test_one_changed_byte_costs_one_batch(data):
    host, segment, before = filled()
    position = data.draw(st.integers(0, segment.size - 1))
    host.disk.corrupt(segment.path, position)
    check(segment, before, position, position + 1)


@given(st.data())
def test_overwritten_bytes_cost_the_batches_that_they_touch(data):
    host, segment, before = filled()
    start = data.draw(st.integers(0, segment.size - 1))
    end = data.draw(st.integers(start + 1, segment.size))
    host.disk.open_in_place(segment.path).write_at(start, b"\xaa" * (end - start))
    check(segment, before, start, end)


@pytest.mark.parametrize(("offset_byte", "has_gaps"), [(3, False), (6, False), (3, True), (6, True)])
def test_a_rotten_offset_of_the_last_batch_is_noticed_behind_a_corrupt_batch(offset_byte, has_gaps):
    host, segment, before = filled()
    host.disk.corrupt(segment.path, before[-2].position + 30)
    host.disk.corrupt(segment.path, before[-1].position + offset_byte)
    unbounded = replace(segment, is_end_known=False, has_gaps=has_gaps, gaps_to=before[-2].header.base_offset)
    check(unbounded, before, before[-2].position, segment.size)


def test_no_changed_byte_of_the_batch_before_it_costs_the_last_batch():
    for byte in range(filled()[2][-2].header.size):
        host, segment, before = filled()
        host.disk.corrupt(segment.path, before[-2].position + byte)
        check(replace(segment, is_end_known=False), before, before[-2].position, before[-2].end)


def test_a_transient_read_error_is_not_corruption():
    host, segment, before = filled()
    host.disk.fail_next("read", errno.EIO)
    assert list(segment.survey()) == before


def test_a_missing_file_is_one_range_and_is_not_created():
    host, segment, _ = filled()
    host.disk.delete(segment.path)
    assert list(segment.survey()) == [CorruptRange(0, segment.end_offset, 0, segment.size, -1, -1)]
    assert not host.disk.exists(segment.path)


def test_a_batch_in_the_value_of_a_damaged_record_is_not_taken_for_one_of_the_log():
    inner = build_batch([Record(value=b"forged")])
    epoch = filled()[2][0].header.leader_epoch
    host, segment, before = filled([PREFIX.pack(1, len(inner) - 12, epoch) + inner[PREFIX.size :]])
    host.disk.corrupt(segment.path, before[1].position + 18)
    check(segment, before, before[1].position, before[1].end)
