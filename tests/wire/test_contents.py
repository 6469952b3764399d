"""Tests of `contents_of`, which validates and summarizes the records of a batch in one pass."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.wire.batches import HEADER_SIZE, BatchError, read_header
from quorumlog.wire.records.record import Record, build_batch, iterate_records
from quorumlog.wire.records.walks import READ_FIRST, READ_WHOLE, contents_of

LONG_VALUE = bytes(range(250)) * 68  # its length takes three bytes; Hypothesis cannot draw so many

records = st.builds(
    Record,
    timestamp=st.integers(-(2**40), 2**40),
    key=st.none() | st.binary(max_size=200),
    value=st.none() | st.binary(max_size=300) | st.just(LONG_VALUE),
    headers=st.lists(st.tuples(st.text(max_size=5), st.none() | st.binary(max_size=5)), max_size=3).map(tuple),
)


def payload_of(given_records: list[Record]) -> bytes:
    numbered = [
        Record(offset=number, timestamp=one.timestamp, key=one.key, value=one.value, headers=one.headers)
        for number, one in enumerate(given_records)
    ]
    return build_batch(numbered)[HEADER_SIZE:]


@given(found=st.lists(records, min_size=1, max_size=5))
def test_agrees_with_reading_each_record(found: list[Record]) -> None:
    """`contents_of` reports the records' count, whether all have keys, and their time range relative to the first."""
    contents = contents_of(memoryview(payload_of(found)), len(found), read_all=False)
    times = [one.timestamp - found[0].timestamp for one in found]
    assert (contents.oldest, contents.newest) == (min(times), max(times))
    assert contents.has_keys == all(one.key is not None for one in found)
    assert contents.is_numbered and contents.read_count == len(found)


@given(data=st.data())
def test_a_batch_that_passes_validation_can_be_parsed(data: st.DataObject) -> None:
    """If a corrupted batch passes `contents_of`, the full record parser can read it, too."""
    whole = bytearray(
        build_batch([Record(offset=i, timestamp=i, key=b"k", value=b"v" * 9, headers=(("h", b"x"),)) for i in range(3)])
    )
    for _ in range(data.draw(st.integers(1, 3))):
        whole[data.draw(st.integers(HEADER_SIZE, len(whole) - 1))] = data.draw(st.integers(0, 255))
    try:
        contents = contents_of(bytes(whole[HEADER_SIZE:]), 3, read_all=True)
    except BatchError:
        return
    if contents.is_numbered:
        assert len(list(iterate_records(bytes(whole), read_header(whole), decompressed_bytes_max=1000))) == 3


@pytest.mark.parametrize("value", [b"v" * 50, bytes(range(256)), b"\xc8\x0f" * 100, b""])
def test_a_large_batch_is_read_at_both_ends(value: bytes) -> None:
    """Only the first records and the last one of a large batch are parsed, yet a wrong count or length is detected."""
    count = 500
    payload = payload_of([Record(timestamp=i, value=value) for i in range(count)])
    contents = contents_of(payload, count, read_all=False)
    assert (contents.oldest, contents.newest, contents.read_count) == (0, count - 1, READ_FIRST + 1)
    assert contents_of(payload, count, read_all=True).read_count == count
    for wrong_count, wrong in ((count - 1, payload), (count + 1, payload), (count, payload + b"\0"), (count, payload[:-1])):
        with pytest.raises(BatchError):
            contents_of(wrong, wrong_count, read_all=False)


def test_a_small_batch_is_read_whole() -> None:
    """Every record of a small batch is parsed, so corruption in the middle is detected."""
    payload = bytearray(payload_of([Record(value=b"v" * 20) for _ in range(READ_WHOLE)]))
    assert contents_of(payload, READ_WHOLE, read_all=False).read_count == READ_WHOLE
    at = payload.index(b"v" * 20, len(payload) // 2) - 1
    payload[at] = 0xFF  # the length of a value
    with pytest.raises(BatchError):
        contents_of(payload, READ_WHOLE, read_all=False)
