"""The workload `failover`, in which the primary cluster is lost while exactly-once services keep committing."""

import asyncio
import random
from dataclasses import replace

from quorumlog.admin.mirrors import ending
from quorumlog.admin.mirrors.status import status_of
from quorumlog.admin.retry import poll
from tests.sim.blocking import blocking
from tests.sim.clients.byte_reader import read_committed
from tests.sim.clients.group_plan import GroupsPlan
from tests.sim.clients.plan import WorkloadPlan
from tests.sim.clients.transactor import TransactionalIdUsers, TransactionFailed, Transactor
from tests.sim.clients.workload import Hang, _all_of
from tests.sim.everything import mirroring
from tests.sim.everything.ledger import NamedPartition
from tests.sim.everything.world import CUTS_APART_S, EverythingWorld
from tests.sim.invariants.sight import Violation
from tests.sim.mirror.drawing import ALONE, CUT_OFF, _by_time, _random_faults
from tests.sim.plan import EverythingPlan, Options, Plan

DRILL = "failover of services"
SERVICES = 3
SETTINGS = {
    "offsets_topic_num_partitions": 2,
    "transaction_state_log_num_partitions": 3,
    "authorization": "acl",
    "super_users": "User:ANONYMOUS",
}
SLOW_SYNC_S = (0.002, 0.04)  # the markers of one transaction then commit so far apart that a cut could fall between them
LATE_S = 40.0  # longer than a mirror withholds anything from a source that works


def draw_failover_plan(seed: int) -> Plan:
    """Generate a failover plan that has faults at the standby, no faults, or faults at the primary, in seed order.

    Even seeds give the primary slow disks.
    """
    rng = random.Random(f"{seed} plan with failover")
    lasts_s = round(rng.uniform(0.7, 1.3) if seed % 3 == 1 else rng.uniform(2.0, 4.0), 4)
    options, idle = Options(settings=SETTINGS), WorkloadPlan((), (), ())
    of_standby = _random_faults(rng, (*ALONE, CUT_OFF), lasts_s) if seed % 3 == 0 else ()
    of_primary = _random_faults(rng, ALONE, lasts_s) if seed % 3 == 2 else ()
    standby = Plan(-1 - seed, options, _by_time(of_standby), lasts_s, idle)
    everything = EverythingPlan((), GroupsPlan((), ()), (), DRILL, standby, lasts_s)
    primary_options = options if seed % 2 else replace(options, sync_s=SLOW_SYNC_S)
    return replace(standby, seed=seed, options=primary_options, faults=_by_time(of_primary), everything=everything)


class FailoverWorld(EverythingWorld):
    """A simulation that fails over to a standby cluster during transactions, and checks that they stay atomic.

    Each transaction writes an order, two invoices in shared partitions, and the offset after its order.
    """

    async def _run_drill(self) -> None:
        standby = self._destination
        self._written: list[dict[NamedPartition, int]] = []  # the offsets of each transaction that was to commit
        await _all_of([self.start(), standby.start()])
        for topic in ("orders", "invoices"):
            await blocking(self.admin.topics.create, topic, partitions=SERVICES, replication_factor=3)
        await blocking(mirroring.standby, standby.admin, self.admin)
        services = [asyncio.create_task(self._serve(number)) for number in range(SERVICES)]
        await blocking(self._wait_for_offsets)
        self.loop.call_later(self._everything.lost_at_s, self._lose_primary, context=self._outside)
        suffering = asyncio.gather(
            self.inject_faults_and_recover() if self.plan.faults else asyncio.sleep(0), standby.inject_faults_and_recover()
        )
        await asyncio.sleep(self._everything.lost_at_s + CUTS_APART_S)
        for service in services:
            service.result() if service.done() else service.cancel()
        await suffering
        await asyncio.sleep(LATE_S if self.plan.seed % 10 == 0 else 0)
        fences = False if self._is_rehearsal else None
        report = await blocking(ending.fail_over, standby.admin, mirroring.NAME, stalled_s=mirroring.STALLED_S, fences=fences)
        self.events_sent = len(self._written)
        self.struck["exact failover" if report.is_exactly_once else "failover with a warning"] += 1
        if report.is_exactly_once:
            await self._check({tuple(copy.place): copy.high_watermark for copy in report.partitions})
        elif not standby.plan.faults:
            raise Violation("failover-is-exactly-once", f"the standby had no fault, and reports {report.may_be_repeated}")
        standby.is_last = True
        await standby.read_from_each_leader()

    async def _serve(self, number: int) -> None:
        writer = Transactor(
            self.client(f"service {number}"), f"x{number}", self.rng.choice((1, 2)), 60_000, TransactionalIdUsers()
        )
        orders = ("orders", number)
        while True:
            await writer.begin()
            offsets = {}
            try:
                for place in (orders, *(("invoices", index) for index in self.rng.sample(range(SERVICES), 2))):
                    (offsets[place],) = await writer.write(*place, (f"v{self.rng.getrandbits(32)}",))
                await writer.commit_offsets(f"g{number}", {orders: offsets[orders] + 1})
            except TransactionFailed:
                writer.forget()
                continue
            self._written.append(offsets)
            await writer.end(commit=self.rng.random() < 0.9)

    def _wait_for_offsets(self) -> None:
        """Wait until the standby has committed group offsets and its mirror is at a consistent cut, or raise Hang."""
        admin = self._destination.admin

        def has_offsets() -> bool:
            return bool(admin.groups.offsets("g0")) and status_of(admin, mirroring.NAME).is_at_cut

        if not poll(has_offsets, bool, timeout_s=10.0, pause_s=0.2):
            raise Hang("the standby reaches no cut")

    def _lose_primary(self) -> None:
        """Randomly kill the primary's nodes, disconnect the standby from them, or leave them running as in a rehearsal."""
        ways = [[lines.cut for lines in self._destination.lines.values()], []]
        if not self.plan.faults:
            ways.append([machine.kill for machine in self.machines.values()])
        way = self.rng.choice(ways)
        self._is_rehearsal = not way
        for lose in way:
            self.loop.call_later(self.rng.uniform(0.0, CUTS_APART_S), lose)

    async def _check(self, ends: dict[NamedPartition, int]) -> None:
        standby = self._destination
        reader = standby.client("reader")
        visible = {place: (await read_committed(reader, *place, end))[1] for place, end in ends.items()}
        for offsets in self._written:
            if len({offset in visible[place] for place, offset in offsets.items()}) > 1:
                raise Violation("failover-is-exactly-once", f"the transaction at {offsets} has arrived in part")
        for number in range(SERVICES):
            position = (await blocking(standby.admin.groups.offsets, f"g{number}")).get(("orders", number), 0)
            billed_to = max(visible["orders", number], default=-1) + 1
            if position != billed_to:
                raise Violation(
                    "failover-is-exactly-once", f"g{number} is at offset {position}, and has billed up to {billed_to}"
                )
