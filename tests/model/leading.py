"""The leader's part of a node's shell: it connects the product's `LeaderStream` with the model's network.

It also stands for log_comparisons.py, handovers.py and isr_updates.py of `node/replication/`.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumlog.host.ports import NEVER
from quorumlog.metadata.requests import AlterIsr, Handover, HandoverRequest, IsrProposal
from quorumlog.node.replication.messages import decode_follower_message
from quorumlog.partitions.replication.log_comparison import Verdict
from quorumlog.partitions.replication.stream.alarm import AT_ONCE
from quorumlog.partitions.replication.stream.leader_stream import LeaderStream
from quorumlog.partitions.results import AppendResult
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId, Offset
from tests.metadata.given import TOPIC_ID
from tests.partitions.replication.stream.bare import BareLeaderNode, take_at_once, take_due

from .memory_log import Record, ids_of
from .messages import Connection, Range, ReadRange, StreamEnd, ToFollower, ToLeader
from .replica import LATER, NOW
from .scopes import Delay
from .snapshots import Action, action

if TYPE_CHECKING:
    from .node import Node

ONE_BATCH_BYTES = 1  # a message has at least one batch
TWO_BATCHES_BYTES = 200


class _LeaderNode(BareLeaderNode):
    def __init__(self, node: Node, follower: NodeId) -> None:
        self._node = node
        self._follower = follower

    def find(self, key):
        return self._node.partition

    def compare_logs(self, partition, broker_epoch, position):
        verdict = partition.comparison.on_position(self._follower, position, NOW, self._node.live.__contains__)
        if verdict is Verdict.ACCEPT:
            return
        if verdict is not Verdict.DEFER:
            matched = partition.replica.hold_commits()
            incomplete = matched if verdict is Verdict.RESIGN else ()
            self._node.handover = Handover(
                TOPIC_ID, 0, partition.leader_epoch, self._follower, broker_epoch, incomplete, partition.partition_epoch
            )
        raise ClusterError(ErrorCode.leader_not_available, "the logs are being compared")


@dataclass(slots=True, eq=False)
class Sender:
    """A leader's end of one follower's connection."""

    core: LeaderStream
    connection: Connection


def stream_actions(node: Node) -> Iterator[Action]:
    """Yield the sending on each stream whose alarm is set. A stream may still have rounds when the node no longer leads."""
    for follower, sender in node.senders.items():
        if sender.core.alarm.at != NEVER:
            yield action(f"sends {_delayed_content(node, sender.core)} to node {follower}", send, follower)
            if node.scope.shares_streams and sender.core._rounds.queued:  # the task may be busy with another partition
                yield action(f"sends a round to node {follower} from its sending task", send_from_task, follower)


def actions(node: Node) -> Iterator[Action]:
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
    if node.partition.tells_log_end:
        for offset in range(node.log.start_offset + 1, node.partition.high_watermark + 1):
            yield action(f"deletes the records before offset {offset}", delete, offset, cost="deletions")


def after_action(node: Node) -> None:
    """End a comparison that is complete, and make a request at once unless the scope delays it."""
    node.partition.comparison.end_wait_if_due(NOW, node.live.__contains__)
    if Delay.PROPOSALS not in node.scope.delays:
        if node.handover is not None:
            hand_over(node)
        elif (isr := _isr_wanted(node, NOW)) is not None:
            propose(node, isr)


def after_stream_action(node: Node) -> None:
    """Pass new watermarks to the streams, send what the scope does not delay, and close the streams that have ended."""
    partition = node.partition
    watermarks = None if partition is None else (partition.high_watermark, node.log.start_offset)
    for follower, sender in list(node.senders.items()):
        if watermarks != node.announced:
            sender.core.on_watermarks([partition], NOW)
        while sender.core.alarm.at != NEVER and not _delayed_content(node, sender.core):
            send(node, follower)
        _forget_history(sender.core)
        if not node.scope.shares_streams and (partition is None or sender.connection.leader_epoch < partition.leader_epoch):
            del node.senders[follower]  # the follower closes its end when it learns of the epoch
    node.announced = watermarks


def append(node: Node, key: bytes, value: bytes | None) -> None:
    record = Record(node.log.end_offset, node.partition.leader_epoch, key, value)
    node.log.add(record)
    node.partition.replica.on_appended(node.log.end_offset, NOW)
    node.request_sync()
    data = record.encode()
    appended = AppendResult(record.offset, record.offset, -1, node.log.start_offset, False, [data], len(data))
    for sender in node.senders.values():
        sender.core.on_appended([(node.partition, appended)])


def delete(node: Node, offset: Offset) -> None:
    node.partition.delete_records(offset)
    node.request_sync()


def send(node: Node, follower: NodeId) -> None:
    """Send a round without the sending task if nothing else is due, as `ReplicaSender` does. Otherwise run that task."""
    sender = node.senders[follower]
    data = take_at_once(sender.core, NOW)
    if data is None:
        send_from_task(node, follower)
    else:
        node.send(follower, ToFollower(sender.connection, data))


def send_from_task(node: Node, follower: NodeId) -> None:
    sender = node.senders[follower]
    for data in take_due(sender.core, NOW):
        node.send(follower, ToFollower(sender.connection, data))


def on_new_epoch(node: Node) -> None:
    node.handover = None
    for sender in node.senders.values():
        if sender.core.progress:
            sender.core.on_epoch_ended(node.partition)


def propose(node: Node, isr: tuple[NodeId, ...]) -> None:
    partition = node.partition
    sent = {follower: sender.core.progress.get(partition) for follower, sender in node.senders.items()}
    epochs = {follower: progress.broker_epoch for follower, progress in sent.items() if progress is not None}
    epochs[node.node_id] = node.broker_epoch
    broker_epochs = tuple(epochs.get(member, -1) for member in isr)
    proposal = IsrProposal(TOPIC_ID, 0, partition.leader_epoch, partition.partition_epoch, isr, broker_epochs)
    partition.replica.isr_proposed(isr, NOW)
    node.request(AlterIsr(node.node_id, node.broker_epoch, (proposal,)))


def hand_over(node: Node) -> None:
    node.request(HandoverRequest(node.node_id, node.broker_epoch, (node.handover,)))


def end_comparison(node: Node) -> None:
    node.partition.comparison.end_wait_if_due(LATER, node.live.__contains__)


def on_message(node: Node, follower: NodeId, message: ToLeader) -> None:
    if message.is_first:
        on_stream_end(node, follower, StreamEnd())
        message_bytes = TWO_BATCHES_BYTES if node.scope.shares_streams else ONE_BATCH_BYTES
        core = LeaderStream(follower, _LeaderNode(node, follower), message_bytes=message_bytes, has_readers=False)
        node.senders[follower] = Sender(core, message.connection)
    sender = node.senders.get(follower)
    if sender is not None and sender.connection == message.connection:
        sender.core.on_message(decode_follower_message(message.data), NOW)
    elif node.scope.shares_streams:  # the connection was to an earlier process
        node.send(follower, ToFollower(message.connection, None))


def on_stream_end(node: Node, follower: NodeId, message: StreamEnd) -> None:
    sender = node.senders.get(follower)
    if sender is not None and message.connection in (None, sender.connection):
        del node.senders[follower]
        sender.core.on_disconnected()


def on_read_range(node: Node, follower: NodeId, message: ReadRange) -> None:
    is_intact = node.partition is not None and node.partition.damage is None
    node.send(follower, Range(message.connection, ids_of(node.log.records) if is_intact else None))


def _delayed_content(node: Node, core: LeaderStream) -> str:
    """Describe what the stream has to send in a step of its own; an empty string if it has nothing of that kind."""
    progress = core.progress.get(node.partition)
    if core._rounds.queued:
        return "a round"
    if progress is not None and progress.next_offset < node.log.end_offset:
        return f"record {progress.next_offset}"
    if progress is not None and progress.has_unsent_watermarks and Delay.WATERMARKS in node.scope.delays:
        return "its watermarks"
    return ""


def _forget_history(core: LeaderStream) -> None:
    """Reset what only says how a stream has reached its state, so that fewer states differ."""
    rounds = core._rounds
    rounds._sent_at = AT_ONCE  # no round lingers, because its sending is delayed in any case
    if not rounds.queued and not rounds._unacknowledged:
        rounds._last_number = 0
    if core.alarm.at != NEVER:
        core.alarm.ring()


def _isr_wanted(node: Node, now: float) -> tuple[NodeId, ...] | None:
    partition = node.partition
    wanted = partition.leader.isr_wanted(now)
    if wanted is None or node.awaits(AlterIsr):
        return None
    admitted = tuple(member for member in wanted if member in partition.isr or member in node.live)
    return admitted if admitted != partition.isr or partition.replica.awaits_proposed_member else None
