"""A node's shell for one partition. It passes messages and timeouts to the cores, and decides nothing itself.

This file stands for replicas.py, flusher.py and damage_reports.py of `node/`; leading.py and following.py have the two roles.
"""

from collections.abc import Iterator
from typing import NamedTuple
from uuid import UUID

from quorumlog.metadata.image import Endpoint
from quorumlog.metadata.requests import (
    AlterIsr,
    BrokerHeartbeat,
    Handover,
    HandoverRequest,
    RegisterBroker,
    ReportDamage,
    Request,
)
from quorumlog.node.replication.isr_updates import FINAL_REFUSALS
from quorumlog.partitions.repair.health import Event, Health
from quorumlog.partitions.results import FOLLOWER, LEADER
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.ids import LeaderEpoch, NodeId, Offset
from tests.metadata.given import TOPIC_ID

from . import following, leading
from .controller import FIRST_BROKER_EPOCH, FIRST_STATE
from .memory_log import DeletableLog, MemoryLog, Record, RecordId, Records, ids_of
from .messages import CONTROLLER, NODES, Connection, Message, Range, ReadRange, StreamEnd, ToFollower, ToLeader, Update
from .repair import Strays
from .replica import NOW, Replica
from .scopes import Delay, Failure, Scope
from .snapshots import Action, action

_NOWHERE = Endpoint("", 0)


class NodeFacts(NamedTuple):
    """What the environment and the properties see of a node."""

    is_up: bool
    broker_epoch: int
    records: Records
    truncated: Records
    ids: frozenset[RecordId]
    synced: frozenset[RecordId]
    high_watermark: Offset
    committed: frozenset[Record]  # those below the high watermark that compaction has left
    saved: frozenset[RecordId]
    reported: frozenset[RecordId]
    live: frozenset[NodeId]
    start_offset: Offset
    durable_start_offset: Offset
    retried: frozenset[tuple[int, Offset]] | None  # `MemoryLog.retried`
    leader: NodeId = -1  # in its own metadata
    leader_epoch: LeaderEpoch = -1
    health: Health = Health.HEALTHY
    effective_isr: tuple[NodeId, ...] = ()  # the replicas for which its commits wait
    accepts_writes: bool = False
    tells_log_end: bool = False
    low_watermark: Offset = -1


class Node:
    """One node with its disk. It begins as a member of the first ISR, with an empty log."""

    def __init__(self, node_id: NodeId, scope: Scope) -> None:
        self.outbox: list[tuple[int, Message]] = []
        self.node_id = node_id
        self.scope = scope
        self.broker_epoch = FIRST_BROKER_EPOCH
        self.log = self._new_log()
        self.strays = Strays()
        self.checkpoint = 0  # the high watermark with which the log is opened
        self._forget_process()
        self.is_up = True
        self._on_update(Update(FIRST_STATE, frozenset(NODES)))

    def _new_log(self) -> MemoryLog:
        return DeletableLog() if self.scope.budget.deletions else MemoryLog()

    def _forget_process(self) -> None:
        self.is_up = False
        self.partition: Replica | None = None  # open from the node's registration on
        self.is_sync_requested = False  # and the log has something to sync
        self.live: frozenset[NodeId] = frozenset()  # only a leader needs to know of the others
        self.awaited: frozenset[Request] = frozenset()  # requests without a response; at most one of each type
        self.senders: dict[NodeId, leading.Sender] = {}  # by follower
        self.announced: tuple[Offset, Offset] | None = None  # the high watermark and log start offset that the senders know
        self.handover: Handover | None = None  # of a leader
        self.receivers: dict[NodeId, following.Receiver] = {}  # by leader
        self.lost_stream_count = 0
        self.range_request: Connection | None = None  # of a damaged follower that waits for the response
        self.log.purge_count = 0
        self.strays.last_saved = None

    def facts(self) -> NodeFacts:
        partition = self.partition
        records = self.log.records
        high_watermark = self.checkpoint if partition is None else partition.high_watermark
        facts = NodeFacts(
            self.is_up,
            self.broker_epoch,
            records,
            self.log.truncated,
            ids_of(records),
            ids_of(records if partition is None else records[: partition.flushed_offset]),
            high_watermark,
            frozenset(record for record in records[:high_watermark] if record.key is not None),
            self.strays.saved,
            self.strays.reported,
            self.live,
            self.log.start_offset,
            self.log.durable.start_offset,
            self.log.retried(),
        )
        if partition is None:
            return facts
        return facts._replace(
            leader=partition.leader_id,
            leader_epoch=partition.leader_epoch,
            health=partition.status.health,
            effective_isr=tuple(sorted(partition.replica.effective_isr)),
            accepts_writes=partition.accepts_writes,
            tells_log_end=partition.tells_log_end,
            low_watermark=partition.leader.low_watermark,
        )

    def actions(self) -> Iterator[Action]:
        partition = self.partition
        if partition is None:
            return
        yield from leading.stream_actions(self)
        if self.is_sync_requested and partition.damage is None:
            yield action("syncs", Node.sync)
        if partition.role is LEADER:
            yield from leading.actions(self)
        if partition.role is FOLLOWER:
            yield from following.actions(self)
        if partition.status.health is Health.REPORTED:
            yield action("has waited for the other replicas in vain", Node.end_wait_of_health)
        if partition.damage is None and partition.high_watermark > 0:
            yield action("compacts its log", Node.compact, cost="compactions")
        if self.awaits(AlterIsr) or self.awaits(HandoverRequest):
            yield action("gives up waiting for the controller", Node.time_out, cost="timeouts")

    def send(self, receiver: int, message: Message) -> None:
        self.outbox.append((receiver, message))

    def receive(self, sender: int, message: Message) -> None:
        match message:
            case Update():
                self._on_update(message)
            case ToLeader():
                leading.on_message(self, sender, message)
            case StreamEnd():
                leading.on_stream_end(self, sender, message)
            case ReadRange():
                leading.on_read_range(self, sender, message)
            case ToFollower():
                following.on_message(self, sender, message)
            case Range():
                following.on_range(self, message)

    def after_action(self) -> None:
        """Do what `Effects.perform` and its listeners do without a delay that matters."""
        if self.partition is not None:
            self._after_change()
        leading.after_stream_action(self)
        following.after_action(self)

    def _after_change(self) -> None:
        partition = self.partition
        status = partition.status
        if not partition.has_unsynced:
            self.is_sync_requested = False
        if Delay.SYNCS not in self.scope.delays and self.is_sync_requested:
            self.sync()
        if partition.role is LEADER:
            leading.after_action(self)
        if status.may_miss_comparison:
            partition.follower.note_missed_comparison(partition.leader_epoch)
        if status.health is Health.UNREPORTED:
            torn_tail = status.torn_tail(self.log.epochs.latest)
            self.request(ReportDamage(self.node_id, self.broker_epoch, TOPIC_ID, 0, torn_tail))
        elif self.node_id not in self.live:
            self.request(BrokerHeartbeat(self.node_id, self.broker_epoch, caught_up=True))

    # --- the process and its disk

    def crash(self, kind: Failure, end_offset: Offset) -> None:
        """End the process, and keep the log up to `end_offset`. A power failure also loses what the store has not synced."""
        log = self.log
        if self.partition is not None:
            self.checkpoint = self.partition.high_watermark
        log.recover(end_offset, is_power_cut=kind is Failure.POWER_CUT)
        if kind is Failure.POWER_CUT:
            self.checkpoint = log.start_offset
        self._forget_process()
        for node in NODES:
            if node != self.node_id:
                self.send(node, StreamEnd())

    def start(self, storage_id: int | None = None) -> None:
        self.is_up = True
        self.broker_epoch += 1
        storage = UUID(int=storage_id or self.node_id)
        self.request(RegisterBroker(self.node_id, UUID(int=0), storage, _NOWHERE, _NOWHERE))

    def start_with_torn_tail(self, end_offset: Offset) -> None:
        self.log.records = self.log.records[:end_offset]
        self.log.has_torn_tail = True
        self.checkpoint = min(self.checkpoint, end_offset)
        self.start()

    def start_from_old_disk(self, records: Records, high_watermark: Offset) -> None:
        self.log = MemoryLog()
        self.log.records = records
        self.checkpoint = high_watermark
        self.start()

    def start_with_empty_disk(self) -> None:
        self.log = self._new_log()
        self.strays = Strays()
        self.checkpoint = 0
        self.start(storage_id=100)

    def request_sync(self) -> None:
        self.is_sync_requested = True

    def sync(self) -> None:
        self.is_sync_requested = False
        self.log.sync_start()
        self.partition.replica.on_flushed(self.log.end_offset)
        following.on_synced(self)

    def compact(self) -> None:
        self.log.compact(min(self.partition.high_watermark, self.partition.flushed_offset))

    # --- the controller

    def request(self, request: Request) -> None:
        """Send a request to the controller, unless one of its type is still without a response."""
        if not self.awaits(type(request)):
            self.awaited |= {request}
            self.send(CONTROLLER, request)

    def awaits(self, kind: type) -> bool:
        return any(isinstance(request, kind) for request in self.awaited)

    def _on_update(self, update: Update) -> None:
        if self.partition is None:
            self.partition = Replica(self.node_id, self.log, self.checkpoint)
            self.checkpoint = 0
        partition = self.partition
        leader_epoch = partition.leader_epoch
        self.live = update.live if update.state.leader == self.node_id else update.live & {self.node_id}
        partition.comparison.on_state(update.state, NOW)
        partition.apply_state(update.state, NOW)
        if partition.leader_epoch != leader_epoch:
            leading.on_new_epoch(self)
            following.on_new_epoch(self)
        if update.request in self.awaited:
            self.awaited -= {update.request}
            self._on_response(update.request, update.error_code)

    def _on_response(self, request: Request, error_code: ErrorCode) -> None:
        match request:
            case AlterIsr() if error_code in FINAL_REFUSALS:
                self.partition.replica.isr_refused()
            case HandoverRequest() if self.handover in request.partitions:
                self.handover = None
                self.partition.replica.resume_commits()
            case ReportDamage():
                self.partition.status.on_event(Event.REPORT_ANSWERED)

    def time_out(self) -> None:
        self.awaited = frozenset(request for request in self.awaited if not isinstance(request, AlterIsr | HandoverRequest))

    def end_wait_of_health(self) -> None:
        self.partition.status.on_event(Event.WAIT_OVER)
