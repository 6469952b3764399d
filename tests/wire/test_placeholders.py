"""Tests of placeholders, the control batches that consumers get instead of batches without records."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.wire.batches import BatchHeader, check_crc, iterate_headers, read_header
from quorumlog.wire.records import Compression, Record, build_batch, iterate_records
from quorumlog.wire.records.markers import read_marker
from quorumlog.wire.records.placeholders import KEY, PARSED_BYTES_MAX, PARSED_RECORDS_MAX, Placeholders
from quorumlog.wire.records.rewriting import emptied, filler, with_header


def batch(first, end, offsets, value=b"v", **how):
    """Return a batch that spans the offsets from `first` up to `end`, with records only at `offsets`.

    Unless it is empty, `offsets` must begin with `first`.
    """
    whole = build_batch([Record(offset=at, value=value) for at in offsets or [first]], **how)
    header = read_header(whole)._replace(last_offset_delta=end - first - 1)
    return with_header(whole, header) if offsets else emptied(header)


def placeholder_in(buffers) -> BatchHeader:
    data = b"".join(buffers)
    ((_, header),) = iterate_headers(data)
    check_crc(data, header)
    (record,) = iterate_records(data, header, decompressed_bytes_max=100)
    assert header.is_control and (record.offset, record.key, len(record.value)) == (header.last_offset, KEY, 6)
    return header


def test_a_placeholder_ends_no_transaction_and_has_the_last_offset_and_epoch():
    of_transaction = batch(1 << 30, (1 << 30) + 3, [], leader_epoch=4, producer_id=7, producer_epoch=0, is_transactional=True)
    (shown,) = Placeholders().batches_to_send([filler(0, 1 << 30, 3), of_transaction], 5)
    header = placeholder_in([shown])
    assert (header.next_offset, header.leader_epoch) == ((1 << 30) + 3, 4)
    assert (header.producer_id, header.is_transactional, read_marker(shown, header)) == (-1, False, None)


def batches_in(buffers):
    """Return the header and the record offsets of each batch in the buffers, checking the CRCs."""
    data, batches = b"".join(buffers), []
    for position, header in iterate_headers(data):
        batch_bytes = data[position : position + header.size]
        check_crc(batch_bytes, header)
        batches.append((header, [record.offset for record in iterate_records(batch_bytes, header, decompressed_bytes_max=1000)]))
    return batches


SHAPES = st.lists(st.tuples(st.integers(1, 4), st.integers(0, 4), st.booleans()), min_size=1, max_size=4)


@given(SHAPES, st.booleans(), st.booleans(), st.data())
def test_a_consumer_gets_the_same_records_and_advances(shapes, is_old, is_at_end, data):
    compression, buffers, offsets, end = data.draw(st.sampled_from(Compression)), [], [], 0
    for span, count, is_joined in shapes:
        kept = list(range(end, end + min(span, count)))
        one = batch(end, end + span, kept, compression=compression)
        buffers.append(buffers.pop() + one if buffers and is_joined else one)
        offsets, end = offsets + kept, end + span
    offset = data.draw(st.integers(0, shapes[0][0] - 1))
    wanted = [at for at in offsets if at >= offset]
    shown = Placeholders(for_old_client=is_old).batches_to_send(buffers, offset, is_at_end=is_at_end)
    found = batches_in(shown)
    if not wanted and not is_old:
        assert placeholder_in(shown).next_offset == end
        return
    assert [at for _, records in found for at in records if at >= offset] == wanted
    if is_old:
        assert all(records and not header.is_control for header, records in found)
    if not wanted:
        assert [(header.next_offset, records) for header, records in found] == [(end, [offset - 1])]
    elif is_at_end:
        assert found[-1][0].last_offset == wanted[-1]


@pytest.mark.parametrize("is_old", [False, True])
def test_ordinary_batches_are_not_copied(is_old):
    buffers = [batch(0, 2, [0, 1]) + batch(2, 3, [2]), batch(3, 4, [3])]
    assert Placeholders(for_old_client=is_old).batches_to_send(buffers, 1, is_at_end=True) is buffers


def test_an_old_client_gets_markers_but_not_the_control_batches_without_a_producer():
    marker = batch(1, 2, [1], is_control=True, is_transactional=True, producer_id=7, producer_epoch=0)
    buffers = [batch(0, 1, [0], is_control=True, producer_epoch=0), marker]
    assert Placeholders(for_old_client=True).batches_to_send(buffers, 0) == [marker]
    assert batches_in(Placeholders(for_old_client=True).batches_to_send(buffers[:1], 0))[0][1] == [-1]


def test_an_old_client_passes_a_gap_that_no_batch_can_span_in_steps():
    gap = [filler(0, 1 << 31, 0), filler(1 << 31, 1 << 32, 0)]
    ((header, _),) = batches_in(Placeholders(for_old_client=True).batches_to_send(gap, 5))
    assert header.next_offset == 4 + (1 << 31)


@pytest.mark.parametrize("compression", [Compression.NONE, Compression.ZSTD])
def test_one_response_parses_a_limited_number_of_bytes(compression):
    placeholders, buffers = Placeholders(), [batch(0, 2, [0], bytes(PARSED_BYTES_MAX * 2 // 3), compression=compression)]
    assert placeholder_in(placeholders.batches_to_send(buffers, 1)).next_offset == 2
    assert placeholders.batches_to_send(buffers, 1) == buffers
    assert placeholder_in(placeholders.batches_to_send([filler(0, 9, 0)], 1)).next_offset == 9


def test_one_response_parses_a_limited_number_of_records():
    count = PARSED_RECORDS_MAX * 2 // 3
    placeholders, buffers = Placeholders(), [batch(0, count + 1, range(count))]
    assert placeholder_in(placeholders.batches_to_send(buffers, count)).next_offset == count + 1
    assert placeholders.batches_to_send(buffers, count) == buffers


def test_a_batch_whose_records_cannot_be_read_stays():
    whole = batch(0, 3, [0])
    buffers = [with_header(whole, read_header(whole)._replace(record_count=2))]
    assert Placeholders().batches_to_send(buffers, 1) is buffers
