"""Tests that the event ids of a batch are found, and that a corrupt batch is refused."""

import contextlib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumlog.compiled.walk import HEADERS_MAX
from quorumlog.partitions.dedup.dedup import events_of
from quorumlog.wire.batches import HEADER_SIZE, BatchError, read_header
from quorumlog.wire.encoding import unsigned_varint
from quorumlog.wire.records.record import Header, Record, build_batch, iterate_records, walk_with_headers

NAMES = st.sampled_from(["event-id", "event-id", "event-ie", "id", "", "x" * 70])
VALUES = st.none() | st.binary(max_size=3) | st.binary(min_size=64, max_size=70)
HEADERS = st.lists(st.tuples(NAMES, VALUES), max_size=3).map(tuple)
TEXTS = st.none() | st.sampled_from([b"", b"\x10event-id", b"v" * 100])
CONTENTS = st.lists(st.tuples(TEXTS, TEXTS, HEADERS, st.integers(0, 2**40)), min_size=1, max_size=8)
Contents = list[tuple[bytes | None, bytes | None, tuple[Header, ...], int]]


def built(contents: Contents, step: int = 1) -> bytes:
    return build_batch([Record(step * n, time, key, value, headers) for n, (key, value, headers, time) in enumerate(contents)])


def expected_event_id(record: Record) -> bytes | None:
    """Return the value of the record's last `event-id` header, or None if it is missing or empty."""
    values = [value for name, value in record.headers if name == "event-id"]
    return (values[-1] or None) if values else None


@settings(max_examples=100)
@given(CONTENTS, st.sampled_from([1, 100]))
def test_the_last_header_has_the_event_id(contents: Contents, step: int) -> None:
    batch = built(contents, step)
    header, data = read_header(batch), batch[HEADER_SIZE:]
    events = events_of(data, header)
    found = [(record.offset_delta, event_id) for record, event_id in zip(events.records, events.event_ids, strict=True)]
    expected = [(one.offset, expected_event_id(one)) for one in iterate_records(batch, header, decompressed_bytes_max=1 << 20)]
    assert found == (expected if b"event-id" in data else [])


@settings(max_examples=100)
@given(CONTENTS, st.data())
def test_damage_is_found_or_changes_nothing_but_content(contents: Contents, data: st.DataObject) -> None:
    """Scanning a corrupted batch either raises BatchError or returns all records with rising offsets in range."""
    batch = bytearray(built(contents))
    at = data.draw(st.integers(HEADER_SIZE, len(batch) - 1))
    batch[at] = data.draw(st.integers(0, 255))
    header = read_header(batch)
    with contextlib.suppress(BatchError):
        deltas = [record.offset_delta for record, _ in walk_with_headers(bytes(batch[HEADER_SIZE:]), header)]
        assert len(deltas) == len(contents)
        assert deltas == sorted(set(deltas))
        assert deltas[-1] <= header.last_offset_delta


def test_an_excessive_header_count_is_refused() -> None:
    """A record with a negative or excessive header count is refused. Such headers can compress to almost nothing."""
    for count in (HEADERS_MAX + 1, -1, 2**40):
        zigzag = unsigned_varint(count << 1 if count >= 0 else 1)
        fields = b"\x00\x00\x00\x01\x01" + zigzag + b"\x00\x01" * min(abs(count), HEADERS_MAX + 1)
        data = unsigned_varint(len(fields) << 1) + fields
        header = read_header(built([(None, None, (), 0)]))
        with pytest.raises(BatchError, match="headers"):
            list(walk_with_headers(data, header))


@pytest.mark.parametrize("count", [0, 1, 3])
def test_there_must_be_as_many_records_as_the_header_says(count: int) -> None:
    batch = built([(b"k", b"v", (("event-id", b"1"),), 0), (b"k", None, (), 0)])
    with pytest.raises(BatchError):
        events_of(batch[HEADER_SIZE:], read_header(batch)._replace(record_count=count))


def test_the_stored_hashes_never_change() -> None:
    headers = (("z", b"1"), ("event-id", b"7"), ("traceparent", b"t"), ("a", None), ("z", b"0"))
    batch = built([(b"k", None, headers, 0), (None, b"v", (*headers, ("quorumlog-event-scope", b"s")), 0)])
    assert [identity.hex() for identity in events_of(batch[HEADER_SIZE:], read_header(batch)).ids] == [
        "d9486cc4b57d0cf34f787e3161f1390b",
        "f83d3e41cfeb959c07ef5a415d78a50f",
    ]
