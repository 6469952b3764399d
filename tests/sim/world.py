"""Simulates a cluster of real nodes with clients and faults, and checks the invariants throughout.

    SimulatedCluster(plan).run()        raises on a failure; the history, trace and counts remain available

The cluster forms, the workload starts, and then faults are injected. All faults end at `heal_at_s`. Within a limited simulated
time, all requests must then complete, all replicas be in sync, all readers reach the end, each replica serve the
same as the leader, and all nodes stop.
"""

import asyncio
import gc
import hashlib
import logging
import random
import warnings
from collections import Counter, deque
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from contextvars import copy_context
from typing import Any

from quorumlog.checker.analysis import check
from quorumlog.checker.history import Operation, Outcome, Send
from quorumlog.local.memory.objects import MemoryObjects, ObjectFaults
from quorumlog.metadata.growth import steps_of
from quorumlog.metadata.image import Image
from quorumlog.metadata.internal_topics import TRANSACTIONS_TOPIC
from quorumlog.raft.errors import DiskRolledBack
from quorumlog.raft.voter_configuration import VoterConfiguration
from quorumlog.wire.ids import TopicIdPartition
from tests.fakes.loop import Process, SimLoop
from tests.sim.clients.access_workload import AccessWorkload
from tests.sim.clients.byte_reader import read_retained
from tests.sim.clients.client import Client
from tests.sim.clients.group_workload import GroupWorkload
from tests.sim.clients.operator import Operator, is_balanced_continuously
from tests.sim.clients.schedule_workload import ScheduleWorkload
from tests.sim.clients.share_workload import ShareWorkload
from tests.sim.clients.tenant_workload import TenantWorkload
from tests.sim.clients.transaction_workload import TransactionWorkload
from tests.sim.clients.workload import Hang, Workload
from tests.sim.conditions import Conditions
from tests.sim.faults import End, find_victim, inject_fault
from tests.sim.invariants.access import AccessWatch
from tests.sim.invariants.allowances import Allowance
from tests.sim.invariants.decisions import watched_decisions
from tests.sim.invariants.delays import DelayWatch
from tests.sim.invariants.schedules import DelayedOnce
from tests.sim.invariants.shards import ShardWatch, note_loading_nodes
from tests.sim.invariants.shares import ShareBook, check_share_groups
from tests.sim.invariants.sight import ClusterObservation, Violation
from tests.sim.invariants.snapshots import watched_snapshots
from tests.sim.invariants.tenants import TenantWatch
from tests.sim.invariants.tiers import TierWatch, outvoted_nodes
from tests.sim.invariants.watch import Watch
from tests.sim.leader_reads import LeaderReads
from tests.sim.machine import Machine
from tests.sim.peers import SimNetwork
from tests.sim.plan import OVERLOAD, SICK_DISKS, Fault, Plan
from tests.sim.steps import HERE, Trap, watched_steps
from tests.sim.wire import Factory, SimServer, SimWire

START_WITHIN_S = 15.0
FINISH_WITHIN_S = 60.0
BALANCED_WITHIN_S = 90.0
OUT_OF_SERVICE_WITHIN_S = 30.0
GROUPS_SETTLE_WITHIN_S = 40.0
SHARES_FINISH_WITHIN_S = 120.0  # the records of one key go one by one, each with its backoffs
SHARES_LINK_LOSS_S = 60.0  # of that time
IN_SYNC_WITHIN_S = 30.0
STOP_WITHIN_S = 30.0
SCRUBBED_WITHIN_S = 20.0
TIERED_WITHIN_S, OBJECT_TIMEOUT_S, OBJECT_LATE_S = 30.0, 2.0, 3.0
RESENT_AFTER_S = (0.2, 1.0)
RESTART_AFTER_S = 0.3  # what supervises a node starts it again
EVENTS_KEPT = 60


class SimulatedCluster:
    """A deterministic simulation of a cluster, which runs a plan's workload and faults and checks the invariants.

    Each instance can run only once.
    """

    cluster_id = "simulated"
    node_title = "node"  # in the names of processes
    kafka_host = "node"  # in the addresses for clients

    def __init__(self, plan: Plan, loop: SimLoop | None = None) -> None:
        """Set up the cluster of `plan`. If it shares another simulation's `loop`, that simulation must run and check it."""
        self.plan = plan
        self.voters = list(range(1, plan.options.voters + 1))
        self.loop = loop or SimLoop(random.Random(f"{plan.seed} turns"))
        self.network = SimNetwork(draw_delay=self._draw_delay)
        self.network.trace = self._trace_message
        self._rng = random.Random(f"{plan.seed} links")
        self._reboots = random.Random(f"{plan.seed} reboots")
        self.slow_links: dict[tuple[int, int], float] = {}
        self._link_loss = plan.options.link_loss
        self.lossy_links: dict[tuple[int, int], float] = {}
        self.wire = SimWire(random.Random(f"{plan.seed} wire"), delay_s=plan.options.client_delay_s)
        if loop is None:
            self.loop.listen = self._listen
            self.loop.look = self._look
            self.loop.set_exception_handler(self._on_unhandled)
        self.machines = {node_id: Machine(self, node_id) for node_id in range(1, plan.options.nodes + 1)}
        self.watch = Watch()
        self.objects = self._make_objects() if "remote_storage_url" in plan.options.settings else None
        self.tiers = (
            None if self.objects is None else TierWatch(self.watch.model, self.objects, plan.workload, plan.options.settings)
        )
        self.history: list[Operation] = []
        self.events: deque[str] = deque(maxlen=EVENTS_KEPT)
        self.struck: Counter[str] = Counter()
        self.traps: list[Trap] = []
        self.sprung: Counter[str] = Counter()
        self.messages = 0
        self.events_sent = 0  # operations that are in no history
        self.in_sync_after_s = 0.0
        self._digest = hashlib.blake2b(digest_size=8)
        self._outside = copy_context()
        self._conditions = Conditions(self)
        self._graveyard: dict[asyncio.Task[Any], None] = {}
        self._is_healed = False
        self._ends: dict[Fault, Callable[[], None]] = {}
        self._background: dict[asyncio.Task[None], None] = {}
        self._groups: GroupWorkload | None = None
        self._transactions: TransactionWorkload | None = None
        self._access: AccessWorkload | None = None
        self._schedules: ScheduleWorkload | None = None
        self._shares: ShareWorkload | None = None
        self._delayed = DelayedOnce(self.watch.model, lambda: self.loop.now)
        self._clients = Process("clients")
        self._operator: Operator | None = None  # comes with the first task
        self._shards = ShardWatch()
        self._access_watch = AccessWatch()
        self._tenants: TenantWorkload | None = None
        self._tenant_watch = TenantWatch()
        self.delays = DelayWatch() if plan.bounds_delays else None

    @property
    def trace(self) -> str:
        """A hash of all messages and events so far. Two runs of the same plan must have the same hash."""
        return self._digest.hexdigest()

    # --- running

    def run(self) -> None:
        """Run the simulation to its end. Raises Violation, Hang, Stuck or TimeoutError if it fails."""
        with (
            _without_collector(),
            _captured_logs(self),
            watched_steps(self.reach),
            watched_decisions(self.fail),
            watched_snapshots(self),
        ):
            try:
                self.loop.run_until_complete(self._run())
            finally:
                self._close_loop()

    async def _run(self) -> None:
        for machine in self.machines.values():
            machine.boot()
        await self._until(self._conditions.all_registered, START_WITHIN_S, "the cluster has not formed")
        clients = self._clients
        workload = clients.main.context.run(self._make_workload)
        self._groups = clients.main.context.run(self._make_groups)
        self._transactions = clients.main.context.run(self._make_transactions)
        self._access = clients.main.context.run(self._make_access)
        self._tenants = clients.main.context.run(self._make_tenants)
        self._schedules = clients.main.context.run(self._make_schedules)
        self._shares = clients.main.context.run(self._make_shares)
        for fault in self.plan.faults:
            self.loop.call_at(self.loop.time() + fault.at_s, self._strike, fault)
        running = self.loop.create_task(workload.run(), context=clients.main.context.copy())
        beside = [
            one.run()
            for one in (self._groups, self._transactions, self._schedules, self._shares, self._tenants, self._access)
            if one is not None
        ]
        tasks = [self.loop.create_task(one, context=clients.main.context.copy()) for one in beside]
        await asyncio.sleep(self.plan.heal_at_s)
        self._heal()
        await self._finish(workload, running if not tasks else self._all(running, *tasks), clients)

    def more_ports(self, _node_id: int) -> dict[str, Any]:
        """Return extra keyword arguments for a node's `Host`. Subclasses override this."""
        return {}

    def _listen(self, node_id: int, factory: Factory) -> SimServer:
        return self.wire.listen(node_id, factory)

    def _all(self, *tasks: asyncio.Task[None]) -> asyncio.Task[None]:
        async def all_of_them() -> None:
            await asyncio.gather(*tasks)

        return self.loop.create_task(all_of_them())

    def operate(self, what: Callable[[Operator], Coroutine[Any, Any, None]]) -> None:
        """Run the action `what` with the simulated operator, in a background task."""
        context = self._clients.main.context.copy()
        if self._operator is None:
            rng = random.Random(f"{self.plan.seed} operator")
            self._operator = context.run(Operator, self.wire, sorted(self.machines), rng)
        task = self.loop.create_task(what(self._operator), context=context)
        self._background[task] = None
        task.add_done_callback(self._on_background_done)

    def _make_objects(self) -> MemoryObjects:
        store = MemoryObjects(seed=self.plan.seed, now=lambda: self.loop.now, timeout_s=OBJECT_TIMEOUT_S)
        store.faults = ObjectFaults(delay_s=(0.002, 0.01, 0.05)[self.plan.seed % 3], late_s=OBJECT_LATE_S)
        return store

    def _make_groups(self) -> GroupWorkload | None:
        if self.plan.groups is None:
            return None
        rng = random.Random(f"{self.plan.seed} members")
        nodes, model = sorted(self.machines), self.watch.model
        return GroupWorkload(
            self.plan.groups, self.wire, nodes, rng, self._record, self.note, lambda name: steps_of(model.newest, name)
        )

    def _make_transactions(self) -> TransactionWorkload | None:
        if self.plan.transactions is None:
            return None
        rng = random.Random(f"{self.plan.seed} transactions")
        nodes, clocks_apart_s = sorted(self.machines), self.plan.options.small_clock_skew_s
        return TransactionWorkload(self.plan.transactions, self.wire, nodes, rng, self._record, self.note, clocks_apart_s)

    def _make_access(self) -> AccessWorkload | None:
        if self.plan.access is None:
            return None
        rng = random.Random(f"{self.plan.seed} access")
        watch = self._access_watch
        return AccessWorkload(self.plan.access, self.wire, sorted(self.machines), rng, lambda: self.loop.now, watch.on_answer)

    def _make_tenants(self) -> TenantWorkload | None:
        if self.plan.tenants is None:
            return None
        rng = random.Random(f"{self.plan.seed} tenants")
        return TenantWorkload(self.plan.tenants, self.wire, sorted(self.machines), rng, lambda: self.loop.now, self._tenant_watch)

    def _make_schedules(self) -> ScheduleWorkload | None:
        if self.plan.schedules is None:
            return None
        rng = random.Random(f"{self.plan.seed} schedules")
        return ScheduleWorkload(self.plan.schedules, self.wire, sorted(self.machines), rng, lambda: self.loop.now, self._delayed)

    def _make_shares(self) -> ShareWorkload | None:
        if self.plan.shares is None:
            return None
        return ShareWorkload(
            self.plan.shares, self.wire, sorted(self.machines), random.Random(f"{self.plan.seed} shares"), self.note
        )

    def _make_workload(self) -> Workload:
        return Workload(
            self.plan.workload,
            self.wire,
            sorted(self.machines),
            random.Random(f"{self.plan.seed} clients"),
            self._record,
            self._record_events,
            self._record_deletion,
            self.watch.on_given_up,
        )

    async def _finish(self, workload: Workload, running: asyncio.Task[None], clients: Process) -> None:
        """Wait for the cluster to recover and all workloads to end, run the final checks, and stop the nodes."""
        healed_at = self.loop.now
        await self.until_whole()
        await self._until(self._conditions.all_found, START_WITHIN_S, "not all nodes know where the voters are")
        await self._until(self._conditions.all_moves_logged, START_WITHIN_S, "a voter's move is not in the metadata log")
        self.in_sync_after_s = self.loop.now - healed_at
        if self.delays is not None:
            self.delays.on_in_sync(self.loop.now)
        self.note("all replicas are in sync")
        done, _ = await asyncio.wait({running}, timeout=FINISH_WITHIN_S)
        if not done:
            raise Hang(f"the workload has not ended {FINISH_WITHIN_S} s after all faults")
        running.result()
        self.note("every operation has begun")
        context = clients.main.context.copy()
        if self._transactions is not None:
            await self.loop.create_task(workload.flush(), context=context.copy())
            await self.loop.create_task(self._transactions.finish(FINISH_WITHIN_S), context=context.copy())
        await self.loop.create_task(workload.finish(FINISH_WITHIN_S), context=context)
        await self._until_in_sync()
        self.note("all is read to the end")
        if self._groups is not None:
            finishing = self._groups.finish(self._committed_ends(), GROUPS_SETTLE_WITHIN_S, self._check_shards)
            await self.loop.create_task(finishing, context=clients.main.context.copy())
            await self._until_in_sync()
            self._check_shards()
        if self._shares is not None:
            loss_ends = self.loop.call_later(SHARES_LINK_LOSS_S, self._end_link_loss)
            await self.loop.create_task(self._shares.finish(SHARES_FINISH_WITHIN_S), context=clients.main.context.copy())
            loss_ends.cancel()
            await self._until_in_sync()
            await self._until(self._conditions.all_led, IN_SYNC_WITHIN_S, "not all partitions are led")
            self.note(check_share_groups(self._shares.books, self._sight(), self.watch.model))
            self._check_shards()
        if self._access is not None:
            await self.loop.create_task(self._access.finish(), context=clients.main.context.copy())
        if self._schedules is not None:
            await self._until(self._delayed.missing, FINISH_WITHIN_S, "delayed records are not where they belong")
            await self.loop.create_task(self._schedules.close(), context=clients.main.context.copy())
            await self._until_in_sync()
            self._delayed.finish()
        if self.plan.options.settings.get("scrub_interval_s"):
            await self._until(self._conditions.all_scrubbed, SCRUBBED_WITHIN_S, "damaged segments are not repaired")
            await self._until_in_sync()
        if self._operator is not None:
            await self.loop.create_task(self._operator.finish(), context=clients.main.context.copy())
            await self._until(
                self._conditions.out_of_service, OUT_OF_SERVICE_WITHIN_S, "a node that is out of service is still used"
            )
            await self._until_in_sync()
            await self._end_balance()
        if self._tenants is not None:
            await self.loop.create_task(self._tenants.finish(), context=clients.main.context.copy())
            await self._until_in_sync()
        if self.tiers is not None:
            await self.loop.create_task(self._finish_tiering(self.tiers), context=clients.main.context.copy())
        await asyncio.sleep(1.0)
        await self._until_in_sync()  # links still lose messages, so a late write can have taken a follower out of the ISR
        self.watch.finish(self._sight())
        self._check_history()
        await self.read_from_each_leader()
        await asyncio.gather(*(machine.stop(STOP_WITHIN_S) for machine in self.machines.values()))
        self.note("all nodes have stopped")

    async def read_from_each_leader(self) -> None:
        """Let each running replica lead in turn, and compare what a consumer gets. This ends the loss of messages."""
        self._end_link_loss()

        async def read() -> None:
            await LeaderReads(self).check()

        await self.loop.create_task(read(), context=self._clients.main.context.copy())

    def has_one_history(self, key: TopicIdPartition) -> bool:
        """Return whether the partition must still have all records that it has ever committed."""
        return key not in self.watch.model.excused

    def may_have_lost_marker(self, key: TopicIdPartition, producer_id: int, start_offset: int) -> bool:
        """Return whether a fault may have destroyed the committed marker of a transaction that is open from `start_offset`."""
        return not self.has_one_history(key)

    async def _finish_tiering(self, tiers: TierWatch) -> None:
        trusts_clocks = not self.struck["wall clock"]
        outvoted = outvoted_nodes({node_id: machine.clock.wall_ms() for node_id, machine in self.machines.items()})
        await self._until(
            lambda: tiers.unfinished(trusts_clocks=trusts_clocks, outvoted=outvoted), TIERED_WITHIN_S, "tiering has not caught up"
        )
        client = Client("byte reader", self.wire, sorted(self.machines), random.Random(f"{self.plan.seed} byte reader"))

        async def read(key: tuple[Any, int], topic: str, end: int) -> None:
            tiers.check_read(key, *await read_retained(client, topic, key[1], end))

        try:
            async with asyncio.timeout(FINISH_WITHIN_S):
                await asyncio.gather(*(read(*partition) for partition in tiers.retained()))
        except TimeoutError:
            raise Hang(f"the retained records were not read within {FINISH_WITHIN_S} s") from None
        await client.close()
        await self._until_in_sync()

    def _committed_ends(self) -> dict[tuple[str, int], int]:
        """Return the committed end offset of each partition."""
        model = self.watch.model
        return {
            (topic.name, number): model.ledgers[topic.topic_id, number].end
            for topic in model.newest.topics.values()
            for number in topic.partitions
        }

    def allowance_counts(self) -> Counter[str]:
        """Return how often the run has used each allowance, in all its clusters."""
        return Counter(self.watch.model.allowances.counts())

    def _check_shards(self) -> None:
        self.note(f"{self._shards.finish(self._sight())} shards are those of their logs")

    def _check_history(self) -> None:
        verdict = check(self.history)
        if not verdict.is_clean:
            anomaly = verdict.anomalies[0]
            raise Violation(f"history: {anomaly.kind}", f"{anomaly.key}: {anomaly.message} ({len(verdict.anomalies)} anomalies)")

    async def _until(self, condition: Callable[[], str | None], within_s: float, complaint: str) -> None:
        """Poll `condition` until it returns None. After `within_s`, raise Hang with `complaint` and the last result."""
        deadline = self.loop.now + within_s
        while (missing := condition()) is not None:
            if self.loop.now > deadline:
                raise Hang(f"{complaint} within {within_s} s: {missing}")
            await asyncio.sleep(0.05)

    async def until_whole(self) -> None:
        """Wait until all nodes are in service, and all replicas are in sync."""
        await self._until(self._conditions.all_registered, START_WITHIN_S, "not all nodes are back")
        await self._until_in_sync()

    async def _until_in_sync(self) -> None:
        await self._until(self._conditions.all_in_sync, IN_SYNC_WITHIN_S, "not all replicas are in sync")

    # --- what the cluster is like

    def image(self) -> Image | None:
        """Return the newest metadata image of any running node, or None if no node runs."""
        images = [machine.node.cluster.image for machine in self.machines.values() if machine.node is not None]
        return max(images, key=lambda image: image.index, default=None)

    def leader_of_some_partition(self, chance: float) -> int | None:
        image = self.image()
        states = [] if image is None else [state for topic in image.topics.values() for state in topic.partitions.values()]
        led = sorted(state.leader for state in states if state.leader in self.machines)
        return led[int(chance * len(led))] if led else None

    def active_controller(self) -> int | None:
        for machine in self.machines.values():
            if machine.node is not None and machine.node.controller is not None and machine.node.controller.is_active:
                return machine.node_id
        return None

    def present_voters(self) -> tuple[int, ...]:
        """Return the ids of the Raft voters, according to the running node with the newest log."""
        statuses = [
            machine.node.metadata.quorum.status()
            for machine in self.machines.values()
            if machine.node and machine.node.controller is not None
        ]
        newest = max(statuses, key=lambda status: (status.term, status.last_log_index), default=None)
        return () if newest is None else newest.voters

    def may_lose_disk(self, machine: Machine) -> bool:
        """Return whether the machine's disk can be replaced without losing committed metadata or records."""
        voters = VoterConfiguration.of({voter: self.machines[voter].storage_id for voter in self.voters})
        if self.watch.committed_voters() != voters:
            return False
        return self.may_lose_records(machine)

    def may_lose_records(self, machine: Machine) -> bool:
        """Return whether each partition on the machine has a complete replica on another node."""
        model = self.watch.model
        return all(
            {*state.isr, *state.elr} - {machine.node_id, *model.wiped}
            for state in model.states.values()
            if machine.node_id in state.replicas
        )

    def is_settled(self) -> bool:
        """Return whether all nodes are in service and know the addresses of the voters."""
        return self._conditions.all_registered() is None and self._conditions.all_found() is None

    async def _end_balance(self) -> None:
        """Wait until automatic balancing, if it is enabled, has stopped moving replicas."""
        if (image := self.image()) is not None and is_balanced_continuously(image):
            await self._until(self._conditions.rests, BALANCED_WITHIN_S, "the balance has not ended")

    # --- faults

    def _strike(self, fault: Fault) -> None:
        if self.delays is not None and fault.kind not in (SICK_DISKS, OVERLOAD):
            sick = find_victim(self, fault).node_id
            self.delays.on_sick(sick, self.loop.now, is_controller=sick == self.active_controller())
        what, end = self._make_fault(fault)
        self.struck[fault.kind] += 1
        self.note(f"{what}, for {fault.lasts_s} s")
        self._ends[fault] = end
        self.loop.call_later(fault.lasts_s, self._end, fault)

    def _make_fault(self, fault: Fault) -> tuple[str, End]:
        return inject_fault(self, fault)

    def _end(self, fault: Fault) -> None:
        if (end := self._ends.pop(fault, None)) is not None:
            self.note(f"end of {fault.kind} begun at {fault.at_s} s")
            end()

    def _heal(self) -> None:
        self.note("everything heals")
        self._is_healed = True
        if self.delays is not None:
            self.delays.on_healed(self.loop.now)
        for fault in list(self._ends):
            self._end(fault)
        self.network.heal()
        self.wire.heal()
        for machine in self.machines.values():
            if machine.process is not None and machine.process.is_paused:
                machine.process.resume(self.loop)
            self.ensure_up(machine)

    def ensure_up(self, machine: Machine) -> None:
        if not machine.is_up:
            self.note(f"node {machine.node_id} boots")
            machine.boot()

    def stop_and_start(self, machine: Machine) -> None:
        """Restart the node cleanly, in a background task."""

        async def restart() -> None:
            await machine.stop(STOP_WITHIN_S if self._is_healed else 1e9)
            self.ensure_up(machine)

        task = self.loop.create_task(restart())
        self._background[task] = None
        task.add_done_callback(self._on_background_done)

    def _on_background_done(self, task: asyncio.Task[None]) -> None:
        del self._background[task]
        if not task.cancelled() and (error := task.exception()) is not None:
            self.fail(error)

    def reach(self, step: str) -> bool:
        """Trigger any crash that is planned for this transaction step. Return whether the calling node was killed."""
        here = self.machines.get(self.loop.running_node_id)
        if here is None or not here.is_up:
            return False
        for trap in self.traps:
            if trap.springs(step):
                self.sprung[step] += 1
                victim = here if trap.victim == HERE else self._coordinator(here)
                self.note(f"node {victim.node_id} falls as node {here.node_id} comes to: {step}")
                self._kill_soon(victim, power=trap.power)
                return victim is here
        return False

    def _coordinator(self, otherwise: Machine) -> Machine:
        """Return the machine that leads partition 0 of the transaction state topic, or else `otherwise`."""
        image = self.image()
        state = None if image is None else image.partition(TRANSACTIONS_TOPIC, 0)
        return otherwise if state is None else self.machines.get(state.leader, otherwise)

    def _kill_soon(self, machine: Machine, *, power: bool) -> None:
        """Kill the node as soon as the current callback returns. The node's own code may call this."""
        if machine.process is None or machine.process.is_dead:
            return
        machine.process.is_paused = True
        machine.node = None
        self.loop.call_soon(self._kill, machine, power, context=self._outside)

    def _kill(self, machine: Machine, power: bool) -> None:
        machine.kill(power=power)
        self.loop.call_later(RESTART_AFTER_S, self.ensure_up, machine)

    def on_rotten(self, machine: Machine, path: str) -> None:
        machine.is_damaged = True
        self._conditions.on_rotten(machine.node_id, path)
        self.watch.on_rot(machine.node_id, path)

    def on_killed(self, node_id: int, *, power: bool) -> None:
        """Notify the networks and the invariants that a node was killed. Call this before crashing its disk."""
        if power:
            self.network.cut_power(node_id)
        else:
            self.network.kill(node_id)
        self.wire.kill(node_id)
        self.watch.on_crash(node_id, power=power)

    def on_wiped(self, machine: Machine) -> None:
        self.watch.on_wipe(machine.node_id)

    def on_fatal(self, machine: Machine, error: BaseException, *, expected: bool) -> None:
        """Kill and restart a node that has reported a fatal error. Fail the run unless the error was `expected`."""
        self.note(f"node {machine.node_id} stops itself: {error!r}")
        assert machine.process is not None
        machine.process.is_paused = True  # until it is dead, at the end of this callback
        machine.node = None  # its state may be inconsistent, so the invariants must not read it
        if expected:
            allowance = Allowance.OLDER_DISK if isinstance(error, DiskRolledBack) else Allowance.FAILED_DISK
            self.watch.model.allowances.use(allowance, (machine.node_id, machine.lives))
        else:
            violation = Violation("a node stopped itself", f"node {machine.node_id}: {error!r}")
            violation.__cause__ = error
            self.fail(violation)
        self.loop.call_soon(self._after_fatal, machine, context=self._outside)

    def _after_fatal(self, machine: Machine) -> None:
        # An operator reboots the machine, or a supervisor restarts the node. In that case the page cache keeps what a
        # failed sync did not save.
        machine.kill(power=self._reboots.random() < 0.5)
        self.loop.call_later(RESTART_AFTER_S, self.ensure_up, machine)

    # --- watching

    def _look(self) -> None:
        moved = []
        for machine in self.machines.values():
            process = machine.process
            if process is not None and process.ran:
                process.ran = False
                if machine.journal.violation is not None:
                    raise Violation(machine.journal.name, f"node {machine.node_id}: {machine.journal.violation}")
                if machine.node is not None:
                    moved.append(machine.node_id)
        if moved:
            sight = self._sight(moved)
            self.watch.look(sight)
            if self.tiers is not None:
                self.tiers.look()
            if self.plan.groups is not None:
                self._shards.look(sight)
            if self._groups is not None:
                note_loading_nodes(sight, self._groups.books)
            if self.plan.access is not None:
                self._access_watch.look(sight)
            if self.plan.tenants is not None:
                self._tenant_watch.look(sight)
            if self.plan.schedules is not None:
                self._delayed.look()
            for book in self._books_of_shares():
                book.look(sight)
            if self.delays is not None:
                self.delays.look(sight)

    def _books_of_shares(self) -> list[ShareBook]:
        return [] if self._shares is None else self._shares.books

    def _sight(self, moved: list[int] | None = None) -> ClusterObservation:
        nodes = {machine.node_id: machine.node for machine in self.machines.values() if machine.node is not None}
        disks = {machine.node_id: machine.disk for machine in self.machines.values()}
        return ClusterObservation(self.loop.now, nodes, disks, sorted(nodes) if moved is None else moved)

    def on_logged_error(self, text: str, error: BaseException) -> None:
        """Fail the run because a node has logged an exception, unless a disk fault has been injected."""
        if not any(machine.is_damaged for machine in self.machines.values()):
            self.fail(Violation("an unexpected error", f"{self.loop.running}: {text}: {error!r}"))

    def fail(self, failure: BaseException) -> None:
        """End the simulation immediately with `failure`, unless it has already failed."""
        if self.loop.failure is None:
            self.loop.failure = failure

    def note(self, event: str) -> None:
        line = f"{self.loop.now:8.4f} s  {event}"
        self.events.append(line)
        self._digest.update(line.encode())

    def _record(self, operation: Operation) -> None:
        self.history.append(operation)
        if operation.outcome is Outcome.OK:
            for step in operation.steps:
                if isinstance(step, Send) and step.offset is not None:
                    topic, _, partition = step.key.rpartition("-")
                    self.watch.on_acknowledged(topic, int(partition), step.offset)
        self._digest.update(repr(operation).encode())

    def _record_events(self, operation: Operation) -> None:
        """Report the acknowledged events of a deduplicated send to the invariants.

        They stay out of the history, whose checker assumes that each value is sent once.
        """
        if operation.outcome is Outcome.OK:
            for step in operation.steps:
                assert isinstance(step, Send), step
                topic, _, partition = step.key.rpartition("-")
                self.watch.on_event_acknowledged(topic, int(partition), step.value, step.offset)
                if step.offset is not None:
                    self.watch.on_acknowledged(topic, int(partition), step.offset)
        self.events_sent += 1
        self._digest.update(repr(operation).encode())

    def _record_deletion(self, topic: str, partition: int, low_watermark: int) -> None:
        self.watch.on_deleted(topic, partition, low_watermark)
        self.note(f"{topic}-{partition}: deleted before {low_watermark}")

    def _trace_message(self, source: int, destination: int, _service: str, message: bytes) -> None:
        self.messages += 1
        self._digest.update(b"%d %d %r" % (source, destination, self.loop.now))
        self._digest.update(message)

    def _end_link_loss(self) -> None:
        """Stop losing messages. With a short session timeout, the losses cause a failover every few seconds.

        Each new leader keeps the locks of our workers for `TAKEOVER_S`, so an abandoned lock ends only when a leader lasts.
        """
        self._link_loss = 0.0

    def _draw_delay(self, source: int, destination: int) -> float:
        link = (source, destination)
        low, high = self.plan.options.link_delay_s
        chance = self._rng.random
        delay_s = low + (high - low) * chance() ** 2 + self.slow_links.get(link, 0.0)
        loss = self._link_loss + self.lossy_links.get(link, 0.0)
        if loss and chance() < loss:
            delay_s += self._rng.uniform(*RESENT_AFTER_S)
        return delay_s

    def _on_unhandled(self, _loop: asyncio.AbstractEventLoop, context: dict[str, object]) -> None:
        error = context.get("exception")
        if isinstance(error, BaseException):
            self.fail(error if isinstance(error, Violation) else Violation("unhandled error", f"{context['message']}: {error!r}"))

    def keep_tasks(self) -> None:
        """Keep references to all current tasks, so that garbage collection runs no cleanup code of a killed process."""
        self._graveyard.update(dict.fromkeys(asyncio.all_tasks(self.loop)))

    def _close_loop(self) -> None:
        """Close all unfinished tasks and the event loop, ignoring their errors, warnings and log output."""
        self.keep_tasks()
        self.loop.set_exception_handler(lambda _loop, _context: None)
        logging.disable()
        try:
            with warnings.catch_warnings(action="ignore"):
                for task in self._graveyard:
                    task._log_destroy_pending = False  # type: ignore[attr-defined]
                    with suppress(BaseException):
                        task.get_coro().close()
                self._graveyard.clear()
        finally:
            logging.disable(logging.NOTSET)
        self.loop.close()


class _LogListener(logging.Handler):
    """A log handler that adds the nodes' warnings to the run's events, and reports logged exceptions as possible bugs."""

    def __init__(self, world: SimulatedCluster) -> None:
        super().__init__(logging.WARNING)
        self._world = world

    def emit(self, record: logging.LogRecord) -> None:
        text = record.getMessage()
        self._world.note(f"{self._world.loop.running}: {record.levelname.lower()}: {text}")
        if record.levelno >= logging.ERROR and record.exc_info and record.exc_info[1] is not None:
            self._world.on_logged_error(text, record.exc_info[1])


@contextmanager
def _captured_logs(world: SimulatedCluster) -> Iterator[None]:
    logger, listener = logging.getLogger("quorumlog"), _LogListener(world)
    before = logger.propagate, logger.level
    logger.addHandler(listener)
    logger.propagate = False
    logger.setLevel(logging.WARNING)
    try:
        yield
    finally:
        logger.removeHandler(listener)
        logger.propagate = before[0]
        logger.setLevel(before[1])


@contextmanager
def _without_collector() -> Iterator[None]:
    """Disable the garbage collector in the `with` block, because its timing would make runs nondeterministic."""
    gc.collect()
    gc.freeze()  # what is there now stays: the next run need not look at it again
    gc.disable()
    try:
        yield
    finally:
        gc.enable()
