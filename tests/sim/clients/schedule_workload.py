"""The simulator's delayed-records workload: producers that delay and cancel records, an admin, and a consumer.

The clients report the known outcome of each record to the invariant `delayed-once`.
"""

import asyncio
import random
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from quorumlog.checker.history import Outcome
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.catalogue import FETCH, PRODUCE
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Compression, Record, build_batch, iterate_records
from tests.sim.invariants.schedules import Delayed, DelayedOnce, ExpectedDelivery
from tests.sim.invariants.sight import Violation
from tests.sim.wire import SimWire

from .admin import Admin
from .client import Client
from .connection import INIT_PRODUCER_ID, is_retriable
from .schedule_plan import ADMIN, AT_ONCE, CANCEL, NEVER_DUE_S, PLAIN, TRANSACTORS, ScheduleOp, SchedulesPlan
from .transactor import WALL_START_MS, TransactionalIdUsers, TransactionFailed, Transactor
from .workload import Hang, _all_of

TRANSACTION_TIMEOUT_MS = 2_000
OVERDUE_S = 3.0  # an operation that is so late is left out


class DelayingTransactor(Transactor):
    """A transactional producer that sends prebuilt records, which it looks up in `prepared` by value."""

    prepared: dict[str, Record]

    def _batch(self, values: tuple[str, ...], sequence: int) -> bytes:
        assert self._producer is not None
        records = _numbered([self.prepared[value] for value in values])
        producer_id, epoch = self._producer
        return build_batch(records, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence, is_transactional=True)


class ScheduleWorkload:
    """A single-use workload that sends, cancels and consumes delayed records according to a plan.

    `now` returns the simulation's true time.
    """

    def __init__(
        self,
        plan: SchedulesPlan,
        wire: SimWire,
        node_ids: Sequence[int],
        rng: random.Random,
        now: Callable[[], float],
        judge: DelayedOnce,
    ) -> None:
        self._plan, self._rng, self._now, self._judge = plan, rng, now, judge
        self._clients = [Client(f"delayer-{n}", wire, node_ids, random.Random(rng.getrandbits(64))) for n in range(ADMIN + 2)]
        self._admin, self._count = Admin(self._clients[ADMIN]), 0
        self._producer_ids: dict[int, int] = {}
        self._sequences: dict[tuple[int, str, int], int] = {}
        self._grown: set[str] = set()
        self._transactors = {
            number: DelayingTransactor(
                self._clients[number], f"delayer-{number}", version, TRANSACTION_TIMEOUT_MS, TransactionalIdUsers()
            )
            for version, number in enumerate(TRANSACTORS, 1)
        }

    async def run(self) -> None:
        begun_at = self._now()
        for topic in self._plan.topics:
            if not (answer := await self._admin.create_topic(topic)).is_done:
                raise Hang(f"{topic.name} could not be created: {answer.last}")
            self._clients[-1].spawn(self._consume(self._clients[-1], topic.name), "consumes")
        await _all_of([self._drive(number, begun_at) for number in range(ADMIN + 1)])
        for transactor in self._transactors.values():
            await transactor.begin()  # a new epoch aborts what has vanished

    async def close(self) -> None:
        for client in self._clients:
            await client.close()

    async def _drive(self, number: int, begun_at: float) -> None:
        for count, planned in enumerate(op for op in self._plan.ops if op.client == number):
            await asyncio.sleep(max(0.0, begun_at + planned.at - self._now()))
            op = planned if planned.topic in self._grown else replace(planned, partition=0)
            if self._now() > begun_at + op.at + OVERDUE_S:
                continue
            if op.action == "compact":
                await self._admin.compact_topic(op.topic, 1 + count)
            elif op.action == "grow":
                if (await self._admin.create_partitions(op.topic, 2)).is_done:
                    self._grown.add(op.topic)
            elif op.action == "delete":
                await self._admin.delete_records(op.topic, op.partition, -1)
            else:
                await (self._transact(op) if number in TRANSACTORS else self._send(op))

    # --- producing

    def _records(self, op: ScheduleOp) -> tuple[list[Record], list[Delayed], list[Delayed]]:
        """Build an operation's records, and return them with the delayed ones and the earlier records that they cancel."""
        records, delayed, cancelled = list[Record](), list[Delayed](), list[Delayed]()
        for delay_s in op.delays_s:
            self._count += 1
            name, time_ms = b"r%d" % self._count, WALL_START_MS + int(self._now() * 1000)
            headers: list[tuple[str, bytes | None]] = [] if op.client in TRANSACTORS else [("event-id", name)]
            key = b"k%d" % self._rng.randrange(5)
            if delay_s == CANCEL:
                victim = self._victim(op)
                cancelled += [victim] if victim else []
                key = victim.key if victim else key
                headers.append(("deliver-cancel", victim.name if victim else b"unknown"))
            elif delay_s != AT_ONCE:
                at = ("deliver-at", b"%d" % (time_ms + 1 + delay_s * 1000))
                headers += [("deliver-id", name), self._rng.choice((at, ("deliver-after-ms", b"%d" % round(delay_s * 1000))))]
                delayed.append(Delayed(op.topic, op.partition, key, name, self._now() + delay_s, delay_s == NEVER_DUE_S))
                self._judge.on_sent(delayed[-1])
            value = name + b" " * self._rng.choice((0, 300) if delay_s == AT_ONCE else (0, 20))
            records.append(Record(0, time_ms, key, value, tuple(headers)))
        return _numbered(records), delayed, cancelled

    def _victim(self, op: ScheduleOp) -> Delayed | None:
        """Pick a random acknowledged record that is not yet due as the target of a cancellation, or return None.

        Each record is cancelled at most once. A transaction picks only far-future records, because its cancellation takes effect
        some time after its commit.
        """
        known = [
            record for record in self._judge.records.values() if record.topic == op.topic and record.fate is ExpectedDelivery.ONCE
        ]
        possible = [record for record in known if record.due_at > self._now() and (record.is_far or op.client not in TRANSACTORS)]
        victim = self._rng.choice(possible) if possible else None
        if victim is not None:
            victim.fate = ExpectedDelivery.UNKNOWN
        return victim

    def _acknowledged(self, delayed: list[Delayed], cancelled: list[Delayed]) -> None:
        for record in delayed:
            self._judge.expect(record, ExpectedDelivery.ONCE)
        for record in cancelled:
            self._judge.expect(record, ExpectedDelivery.NEVER if record.is_early(self._now()) else ExpectedDelivery.UNKNOWN)

    async def _send(self, op: ScheduleOp) -> None:
        """Produce an operation's batch, retrying until it is acknowledged unless the producer is not idempotent."""
        client, identity = self._clients[op.client], dict[str, Any]()
        if op.client != PLAIN:
            sequence = self._sequences.get((op.client, op.topic, op.partition), 0)
            self._sequences[op.client, op.topic, op.partition] = sequence + len(op.delays_s)
            identity = {"producer_id": await self._producer_id(op.client), "producer_epoch": 0, "base_sequence": sequence}
        records, delayed, cancelled = self._records(op)
        batch = build_batch(records, compression=self._rng.choice(list(Compression)), **identity)
        topics = [{"name": op.topic, "partition_data": [{"index": op.partition, "records": batch}]}]
        while True:
            answer = await _ask_leader(
                client, op.topic, op.partition, PRODUCE, {"acks": -1, "timeout_ms": 1_000, "topic_data": topics}
            )
            code = ErrorCode.network_exception if answer is None else answer.responses[0].partition_responses[0].error_code
            if code == ErrorCode.none:
                self._acknowledged(delayed, cancelled)
                return
            if not is_retriable(code) and not self._judge.may_lack_batches(op.topic, op.partition):
                raise Violation("client: delayed", f"{op}: {answer}")
            client.refresh()
            if op.client == PLAIN or not is_retriable(code):
                return
            await asyncio.sleep(client.backoff_s())

    async def _producer_id(self, number: int) -> int:
        client, body = self._clients[number], {"transactional_id": None, "producer_id": -1, "producer_epoch": -1}
        while number not in self._producer_ids:
            try:
                answer = await (await client.reach_any()).ask(INIT_PRODUCER_ID, body | {"transaction_timeout_ms": 0}, extra_s=5.0)
                if answer.error_code == ErrorCode.none:
                    self._producer_ids[number] = answer.producer_id
            except ConnectionError:
                pass
            await asyncio.sleep(client.backoff_s())
        return self._producer_ids[number]

    async def _transact(self, op: ScheduleOp) -> None:
        transactor, outcome = self._transactors[op.client], Outcome.FAIL
        await transactor.begin()
        records, delayed, cancelled = self._records(op)
        transactor.prepared = {str(number): record for number, record in enumerate(records)}
        try:
            await transactor.write(op.topic, op.partition, tuple(transactor.prepared))
            await asyncio.sleep(self._rng.choice((0.0, 0.0, 0.3)))
            if op.action == "vanish":
                raise TransactionFailed("it vanishes")
            ended = await transactor.end(commit=op.action == "commit")
            outcome = ended if op.action == "commit" else Outcome.FAIL
        except TransactionFailed:
            transactor.forget()
        if outcome is Outcome.OK:
            self._acknowledged(delayed, cancelled)
        elif outcome is Outcome.FAIL:
            for tracked in delayed:
                self._judge.expect(tracked, ExpectedDelivery.NEVER)
            for tracked in cancelled:
                self._judge.expect(tracked, ExpectedDelivery.ONCE)

    # --- consuming

    async def _consume(self, client: Client, topic: str) -> None:
        """Keep reading partition 0 with read-uncommitted isolation, and check that no parked record is visible."""
        offset = 0
        while True:
            await asyncio.sleep(0.25)
            wanted = {"partition": 0, "fetch_offset": offset, "partition_max_bytes": 1 << 20, "current_leader_epoch": -1}
            view = client.topics.get(topic)
            topics = [] if view is None else [{"topic": topic, "topic_id": view.topic_id, "partitions": [wanted]}]
            answer = await _ask_leader(client, topic, 0, FETCH, {"max_wait_ms": 0, "min_bytes": 0, "topics": topics})
            for read in (partition for of_topic in (answer.responses if answer else ()) for partition in of_topic.partitions):
                if read.error_code:
                    client.refresh()
                    offset += read.error_code == ErrorCode.offset_out_of_range and 10
                data = bytes(read.records or b"")
                for position, header in iterate_headers(data):
                    offset = header.next_offset
                    if not header.is_control:
                        self._judge.on_read(list(iterate_records(data[position:], header, decompressed_bytes_max=1 << 20)))


async def _ask_leader(client: Client, topic: str, partition: int, api_key: int, body: dict[str, Any]) -> Any:
    """Send a request to the partition's leader, and return the response, or None if the leader is unknown or silent."""
    leader = client.leader(topic, partition)
    try:
        return None if leader is None else await (await client.reach(leader.node_id)).ask(api_key, body, extra_s=3.0)
    except ConnectionError:
        return None


def _numbered(records: list[Record]) -> list[Record]:
    return [Record(number, record.timestamp, record.key, record.value, record.headers) for number, record in enumerate(records)]
