"""Tests of the parser of records, with drawn and mutated batches. kafka-python's parser is the oracle."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from kafka.record.default_records import DefaultRecordBatch

from quorumlog.wire.batches import HEADER_SIZE, BatchError
from quorumlog.wire.records.record import Record, build_batch, signed_varint, with_timestamp_delta
from tests.compiled.forms import both_forms, build, source

LONG_VALUE = bytes(range(250)) * 68  # its length takes three bytes; Hypothesis cannot draw so many
NAMES = st.text(max_size=5) | st.sampled_from(["deliver-at", "Deliver-Id", "deliver", "delivery-x"])
DRAWN = st.builds(
    Record,
    timestamp=st.integers(-(2**61), 2**61 - 1),
    key=st.none() | st.binary(max_size=70),
    value=st.none() | st.binary(max_size=70) | st.just(LONG_VALUE),
    headers=st.lists(st.tuples(NAMES, st.none() | st.binary(max_size=5)), max_size=3).map(tuple),
)
RECORDS = st.lists(DRAWN, min_size=1, max_size=5).map(lambda drawn: [replace(one, offset=n) for n, one in enumerate(drawn)])


def checked(walk, data, count):
    summary = walk.Summary(data, count, b"deliver-")
    while not summary.check(2):
        pass
    return summary.oldest, summary.newest, summary.has_keys, summary.is_numbered, summary.has_watched_header


def parsed(walk, data, count, last_offset_delta=2**31 - 1):
    return [
        (one.offset_delta, one.timestamp_delta, one.key, one.value, [(name, value) for name, value, _ in one.headers()])
        for one in walk.Walk(data, count, last_offset_delta)
    ]


def outcome(read, *arguments):
    try:
        return read(*arguments)
    except BatchError as error:
        return str(error)


def record_of(fields):
    return signed_varint(len(fields)) + fields


@both_forms
@given(records=RECORDS)
def test_valid_records_are_read_as_another_client_reads_them(form, records):
    walk, batch = form("walk"), build_batch(records)
    data, base = batch[HEADER_SIZE:], records[0].timestamp
    assert parsed(walk, data, len(records)) == [
        (one.offset, one.timestamp - base, one.key, one.value, [(name.encode(), value) for name, value in one.headers])
        for one in DefaultRecordBatch(batch)
    ]
    deltas = [one.timestamp - base for one in records]
    has_prefix = any(name.lower().startswith("deliver-") for one in records for name, _ in one.headers)
    has_keys = all(one.key is not None for one in records)
    assert checked(walk, data, len(records)) == (min(deltas), max(deltas), has_keys, True, has_prefix)
    raws = list(walk.Walk(data, len(records), len(records)))
    assert b"".join(one.encoded for one in raws) == data
    for one in raws:
        headers = b"".join(encoded for _, _, encoded in one.headers())
        assert data[one.body_start : one.end] == one.key_and_value + signed_varint(one.header_count) + headers


@given(records=RECORDS, drawing=st.data())
def test_both_forms_agree_on_mutated_records_and_what_passes_the_check_can_be_read(records, drawing):
    data = bytearray(build_batch([replace(one, value=one.value and one.value[:9]) for one in records])[HEADER_SIZE:])
    for _ in range(drawing.draw(st.integers(1, 3))):
        at = drawing.draw(st.integers(0, len(data)))
        data[at : at + drawing.draw(st.integers(0, 2))] = drawing.draw(st.binary(max_size=2) | st.just(b"\xff" * 9))
    count = len(records) + drawing.draw(st.sampled_from([0, 0, 0, 1]))
    results = [[outcome(read, form("walk"), bytes(data), count) for read in (checked, parsed)] for form in (source, build)]
    assert results[0] == results[1]
    summary, read = results[0]
    if not isinstance(summary, str) and summary[3]:
        assert len(read) == count


@both_forms
@pytest.mark.parametrize("number", [0, -1, 63, -64, 64, 2**31, 2**62, -(2**62) - 1, 2**63 - 1, -(2**63)])
def test_a_number_has_up_to_64_bits(form, number):
    encoded = signed_varint(number)
    assert form("walk").Reader(encoded, 0, len(encoded)).varint() == number


@both_forms
@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"", "truncated"),
        (signed_varint(-7) + bytes(7), "cannot have -7 bytes"),
        (signed_varint(2**63 - 1), "cannot have 9223372036854775807 bytes"),
        (record_of(b"\0" + b"\xff" * 9 + b"\x02\0\1\1\0"), "more than 64 bits"),
        (record_of(b"\0\0" + signed_varint(2**31) + b"\1\1\0"), "more than 32 bits"),
        (record_of(b"\0\0\0" + signed_varint(2**63 - 1) + b"\1\0"), "exceeds the rest"),
        (record_of(b"\0\0\0\x82\x80\x80\x80\x80\0k\1\0"), "too many bytes"),
        (record_of(b"\0" + signed_varint(2**62) + b"\0\1\1\0"), "too many bytes"),
        pytest.param(record_of(b"\0\0\0\1\1" + signed_varint(500_001) + b"\0\1" * 500_001), "at most 500000", id="headers"),
        (record_of(b"\0\0\0\3\1\0"), "negative"),
        (record_of(b"\0\0\0\1\1\2\0\3"), "negative"),
        (record_of(b"\0\0\0\1\1\2\1\1"), "name of a header is null"),
        (record_of(b"\0\0\0\1\1\1"), "-1 headers"),
        (record_of(b"\0\0\0\1\1\0\0"), "1 bytes follow the headers"),
        (record_of(b"\0\0\0\1\1\0") + b"\0", "1 bytes follow the last record"),
    ],
)
def test_the_check_names_what_is_malformed(form, data, reason):
    with pytest.raises(BatchError, match=reason):
        checked(form("walk"), data, 1)


@both_forms
def test_a_stored_record_that_version_0_6_did_not_check_is_read_as_far_as_it_is_used(form):
    walk = form("walk")
    assert parsed(walk, record_of(b"\0\0\0\3\5\2\0\3"), 1) == [(0, 0, None, None, [(b"", None)])]
    (record,) = walk.Walk(record_of(b"\0\0\0\2k\x7e\xff"), 1, 0)
    assert (record.key, record.has_value) == (b"k", True)
    with pytest.raises(BatchError):
        record.headers()


@both_forms
@pytest.mark.parametrize(("count", "last_offset_delta"), [(-1, 9), (1, 9), (3, 9), (2, 4)])
def test_a_walk_follows_the_header(form, count, last_offset_delta):
    data = build_batch([Record(offset=0), Record(offset=5)])[HEADER_SIZE:]
    with pytest.raises(BatchError):
        parsed(form("walk"), data, count, last_offset_delta)


def test_another_timestamp_changes_no_other_byte():
    (record,) = source("walk").Walk(record_of(b"\0\0\x80\0\2k\1\0"), 1, 0)
    assert with_timestamp_delta(record, 64) == record_of(b"\0\x80\1\x80\0\2k\1\0")
