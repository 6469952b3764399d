"""Replication messages as bytes: a length, a small protobuf header, and the record batches behind it, never copied into protobuf.

byte 0  header length  uint32, big endian
     4  header         LeaderMessage (proto/replication.proto)
        records        the batches of each section, or of each append of the round, exactly as the leader stores them

A message with old records travels in *pieces*, between which other messages pass (`copy_lane.py`):

byte 0  0xFF           no header is that long
     1  is last        0 or 1
     2  content        the next bytes of the message
"""

import struct
from collections.abc import Iterator, Sequence
from typing import assert_never

from google.protobuf.message import DecodeError

from quorumlog.host.ports import MESSAGE_BYTES_MAX, Buffer
from quorumlog.partitions.keys import CopySource
from quorumlog.partitions.results import (
    CommittedRecord,
    DivergingEpoch,
    EarlierEventIds,
    EarlierProducers,
    FollowerPosition,
    OutOfRange,
    Purged,
    Refusal,
    UncomparedEpoch,
)
from quorumlog.proto.replication_pb2 import Begin, Divergence, LeaderMessage, Section

from .live.outgoing_rounds import Round
from .progress import FollowerProgress

SERVICE = "replication"  # the name of the stream from a follower to its leader
LENGTH = struct.Struct(">I")
PIECE = 0xFF
DAMAGED = -1  # the flushed offset of a follower that requests permission to truncate its log


class BadMessage(ValueError):
    """A replication message that does not parse; the stream it came on must end."""


def encode_leader_message(message: LeaderMessage, records: list[Buffer]) -> list[Buffer]:
    header = message.SerializeToString()
    return [LENGTH.pack(len(header)) + header, *records]


def add_section(message: LeaderMessage, progress: FollowerProgress, size: int) -> None:
    """Add a section with `size` bytes of a partition's records and its watermarks to the message, and count these as sent."""
    progress.high_watermark_sent = progress.partition.replica.high_watermark
    progress.log_start_sent = progress.partition.log.start_offset
    message.sections.add(
        handle=progress.handle,
        leader_epoch=progress.leader_epoch,
        high_watermark=progress.high_watermark_sent,
        log_start_offset=progress.log_start_sent,
        size=size,
    )


def encode_round(outgoing: Round | None, committed: list[FollowerProgress]) -> list[Buffer]:
    """Encode a round, if there is one, and the new high watermarks of the `committed` partitions as one message."""
    message = LeaderMessage()
    records: list[Buffer] = []
    if outgoing is not None:
        handles, sizes = [], []
        for progress, batch in outgoing.batches:
            handles.append(progress.handle)
            sizes.append(batch.size)
            records += batch.buffers
        message.round = outgoing.number
        message.handles.extend(handles)
        message.sizes.extend(sizes)
    if committed:
        message.committed_handles.extend([progress.handle for progress in committed])
        message.high_watermarks.extend([progress.high_watermark_sent for progress in committed])
    return encode_leader_message(message, records)


def decode_leader_message(data: bytes) -> tuple[LeaderMessage, list[memoryview]]:
    """Parse a leader's message into its header and the batches of each section, or each append of its round.

    The batches are views into `data`. Raises BadMessage.
    """
    view = memoryview(data)
    if view.nbytes < LENGTH.size:
        raise BadMessage(f"a replication message of {len(data)} bytes is too short")
    end = LENGTH.size + LENGTH.unpack_from(data)[0]
    try:
        message = LeaderMessage.FromString(data[LENGTH.size : end])
    except DecodeError as error:
        raise BadMessage(f"header of {end - LENGTH.size} bytes does not parse: {error}") from error
    records = []
    for size in message.sizes if message.round else [section.size for section in message.sections]:
        records.append(view[end : end + size])
        end += size
    if end != view.nbytes:
        raise BadMessage(f"the replication message has {len(data)} bytes, which does not match the sizes in its header")
    return message, records


def paired[T](handles: Sequence[int], values: Sequence[T]) -> Iterator[tuple[int, T]]:
    """Pair two columns of a round. Raises BadMessage if their lengths differ."""
    if len(handles) != len(values):
        raise BadMessage(f"a round has {len(values)} values for {len(handles)} partitions")
    return zip(handles, values, strict=True)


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


def position_in(begin: Begin) -> FollowerPosition:
    """Return the state of the follower's log that a Begin describes."""
    return FollowerPosition(
        begin.leader_epoch,
        begin.fetch_offset,
        begin.flushed_offset,
        begin.last_epoch,
        begin.log_start_offset,
        begin.lacks_producers,
        CommittedRecord(begin.committed_epoch, begin.high_watermark - 1) if begin.high_watermark > 0 else None,
        tuple((start.epoch, start.offset) for start in begin.epoch_starts),
        begin.uncompared_epoch,
        CopySource(begin.copy_of.leader_epoch, begin.copy_of.purge_count) if begin.HasField("copy_of") else None,
        begin.event_ids_end if begin.HasField("event_ids_end") else None,
        begin.producers_up_to if begin.HasField("producers_up_to") else None,
    )


def refusal_section(begin: Begin, refusal: Refusal) -> Section:
    """Return the section that tells a follower what it must do before it may fetch."""
    section = Section(handle=begin.handle, leader_epoch=begin.leader_epoch)
    match refusal:
        case DivergingEpoch(epoch=epoch, end_offset=end_offset, confirmed_epoch=confirmed_epoch):
            section.diverging.CopyFrom(Divergence(epoch=epoch, end_offset=end_offset, confirmed_epoch=confirmed_epoch))
        case OutOfRange(log_start_offset=log_start_offset):
            section.reset_offset = log_start_offset
        case EarlierProducers(snapshot=snapshot, next_id=next_id):
            section.producers = snapshot
            if next_id is not None:
                section.next_producer_id = next_id
        case EarlierEventIds(encoded=encoded, is_last=is_last):
            section.event_ids.encoded = encoded
            section.event_ids.is_last = is_last
        case UncomparedEpoch(leader_epoch=leader_epoch):
            section.uncompared_epoch = leader_epoch
        case Purged(purged_to=purged_to, purge_count=purge_count):
            section.purged.purged_to = purged_to
            section.purged.purge_count = purge_count
        case _:
            assert_never(refusal)
    return section
