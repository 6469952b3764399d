"""The shells around the two cores of live replication, for the scopes that have rounds.

A stream between two nodes outlives the handles and leader epochs of the partition, as it does if it carries other partitions.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from quorumlog.node.replication.live.incoming_rounds import IncomingRounds
from quorumlog.node.replication.live.outgoing_rounds import OutgoingRounds
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import NodeId, Offset

from .memory_log import Record
from .messages import Round, RoundsSynced
from .replica import NOW
from .snapshots import Action, action

if TYPE_CHECKING:
    from .leading import Stream
    from .node import Node

RECORDS_MAX = 2  # in one round


class Batch(NamedTuple):
    """What `OutgoingRounds` needs of an `AppendResult`."""

    record: Record
    base_offset: Offset
    last_offset: Offset
    size: int = 1


# --- the leader


def actions(node: Node) -> Iterator[Action]:
    for follower, rounds in node.outgoing.items():
        if rounds.queued:
            yield action(f"sends round {rounds.queued[0].number} to node {follower}", send, follower)


def on_appended(node: Node, record: Record) -> None:
    for follower, stream in node.streams.items():
        rounds = node.outgoing.setdefault(follower, OutgoingRounds(RECORDS_MAX, on_behind=_leave_to_sections))
        rounds.add([(stream, Batch(record, record.offset, record.offset))])


def is_queued(node: Node, follower: NodeId) -> bool:
    return follower in node.outgoing and node.outgoing[follower].is_queued(node.streams[follower])


def send(node: Node, follower: NodeId) -> None:
    sent = node.outgoing[follower].take(NOW)
    watermark = None
    if (stream := node.streams.get(follower)) is not None and stream.is_level:
        stream.high_watermark = node.partition.high_watermark
        watermark = stream.handle, stream.high_watermark
    records = tuple((stream.handle, batch.record) for stream, batch in sent.batches)
    node.send(follower, Round(sent.number, node.broker_epoch, records, watermark))


def on_synced(node: Node, follower: NodeId, message: RoundsSynced) -> None:
    if message.leader_broker_epoch != node.broker_epoch or follower not in node.outgoing:  # of a stream that has ended
        return
    if follower in node.streams and node.streams[follower].handle != message.open_handle:
        del node.streams[follower]
    for stream, flushed_offset in node.outgoing[follower].on_synced(message.number).items():
        if stream is node.streams.get(follower):
            node.partition.leader.on_acknowledged(follower, stream.handle.leader_epoch, flushed_offset, NOW)


def _leave_to_sections(stream: Stream) -> None:
    stream.is_level = False


# --- the follower


def on_round(node: Node, leader: NodeId, message: Round) -> None:
    first_handle = message.records[0][0]
    if (first_handle.broker_epoch, first_handle.connection) != (node.broker_epoch, node.connection):  # its stream has ended
        return
    partition = node.partition
    parts = {}
    for handle, record in message.records:
        if handle == node.handle:
            try:
                partition.follower.append_live(memoryview(record.encode()), 0)
                parts[handle] = partition, partition.log_end_offset
            except ClusterError:
                node.handle = None
    if message.watermark is not None and message.watermark[0] == node.handle:
        partition.replica.on_leader_high_watermark(message.watermark[1])
    node.incoming.setdefault((leader, message.leader_broker_epoch), IncomingRounds()).add(message.number, parts)
    acknowledge(node)


def acknowledge(node: Node) -> bool:
    """Acknowledge the rounds that are synced, and return whether that reports the partition's flushed offset."""
    reported = {}
    for (leader, broker_epoch), rounds in node.incoming.items():
        number, offsets = rounds.take_synced({node.handle})
        reported |= offsets
        if number:
            node.send(leader, RoundsSynced(number, broker_epoch, node.handle))
    return reported.get(node.partition) == node.partition.flushed_offset
