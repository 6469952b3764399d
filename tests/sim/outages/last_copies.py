"""The invariant that no node destroys the last valid copy of a committed batch."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field

from quorumlog.wire.batches import BatchHeader
from quorumlog.wire.ids import TopicPartition
from tests.sim.invariants.copies import ObservedReplica, describe_batch
from tests.sim.invariants.model import ClusterModel
from tests.sim.invariants.sight import ClusterChanges, Invariant
from tests.sim.machine import Machine

from .disks import LOGS, STRAY, batches_in, durable_bytes, present_bytes, segment_paths


@dataclass(slots=True)
class CommittedBatches:
    """All batches that any leader of a partition has committed. After a divergence, some share their offsets."""

    tp: TopicPartition
    log_name: str  # of its directory
    headers: dict[bytes, BatchHeader] = field(default_factory=dict)  # by the bytes of the batch
    kept: set[bytes] = field(default_factory=set)  # those with a durable copy on a reachable disk
    forgotten: set[bytes] = field(default_factory=set)  # those that a disk has lost by going back in time
    damaged: dict[int, set[bytes]] = field(default_factory=dict)  # those that the simulator has damaged on the disk of each node
    # What the disk of each node had at its crash. Until the next process opens the log, only its journal may have some of it.
    at_crash: dict[int, set[bytes]] = field(default_factory=dict)

    def among(self, stored: bytes) -> set[bytes]:
        return {batch for batch in self.headers if batch in stored}

    def note_damage(self, node_id: int, batches: set[bytes]) -> None:
        self.damaged.setdefault(node_id, set()).update(batches)
        if node_id in self.at_crash:
            self.at_crash[node_id] -= batches

    def describe(self, batches: Iterable[bytes]) -> str:
        headers = sorted((self.headers[batch] for batch in batches), key=lambda header: (header.base_offset, header.crc))
        return f"{self.tp}: {describe_batch(headers[0])}" + (f", and {len(headers) - 1} more batches" if len(headers) > 1 else "")


class LastCopyStays(Invariant):
    """Checks that no node destroys the last valid, durable and reachable copy of a committed batch.

    A copy under stray/ counts. The simulator must inject all disk faults inside `harming`.
    """

    name = "last-copy-stays"

    def __init__(self, model: ClusterModel, machines: Mapping[int, Machine], note: Callable[[str], None]) -> None:
        self._model = model
        self._note = note
        self.partitions: dict[TopicPartition, CommittedBatches] = {}
        self.reachable = dict(machines)
        self.forged: set[bytes] = set()  # batches with a valid CRC in whose offset or leader epoch the simulator has changed bits
        self._versions: dict[ObservedReplica, tuple[int, int]] = {}
        self._committed_to: dict[ObservedReplica, int] = {}

    def look(self, news: ClusterChanges) -> None:
        for _, state in news.states:
            members = f"ISR {state.isr}, ELR {state.elr}"
            self._note(f"partition {state.partition}: leader {state.leader} in epoch {state.leader_epoch}, {members}")
        for copy in news.copies:
            log, tp = copy.partition.log, copy.partition.tp
            if copy.before is not None and copy.before.truncations != copy.stand.truncations:
                was = f"high watermark {copy.before.high_watermark}, end {copy.before.log_end}"
                self._note(f"{copy} is truncated to {copy.stand.log_end} as {copy.stand.role.value}; it had {was}")
            committed = self.partitions.setdefault(tp, CommittedBatches(tp, log.directory.rpartition("/")[2]))
            if self._versions.get(copy) != log.version:
                self._versions[copy] = log.version
                self._committed_to.pop(copy, None)
                committed.at_crash.pop(copy.node_id, None)
                self._excuse_unknown_commits(committed, copy)
                self._check(committed, f"node {copy.node_id}")
            if copy.is_leading and copy.stand.high_watermark > self._committed_to.get(copy, 0):
                self._note_commits(committed, copy)

    def finish(self) -> None:
        for committed in self.partitions.values():
            self._check(committed, "a node")

    def on_crash(self, node_id: int) -> None:
        """Record which committed batches are durable on a crashing node. Call this before crashing its disk."""
        for committed in self.partitions.values():
            if node_id in self.reachable:
                committed.at_crash[node_id] = self._held_by(node_id, committed)

    @contextmanager
    def harming(self) -> Iterator[None]:
        """Attribute the batches lost inside the `with` block to injected faults, so that they are no violation."""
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
                elif node_id in committed.at_crash:
                    self._note_older_disk(node_id, committed)
            committed.kept = self._held(committed)

    def in_logs(self, committed: CommittedBatches) -> set[bytes]:
        """Return the committed batches that are in the log of some reachable node, and not only under its stray/."""
        return set().union(*(self._durable_on(node_id, committed, LOGS) for node_id in self.reachable))

    def set_aside_by(self, node_id: int, committed: CommittedBatches) -> set[bytes]:
        return self._durable_on(node_id, committed, STRAY)

    def _note_older_disk(self, node_id: int, committed: CommittedBatches) -> None:
        """Record which batches, including damaged ones, a stopped node loses when its disk is rolled back."""
        had = committed.at_crash[node_id] | committed.damaged.pop(node_id, set())
        in_older_log = self._durable_on(node_id, committed, LOGS)
        committed.forgotten |= had - in_older_log
        committed.at_crash[node_id] = in_older_log | self.set_aside_by(node_id, committed)

    def _note_commits(self, committed: CommittedBatches, leader: ObservedReplica) -> None:
        """Record the batches that the leader's high watermark has passed. Batches without records stand for lost ones."""
        start, end = self._committed_to.get(leader, 0), leader.stand.high_watermark
        self._committed_to[leader] = end
        disk, log = self.reachable[leader.node_id].disk, leader.partition.log
        first_path = log.segment_at(start).path
        for path in segment_paths(disk, committed.log_name):
            for _, _, header, data in batches_in(disk, path) if path >= first_path else ():
                is_new = start <= header.base_offset and header.next_offset <= end and data not in committed.headers
                if is_new and header.record_count and data not in self.forged:
                    committed.headers[data] = header
                    if data in durable_bytes(disk, committed.log_name, LOGS):
                        committed.kept.add(data)

    def _excuse_unknown_commits(self, committed: CommittedBatches, follower: ObservedReplica) -> None:
        """Permit and record the loss of batches that no replica knew to be committed, as docs/guarantees.md allows.

        A disk has gone back in time, and a leader has appended other records in place of the forgotten ones. The follower
        truncates only above its high watermark, so it sees the same as after an ordinary failover.
        """
        before, end = follower.before, follower.stand.log_end
        if before is None or follower.is_leading or not before.high_watermark <= end < before.log_end:
            return
        destroyed = committed.kept - self._held(committed)
        leader = self._model.copies[follower.key].get(follower.partition.leader_id)
        if destroyed and destroyed <= committed.forgotten and leader is not None and leader.stand.log_end > end:
            committed.kept -= destroyed
            self._model.excused[follower.key] = f"{committed.describe(destroyed)}: no replica knew that it was committed"

    def _check(self, committed: CommittedBatches, culprit: str) -> None:
        held = self._held(committed)
        if destroyed := committed.kept - held:
            raise self.broken(f"{culprit} has destroyed the last copy of {committed.describe(destroyed)}")
        committed.kept = held

    def _held(self, committed: CommittedBatches) -> set[bytes]:
        return set().union(*(self._held_by(node_id, committed) for node_id in self.reachable))

    def _held_by(self, node_id: int, committed: CommittedBatches) -> set[bytes]:
        if node_id in committed.at_crash:
            return committed.at_crash[node_id]
        return self._durable_on(node_id, committed, LOGS, STRAY)

    def _durable_on(self, node_id: int, committed: CommittedBatches, *tops: str) -> set[bytes]:
        disk = self.reachable[node_id].disk
        return committed.among(b"".join(durable_bytes(disk, committed.log_name, top) for top in tops))
