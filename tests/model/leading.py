"""The leader's part of a node's shell. It stands for sender.py, log_comparisons.py, handovers.py and isr_updates.py."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumlog.metadata.requests import AlterIsr, Handover, HandoverRequest, IsrProposal
from quorumlog.partitions.replication.log_comparison import Verdict
from quorumlog.partitions.replication.purges import has_overtaken
from quorumlog.partitions.results import LEADER, Refusal, UncomparedEpoch
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId, Offset
from tests.metadata.given import TOPIC_ID

from . import rounds
from .memory_log import Record, ids_of
from .messages import Acknowledgment, Begin, Handle, Range, ReadRange, Refused, Section, StreamEnd
from .replica import LATER, NOW
from .scopes import Delay
from .snapshots import Action, action

if TYPE_CHECKING:
    from .node import Node


@dataclass(eq=False)
class Stream:
    """What a leader has sent to a follower whose position it has accepted."""

    handle: Handle
    next_offset: Offset
    purge_count: int
    high_watermark: Offset = 0
    is_level: bool = False


def actions(node: Node) -> Iterator[Action]:
    for follower, stream in node.streams.items():
        if stream.next_offset < node.log.end_offset:
            yield action(f"sends record {stream.next_offset} to node {follower}", send, follower)
        elif _is_watermark_due(node, follower):
            yield action(f"sends its high watermark to node {follower}", send, follower)
    yield from rounds.actions(node)
    isr = _isr_wanted(node, NOW)
    if isr is not None:
        yield action(f"proposes the ISR {list(isr)}", propose, isr)
    later_isr = _isr_wanted(node, LATER)
    if later_isr not in (None, isr):
        yield action(f"proposes the ISR {list(later_isr)} after the lag time", propose, later_isr, cost="lags")
    if node.handover is not None and not node.awaits(HandoverRequest):
        verb = "resigns in favour of" if node.handover.incomplete else "hands over to"
        yield action(f"{verb} node {node.handover.follower}", hand_over)
    if node.partition.comparison.wait is not None:
        yield action("reaches the deadline of its comparison", end_comparison, cost="deadlines")


def after_action(node: Node) -> None:
    """End a comparison that is complete, and take those actions at once that the scope does not delay."""
    node.partition.comparison.end_wait_if_due(NOW, node.live.__contains__)
    if Delay.WATERMARKS not in node.delays:
        for follower, stream in list(node.streams.items()):
            if stream.next_offset == node.log.end_offset and _is_watermark_due(node, follower):
                send(node, follower)
    if Delay.PROPOSALS not in node.delays:
        if node.handover is not None:
            hand_over(node)
        elif (isr := _isr_wanted(node, NOW)) is not None:
            propose(node, isr)


def append(node: Node, key: bytes, value: bytes | None) -> None:
    node.log.records += (Record(node.log.end_offset, node.partition.leader_epoch, key, value),)
    node.partition.replica.on_appended(node.log.end_offset, NOW)
    if node.has_rounds:
        rounds.on_appended(node, node.log.records[-1])


def send(node: Node, follower: NodeId) -> None:
    """Send the follower's next record, if there is one, and the high watermark."""
    log = node.log
    stream = node.streams[follower]
    if has_overtaken(log, next_offset=stream.next_offset, purge_count=stream.purge_count):
        del node.streams[follower]
        node.send(follower, Refused(stream.handle, ErrorCode.offset_not_available))
        return
    record = log.records[stream.next_offset] if stream.next_offset < log.end_offset else None
    stream.next_offset += record is not None
    stream.is_level = node.has_rounds and stream.next_offset == log.end_offset
    stream.high_watermark = node.partition.high_watermark
    node.send(follower, Section(stream.handle, record, stream.high_watermark))


def propose(node: Node, isr: tuple[NodeId, ...]) -> None:
    partition = node.partition
    epochs = {follower: stream.handle.broker_epoch for follower, stream in node.streams.items()}
    epochs[node.node_id] = node.broker_epoch
    broker_epochs = tuple(epochs.get(member, -1) for member in isr)
    proposal = IsrProposal(TOPIC_ID, 0, partition.leader_epoch, partition.partition_epoch, isr, broker_epochs)
    partition.replica.isr_proposed(isr, NOW)
    node.request(AlterIsr(node.node_id, node.broker_epoch, (proposal,)))


def hand_over(node: Node) -> None:
    node.request(HandoverRequest(node.node_id, node.broker_epoch, (node.handover,)))


def end_comparison(node: Node) -> None:
    node.partition.comparison.end_wait_if_due(LATER, node.live.__contains__)


def on_message(node: Node, follower: NodeId, message: Begin | Acknowledgment | ReadRange | StreamEnd) -> None:
    partition = node.partition
    stream = node.streams.get(follower)
    match message:
        case Begin():
            _on_begin(node, follower, message)
        case Acknowledgment(handle, flushed_offset) if stream is not None and stream.handle == handle:
            partition.leader.on_acknowledged(follower, handle.leader_epoch, flushed_offset, NOW)
        case ReadRange(handle):
            is_intact = partition is not None and partition.damage is None
            node.send(follower, Range(handle, ids_of(node.log.records) if is_intact else None))
        case StreamEnd():
            node.outgoing.pop(follower, None)
            if stream is not None:
                del node.streams[follower]
                partition.replica.on_lost(follower)


def _is_watermark_due(node: Node, follower: NodeId) -> bool:
    """Return whether the high watermark needs a message of its own."""
    return node.streams[follower].high_watermark < node.partition.high_watermark and not rounds.is_queued(node, follower)


def _on_begin(node: Node, follower: NodeId, begin: Begin) -> None:
    node.streams.pop(follower, None)
    try:
        refusal = _check_position(node, follower, begin)
    except ClusterError as error:
        refusal = error.code
    if refusal is None:
        sent_watermark = -1 if node.has_rounds else 0  # a first section makes the follower level
        node.streams[follower] = Stream(begin.handle, begin.position.fetch_offset, node.log.purge_count, sent_watermark)
        return
    if isinstance(refusal, UncomparedEpoch):
        node.log.store.sync()
    node.send(follower, Refused(begin.handle, refusal))


def _check_position(node: Node, follower: NodeId, begin: Begin) -> Refusal | ErrorCode | None:
    partition = node.partition
    position = begin.position
    if partition is None or partition.role is not LEADER:
        return ErrorCode.not_leader_or_follower
    if begin.is_damaged:
        may_truncate = partition.leader.allow_truncation(follower, position.leader_epoch)
        error_code = ErrorCode.ineligible_replica if may_truncate else ErrorCode.kafka_storage_error
        return partition.leader.uncompared_epoch_for(position) or error_code
    verdict = partition.comparison.on_position(follower, position, NOW, node.live.__contains__)
    if verdict is Verdict.ACCEPT:
        return partition.leader.on_position(follower, position, NOW)
    if verdict is not Verdict.DEFER:
        matched = partition.replica.hold_commits()
        incomplete = matched if verdict is Verdict.RESIGN else ()
        node.handover = Handover(
            TOPIC_ID, 0, partition.leader_epoch, follower, begin.handle.broker_epoch, incomplete, partition.partition_epoch
        )
    return ErrorCode.leader_not_available


def _isr_wanted(node: Node, now: float) -> tuple[NodeId, ...] | None:
    partition = node.partition
    wanted = partition.leader.isr_wanted(now)
    if wanted is None or node.awaits(AlterIsr):
        return None
    admitted = tuple(member for member in wanted if member in partition.isr or member in node.live)
    return admitted if admitted != partition.isr or partition.replica.awaits_proposed_member else None
