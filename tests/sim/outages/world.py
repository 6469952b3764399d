"""A cluster with double faults, in which records can be lost, but only those that no reachable disk has.

The invariants about complete replicas do not hold here, and neither does the history of the clients. These replace them:

    last-copy-stays       no node destroys the last copy of a committed batch (last_copies.py)
    kept-is-served        in the end each such batch is served, or it is under the stray/ of a node that reports this
    served-is-committed   no consumer receives a batch that no leader has committed
    best-log-leads        an unclean election ends with the best log of the running replicas (elections.py)
"""

import asyncio
import random
from contextlib import suppress

from quorumlog.wire.batches import read_header
from quorumlog.wire.ids import TopicIdPartition, TopicPartition
from tests.sim.blocking import simulated_commands
from tests.sim.clients.byte_reader import seek
from tests.sim.clients.client import Client
from tests.sim.clients.keyed_traffic import KeyedTraffic
from tests.sim.clients.workload import Hang, Workload
from tests.sim.faults import End
from tests.sim.invariants.allowances import Allowance
from tests.sim.invariants.copies import describe_batch
from tests.sim.invariants.differences import NoFalseDifference
from tests.sim.invariants.in_sync import InSyncIsValid, LeaderCountsAll
from tests.sim.invariants.leaders import OneLeaderPerEpoch
from tests.sim.invariants.metadata import EpochsRise, ImagesAgree, OneControllerPerTerm
from tests.sim.invariants.quorum import CommittedEntriesStay, OneLeaderPerTerm
from tests.sim.invariants.sight import Violation
from tests.sim.machine import Machine
from tests.sim.plan import Fault, Plan
from tests.sim.world import START_WITHIN_S, STOP_WITHIN_S, SimulatedCluster

from .committed import CommittedBatches
from .elections import BestLogLeads
from .faults import STRIKES
from .last_copies import LastCopyStays
from .latecomers import Latecomers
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
    NoFalseDifference,
)
DEFAULT_WAIT_MS = 10_000  # replica_lag_time_max_ms
SERVED_WITHIN_S = 25.0
CHECK_EVERY_S = 0.5
SEEK_EVERY_S = 0.15


class OutageWorld(SimulatedCluster):
    """A simulation in which all nodes fail at once, and their disks are damaged, rolled back or lost."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        self.last_copies = LastCopyStays(self.watch.model, self.machines, self.note, lambda: self.loop.now)
        self.elections = BestLogLeads(self.watch.model)
        wait_s = plan.options.settings.get("replica_lag_time_max_ms", DEFAULT_WAIT_MS) / 1000
        self._latecomers = Latecomers(self.watch.model, lambda: self.loop.now, wait_s=wait_s)
        self.watch.invariants[:] = [
            *(invariant for invariant in self.watch.invariants if isinstance(invariant, STILL_VALID)),
            self.last_copies,
            self.elections,
            self._latecomers,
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
        await self.loop.create_task(self._read_with_remedies(), context=self._clients.main.context.copy())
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
        self.last_copies.on_crash(node_id, power=power)

    def raft_position(self, machine: Machine) -> tuple[int, int] | None:
        """Return the last term and log index that a voter was seen with; None for other nodes."""
        return self._raft_stands.get(machine.node_id)

    def _strike(self, fault: Fault) -> None:
        for machine in self.machines.values():
            if machine.node is not None and machine.node.controller is not None:
                status = machine.node.metadata.quorum.status()
                self._raft_stands[machine.node_id] = status.term, status.last_log_index
        super()._strike(fault)

    # --- clients

    async def _run_clients(self) -> None:
        """Produce and read during the faults. Then wait until the cluster serves every batch that survives on a disk."""
        workload = self._make_workload()
        consumer = Client("consumer", self.wire, sorted(self.machines), random.Random(f"{self.plan.seed} consumer"))
        await asyncio.gather(workload.run(), self._seek_until_healed(consumer), self._run_keyed_traffic())
        await self._end_sends(workload)
        await self._until_served(consumer)
        await consumer.close()

    async def _run_keyed_traffic(self) -> None:
        """Perform the plan's keyed operations, if it has any, until the faults end. An outage delays all later ones."""
        if not self.plan.is_keyed:
            return
        traffic, began = KeyedTraffic(self, may_have_lost=self._has_outdated_leader), self.loop.now
        with suppress(TimeoutError):
            async with asyncio.timeout(self.plan.heal_at_s):
                for op in self.plan.workload.ops:
                    await asyncio.sleep(began + op.at - self.loop.now)
                    await traffic.perform(op)
        await traffic.close()

    def _has_outdated_leader(self) -> bool:
        """Return whether a partition with a fault of its disks has a leader that lacks committed records."""
        model = self.watch.model
        for key, state in model.states.items():
            leader = model.copies.get(key, {}).get(state.leader)
            committed = None if leader is None else self.last_copies.partitions.get(leader.partition.tp)
            if committed is not None and committed.harmed and leader.matched_end() < leader.ledger.end:
                model.allowances.use(Allowance.OUTDATED_LOG, key)
                return True
        return False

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
            if committed.original_of(batch) is None and (header := read_header(batch)).record_count:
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

    async def _read_with_remedies(self) -> None:
        """Read from each replica as the leader. The operator stays, because a new leader can find damage that nobody has read."""
        remedies = Remedies(self)
        reading = asyncio.ensure_future(self.read_from_each_leader())
        while not (await asyncio.wait({reading}, timeout=CHECK_EVERY_S))[0]:
            await remedies.apply()
        remedies.close()
        reading.result()

    def has_one_history(self, key: TopicIdPartition) -> bool:
        committed = self.last_copies.partitions.get(TopicPartition(self.watch.model.newest.topic_names[key[0]], key[1]))
        if key in self.watch.model.given_up:  # the ledger cannot follow a log past such a range, even if that had no records
            return False
        return committed is not None and not committed.harmed and key not in self.elections.unclean

    def may_have_lost_marker(self, key: TopicIdPartition, producer_id: int, start_offset: int) -> bool:
        committed = self.last_copies.partitions[TopicPartition(self.watch.model.newest.topic_names[key[0]], key[1])]
        return not self.has_one_history(key) and any(
            header.is_control and header.producer_id == producer_id and header.base_offset > start_offset
            for header in committed.headers.values()
        )

    async def _pending_failure(self, consumer: Client) -> Exception | None:
        """Return an exception for an unserved batch or an unrecovered partition, or None if there is neither."""
        self.last_copies.finish()
        for committed in self.last_copies.partitions.values():
            if unserved := await self._unserved(consumer, committed):
                return Violation("kept-is-served", f"{committed.describe([unserved])} is on a disk; {self._state_of(committed)}")
        for committed in self.last_copies.partitions.values():
            if not self._is_working(committed):
                return Hang(f"{committed.tp} has not recovered within {SERVED_WITHIN_S} s: {self._state_of(committed)}")
        return None

    async def _unserved(self, consumer: Client, committed: CommittedBatches) -> bytes | None:
        """Return the first batch that survives on a disk, but can neither be fetched nor is set aside for a valid reason."""
        unserved, set_aside = set(committed.kept), self._validly_set_aside(committed)
        for batch, header in list(committed.headers.items()):
            if batch in unserved:
                unserved.difference_update(map(committed.original_of, await self._seek(consumer, committed, header.base_offset)))
                if batch in unserved and batch not in set_aside and batch not in committed.compacted:
                    return batch
        for batch in unserved & set_aside.keys():
            self.watch.model.allowances.use(set_aside[batch], batch)
        return None

    def _validly_set_aside(self, committed: CommittedBatches) -> dict[bytes, Allowance]:
        """Return the batches under stray/ that the partition need not serve, each with the allowance that says so."""
        is_unclean = committed.tp in self.elections.unclean.values()
        set_aside: dict[bytes, Allowance] = {}
        for node_id, machine in self.last_copies.reachable.items():
            is_reporting = machine.node is not None and machine.node.strays.diverged_count() > 0
            reported = self.last_copies.reported_by(node_id, committed) if is_reporting else set()
            for batch in self.last_copies.set_aside_by(node_id, committed):
                if batch in reported and is_unclean:
                    set_aside[batch] = Allowance.SAVED_AFTER_ELECTION
                elif batch in reported and committed.lost_by(batch) & self._latecomers.leaders_without(node_id, committed.tp):
                    set_aside[batch] = Allowance.SAVED_AFTER_OUTAGE
                elif batch in reported and committed.is_behind_gap(batch):
                    set_aside[batch] = Allowance.SAVED_BEHIND_GAP
                elif batch in reported and committed.is_behind_torn_tail(batch):
                    set_aside[batch] = Allowance.SAVED_BEHIND_TORN_TAIL
                elif len(committed.lost_by(batch)) > 1:
                    set_aside.setdefault(batch, Allowance.TWO_OUTDATED_DISKS)
        return set_aside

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
