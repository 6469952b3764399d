"""The workload `switch`: the roles of two clusters change back and forth, while clients write to both."""

import asyncio
import random
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from itertools import count

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.admin.mirrors import ending, verifying
from quorumlog.admin.mirrors.plan import MirrorSpec
from quorumlog.admin.mirrors.standby import make_standby, plan_standby
from quorumlog.admin.mirrors.status import TAIL_PREFIX
from quorumlog.admin.retry import poll
from quorumlog.metadata.read_only import cluster_read_only_reason
from tests.sim.blocking import blocking, interrupted
from tests.sim.clients.byte_reader import read_from_leader
from tests.sim.clients.group_plan import GroupsPlan
from tests.sim.clients.plan import WorkloadPlan
from tests.sim.clients.workload import Hang, _all_of
from tests.sim.everything import mirroring
from tests.sim.everything.failover import SETTINGS
from tests.sim.everything.site import Site
from tests.sim.everything.switch_clients import DELAY_MS, ORDERS, PRICES, READERS, TIMERS, Residents
from tests.sim.everything.world import EverythingWorld
from tests.sim.invariants.sight import Violation
from tests.sim.mirror.drawing import ALONE, CUT_OFF, _by_time, _random_faults
from tests.sim.plan import EverythingPlan, Options, Plan

SWITCHES = "switches"
PLANNED, CUT, KILLED, ONE_WAY, REHEARSAL = "planned switch", "cut primary", "killed primary", "one-way link", "rehearsal"
JOURNEYS = ((PLANNED, CUT), (CUT, PLANNED), (KILLED, PLANNED), (REHEARSAL, PLANNED), (PLANNED, ONE_WAY), (CUT, CUT))
OWN_SETTINGS = {"min.insync.replicas": "2", "segment.bytes": "1048576"}
TOPICS = {
    ORDERS: (2, OWN_SETTINGS),
    PRICES: (1, OWN_SETTINGS | {"cleanup.policy": "compact"}),
    TIMERS: (1, OWN_SETTINGS | {"quorumlog.delay.enable": "true"}),
}
ATTEMPTS_MAX = 8
OPEN_TRANSACTIONS_MAX = 30  # further attempts: the producer of a rehearsal is in a transaction for half of the time
NOTICED_WITHIN_S = 40.0  # a request on a cut link has to time out first


def draw_switch_plan(seed: int) -> Plan:
    """Generate faults for both clusters, which strike during one step of the seed's journey."""
    rng = random.Random(f"{seed} plan with switches")
    lasts_s = round(rng.uniform(2.0, 5.0), 4)
    options, idle = Options(settings=SETTINGS), WorkloadPlan((), (), ())
    second = Plan(-1 - seed, options, _by_time(_random_faults(rng, (*ALONE, CUT_OFF), lasts_s)), lasts_s, idle)
    everything = EverythingPlan((), GroupsPlan((), ()), (), SWITCHES, second, lasts_s)
    return replace(second, seed=seed, faults=_by_time(_random_faults(rng, (*ALONE, CUT_OFF), lasts_s)), everything=everything)


class SwitchWorld(EverythingWorld):
    """A simulation of a pair that has one writer at a time, and serves or sets aside each acknowledged record."""

    ends_within_s = 400.0

    async def _run_drill(self) -> None:
        await _all_of([self.start(), self._destination.start()])
        self.expect_copies()
        for topic, (partitions, configs) in TOPICS.items():
            await blocking(self.admin.topics.create, topic, partitions=partitions, replication_factor=3, configs=configs)
        shapes = await blocking(_shapes, self.admin)
        numbers = count(1)
        self._primary, self._standby = Residents(self, numbers), Residents(self._destination, numbers)
        self._promised: set[bytes] = set()
        self._has_failed_over = False
        self._standby.close()
        await self._follow()
        residents = (self._primary, self._standby)
        for clients in residents:
            clients.start()
        steps = [step for kind in JOURNEYS[self.plan.seed % len(JOURNEYS)] for step in self._steps_of(kind)]
        struck = self.rng.choice([number for number, step in enumerate(steps) if step != self._kill_primary])
        for number, step in enumerate(steps):
            await asyncio.sleep(self.rng.uniform(0.3, 1.5))
            faults = [clients.site.inject_faults_and_recover() for clients in residents] if number == struck else []
            await _all_of([step(), *faults])
            for clients in residents:
                clients.check()
        for clients in residents:
            clients.stop()
        await self._check_end(shapes)
        for clients in residents:
            clients.site.is_last = True
            await clients.site.read_from_each_leader()

    def _steps_of(self, kind: str) -> list[Callable[[], object]]:
        self.struck[kind] += 1
        return {
            PLANNED: [self._promote, self._follow],
            CUT: [self._cut_primary, self._follow],
            ONE_WAY: [partial(self._cut_primary, is_one_way=True), self._follow],
            KILLED: [self._kill_primary, self._follow],
            REHEARSAL: [self._rehearse, partial(self._follow, discards_takeover=True)],
        }[kind]

    # --- the steps

    async def _promote(self) -> None:
        old, new = self._primary, self._standby
        new.open()
        # After a failover, a group that stayed in the fenced cluster keeps its own offsets there.
        promote = partial(ending.promote, name=mirroring.NAME, stalled_s=mirroring.STALLED_S, allows_loss=self._has_failed_over)
        await self._command(150, promote, new.site)
        old.close()
        self._primary, self._standby = new, old
        acknowledged = old.take_acknowledged()
        self._promised |= acknowledged.values
        if lost := sorted(acknowledged.values - set(await self._served(new.site, waits_for=acknowledged.values))):
            raise Violation("switch-loses-nothing", f"the new primary lacks {lost}")
        offset = (await blocking(new.site.admin.groups.offsets, READERS)).get((ORDERS, 0), 0)
        if offset < acknowledged.committed:
            raise Violation(
                "switch-loses-nothing", f"the group is at offset {offset}, and has committed {acknowledged.committed}"
            )

    async def _cut_primary(self, *, is_one_way: bool = False) -> None:
        """Fail over from a primary that keeps its clients. With `is_one_way`, only the old primary can reach the new one."""
        links = self._standby.site.lines.values()
        for lines in links:
            lines.cut()
        before = len(self._primary.acknowledged.values)
        await self._wait(lambda: len(self._primary.acknowledged.values) > before + 3, "primary-continues", "without its standby")
        await self._fail_over()
        if is_one_way:
            await self._wait_until_fenced()
        for lines in links:
            lines.heal()
        await self._check_fenced_and_reported()

    async def _kill_primary(self) -> None:
        old = self._primary.site
        for machine in old.machines.values():
            self._outside.run(machine.kill)
        await self._fail_over()
        for machine in old.machines.values():
            self._outside.run(old.ensure_up, machine)
        await old.until_whole()
        await self._check_fenced_and_reported()

    async def _rehearse(self) -> None:
        self._standby.open()
        await self._command(40, lambda admin: ending.fail_over(admin, mirroring.NAME, fences=False), self._standby.site)
        await asyncio.sleep(2.0)
        before = len(self._primary.acknowledged.values)
        await self._wait(lambda: len(self._primary.acknowledged.values) > before, "primary-continues", "during a rehearsal")

    async def _follow(self, *, discards_takeover: bool = False) -> None:
        def follow(admin: Admin, source: Admin) -> None:
            spec = MirrorSpec(sync_interval_ms=500)
            plan = plan_standby(admin, source, mirroring.NAME, spec, discards_takeover=discards_takeover)
            make_standby(admin, source, plan, truncate=True)

        await self._command(400, follow, self._standby.site, self._primary.site)
        self._standby.close()
        acknowledged = self._standby.take_acknowledged()
        self._promised |= set() if discards_takeover else acknowledged.values

    async def _fail_over(self) -> None:
        self._standby.open()
        await self._command(40, lambda admin: ending.fail_over(admin, mirroring.NAME), self._standby.site)
        self._primary, self._standby = self._standby, self._primary
        self._has_failed_over = True

    async def _command(self, waits_max: int, command: Callable[..., object], *sites: Site) -> None:
        """Run a command, which is interrupted once in half of the cases, and repeat it as long as faults make it fail."""
        errors = []
        for attempt in range(ATTEMPTS_MAX + OPEN_TRANSACTIONS_MAX):
            if sum("have open transactions" not in error for error in errors) == ATTEMPTS_MAX:
                break
            with ExitStack() as opened:
                admins = [opened.enter_context(site.new_admin()) for site in sites]
                try:
                    if attempt == 0 and self.rng.random() < 0.5:
                        await interrupted(self.rng.randint(1, waits_max), command, *admins)
                        continue
                    await blocking(command, *admins)
                    return
                except AdminError as error:
                    errors.append(f"{error} {error.details}")
                    self.note(f"a command has failed: {errors[-1]}")
            await asyncio.sleep(self.rng.uniform(0.5, 2.0))
        raise Hang(f"a command has failed again and again: {errors}")

    # --- the checks

    async def _wait(self, condition: Callable[[], object], invariant: str, when: str) -> None:
        deadline = self.loop.now + NOTICED_WITHIN_S
        while not condition():
            if self.loop.now > deadline:
                raise Violation(invariant, f"not within {NOTICED_WITHIN_S} s {when}")
            await asyncio.sleep(0.1)

    async def _wait_until_fenced(self) -> None:
        old = self._standby

        def is_fenced() -> bool:
            nodes = [machine.node for machine in old.site.machines.values()]
            return all(node is not None and cluster_read_only_reason(node.cluster.image) for node in nodes)

        await self._wait(is_fenced, "old-primary-is-fenced", "after the clusters can reach each other")
        old.close()

    async def _check_fenced_and_reported(self) -> None:
        """Check that the old primary gets fenced, and that both clusters say so if the new one lacks its records."""
        await self._wait_until_fenced()
        await asyncio.sleep(DELAY_MS / 1000)
        if not self._standby.acknowledged.values - set(await self._served(self._primary.site)):
            return
        for clients in (self._standby, self._primary):

            def is_reported(admin: Admin = clients.site.admin) -> bool:
                health = check_health(admin)
                return any("has accepted" in line for line in (*health.reasons, *health.warnings))

            if not await blocking(poll, is_reported, bool, timeout_s=NOTICED_WITHIN_S, pause_s=2.0):
                raise Violation("surplus-is-reported", f"the health of {clients.site.cluster_id} does not name the lost records")

    async def _check_end(self, shapes: object) -> None:
        primary, standby = self._primary.site, self._standby.site
        promised = self._promised | self._primary.acknowledged.values
        await asyncio.sleep(DELAY_MS / 1000)
        saved = [
            value for site in (primary, standby) for value in await self._read(site, lambda name: name.startswith(TAIL_PREFIX))
        ]
        served = await self._served(primary, waits_for=promised - set(saved))
        self.events_sent = len(promised)
        self.struck["record set aside"] += len(saved)
        if lost := sorted(promised - {*served, *saved}):
            raise Violation("served-or-set-aside", f"neither cluster has {lost}")
        if doubled := sorted(value for value, times in Counter((*served, *saved)).items() if times > 1):
            raise Violation("nothing-is-doubled", f"served or set aside twice: {doubled}")
        if (now := await blocking(_shapes, self.admin)) != shapes:
            raise Violation("topics-keep-their-shape", f"{shapes} has become {now}")
        report = await blocking(verifying.verify, standby.admin, mirroring.NAME, stalled_s=mirroring.STALLED_S)
        if differences := verifying.record_differences(report.partitions):
            raise Violation("verification-agrees", "; ".join(differences))

    async def _served(self, site: Site, waits_for: set[bytes] = frozenset()) -> list[bytes]:
        """Return the committed values of a cluster. Delayed records and open transactions get some time."""
        for _ in range(15):
            if waits_for <= set(values := await self._read(site, TOPICS.__contains__)):
                break
            await asyncio.sleep(1.0)
        return values

    async def _read(self, site: Site, is_wanted: Callable[[str], bool]) -> list[bytes]:
        client = site.client("auditor")
        values = []
        for name, topic in sorted(site.watch.model.newest.topics.items()):
            for partition in topic.partitions if is_wanted(name) else ():
                read = None
                while read is None:
                    leader = site.watch.model.newest.leader_of(name, partition)
                    node = site.machines[leader].node if leader in site.machines else None
                    replica = None if node is None else node.replicas.by_id.get((topic.topic_id, partition))
                    if replica is not None and replica.replica.knows_committed:
                        end = replica.last_stable_offset
                        read = await read_from_leader(client, leader, topic.topic_id, name, partition, end, reader_count=1)
                    await asyncio.sleep(0.0 if read else 0.2)
                values += [record.value for record in read[1]]
        await client.close()
        return values


def _shapes(admin: Admin) -> dict[str, object]:
    """Return the replicas and the own settings of each topic, and its id unless a reversal may replace it."""
    return {
        name: (
            [partition.replicas for partition in admin.topics.describe(name).partitions],
            {key: admin.configs.of_topic(name)[key] for key in OWN_SETTINGS},
            None if name == PRICES else admin.topics.describe(name).id,
        )
        for name in TOPICS
    }
