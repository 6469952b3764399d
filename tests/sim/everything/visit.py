"""Runs the clients against one cluster of a recovery drill: `arrive`, `work`, and then `leave` or `finish`."""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from itertools import chain

from quorumlog.metadata import growth
from quorumlog.wire.codes import ApiKey
from tests.sim.blocking import blocking
from tests.sim.clients.admin import Admin
from tests.sim.clients.workload import _all_of
from tests.sim.everything.auditor import Auditor
from tests.sim.everything.consumers import Consumers
from tests.sim.everything.ledger import Ledger, NamedPartition
from tests.sim.everything.producers import FAR_S, MOVERS, Producers
from tests.sim.everything.site import Site
from tests.sim.everything.topics import GROWTH, TRANSACTIONS, VALIDATION, Topic
from tests.sim.invariants.sight import Violation
from tests.sim.plan import EverythingPlan

PAID_WITHIN_S, PAUSE_S = 20.0, 0.4
NEW_PRODUCER = {"transactional_id": None, "producer_id": -1, "producer_epoch": -1}


class SiteClients:
    """The producers, consumers and auditor of a run while they use one cluster. The methods raise Violation."""

    def __init__(self, plan: EverythingPlan, site: Site, ledger: Ledger) -> None:
        self._plan, self.site, self._ledger = plan, site, ledger

    async def arrive(self, ends: Mapping[NamedPartition, int]) -> None:
        """Connect the clients, and check that all required records can be read.

        `ends` has the partitions in which the drill may have lost records.
        """
        site, ledger = self.site, self._ledger
        topics = (await blocking(site.admin.metadata, list(ledger.topics))).topics
        self._steps = {name: growth.steps_of(site.image(), name) for name in topics}
        producer = await blocking(site.admin.transport.request, ApiKey.INIT_PRODUCER_ID, NEW_PRODUCER)
        self._producers = Producers(site.client("producer"), ledger, producer.producer_id)
        ledger.cut(ends)
        self._auditor = Auditor(
            site.client("auditor"), ledger, [tuple(place) for topic in topics.values() for place in topic.places()]
        )
        await self._await()
        if ends:
            ledger.promise_below(ends)
            ledger.note_positions(await blocking(site.admin.groups.offsets, MOVERS))
        await self._await(ledger.missing_records)

    async def work(self, lasts_s: float, *, has_faults: bool = False) -> None:
        await self._resend_events()
        topics, until = self._plan.topics, self.site.loop.now + lasts_s
        self._consumers = Consumers(self._plan, self.site, self._ledger, has_faults=has_faults)
        work = [self._consumers.run(), self._transact(until), *(self._produce(topic, until) for topic in topics)]
        await _all_of([*work, *(self._grow(topic, lasts_s) for topic in topics if topic.has(GROWTH))])
        self.site.note("the producers have ended")

    async def leave(self) -> None:
        """Disconnect the clients, leaving an unconsumed record and a pending timer in each partition."""
        await self._consumers.leave()
        for delay_s in (0.0, FAR_S):
            await _all_of([self._producers.send(place, delay_s) for place in self._auditor.places])
        await self._await(self._ledger.missing_records)
        await self._close()

    async def finish(self) -> None:
        """Wait until all timers have fired and all groups have all records. Then check everything with a new auditor."""
        await self._await(self._ledger.missing_records, self._ledger.missing_work)
        await self._resend_events()
        await self._auditor.client.close()
        self._auditor = Auditor(self.site.client("last auditor"), self._ledger, self._auditor.places)
        await _all_of([self._consumers.leave(), self._await(self._ledger.missing_records)])
        await self._close()

    async def _resend_events(self) -> None:
        await _all_of([self._producers.resend_events(place) for place in self._auditor.places])

    async def _produce(self, topic: Topic, until: float) -> None:
        if topic.has(VALIDATION):
            await self._producers.send_invalid((topic.name, 0))
        while self.site.loop.now < until:
            await self._producers.send(self.site.rng.choice([place for place in self._auditor.places if place[0] == topic.name]))
            await asyncio.sleep(self.site.rng.uniform(0.0, PAUSE_S))

    async def _transact(self, until: float) -> None:
        while self.site.loop.now < until and any(topic.has(TRANSACTIONS) for topic in self._plan.topics):
            await self._producers.transact()
            await asyncio.sleep(self.site.rng.uniform(0.0, PAUSE_S))

    async def _grow(self, topic: Topic, within_s: float) -> None:
        """Grow the topic to two partitions. After a disaster, repeat a growth that is lost or unfinished."""
        steps = self._steps[topic.name]
        if steps[-1].ends is None if steps else (topic.name, 1) not in self._auditor.places:
            await asyncio.sleep(self.site.rng.uniform(0.0, 0.7 * within_s))
            await Admin(self._producers.client).grow_in_order(topic.name, 1, 2, 0.1)
            self._auditor.follow((topic.name, 1))

    async def _await(self, *debts: Callable[[], Iterator[Violation]]) -> None:
        """Wait until the auditor has read all committed records and no check in `debts` yields a violation."""
        since = self.site.loop.now
        while (violation := next(chain(self._auditor.unread(since), *(check() for check in debts)), None)) is not None:
            if self.site.loop.now > since + PAID_WITHIN_S:
                raise violation
            await asyncio.sleep(0.05)

    async def _close(self) -> None:
        await self._auditor.client.close()
        await self._producers.client.close()
        self.site.note("the clients have left")
