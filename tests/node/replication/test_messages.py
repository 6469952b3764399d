"""Tests of the encoding and decoding of replication messages."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from quorumlog.node.replication.messages import (
    BadMessage,
    decode_follower_message,
    decode_leader_message,
    encode_follower_message,
    encode_round,
    encode_sections,
)
from quorumlog.partitions.keys import CopySource
from quorumlog.partitions.producers.stored import PRODUCER_ID_MAX
from quorumlog.partitions.replication.stream.messages import Begin, FollowerMessage, Refused, Requests, Round, Section, Sections
from quorumlog.partitions.results import (
    CommittedRecord,
    DivergingEpoch,
    EarlierState,
    FollowerPosition,
    LackedState,
    OutOfRange,
    Purged,
    StatePart,
    UncomparedEpoch,
)
from quorumlog.proto import replication_pb2 as proto

SECTIONS = st.lists(
    st.tuples(st.integers(0, 2**31 - 1), st.integers(-1, 2**31 - 1), st.binary(max_size=50)), min_size=1, max_size=5
)


def encoded(sections: list[tuple[int, int, bytes]]) -> bytes:
    entries = [Section(handle, epoch, 7, 3, len(records)) for handle, epoch, records in sections]
    return b"".join(encode_sections(Sections(entries, [records for _, _, records in sections])))


@given(SECTIONS)
def test_sections_come_with_their_records(sections: list[tuple[int, int, bytes]]) -> None:
    """Decoding returns the sections in order, each with its records as a zero-copy view of the message."""
    data = encoded(sections)
    message = decode_leader_message(data)
    found = zip(message.entries, message.records, strict=True)
    assert [(section.handle, section.leader_epoch, bytes(records)) for section, records in found] == sections
    assert all(records.obj is data for records in message.records)


@pytest.mark.parametrize(
    ("reason", "fields"),
    [
        (DivergingEpoch(0, 0, 0), {"diverging": {}}),
        (DivergingEpoch(4, 10, 2), {"diverging": {"epoch": 4, "end_offset": 10, "confirmed_epoch": 2}}),
        (OutOfRange(0), {"reset_offset": 0}),
        (UncomparedEpoch(3), {"uncompared_epoch": 3}),
        (Purged(9, 2), {"purged": {"purged_to": 9, "purge_count": 2}}),
        (EarlierState(StatePart.PRODUCERS, b"all"), {"producers": b"all"}),
        (EarlierState(StatePart.PRODUCERS, b"some", False, 0), {"producers": b"some", "next_producer_id": 0}),
        (EarlierState(StatePart.EVENT_IDS, b"all"), {"event_ids": {"encoded": b"all", "is_last": True}}),
        (EarlierState(StatePart.EVENT_IDS, b"some", False), {"event_ids": {"encoded": b"some"}}),
        (12345, {"error_code": 12345}),
    ],
)
def test_each_refusal_has_the_fields_that_earlier_versions_know(reason, fields) -> None:
    refused = Refused(5, 2, reason)
    (data,) = encode_sections(Sections([refused], []))
    assert proto.LeaderMessage.FromString(data[4:]) == proto.LeaderMessage(sections=[{"handle": 5, "leader_epoch": 2, **fields}])
    assert decode_leader_message(data).entries == [refused]


POSITION = FollowerPosition(
    2, 9, 8, 1, 7, last_committed=CommittedRecord(1, 7), epoch_starts=((1, 4),), uncompared_epoch=1, copy_of=CopySource(2, 3)
)


@pytest.mark.parametrize(
    ("lacked_state", "fields"),
    [
        ((), (False, None, None)),
        ((LackedState(StatePart.PRODUCERS, 0),), (True, 0, None)),
        ((LackedState(StatePart.EVENT_IDS, 0), LackedState(StatePart.PRODUCERS, 6)), (True, 6, 0)),
    ],
)
def test_a_position_has_the_fields_that_earlier_versions_know(lacked_state, fields) -> None:
    begin = Begin(5, b"t" * 16, 3, 11, replace(POSITION, lacked_state=lacked_state), is_damaged=False)
    data = encode_follower_message(FollowerMessage(0, Requests(begins=[begin])))
    (sent,) = proto.FollowerMessage.FromString(data).begins
    optional = (getattr(sent, name) if sent.HasField(name) else None for name in ("producers_up_to", "event_ids_end"))
    assert (sent.lacks_producers, *optional) == fields
    assert decode_follower_message(data).requests.begins == [begin]


def test_a_follower_that_names_no_producer_takes_only_one_page() -> None:
    (begin,) = decode_follower_message(
        proto.FollowerMessage(begins=[{"lacks_producers": True}]).SerializeToString()
    ).requests.begins
    assert begin.position.lacked_state == (LackedState(StatePart.PRODUCERS, PRODUCER_ID_MAX, takes_pages=False),)


@pytest.mark.parametrize("message", [Round(1, [5, 6], [1], [b"x"], [], []), Round(0, [], [], [], [5], [])])
def test_a_round_with_columns_of_different_lengths_is_rejected(message) -> None:
    with pytest.raises(BadMessage, match="one handle for each"):
        decode_leader_message(b"".join(encode_round(message)))


@given(st.binary(max_size=200))
def test_random_bytes_decode_or_raise_bad_message(data: bytes) -> None:
    """Decoding random bytes raises no exception other than `BadMessage`."""
    with contextlib.suppress(BadMessage):
        decode_leader_message(data)
    with contextlib.suppress(BadMessage):
        decode_follower_message(data)


@given(SECTIONS, st.data())
def test_a_truncated_or_extended_message_is_rejected(sections: list[tuple[int, int, bytes]], data: st.DataObject) -> None:
    """A message that is shorter or longer than its declared size raises `BadMessage`."""
    whole = encoded(sections)
    size = data.draw(st.integers(0, len(whole)))
    if size == len(whole):
        with pytest.raises(BadMessage):
            decode_leader_message(whole + b"x")
    elif any(records for _, _, records in sections) or size < 4:
        with pytest.raises(BadMessage):
            decode_leader_message(whole[:size])
