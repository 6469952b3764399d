"""The follower's part of a node's shell: it connects the product's `FollowerStream` with the model's network."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumlog.host.ports import NEVER
from quorumlog.node.replication.messages import decode_leader_message, encode_follower_message
from quorumlog.partitions.repair.health import Event, Step
from quorumlog.partitions.replication.stream.alarm import AT_ONCE
from quorumlog.partitions.replication.stream.follower_stream import Followed, FollowerStream, State
from quorumlog.partitions.replication.stream.messages import Refused, Sections
from quorumlog.wire.ids import NodeId
from tests.partitions.replication.stream.bare import BareFollowerNode

from .messages import Connection, Range, ReadRange, StreamEnd, ToFollower, ToLeader
from .repair import secure_log_end
from .replica import LATER, NOW
from .snapshots import Action, action

if TYPE_CHECKING:
    from .node import Node


class _FollowerNode(BareFollowerNode):
    def __init__(self, node: Node) -> None:
        self._node = node

    def broker_epoch(self):
        return self._node.broker_epoch

    def on_appended(self, partitions):
        self._node.request_sync()

    def on_changed(self, partitions):
        self._node.request_sync()

    def on_diverged(self, partition, divergence):
        self._node.strays.on_diverged(partition, divergence.offset, may_be_committed=divergence.may_be_committed)

    def on_repaired(self, partition):
        self._node.receivers[partition.leader_id].core.remove(partition)


@dataclass(slots=True, eq=False)
class Receiver:
    """A follower's stream to one leader."""

    core: FollowerStream
    connection: Connection | None = None


def actions(node: Node) -> Iterator[Action]:
    leader = node.partition.leader_id
    followed = _followed(node)
    if node.range_request is not None or (followed is not None and followed.has_handle):
        yield action(f"loses its stream to node {leader}", disconnect, cost="disconnects")
        return
    # A new partition or connection is the shell's matter. After that, only the core's alarm causes a position.
    if followed is None or node.receivers[leader].core.alarm.at != NEVER:
        yield action(f"sends its position to node {leader}", begin)
    if node.partition.status.repair_step is not Step.NOTHING:
        yield action("prepares the truncation at its damage", prepare_truncation)


def after_action(node: Node) -> None:
    """Send what is due, unless that is a position."""
    for leader, receiver in node.receivers.items():
        is_beginning = any(followed.state is State.BEGINNING for followed in receiver.core.followed.values())
        while receiver.connection is not None and receiver.core.alarm.at == AT_ONCE and not is_beginning:
            _send(node, leader, NOW)


def begin(node: Node) -> None:
    """Connect to the leader if necessary, end any backoff, and send the position."""
    partition = node.partition
    leader = partition.leader_id
    if leader not in node.receivers:
        node.receivers[leader] = Receiver(FollowerStream(_FollowerNode(node), ping_s=NEVER))
    receiver = node.receivers[leader]
    if partition not in receiver.core.followed:
        receiver.core.add(partition)
    is_first = receiver.connection is None
    if is_first:
        receiver.connection = _connection(node)
        receiver.core.on_connected()
    _send(node, leader, LATER, is_first=is_first)


def on_synced(node: Node) -> None:
    for receiver in node.receivers.values():
        receiver.core.on_flushed([node.partition])


def on_new_epoch(node: Node) -> None:
    node.range_request = None
    if not node.scope.shares_streams:
        node.receivers.clear()  # the leader closes its end when it learns of the epoch
    for receiver in node.receivers.values():
        if receiver.core.followed:
            receiver.core.remove(node.partition)


def disconnect(node: Node) -> None:
    leader = node.partition.leader_id
    node.range_request = None
    if leader in node.receivers and node.receivers[leader].connection is not None:
        node.send(leader, StreamEnd(node.receivers[leader].connection))
        _close(node, node.receivers[leader])


def prepare_truncation(node: Node) -> None:
    partition = node.partition
    if partition.damage.offset == partition.log_end_offset:  # no valid batch follows
        partition.status.on_event(Event.COPIES_SECURED)
    else:
        node.range_request = _connection(node)
        node.send(partition.leader_id, ReadRange(node.range_request))


def on_range(node: Node, message: Range) -> None:
    if message.connection == node.range_request:
        node.range_request = None
        if secure_log_end(node.partition, node.strays, message.records):
            node.partition.status.on_event(Event.COPIES_SECURED)


def on_message(node: Node, leader: NodeId, message: ToFollower, corrupt_index: int | None = None) -> None:
    """Pass a leader's message to the core. The records at `corrupt_index` get a wrong checksum, so the follower rejects them."""
    receiver = node.receivers.get(leader)
    if receiver is None or message.connection != receiver.connection:
        return
    if message.data is None:
        _close(node, receiver)
        return
    decoded = decode_leader_message(message.data)
    if corrupt_index is not None:
        records = bytearray(decoded.records[corrupt_index])
        records[-1] ^= 1
        decoded.records[corrupt_index] = memoryview(records)
    followed = receiver.core.followed.get(node.partition)
    inspection = receiver.core.on_message(decoded, NOW, 0)
    assert inspection is None
    if node.scope.shares_streams:  # the sync of another partition can cause a message at any time
        receiver.core.alarm.ring()
    if followed is not None and isinstance(decoded, Sections):
        _forget_refusals(receiver.core, followed, decoded)


def _forget_refusals(core: FollowerStream, followed: Followed, message: Sections) -> None:
    """Reset the two counters that each refusal raises, because the states would otherwise have no end.

    A refusal is the last message of its handle, so the next position may have the same one, unless a round still names it.
    """
    followed.failure_count = 0
    is_refused = any(isinstance(entry, Refused) and entry.handle == followed.handle for entry in message.entries)
    in_rounds = {handle for _, parts in core._rounds.unsynced for handle, _ in parts.values()}
    if is_refused and followed.handle not in in_rounds:
        core._next_handle = followed.handle


def _followed(node: Node) -> Followed | None:
    """Return the partition's state on the stream to its leader, or None if it is not on a connected one."""
    receiver = node.receivers.get(node.partition.leader_id)
    return None if receiver is None or receiver.connection is None else receiver.core.followed.get(node.partition)


def _connection(node: Node) -> Connection:
    return Connection(node.broker_epoch, node.lost_stream_count, node.partition.leader_epoch)


def _close(node: Node, receiver: Receiver) -> None:
    receiver.connection = None
    receiver.core.on_disconnected()
    node.lost_stream_count += 1


def _send(node: Node, leader: NodeId, now: float, *, is_first: bool = False) -> None:
    receiver = node.receivers[leader]
    message = receiver.core.on_alarm(now)
    if message is not None and (data := encode_follower_message(message)):
        node.send(leader, ToLeader(receiver.connection, data, is_first))
