"""What must hold in each state of the model, and the exceptions that docs/guarantees.md makes.

A record is *committed* once any replica has had it below its high watermark.
"""

from collections.abc import Iterable, Sequence
from functools import cache
from typing import NamedTuple

from quorumlog.partitions.repair.health import Health
from quorumlog.wire.ids import NodeId, Offset

from . import leading
from .memory_log import Record, RecordId, ids_of
from .messages import CONTROLLER, NODES
from .node import Node, NodeFacts
from .snapshots import Action, Snapshot

# The sentences of docs/guarantees.md that permit an exception. A test checks that the page still has them.
OUTDATED_LOG = "If the better log is not back by then, the partition continues with the outdated log"
TWO_DISKS = "If two disks have lost the same committed records, the third may only"
ONE_IN_SYNC = "One replica that was in sync and starts with them is enough to lead a partition."
TORN_ALONE = "that replica leads only together with a second one that was in sync"
SENTENCES = OUTDATED_LOG, TWO_DISKS, ONE_IN_SYNC, TORN_ALONE

_DISK_FAULTS = Node.start_from_old_disk, Node.start_with_torn_tail, Node.start_with_empty_disk


class Violation(Exception):
    """A property does not hold."""

    def __init__(self, name: str, detail: str) -> None:
        super().__init__(f"{name}: {detail}")
        self.name = name


class History(NamedTuple):
    """What the properties remember of the way to a state."""

    committed: frozenset[Record] = frozenset()
    lost: frozenset[tuple[RecordId, NodeId]] = frozenset()  # synced records that the fault of this node's disk has removed
    hidden: frozenset[RecordId] = frozenset()  # lost by a disk that has kept its storage id
    outdated: frozenset[RecordId] = frozenset()  # lost by an old disk
    abandoned: frozenset[RecordId] = frozenset()  # committed, and a leader was permitted to continue without them
    has_disk_fault: bool = False
    deletable_to: Offset = 0  # a client has requested to delete the records below it
    deleted_to: Offset = 0  # the highest low watermark, which a leader confirms to that client

    def after_change(self, node: NodeId, chosen: Action, before: NodeFacts, processes: Sequence[Snapshot]) -> History:
        """Return the history after a node's action. Raises Violation if that has destroyed a committed record."""
        after = processes[node].facts
        history = self
        if not after.committed <= self.committed:
            history = self._replace(committed=self.committed | after.committed)
        if chosen.method is leading.delete:
            (requested_offset,) = chosen.arguments
            history = history._replace(deletable_to=max(self.deletable_to, requested_offset))
        if after.low_watermark > self.deleted_to:
            history = history._replace(deleted_to=after.low_watermark)
        if chosen.method not in _DISK_FAULTS:
            if not before.ids <= after.ids:
                for record in (before.ids - after.ids) & _ids(self.needed_by(after)):
                    _check_removal(self, record, node, after.leader if after.is_up else before.leader, processes)
            return history
        removed = before.ids - after.ids
        return history._replace(
            has_disk_fault=True,
            lost=self.lost | {(record, node) for record in removed},
            hidden=self.hidden if chosen.method is Node.start_with_empty_disk else self.hidden | removed,
            outdated=self.outdated | removed if chosen.method is Node.start_from_old_disk else self.outdated,
        )

    def needed_by(self, facts: NodeFacts) -> frozenset[Record]:
        """Return the committed records, except those that this replica has deleted at a client's request."""
        start_offset = min(facts.start_offset, self.deletable_to)
        return frozenset(record for record in self.committed if record.offset >= start_offset) if start_offset else self.committed

    def is_lost_twice(self, record: RecordId) -> bool:
        return sum((record, node) in self.lost for node in NODES) >= 2


def _check_removal(history: History, record: RecordId, node: NodeId, leader: NodeId, processes: Sequence[Snapshot]) -> None:
    """Raise Violation unless a node's leader has the committed record that it has removed, or it was saved and reported."""
    facts = processes[node].facts
    if leader in NODES and record in processes[leader].facts.ids:
        return
    if record not in facts.saved:
        raise Violation("last-copy-stays", f"node {node} has destroyed the committed {_named(record)}, which its leader lacks")
    if record not in facts.reported and not history.is_lost_twice(record):  # TWO_DISKS
        raise Violation("loss-is-reported", f"node {node} has set the committed {_named(record)} aside without a report")


def after_serving(history: History, processes: Sequence[Snapshot], *, is_deadline: bool) -> History:
    """Check that the present leader has all committed records if it serves consumers. Return the history with the exceptions."""
    state = processes[CONTROLLER].facts.state
    if state.leader not in NODES:
        return history
    leader = processes[state.leader].facts
    if not leader.tells_log_end or leader.leader_epoch != state.leader_epoch:
        return history
    missing = _ids(history.needed_by(leader)) - leader.ids - history.abandoned
    for record in missing:
        others = (processes[node].facts for node in leader.live)
        is_back = not is_deadline and any(other.is_up and record in other.ids for other in others)
        may_be_missing = record in history.outdated or history.is_lost_twice(record)  # OUTDATED_LOG, TWO_DISKS
        if is_back or not may_be_missing:
            raise Violation("committed-is-served", f"node {state.leader} leads without the committed {_named(record)}")
    return history._replace(abandoned=history.abandoned | missing) if missing else history


def check_complete_replicas(history: History, processes: Sequence[Snapshot]) -> None:
    """Raise Violation unless the members of the ISR and the ELR could lead: with the committed records, and no others."""
    state = processes[CONTROLLER].facts.state
    for node in (*state.isr, *state.elr):
        facts = processes[node].facts
        needed = history.needed_by(facts)
        # A disk that has lost records unnoticed breaks this rule. `after_serving` checks that the cluster then notices it.
        for record in _ids(needed) - facts.synced - history.hidden:
            raise Violation("isr-is-complete", f"node {node} may be elected, and has not synced the committed {_named(record)}")
        if not history.hidden and not _means_the_same(facts.records[facts.start_offset :], needed):
            raise Violation("replicas-agree", f"node {node} may be elected, and its keys differ from the committed ones")
        if facts.durable_start_offset < history.deleted_to:
            raise Violation("deleted-stays", f"node {node} may be elected, and has records below offset {history.deleted_to}")
        for record in history.committed if facts.retried is not None else ():
            if (record.producer_id, record.offset) not in facts.retried:
                detail = f"node {node} may be elected, and would store a retry of the committed {_named(record.id)}"
                raise Violation("retry-is-recognized", detail)


def is_at_rest(history: History, processes: Sequence[Snapshot]) -> bool:
    """Return whether all running replicas are in sync under a leader that accepts writes, or the guarantees let them wait."""
    state = processes[CONTROLLER].facts.state
    running = tuple(node for node in NODES if processes[node].facts.is_up)
    if len(running) < 2:
        return True
    if state.leader in running:
        leader = processes[state.leader].facts
        is_in_sync = state.isr == leader.effective_isr == running
        is_confirmed = leader.high_watermark == len(leader.records) and leader.low_watermark == leader.start_offset
        return is_in_sync and leader.accepts_writes and is_confirmed
    complete = [processes[node].facts for node in running if node in (*state.isr, *state.elr)]
    is_torn_alone = len(complete) == 1 and complete[0].health is not Health.HEALTHY  # TORN_ALONE
    has_none_in_sync = not complete and history.has_disk_fault  # ONE_IN_SYNC
    return len(running) < len(NODES) and (is_torn_alone or has_none_in_sync)


@cache
def _ids(records: frozenset[Record]) -> frozenset[RecordId]:
    return ids_of(tuple(records))


@cache
def _means_the_same(records: tuple[Record, ...], committed: frozenset[Record]) -> bool:
    return _table(record for record in records if record.id in _ids(committed)) == _table(sorted(committed))


def _table(records: Iterable[Record]) -> dict[bytes, bytes]:
    """Return the keys and values that a consumer has after it has read these records."""
    last_values = {record.key: record.value for record in records}
    return {key: value for key, value in last_values.items() if value is not None}


def _named(record: RecordId) -> str:
    return f"record {record[0]} of epoch {record[1]}"
