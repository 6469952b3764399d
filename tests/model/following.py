"""The follower's part of a node's shell. It stands for receiver.py and range_repairs.py."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from quorumlog.partitions.health import Event, Step
from quorumlog.partitions.replication.following import MustSaveRecords
from quorumlog.partitions.results import DivergingEpoch, Purged, UncomparedEpoch
from quorumlog.wire.errors import ClusterError, ErrorCode

from . import rounds
from .messages import Acknowledgment, Begin, Handle, Range, ReadRange, Refused, Section, StreamEnd
from .repair import secure_log_end
from .snapshots import Action, action

if TYPE_CHECKING:
    from .node import Node


def actions(node: Node) -> Iterator[Action]:
    leader = node.partition.leader_id
    if node.handle is not None:
        yield action(f"loses its stream to node {leader}", disconnect, cost="disconnects")
        return
    yield action(f"sends its position to node {leader}", begin)
    if node.partition.status.repair_step is not Step.NOTHING:
        yield action("prepares the truncation at its damage", prepare_truncation)


def begin(node: Node) -> None:
    partition = node.partition
    node.send(partition.leader_id, Begin(_open_handle(node), partition.follower.position(), partition.damage is not None))


def acknowledge(node: Node) -> None:
    if not rounds.acknowledge(node) and node.handle is not None:
        node.send(node.partition.leader_id, Acknowledgment(node.handle, node.partition.flushed_offset))


def disconnect(node: Node) -> None:
    node.handle = None
    node.connection += 1
    node.incoming.clear()
    node.partition.status.on_leader_lost()
    node.send(node.partition.leader_id, StreamEnd())


def prepare_truncation(node: Node) -> None:
    partition = node.partition
    if partition.damage.offset == partition.log_end_offset:  # no valid batch follows
        partition.status.on_event(Event.COPIES_SECURED)
    else:
        node.send(partition.leader_id, ReadRange(_open_handle(node)))


def on_message(node: Node, message: Section | Refused | Range) -> None:
    """Handle a message of the leader. Anything but a valid section ends the handle, so the follower begins again."""
    if message.handle != node.handle:
        return
    partition = node.partition
    follower = partition.follower
    epoch = partition.leader_epoch
    node.handle = None
    try:
        match message:
            case Section(handle, record, high_watermark):
                data = b"" if record is None else record.encode()
                follower.apply(epoch, data, high_watermark=high_watermark, log_start_offset=0, wall_ms=0)
                node.handle = handle
            case Refused(_, DivergingEpoch() as diverging):
                follower.on_diverging(epoch, diverging)
                begin(node)
            case Refused(_, UncomparedEpoch() as uncompared):
                follower.on_uncompared_epoch(uncompared)
                node.log.store.sync()
                begin(node)
            case Refused(_, Purged() as purged):
                follower.on_purged(epoch, purged)
            case Refused(_, ErrorCode.ineligible_replica):
                follower.repair()
            case Refused(_, reason):
                assert isinstance(reason, ErrorCode), reason
            case Range(_, records):
                if secure_log_end(partition, node.strays, records):
                    partition.status.on_event(Event.COPIES_SECURED)
    except MustSaveRecords as divergence:
        node.strays.on_diverged(partition, divergence.offset, may_be_committed=divergence.may_be_committed)
    except ClusterError:
        pass


def _open_handle(node: Node) -> Handle:
    node.handle = Handle(node.broker_epoch, node.connection, node.partition.leader_epoch)
    return node.handle
