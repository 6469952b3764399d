"""The consumer group and share groups of the `everything` workload, which report received records to the ledger."""

import asyncio
from dataclasses import replace

from quorumlog.checker.history import Operation, Poll
from tests.sim.clients.group_workload import GroupWorkload
from tests.sim.clients.share_member import ShareMember
from tests.sim.everything.ledger import Ledger
from tests.sim.everything.site import Site
from tests.sim.invariants.groups import GroupBook, Key
from tests.sim.invariants.shares import ACCEPT, Delivery, ShareBook
from tests.sim.plan import EverythingPlan
from tests.sim.world import GROUPS_SETTLE_WITHIN_S


class BookWithGaps(GroupBook):
    """A group checker that tolerates offset gaps and offsets that were committed on another cluster.

    The ledger detects skipped records instead.
    """

    def on_commit(self, key: Key, token: str, offset: int, *, is_of_member: bool, now: float) -> None:
        super().on_commit(key, token, offset, is_of_member=False, now=now)

    def on_fetched(self, key: Key, token: str, offset: int, *, asked_at: float, now: float) -> None:
        pass


class Readers(GroupWorkload):
    book_type = BookWithGaps


class Worker(ShareMember):
    ledger: Ledger

    def _verdict(self, delivery: Delivery) -> int | None:
        verdict, record = super()._verdict(delivery), delivery.record
        if record is not None and (entry := self.ledger.find(delivery.key, (record.value or b"").decode())) is not None:
            (self.ledger.finished if verdict == ACCEPT else self.ledger.delivered).add(entry.name)
        return verdict


class Consumers:
    """The consumer group members and share group workers of one cluster, which are active from `run` until `leave`."""

    def __init__(self, plan: EverythingPlan, site: Site, ledger: Ledger, *, has_faults: bool) -> None:
        self._ledger, nodes = ledger, sorted(site.machines)
        readers = plan.readers if has_faults else replace(plan.readers, ops=plan.readers.ops[:1])
        self._readers = Readers(readers, site.wire, nodes, site.rng, self._on_operation, site.note, lambda _topic: ())
        self._workers = [
            Worker(one, site.client(one.name), nodes, ShareBook(one.name, one.topics, one.settings)) for one in plan.workers
        ]
        site.share_books = [one.book for one in self._workers]
        for worker in self._workers:
            worker.ledger, worker.forgets = ledger, has_faults and worker.forgets

    async def run(self) -> None:
        for worker in self._workers:
            worker.start()
        await self._readers.run()

    async def leave(self) -> None:
        await asyncio.gather(self._readers._leave_all(GROUPS_SETTLE_WITHIN_S), *(one.leave() for one in self._workers))
        await self._readers.close()
        for worker in self._workers:
            worker.book.check_deliveries()

    def _on_operation(self, operation: Operation) -> None:
        for step in (one for one in operation.steps if isinstance(one, Poll)):
            topic, _, partition = step.key.rpartition("-")
            found = (self._ledger.find((topic, int(partition)), value) for _, value in step.records)
            self._ledger.consumed.update(one.name for one in found if one is not None)
