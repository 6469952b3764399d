"""Clients that nobody stops or moves: they write to one cluster for the whole run, whichever role it has."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count

from quorumlog.checker.history import Outcome
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Record, build_batch
from tests.sim.clients.connection import OFFSET_COMMIT, is_retriable
from tests.sim.clients.coordinator import GROUP, Coordinator, Unanswered
from tests.sim.clients.transactor import WALL_START_MS, TransactionalIdUsers, TransactionFailed, Transactor
from tests.sim.everything.site import Site
from tests.sim.invariants.sight import Violation

ORDERS, PRICES, TIMERS = "orders", "prices", "timers"
PLACES = ((ORDERS, 0), (ORDERS, 1), (PRICES, 0), (TIMERS, 0))
DELAY_MS = 1_500
READERS = "readers"


@dataclass
class Acknowledged:
    """What one cluster has acknowledged in one term as the primary."""

    values: set[bytes] = field(default_factory=set)
    end: int = 0  # the offset after the producer's last record in the first partition
    committed: int = 0  # the group's offset there


class RefusableTransactor(Transactor):
    """A transactional producer that expects to be refused or fenced by a cluster which is not the primary."""

    async def _back_off_or_raise(self, code: int, what: str) -> None:
        if code in (ErrorCode.policy_violation, ErrorCode.invalid_txn_state):
            raise TransactionFailed(what)
        await super()._back_off_or_raise(code, what)

    def _check_fenced(self, code: int, what: str) -> None:
        pass


class Residents:
    """A producer, a transactional producer and a group at one cluster. A write that a closed cluster accepts is a Violation."""

    def __init__(self, site: Site, numbers: count[int]) -> None:
        self.site = site
        self.acknowledged = Acknowledged()
        self._numbers = numbers
        self._closed_at: float | None = None
        self._tasks: list[asyncio.Task[None]] = []

    def start(self) -> None:
        self._tasks = [asyncio.create_task(work) for work in (self._produce(), self._transact(), self._commit())]

    def check(self) -> None:
        """Raise what a client has raised."""
        for task in self._tasks:
            if task.done():
                task.result()

    def stop(self) -> None:
        self.check()
        for task in self._tasks:
            task.cancel()

    def close(self) -> None:
        """Expect that the cluster acknowledges no write that begins from now on."""
        if self._closed_at is None:
            self._closed_at = self.site.loop.now

    def open(self) -> None:
        self._closed_at = None

    def take_acknowledged(self) -> Acknowledged:
        taken, self.acknowledged = self.acknowledged, Acknowledged()
        return taken

    def _accept(self, values: list[bytes], began_at: float) -> None:
        if self._closed_at is not None and began_at > self._closed_at:
            raise Violation("one-writer", f"{self.site.cluster_id} is not the primary, and has acknowledged {values}")
        self.acknowledged.values.update(values)

    async def _produce(self) -> None:
        client = self.site.client("producer")
        while True:
            await asyncio.sleep(client.rng.uniform(0.0, 0.3))
            topic, partition = client.rng.choice(PLACES)
            value = b"v%d" % next(self._numbers)
            headers = (("deliver-after-ms", b"%d" % DELAY_MS),) if topic == TIMERS else ()
            batch = build_batch([Record(0, WALL_START_MS + int(client.now() * 1000), value, value, headers)])
            topics = [{"name": topic, "partition_data": [{"index": partition, "records": batch}]}]
            began_at = self.site.loop.now
            code, offset = ErrorCode.leader_not_available, -1
            if (leader := client.leader(topic, partition)) is not None:
                with suppress(ConnectionError):
                    connection = await client.reach(leader.node_id)
                    body = {"acks": -1, "timeout_ms": 1_000, "topic_data": topics}
                    answer = (await connection.ask(PRODUCE, body, extra_s=1.0)).responses[0].partition_responses[0]
                    code, offset = answer.error_code, answer.base_offset
            if code == ErrorCode.none:
                self._accept([value], began_at)
                if (topic, partition) == PLACES[0]:
                    self.acknowledged.end = offset + 1
            elif is_retriable(code):
                client.refresh()
            elif code != ErrorCode.policy_violation:
                raise Violation("client: produce", f"{topic}-{partition} responds with the code {code}")

    async def _transact(self) -> None:
        client = self.site.client("transactor")
        writer = RefusableTransactor(client, "till", client.rng.choice((1, 2)), 10_000, TransactionalIdUsers())
        while True:
            await writer.begin()
            await asyncio.sleep(client.rng.uniform(0.0, 0.8))
            began_at = self.site.loop.now
            values = [f"t{next(self._numbers)}" for _ in range(2)]
            try:
                for partition, value in enumerate(values):
                    await writer.write(ORDERS, partition, (value,))
                    await asyncio.sleep(client.rng.uniform(0.0, 0.4))
            except TransactionFailed:
                writer.forget()
                continue
            if await writer.end(commit=True) is Outcome.OK:
                self._accept([value.encode() for value in values], began_at)

    async def _commit(self) -> None:
        """Commit the offset after the producer's last record, except at a standby, which allows commits."""
        client = self.site.client("reader")
        coordinator = Coordinator(client, READERS, key_type=GROUP)
        while True:
            await asyncio.sleep(client.rng.uniform(0.1, 0.5))
            if self._closed_at is not None or not self.acknowledged.end:
                continue
            acknowledged = self.acknowledged
            offset = acknowledged.end
            partitions = [{"partition_index": 0, "committed_offset": offset, "committed_metadata": ""}]
            body = {
                "group_id": READERS,
                "generation_id_or_member_epoch": -1,
                "topics": [{"name": ORDERS, "partitions": partitions}],
            }
            with suppress(Unanswered):
                answer = await coordinator.ask(
                    OFFSET_COMMIT, body, version=8, code_of=lambda response: response.topics[0].partitions[0].error_code
                )
                if answer.code == ErrorCode.none:
                    acknowledged.committed = offset
