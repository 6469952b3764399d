"""The invariant that no node destroys the last valid copy of a committed batch."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager

from quorumlog.wire.ids import TopicPartition
from tests.sim.invariants.allowances import Allowance
from tests.sim.invariants.copies import ObservedReplica
from tests.sim.invariants.journals import is_journaled
from tests.sim.invariants.model import ClusterModel
from tests.sim.invariants.sight import ClusterChanges, Invariant
from tests.sim.machine import Machine

from .committed import CommittedBatches
from .disks import LOGS, STRAY, batches_with_journaled, durable_bytes, durable_bytes_in_swap, present_bytes, segment_paths

CHECKPOINT_WRITTEN_WITHIN_S = 0.2
CHECKPOINT_SYNCED_WITHIN_S = 1.2


class LastCopyStays(Invariant):
    """Checks that no node destroys the last valid, durable and reachable copy of a committed batch.

    A copy under stray/ counts. The simulator must inject all disk faults inside `harming`.
    """

    name = "last-copy-stays"

    def __init__(
        self, model: ClusterModel, machines: Mapping[int, Machine], note: Callable[[str], None], now: Callable[[], float]
    ) -> None:
        self._model = model
        self._note = note
        self._now = now
        self.partitions: dict[TopicPartition, CommittedBatches] = {}
        self.reachable = dict(machines)
        self.forged: set[bytes] = set()  # batches with a valid CRC in whose offset or leader epoch the simulator has changed bits
        self._versions: dict[ObservedReplica, tuple[int, int]] = {}
        self._committed_to: dict[ObservedReplica, int] = {}

    def look(self, news: ClusterChanges) -> None:
        for _, state in news.states:
            members = f"ISR {state.isr}, ELR {state.elr}"
            tp = TopicPartition(self._model.newest.topic_names.get(state.topic_id), state.partition)
            self._note(f"{tp}: leader {state.leader} in epoch {state.leader_epoch}, {members}")
            if committed := self.partitions.get(tp):
                committed.torn_tails.note_leader(state.leader, committed.destroyed)
        for copy in news.copies:
            log, tp = copy.partition.log, copy.partition.tp
            if copy.before is not None and copy.before.truncations != copy.stand.truncations:
                was = f"high watermark {copy.before.high_watermark}, end {copy.before.log_end}"
                self._note(f"{copy} is truncated to {copy.stand.log_end} as {copy.stand.role.value}; it had {was}")
            committed = self.partitions.setdefault(tp, CommittedBatches(tp, log.directory.rpartition("/")[2]))
            committed.is_compacted |= copy.is_keyed
            if self._versions.get(copy) != log.version:
                self._versions[copy] = log.version
                self._committed_to.pop(copy, None)
                committed.at_crash.pop(copy.node_id, None)
                committed.note_compaction(copy.headers)
                self._check(committed, f"node {copy.node_id}")
            if copy.is_leading and copy.stand.high_watermark > self._committed_to.get(copy, 0):
                self._note_commits(committed, copy)

    def finish(self) -> None:
        for committed in self.partitions.values():
            self._check(committed, "a node")

    def on_crash(self, node_id: int, *, power: bool) -> None:
        """Record which committed batches are durable on a crashing node. Call this before crashing its disk."""
        checkpointed_until = self._now() - (CHECKPOINT_SYNCED_WITHIN_S if power else CHECKPOINT_WRITTEN_WITHIN_S)
        for committed in self.partitions.values():
            if node_id in self.reachable:
                committed.at_crash[node_id] = self._held_by(node_id, committed)
                committed.torn_tails.note_crash(node_id, committed.destroyed, checkpointed_until=checkpointed_until)

    @contextmanager
    def harming(self, *, loses_writes: bool = False) -> Iterator[None]:
        """Attribute the batches lost inside the `with` block to injected faults, so that they are no violation.

        With `loses_writes`, the disks look as if the bytes had never been written.
        """
        self.finish()
        disks = {node_id: machine.disk for node_id, machine in self.reachable.items()}
        present = {
            (node_id, tp): committed.among(present_bytes(disk, committed.log_name))
            for node_id, disk in disks.items()
            for tp, committed in self.partitions.items()
        }
        yield
        for tp, committed in self.partitions.items():
            for node_id, machine in self.reachable.items():
                if machine.disk is disks[node_id]:
                    still_present = committed.among(present_bytes(machine.disk, committed.log_name))
                    committed.note_damage(node_id, present[node_id, tp] - still_present)
                    if loses_writes:
                        committed.lost.setdefault(node_id, set()).update(present[node_id, tp] - still_present)
                elif node_id in committed.at_crash:
                    self._note_older_disk(node_id, committed)
            held = self._held(committed)
            for batch in committed.kept - held:
                self._model.allowances.use(Allowance.NO_VALID_COPY, batch)
                committed.destroyed.add(batch)
            committed.kept = held

    def in_logs(self, committed: CommittedBatches) -> set[bytes]:
        """Return the committed batches that are in the log of some reachable node, and not only under its stray/."""
        return set().union(*(self._durable_on(node_id, committed, LOGS) for node_id in self.reachable))

    def set_aside_by(self, node_id: int, committed: CommittedBatches) -> set[bytes]:
        return self._durable_on(node_id, committed, STRAY)

    def reported_by(self, node_id: int, committed: CommittedBatches) -> set[bytes]:
        """Return the committed batches under a node's stray/, outside the tails that it keeps only as a precaution."""
        return committed.among(durable_bytes(self.reachable[node_id].disk, committed.log_name, STRAY, without_tails=True))

    def _note_older_disk(self, node_id: int, committed: CommittedBatches) -> None:
        """Record which batches, including damaged ones, a stopped node loses when its disk is rolled back."""
        had = committed.at_crash[node_id] | committed.damaged.pop(node_id, set())
        in_older_log = self._durable_on(node_id, committed, LOGS)
        committed.lost.setdefault(node_id, set()).update(had - in_older_log - committed.compacted)
        committed.at_crash[node_id] = in_older_log | self.set_aside_by(node_id, committed)

    def _note_commits(self, committed: CommittedBatches, leader: ObservedReplica) -> None:
        """Record the batches that the leader's high watermark has passed. Batches without records stand for lost ones."""
        start, end = self._committed_to.get(leader, 0), leader.stand.high_watermark
        self._committed_to[leader] = end
        disk, log = self.reachable[leader.node_id].disk, leader.partition.log
        first_path = log.segment_at(start).path
        for path in segment_paths(disk, committed.log_name):
            for _, _, header, data in batches_with_journaled(disk, path) if path >= first_path else ():
                is_new = start <= header.base_offset and header.next_offset <= end and committed.original_of(data) is None
                if is_new and header.record_count and data not in self.forged:
                    committed.add(data, header)
                    committed.torn_tails.note_commit(data, header, self._now(), journaled_by=self._journaled_by(committed, data))
                    if data in durable_bytes(disk, committed.log_name, LOGS):
                        committed.kept.add(data)

    def _journaled_by(self, committed: CommittedBatches, batch: bytes) -> list[int]:
        """Return the nodes whose synced journals have the batch."""
        return [
            node_id
            for node_id, machine in self.reachable.items()
            if any(is_journaled(machine.disk, path, batch) for path in segment_paths(machine.disk, committed.log_name))
        ]

    def _check(self, committed: CommittedBatches, culprit: str) -> None:
        held = self._held(committed)
        if destroyed := committed.kept - held - committed.compacted:
            raise self.broken(f"{culprit} has destroyed the last copy of {committed.describe(destroyed)}")
        committed.kept = held

    def _held(self, committed: CommittedBatches) -> set[bytes]:
        return set().union(*(self._held_by(node_id, committed) for node_id in self.reachable)) - committed.compacted

    def _held_by(self, node_id: int, committed: CommittedBatches) -> set[bytes]:
        if node_id in committed.at_crash:
            return committed.at_crash[node_id]
        return self._durable_on(node_id, committed, LOGS, STRAY)

    def _durable_on(self, node_id: int, committed: CommittedBatches, *tops: str) -> set[bytes]:
        disk = self.reachable[node_id].disk
        parts = [durable_bytes(disk, committed.log_name, top) for top in tops]
        if committed.is_compacted and LOGS in tops:
            parts.append(durable_bytes_in_swap(disk, committed.log_name))
        return committed.among(b"".join(parts))
