"""A run of `everything`: traffic and faults in the first cluster, the drills, and more traffic after each of them."""

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from functools import partial

from quorumlog.admin import AdminError
from quorumlog.admin.mirrors import ending
from tests.sim.blocking import blocking, interrupted, simulated_commands
from tests.sim.clients.workload import Hang, _all_of
from tests.sim.everything import drawing, mirroring
from tests.sim.everything.inventory import Inventory, create_all, take_inventory
from tests.sim.everything.ledger import Ledger, NamedPartition
from tests.sim.everything.producers import FAR_S
from tests.sim.everything.restoring import not_uploaded, restore
from tests.sim.everything.site import Destination, RebuiltSite, Site
from tests.sim.everything.visit import SiteClients
from tests.sim.plan import Plan
from tests.sim.wire import Factory, SimServer

LATER_TRAFFIC_S, CUTS_APART_S = 0.6, 0.5


class EverythingWorld(Site):
    """A simulation that combines all features with a disaster recovery drill. It also acts as the first cluster."""

    ends_within_s = 150.0

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        assert plan.everything is not None
        self._everything, self._skipped_s = plan.everything, 0.0
        self._destination = Destination(plan.everything.destination, self)
        self._rebuilt: RebuiltSite | None = None
        turn = plan.seed // len(drawing.DRILLS)
        self._is_standby, self._returns_empty = turn % 2 == 1, turn % 3 != 2
        self._ledger = Ledger(plan.everything.topics, lambda: self.loop.now + self._skipped_s)

    def run(self) -> None:
        with simulated_commands(self.loop, {site.kafka_host: site.wire for site in (self, self._destination)}, self.rng):
            super().run()

    async def _run(self) -> None:
        self.loop.call_later(self.ends_within_s, self.fail, Hang(f"the run has not ended within {self.ends_within_s} s"))
        await self.within(self._clients, self._run_drill())

    async def _run_drill(self) -> None:
        drills = {
            drawing.STAY: self._work_among_faults,
            drawing.PROMOTION: self._promotion,
            drawing.MIGRATION: self._migration,
            drawing.FAILOVER: self._failover,
            drawing.RESTORE: self._restore,
            drawing.FLUSHED_RESTORE: self._flushed_restore,
        }
        await self.start()
        await create_all(self, self._everything)
        self._visit = SiteClients(self._everything, self, self._ledger)
        await self._visit.arrive({})
        await drills[self._everything.drill]()
        self._advance_clocks()
        await self._visit.finish()
        self._visit.site.is_last = True
        await self._visit.site.stop()
        self.events_sent = len(self._ledger.sent)

    # --- the drills

    async def _promotion(self) -> None:
        await self._mirror(self, self._destination)
        await _all_of([self._work_among_faults(), self._destination.inject_faults_and_recover()])
        await self._promote(self, self._destination, await self._leave())

    async def _migration(self) -> None:
        """Migrate to the second cluster and back.

        The first copy has to handle compacted and deleted records. The failback can continue the existing logs.
        """
        await self._work_among_faults()
        await self._migrate(self, self._destination)
        await self._migrate(self._destination, self)

    async def _failover(self) -> None:
        """Cut the mirror off from its source node by node, fail over, and migrate back.

        The clients of the source continue for a while, so the clusters diverge.
        """
        destination = self._destination
        await self._mirror(self, destination)
        for lines in destination.lines.values():
            self.loop.call_later(self._everything.lost_at_s - self.rng.uniform(0.0, CUTS_APART_S), lines.cut)
        await _all_of([self._work_among_faults(), destination.inject_faults_and_recover()])
        inventory = await self._leave()
        if self._returns_empty:
            await self._return_empty()
        await self._interrupt(60, partial(ending.fail_over, name=mirroring.NAME), destination)
        ends, _ = await asyncio.gather(blocking(mirroring.fail_over, destination.admin, self._ledger), self.stop())
        await self._arrive(destination, self._mirrored(inventory).constant(), ends)
        await self._migrate(destination, self)

    async def _restore(self) -> None:
        """Restore the second cluster from a copy of the bucket that was taken during the faults."""
        await blocking(self.admin.logs.flush)
        objects: dict[str, bytes] = {}
        self.loop.call_later(self._everything.lost_at_s, objects.update, self.objects.objects)
        await self._work_among_faults()
        inventory = await self._leave()
        await self._arrive(self._destination, inventory.constant(), await self._restore_from(objects))

    async def _flushed_restore(self) -> None:
        """Flush the logs to the bucket, and restore from it. Only topics that are not uploaded may lose records."""
        await self._work_among_faults()
        inventory, empty = await self._leave(), not_uploaded(self._ledger)
        await blocking(self.admin.logs.flush, timeout_s=mirroring.STALLED_S)
        ends = await self._restore_from(dict(self.objects.objects))
        await self._arrive(self._destination, inventory.without_records(empty), {place: 0 for place in ends if place[0] in empty})

    # --- their steps

    async def _work_among_faults(self) -> None:
        await _all_of([self._visit.work(self.plan.heal_at_s, has_faults=True), self.inject_faults_and_recover()])

    async def _leave(self) -> Inventory:
        await self._visit.leave()
        return await blocking(take_inventory, self._visit.site.admin, self._everything)

    async def _arrive(self, site: Site, inventory: Inventory, ends: Mapping[NamedPartition, int]) -> None:
        site.note(f"the clients arrive; records may be lost from {ends}")
        inventory.check_arrived(await blocking(take_inventory, site.admin, self._everything))
        self._visit = SiteClients(self._everything, site, self._ledger)
        await self._visit.arrive(ends)
        await self._visit.work(LATER_TRAFFIC_S)

    async def _mirror(self, source: Site, site: Site) -> None:
        site.expect_copies()
        await site.start()
        if self._is_standby:
            await self._interrupt(400, mirroring.standby, site, source)
            await blocking(mirroring.standby, site.admin, source.admin)
        else:
            await blocking(mirroring.create, site.admin, source.admin, self._ledger)
        site.note("the mirror is created")

    def _mirrored(self, inventory: Inventory) -> Inventory:
        """Return the inventory that the mirror's cluster should have. Only a standby enables tiered storage."""
        return inventory if self._is_standby else inventory.mirrored()

    async def _interrupt(self, waits_max: int, command: Callable[..., object], *sites: Site) -> None:
        with ExitStack() as opened:
            admins = [opened.enter_context(site.new_admin()) for site in sites]
            await interrupted(self.rng.randint(1, waits_max), command, *admins)

    async def _return_empty(self) -> None:
        self._rebuilt = rebuilt = self._outside.run(RebuiltSite, self)
        await rebuilt.start()
        for lines in self._destination.lines.values():
            lines.redirect(rebuilt.wire)
        await blocking(mirroring.wait_for_alert, self._destination.admin)
        await asyncio.sleep(self.rng.uniform(0.0, 1.0))
        await rebuilt.stop()

    async def _migrate(self, source: Site, site: Site) -> None:
        inventory = await self._leave()
        try:
            await self._mirror(source, site)
        except AdminError as error:
            # Retention can overtake a continued topic between the plan and the first fetch. The command must say so. The
            # verification then checks that the topic has retention, and applies the runbook's remedy.
            if not error.details or not all(mirroring.OVERTAKEN in detail for detail in error.details):
                raise
        await self._promote(source, site, inventory)

    async def _promote(self, source: Site, site: Site, inventory: Inventory) -> None:
        await blocking(mirroring.verify, site.admin, self._ledger, is_way_back=site is self)
        promote = partial(mirroring.promote, is_way_back=site is self)
        await self._interrupt(300, promote, site)
        await blocking(promote, site.admin)
        await _all_of([source.stop(), self._arrive(site, self._mirrored(inventory), {})])

    async def _restore_from(self, objects: dict[str, bytes]) -> dict[NamedPartition, int]:
        await self.stop()
        ends = await restore(self._destination, objects, self.watch.model.newest, self._ledger)
        await self._destination.start()
        return ends

    def _advance_clocks(self) -> None:
        self._skipped_s = FAR_S
        for machine in self._visit.site.machines.values():
            machine.clock.wall_start_ms += round(1000 * FAR_S)

    # --- both clusters share the loop

    def _running_site(self) -> Site:
        if self._rebuilt is not None and self.loop.running.startswith(RebuiltSite.node_title):
            return self._rebuilt
        return self._destination if self.loop.running.startswith(Destination.node_title) else self

    def _listen(self, node_id: int, factory: Factory) -> SimServer:
        return self._running_site().wire.listen(node_id, factory)

    def on_logged_error(self, text: str, error: BaseException) -> None:
        Site.on_logged_error(self._running_site(), text, error)

    def allowance_counts(self) -> Counter[str]:
        return super().allowance_counts() + self._destination.allowance_counts()

    def _look(self) -> None:
        self._destination._look()
        if self._rebuilt is not None:
            self._rebuilt._look()
        super()._look()
