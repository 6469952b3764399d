"""The simulator's basic workload, which runs the planned producers, readers and admins, and finally reads everything.

    workload = Workload(plan, wire, node_ids, rng, record)
    await workload.run()              during the faults
    await workload.finish(timeout_s)  after all faults

Create the workload in the context of the clients' simulated process, because it runs in the context that creates it.
"""

import asyncio
import random
from collections.abc import Callable, Coroutine, Sequence
from typing import Any

from quorumlog.checker.history import Operation
from quorumlog.metadata.configs.topic import EARLY_ACKS
from quorumlog.wire.records.record import Compression
from tests.sim.wire import SimWire

from .admin import Admin
from .client import Client
from .plan import ClientPlan, Op, TopicPlan, WorkloadPlan, draw_workload
from .processes import Processes, Slots
from .producer import ALL, LEADER, GivenUp, Producer
from .reader import EARLIEST, LATEST, Reader

__all__ = ["Hang", "Workload", "draw_workload"]

OVERDUE_S = 1.0  # a poll that is so late is left out, as an application would poll less often


class Hang(Exception):
    """Raised when an operation does not finish in time although no fault prevents it; the message names it."""


class Workload:
    """A single-use workload that runs the producers, readers and admin clients of a plan.

    `finish` or `close` closes all its clients.
    """

    def __init__(
        self,
        plan: WorkloadPlan,
        wire: SimWire,
        node_ids: Sequence[int],
        rng: random.Random,
        record: Callable[[Operation], None],
        record_events: Callable[[Operation], None] | None = None,
        record_deletion: Callable[[str, int, int], None] = lambda topic, partition, low_watermark: None,
        on_given_up: GivenUp = lambda topic, partition, producer_id, sequences: None,
    ) -> None:
        """Create the plan's clients, which pass their finished operations to `record`.

        If the plan sends duplicate events, `record_events` receives the sends instead. `record_deletion` receives the topic,
        partition and low watermark of each confirmed deletion. `on_given_up` is passed to each `Producer`.
        """
        self.plan = plan
        self._record_sends = record if record_events is None or not plan.is_about_events else record_events
        self._wire = wire
        self._node_ids = list(node_ids)
        self._rng = rng
        self._record = record
        self._record_deletion = record_deletion
        self._on_given_up = on_given_up
        self._processes = Processes()
        self._loop = asyncio.get_running_loop()
        self._begun_at = self._loop.time()
        self._keeps = {topic.name: plan.keeps(topic.name) for topic in (*plan.topics, *plan.later)}
        self._partitions: dict[str, int] = {}  # of topics that certainly are there: how many at least
        self._refusals: dict[str, str] = {}  # of topics that could not be created: the last answer
        self._pending: dict[int, str] = {}  # of each client the operation under way, in words
        self._finishing: list[Reader] = []
        self._clients = [self._make(number, client) for number, client in enumerate(plan.clients)]
        self._creator = Admin(self._client("creator"))
        compacted = tuple(topic for topic in self._keeps if plan.is_compacted(topic))
        others = tuple(topic for topic in self._keeps if topic not in compacted)
        self._auditors = [
            self._reader(name, ClientPlan("reader", topics=topics))
            for name, topics in (("auditor", others), ("auditor of what is compacted", compacted))
            if topics
        ]

    # --- running

    async def run(self) -> None:
        """Create the topics and start each planned operation at its time, without waiting for sends to finish."""
        self._begun_at = self._loop.time()
        work = [self._create(self._creator, topic) for topic in self.plan.topics]
        work += [self._drive(number) for number in range(len(self._clients))]
        await _all_of(work)

    async def flush(self) -> None:
        """Wait until every producer's batches are acknowledged or given up."""
        await _all_of([client.flush() for client in self._clients if isinstance(client, Producer)])

    async def finish(self, timeout_s: float) -> None:
        """Wait for pending sends, let every reader reread its topics to the end, and raise Hang on a timeout."""
        try:
            async with asyncio.timeout(timeout_s):
                await self.flush()
                self._check_topics()
                readers = [client for client in (*self._clients, *self._auditors) if isinstance(client, Reader)]
                await _all_of([self._read_to_end(reader) for reader in readers])
        except TimeoutError:
            raise Hang(f"not done {timeout_s} s after all faults: {self.pending()}") from None
        finally:
            await self.close()

    async def close(self) -> None:
        """Close all clients without waiting for their pending operations."""
        for client in (*self._clients, self._creator, *self._auditors):
            await client.close()

    # --- making clients

    def _make(self, number: int, plan: ClientPlan) -> Producer | Reader | Admin:
        name = f"{plan.kind}-{number}"
        match plan.kind:
            case "reader":
                return self._reader(name, plan)
            case "admin":
                return Admin(self._client(name))
            case "idempotent" | "plain" | "leader":
                return Producer(
                    self._client(name),
                    Slots(self._processes),
                    self._record_sends,
                    is_idempotent=plan.kind == "idempotent",
                    acks=LEADER if plan.kind == "leader" else ALL,
                    compression=Compression[plan.compression.upper()],
                    delivery_timeout_s=plan.delivery_timeout_s,
                    promises=self._keeps_acks_1 if plan.kind == "leader" else self._keeps.__getitem__,
                    on_given_up=self._on_given_up,
                )
            case _:
                raise ValueError(f"client {number} is of no known kind: {plan.kind!r}")

    def _keeps_acks_1(self, topic: str) -> bool:
        return self._keeps[topic] and EARLY_ACKS not in self.plan.topic(topic).configs

    def _client(self, name: str) -> Client:
        return Client(name, self._wire, self._node_ids, random.Random(self._rng.getrandbits(64)))

    def _reader(self, name: str, plan: ClientPlan) -> Reader:
        return Reader(
            self._client(name),
            plan.topics,
            self._processes,
            # A reader of compacted or deduplicated topics rightly misses records, so its polls stay out of the history.
            self._forget if self.plan.is_about_events or any(map(self.plan.is_compacted, plan.topics)) else self._record,
            reset=LATEST if plan.reset == "latest" else EARLIEST,
            max_wait_s=plan.max_wait_s,
            partition_bytes_max=plan.partition_bytes_max,
            reads_committed=self.plan.reads_committed,
        )

    def _forget(self, operation: Operation) -> None:
        """Discard an operation instead of recording it in the history."""

    # --- operations

    async def _drive(self, number: int) -> None:
        """Perform the planned operations of client `number`, each at its time."""
        client = self._clients[number]
        for op in [op for op in self.plan.ops if op.client == number]:
            late_s = self._loop.time() - self._begun_at - op.at
            if late_s < 0:
                await asyncio.sleep(-late_s)
            match client:
                case Producer():
                    how = {"payload_bytes": op.payload_bytes, "keys": op.keys}
                    client.send(op.topic, op.partition, _values(op), are_events=op.is_event, **how)
                case Reader():
                    await self._read(number, client, op, is_overdue=late_s > OVERDUE_S)
                case Admin():
                    await self._administer(number, client, op)

    async def _read(self, number: int, reader: Reader, op: Op, *, is_overdue: bool) -> None:
        assert op.action in ("poll", "restart-reader"), op
        if op.action == "restart-reader":
            reader.start_over()
        elif not is_overdue:
            self._pending[number] = f"the poll of {op.at} s of client {number}"
            await reader.poll()
            del self._pending[number]

    async def _administer(self, number: int, admin: Admin, op: Op) -> None:
        self._pending[number] = f"{op.action} {op.topic} of {op.at} s"
        match op.action:
            case "create-topic":
                await self._create(admin, self.plan.topic(op.topic))
            case "delete-topic":
                await admin.delete_topic(op.topic)
            case "create-partitions":
                if (await admin.create_partitions(op.topic, op.count)).is_done:
                    self._partitions[op.topic] = max(op.count, self._partitions.get(op.topic, 0))
            case "grow-in-order":
                if op.topic in self._partitions:
                    await admin.grow_in_order(op.topic, self._partitions[op.topic], op.count, float(op.value))
                    self._partitions[op.topic] = op.count
            case "compact-topic":
                await admin.compact_topic(op.topic, op.count)
            case "alter-topic":
                await admin.alter_topic(op.topic, dict(pair.split("=") for pair in op.value.split()))
            case "delete-records":
                low_watermark = await admin.delete_records(op.topic, op.partition, op.count)
                if low_watermark is not None:
                    self._record_deletion(op.topic, op.partition, low_watermark)
            case _:
                raise ValueError(f"an admin cannot {op.action}")
        del self._pending[number]

    async def _create(self, admin: Admin, topic: TopicPlan) -> None:
        answer = await admin.create_topic(topic)
        if answer.is_done:
            self._partitions.setdefault(topic.name, topic.partitions)
        else:
            self._refusals[topic.name] = answer.last

    # --- the end

    def pending(self) -> str:
        """Return a description of all operations that are still waiting for a response."""
        sends = [client.pending() for client in self._clients if isinstance(client, Producer)]
        return "; ".join([*self._pending.values(), *filter(None, sends), *(reader.describe() for reader in self._finishing)])

    def _check_topics(self) -> None:
        missing = [
            f"{topic.name} ({self._refusals[topic.name]})" for topic in self.plan.topics if topic.name not in self._partitions
        ]
        if missing:
            raise Hang(f"topics could not be created: {', '.join(missing)}")

    async def _read_to_end(self, reader: Reader) -> None:
        """Let the reader read to the end of each of its topics that retains all records or is compacted."""
        counts = {
            topic: count
            for topic, count in self._partitions.items()
            if topic in reader.topics and (self._keeps[topic] or self.plan.is_compacted(topic))
        }
        self._finishing.append(reader)
        await reader.read_to_end(counts)
        self._finishing.remove(reader)


def _values(op: Op) -> tuple[str, ...]:
    if op.is_event:
        return tuple(op.value.split())
    return (op.value,) if op.count == 1 else tuple(f"{op.value}.{index}" for index in range(op.count))


async def _all_of(work: Sequence[Coroutine[Any, Any, None]]) -> None:
    """Run the coroutines concurrently until all finish, and cancel the rest if one fails."""
    tasks = [asyncio.get_running_loop().create_task(coroutine) for coroutine in work]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)
