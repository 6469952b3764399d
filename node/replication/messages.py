"""Converts the messages of a replication stream to and from bytes. No other file of the stream knows Protobuf.

A follower's message is a `FollowerMessage` of proto/replication.proto. A leader's message has a small header, and the record
batches behind it, which are never copied into Protobuf:

byte 0  header length  uint32, big endian
     4  header         LeaderMessage
        records        the batches of each section, or of each append of the round, exactly as the leader stores them

A message with old records travels in *pieces*, between which other messages pass (`catching_up/copy_lane.py`):

byte 0  0xFF           no header is that long
     1  is last        0 or 1
     2  content        the next bytes of the message
"""

import struct
from typing import assert_never

from google.protobuf.message import DecodeError

from quorumlog.host.ports import MESSAGE_BYTES_MAX, Buffer
from quorumlog.partitions.keys import CopySource
from quorumlog.partitions.producers.stored import PRODUCER_ID_MAX
from quorumlog.partitions.replication.stream.messages import (
    Acknowledgment,
    Begin,
    FollowerMessage,
    Refused,
    Requests,
    Round,
    Section,
    Sections,
)
from quorumlog.partitions.results import (
    CommittedRecord,
    DivergingEpoch,
    EarlierState,
    FollowerPosition,
    LackedState,
    OutOfRange,
    Purged,
    Refusal,
    StatePart,
    UncomparedEpoch,
)
from quorumlog.proto import replication_pb2 as proto

SERVICE = "replication"  # the name of the stream from a follower to its leader
LENGTH = struct.Struct(">I")
LENGTH_BYTES = LENGTH.size
PIECE = 0xFF
DAMAGED = -1  # the flushed offset of a follower that requests permission to truncate its log


class BadMessage(ValueError):
    """A replication message that does not parse; the stream it came on must end."""


# --- from the follower to the leader


def encode_follower_message(message: FollowerMessage) -> bytes:
    requests = message.requests
    if requests is None:
        return proto.FollowerMessage(synced_round=message.synced_round).SerializeToString()
    encoded = proto.FollowerMessage(
        synced_round=message.synced_round,
        ends=requests.ends,
        pauses=requests.pauses,
        resumes=requests.resumes,
        piece_bytes=requests.piece_bytes,
        accepts_rounds=requests.piece_bytes is not None,
    )
    for begin in requests.begins:
        _add_begin(encoded, begin)
    for acknowledgment in requests.acknowledgments:
        encoded.acknowledgments.add(
            handle=acknowledgment.handle,
            leader_epoch=acknowledgment.leader_epoch,
            flushed_offset=acknowledgment.flushed_offset,
            log_start_offset=acknowledgment.log_start_offset,
        )
    return encoded.SerializeToString()


def decode_follower_message(data: bytes) -> FollowerMessage:
    """Parse a follower's message. Raises BadMessage."""
    try:
        message = proto.FollowerMessage.FromString(data)
    except DecodeError as error:
        raise BadMessage(f"a follower's message of {len(data)} bytes does not parse: {error}") from error
    if message.synced_round and len(message.ListFields()) == 1:  # most messages have nothing else
        return FollowerMessage(message.synced_round)
    requests = Requests(
        ends=message.ends,
        begins=[_decode_begin(begin) for begin in message.begins],
        pauses=message.pauses,
        resumes=message.resumes,
        acknowledgments=[
            Acknowledgment(synced.handle, synced.leader_epoch, synced.flushed_offset, synced.log_start_offset)
            for synced in message.acknowledgments
        ],
        piece_bytes=message.piece_bytes if message.HasField("piece_bytes") else None,
    )
    return FollowerMessage(message.synced_round, requests)


def _add_begin(message: proto.FollowerMessage, begin: Begin) -> None:
    position = begin.position
    committed = position.last_committed
    cursors = {lacked.part: lacked.cursor for lacked in position.lacked_state}
    message.begins.add(
        handle=begin.handle,
        topic_id=begin.topic_id,
        partition=begin.partition,
        leader_epoch=position.leader_epoch,
        fetch_offset=position.fetch_offset,
        flushed_offset=DAMAGED if begin.is_damaged else position.flushed_offset,
        last_epoch=position.last_epoch,
        broker_epoch=begin.broker_epoch,
        log_start_offset=position.log_start_offset,
        high_watermark=0 if committed is None else committed.offset + 1,
        committed_epoch=0 if committed is None else committed.leader_epoch,
        epoch_starts=[{"epoch": epoch, "offset": offset} for epoch, offset in position.epoch_starts],
        uncompared_epoch=position.uncompared_epoch,
        copy_of=None if position.copy_of is None else position.copy_of._asdict(),
        event_ids_end=cursors.get(StatePart.EVENT_IDS),
        lacks_producers=StatePart.PRODUCERS in cursors,
        producers_up_to=cursors.get(StatePart.PRODUCERS),
    )


def _decode_begin(begin: proto.Begin) -> Begin:
    lacked_state = []
    if begin.HasField("event_ids_end"):
        lacked_state.append(LackedState(StatePart.EVENT_IDS, begin.event_ids_end))
    if begin.lacks_producers and begin.HasField("producers_up_to"):
        lacked_state.append(LackedState(StatePart.PRODUCERS, begin.producers_up_to))
    elif begin.lacks_producers:
        lacked_state.append(LackedState(StatePart.PRODUCERS, PRODUCER_ID_MAX, takes_pages=False))
    position = FollowerPosition(
        leader_epoch=begin.leader_epoch,
        fetch_offset=begin.fetch_offset,
        flushed_offset=begin.flushed_offset,
        last_epoch=begin.last_epoch,
        log_start_offset=begin.log_start_offset,
        lacked_state=tuple(lacked_state),
        last_committed=CommittedRecord(begin.committed_epoch, begin.high_watermark - 1) if begin.high_watermark > 0 else None,
        epoch_starts=tuple((start.epoch, start.offset) for start in begin.epoch_starts),
        uncompared_epoch=begin.uncompared_epoch,
        copy_of=CopySource(begin.copy_of.leader_epoch, begin.copy_of.purge_count) if begin.HasField("copy_of") else None,
    )
    is_damaged = begin.flushed_offset == DAMAGED
    return Begin(begin.handle, begin.topic_id, begin.partition, begin.broker_epoch, position, is_damaged)


# --- from the leader to the follower


def encode_round(message: Round[Buffer]) -> list[Buffer]:
    header = proto.LeaderMessage(
        round=message.number,
        handles=message.handles,
        sizes=message.sizes,
        committed_handles=message.committed_handles,
        high_watermarks=message.high_watermarks,
    ).SerializeToString()
    return [LENGTH.pack(len(header)) + header, *message.records]


def encode_sections(message: Sections[Buffer]) -> list[Buffer]:
    encoded = proto.LeaderMessage()
    for entry in message.entries:
        section = encoded.sections.add(handle=entry.handle, leader_epoch=entry.leader_epoch)
        if isinstance(entry, Refused):
            _set_refusal(section, entry.reason)
        else:
            section.high_watermark = entry.high_watermark
            section.log_start_offset = entry.log_start_offset
            section.size = entry.size
    header = encoded.SerializeToString()
    return [LENGTH.pack(len(header)) + header, *message.records]


def decode_leader_message(data: bytes) -> Round[memoryview] | Sections[memoryview]:
    """Parse a leader's message. Its records are views into `data`. Raises BadMessage."""
    try:
        end = LENGTH_BYTES + LENGTH.unpack_from(data)[0]
        message = proto.LeaderMessage.FromString(data[LENGTH_BYTES:end])
    except (struct.error, DecodeError) as error:
        raise BadMessage(f"the header of a replication message of {len(data)} bytes does not parse: {error}") from error
    number = message.round
    sizes = message.sizes if number else [section.size for section in message.sections]
    view = memoryview(data)
    records = []
    for size in sizes:
        records.append(view[end : end + size])
        end += size
    if end != view.nbytes:
        raise BadMessage(f"the replication message has {len(data)} bytes, which does not match the sizes in its header")
    if not number and records:
        return Sections([_decode_section(section) for section in message.sections], records)
    handles = message.handles
    committed_handles = message.committed_handles
    high_watermarks = message.high_watermarks
    if len(handles) != len(records) or len(committed_handles) != len(high_watermarks):
        raise BadMessage(f"round {number} does not have one handle for each batch and each high watermark")
    return Round(number, handles, sizes, records, committed_handles, high_watermarks)


def _set_refusal(section: proto.Section, reason: Refusal | int) -> None:
    match reason:
        case DivergingEpoch(epoch=epoch, end_offset=end_offset, confirmed_epoch=confirmed_epoch):
            section.diverging.CopyFrom(proto.Divergence(epoch=epoch, end_offset=end_offset, confirmed_epoch=confirmed_epoch))
        case OutOfRange(log_start_offset=log_start_offset):
            section.reset_offset = log_start_offset
        case EarlierState():
            _set_earlier_state(section, reason)
        case UncomparedEpoch(leader_epoch=leader_epoch):
            section.uncompared_epoch = leader_epoch
        case Purged(purged_to=purged_to, purge_count=purge_count):
            section.purged.CopyFrom(proto.Purged(purged_to=purged_to, purge_count=purge_count))
        case int():
            section.error_code = reason
        case _:
            assert_never(reason)


def _set_earlier_state(section: proto.Section, earlier: EarlierState) -> None:
    """Set the fields of a page's part. Each part has its own, which nodes of earlier versions know."""
    match earlier.part:
        case StatePart.EVENT_IDS:
            section.event_ids.CopyFrom(proto.EventIds(encoded=earlier.encoded, is_last=earlier.is_last))
        case StatePart.PRODUCERS:
            section.producers = earlier.encoded
            if earlier.next_cursor is not None:
                section.next_producer_id = earlier.next_cursor
        case _:
            assert_never(earlier.part)


def _decode_section(section: proto.Section) -> Section | Refused:
    reason = None if section.size else _refusal_in(section)
    if reason is not None:
        return Refused(section.handle, section.leader_epoch, reason)
    return Section(section.handle, section.leader_epoch, section.high_watermark, section.log_start_offset, section.size)


def _refusal_in(section: proto.Section) -> Refusal | int | None:
    match section.WhichOneof("refusal"):
        case "diverging":
            return DivergingEpoch(section.diverging.epoch, section.diverging.end_offset, section.diverging.confirmed_epoch)
        case "reset_offset":
            return OutOfRange(section.reset_offset)
        case "event_ids":
            return EarlierState(StatePart.EVENT_IDS, section.event_ids.encoded, is_last=section.event_ids.is_last)
        case "producers":
            next_id = section.next_producer_id if section.HasField("next_producer_id") else None
            return EarlierState(StatePart.PRODUCERS, section.producers, is_last=next_id is None, next_cursor=next_id)
        case "uncompared_epoch":
            return UncomparedEpoch(section.uncompared_epoch)
        case "purged":
            return Purged(section.purged.purged_to, section.purged.purge_count)
        case "error_code":
            return section.error_code
        case _:
            return None


# --- pieces


def encode_piece(content: list[Buffer], *, is_last: bool) -> list[Buffer]:
    return [bytes((PIECE, is_last)), *content]


class ArrivingPieces:
    """The pieces of a leader's message that have arrived so far on one stream."""

    def __init__(self) -> None:
        self._contents: list[memoryview] = []
        self._size = 0
        self.total_bytes = 0  # of all contents since the stream began

    def add(self, piece: bytes) -> bytes | None:
        """Add a piece, and return the whole message if it was the last one. Raises BadMessage."""
        content = memoryview(piece)[2:]
        self._contents.append(content)
        self._size += len(content)
        self.total_bytes += len(content)
        if not content or self._size > MESSAGE_BYTES_MAX:
            raise BadMessage(f"a piece of {len(content)} bytes makes a replication message of {self._size} bytes")
        if not piece[1]:
            return None
        message = b"".join(self._contents)
        self._contents = []
        self._size = 0
        return message
