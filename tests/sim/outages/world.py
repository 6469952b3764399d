"""A cluster with double faults, in which records can be lost, but only those that no reachable disk has.

The invariants about complete replicas do not hold here, and neither does the history of the clients. These replace them:

    last-copy-stays       no node destroys the last copy of a committed batch (last_copies.py)
    kept-is-served        in the end each such batch is served, or it is under the stray/ of a node that reports this
    served-is-committed   no consumer receives a batch that no leader has committed
"""

import asyncio
import random

from quorumlog.wire.batches import read_header
from tests.sim.blocking import simulated_commands
from tests.sim.clients.byte_reader import seek
from tests.sim.clients.client import Client
from tests.sim.clients.workload import Hang, Workload
from tests.sim.faults import End
from tests.sim.invariants.copies import describe_batch
from tests.sim.invariants.in_sync import InSyncIsValid, LeaderCountsAll
from tests.sim.invariants.leaders import OneLeaderPerEpoch
from tests.sim.invariants.metadata import EpochsRise, ImagesAgree, OneControllerPerTerm
from tests.sim.invariants.quorum import CommittedEntriesStay, OneLeaderPerTerm
from tests.sim.invariants.sight import Violation
from tests.sim.machine import Machine
from tests.sim.plan import Fault, Plan
from tests.sim.world import START_WITHIN_S, STOP_WITHIN_S, SimulatedCluster

from .faults import STRIKES
from .last_copies import CommittedBatches, LastCopyStays
from .remedies import Remedies

STILL_VALID = (
    OneLeaderPerTerm,
    CommittedEntriesStay,
    OneControllerPerTerm,
    ImagesAgree,
    EpochsRise,
    InSyncIsValid,
    OneLeaderPerEpoch,
    LeaderCountsAll,
)
SERVED_WITHIN_S = 25.0
CHECK_EVERY_S = 0.5
SEEK_EVERY_S = 0.15


class OutageWorld(SimulatedCluster):
    """A simulation in which all nodes fail at once, and their disks are damaged, rolled back or lost."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        self.last_copies = LastCopyStays(self.watch.model, self.machines, self.note)
        self.watch.invariants[:] = [
            *(invariant for invariant in self.watch.invariants if isinstance(invariant, STILL_VALID)),
            self.last_copies,
        ]
        self._raft_stands: dict[int, tuple[int, int]] = {}

    def run(self) -> None:
        with simulated_commands(self.loop, {self.kafka_host: self.wire}, random.Random(f"{self.plan.seed} commands")):
            super().run()

    async def _run(self) -> None:
        for machine in self.machines.values():
            machine.boot()
        await self._until(self._conditions.all_registered, START_WITHIN_S, "the cluster has not formed")
        for fault in self.plan.faults:
            self.loop.call_later(fault.at_s, self._strike, fault)
        clients = self.loop.create_task(self._run_clients(), context=self._clients.main.context.copy())
        await asyncio.sleep(self.plan.heal_at_s)
        self._heal()
        await clients
        self.watch.finish(self._sight())
        await asyncio.gather(*(machine.stop(STOP_WITHIN_S) for machine in self.machines.values()))

    # --- faults

    def _make_fault(self, fault: Fault) -> tuple[str, End]:
        if fault.kind in STRIKES:
            return fault.kind, STRIKES[fault.kind](self, random.Random(fault.chance))
        return super()._make_fault(fault)

    def ensure_up(self, machine: Machine) -> None:
        if machine.node_id in self.last_copies.reachable:
            super().ensure_up(machine)

    def on_killed(self, node_id: int, *, power: bool) -> None:
        super().on_killed(node_id, power=power)
        self.last_copies.on_crash(node_id)

    def raft_position(self, machine: Machine) -> tuple[int, int] | None:
        """Return the last term and log index that a voter was seen with; None for other nodes."""
        return self._raft_stands.get(machine.node_id)

    def _strike(self, fault: Fault) -> None:
        for machine in self.machines.values():
            if machine.node is not None and machine.node.has_quorum:
                status = machine.node.quorum.status()
                self._raft_stands[machine.node_id] = status.term, status.last_log_index
        super()._strike(fault)

    # --- clients

    async def _run_clients(self) -> None:
        """Produce and read during the faults. Then wait until the cluster serves every batch that survives on a disk."""
        workload = self._make_workload()
        consumer = Client("consumer", self.wire, sorted(self.machines), random.Random(f"{self.plan.seed} consumer"))
        await asyncio.gather(workload.run(), self._seek_until_healed(consumer))
        await self._end_sends(workload)
        await self._until_served(consumer)
        await consumer.close()

    async def _end_sends(self, workload: Workload) -> None:
        await asyncio.sleep(CHECK_EVERY_S)
        await workload.close()

    async def _seek_until_healed(self, consumer: Client) -> None:
        """Fetch at random offsets until the faults end, so that the leaders discover their corrupt batches."""
        while not self._is_healed:
            await asyncio.sleep(SEEK_EVERY_S)
            if partitions := [committed for committed in self.last_copies.partitions.values() if committed.headers]:
                committed = consumer.rng.choice(partitions)
                await self._seek(consumer, committed, consumer.rng.choice(list(committed.headers.values())).base_offset)

    async def _seek(self, consumer: Client, committed: CommittedBatches, offset: int) -> list[bytes]:
        """Return the batches of one fetch. Raises Violation if one of them has records and was never committed."""
        batches = await seek(consumer, *committed.tp, offset)
        for batch in batches:
            if batch not in committed.headers and (header := read_header(batch)).record_count:
                raise Violation("served-is-committed", f"{committed.tp}: a consumer has received {describe_batch(header)}")
        return batches

    # --- the end

    async def _until_served(self, consumer: Client) -> None:
        """Apply operator remedies until all surviving batches are served. Raise Violation or Hang on a timeout."""
        remedies = Remedies(self)
        healed_at = self.loop.now
        while (failure := await self._pending_failure(consumer)) is not None:
            if self.loop.now > healed_at + SERVED_WITHIN_S:
                raise failure
            await asyncio.sleep(CHECK_EVERY_S)
            await remedies.apply()
        remedies.close()
        self.in_sync_after_s = self.loop.now - healed_at

    async def _pending_failure(self, consumer: Client) -> Exception | None:
        """Return an exception for an unserved batch or an unrecovered partition, or None if there is neither."""
        self.last_copies.finish()
        for committed in self.last_copies.partitions.values():
            if unserved := await self._unserved(consumer, committed):
                return Violation("kept-is-served", f"{committed.describe(unserved)} is on a disk; {self._state_of(committed)}")
        for committed in self.last_copies.partitions.values():
            if not self._is_working(committed):
                return Hang(f"{committed.tp} has not recovered within {SERVED_WITHIN_S} s: {self._state_of(committed)}")
        return None

    async def _unserved(self, consumer: Client, committed: CommittedBatches) -> set[bytes]:
        """Return the batches that survive on a disk, but can neither be fetched nor are reported as set aside."""
        unserved = set(committed.kept)
        for node_id, machine in self.last_copies.reachable.items():
            if machine.node is not None and machine.node.replicas.diverged_logs.count():
                unserved -= self.last_copies.set_aside_by(node_id, committed)
        for batch, header in list(committed.headers.items()):
            if batch in unserved:
                unserved.difference_update(await self._seek(consumer, committed, header.base_offset))
                if batch in unserved:
                    break
        return unserved

    def _is_working(self, committed: CommittedBatches) -> bool:
        """Return whether all reachable replicas are in sync, and know of no damage."""
        state = self.watch.model.newest.partition(*committed.tp)
        for node_id in self.last_copies.reachable.keys() & state.replicas:
            node = self.machines[node_id].node
            partition = None if node is None else node.replicas.partitions.get(committed.tp)
            if partition is None or node_id not in state.isr or partition.damage or node.range_repairs.ranges_of(partition):
                return False
        return True

    def _state_of(self, committed: CommittedBatches) -> str:
        state = self.watch.model.newest.partition(*committed.tp)
        parts = [f"leader {state.leader}, ISR {state.isr}, ELR {state.elr}"]
        for node_id, machine in self.machines.items():
            if machine.node is not None and (partition := machine.node.replicas.partitions.get(committed.tp)) is not None:
                damage = "" if partition.damage is None else f", damaged at {partition.damage.offset}"
                problem = machine.node.range_repairs.problem_of(partition)
                offsets = f"high watermark {partition.high_watermark}, end {partition.log_end_offset}"
                parts.append(f"node {node_id}: {offsets}{damage}" + (f" ({problem})" if problem else ""))
        return "; ".join(parts)
