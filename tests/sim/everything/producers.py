"""The producers in one cluster: records, events, timers and transactions, as the features of each topic allow."""

import asyncio
from collections import Counter

from quorumlog.checker.history import Outcome
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.codec import Struct
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Record, build_batch
from tests.sim.clients.client import Client
from tests.sim.clients.connection import is_retriable
from tests.sim.clients.schedule_workload import DelayingTransactor, _numbered
from tests.sim.clients.transactor import WALL_START_MS, TransactionalIdUsers, TransactionFailed
from tests.sim.everything.ledger import Ledger, NamedPartition, TrackedRecord, Transaction
from tests.sim.everything.topics import DEDUPLICATION, DELAYS, TRANSACTIONS
from tests.sim.invariants.mirrors import TRANSACTION_KEY
from tests.sim.invariants.sight import Violation

MOVERS = "movers"  # the group whose offsets the transactions commit
FAR_S = 900.0  # such a timer waits until the clocks are advanced, after the last drill
DELAYS_S = (0.0, 0.0, 0.0, 0.2, 0.8, FAR_S)
VALUE_BYTES, FIRST_SCHEMA = 100, b"\0\0\0\0\1"


class Producers:
    """Writes records and transactions to one cluster, and enters them in the ledger. The caller closes the client."""

    def __init__(self, client: Client, ledger: Ledger, producer_id: int) -> None:
        self.client, self._rng, self._ledger, self._producer_id = client, client.rng, ledger, producer_id
        self._sequences, self._positions = Counter[NamedPartition](), Counter[NamedPartition]()

    async def send(self, place: NamedPartition, delay_s: float | None = None) -> None:
        """Produce one new record, and wait for its acknowledgment. Calls for the same partition must not overlap."""
        record, sequence = self._new(place, None, delay_s), self._sequences[place]
        self._sequences[place] += 1
        batch = build_batch([self._record(record)], producer_id=self._producer_id, producer_epoch=0, base_sequence=sequence)
        record.acknowledged_offset = (await self._produce(place, batch)).base_offset
        record.is_promised = True

    async def resend_events(self, place: NamedPartition) -> None:
        """Resend the events of a partition to exercise deduplication.

        Deleted records are skipped, because a new replica does not learn their ids.
        """
        sent = (record for record in self._ledger.sent.values() if record.place == place and not self._ledger.is_deleted(record))
        if events := [record for record in sent if record.is_event and not record.delay_s]:
            await self._produce(place, build_batch(_numbered([self._record(record) for record in events])))
        for record in events:
            record.is_promised = True

    async def send_invalid(self, place: NamedPartition) -> None:
        await self._produce(place, build_batch([Record(0, WALL_START_MS, b"k", b"invalid")]), ErrorCode.invalid_record)

    async def transact(self) -> None:
        """Run one transaction that writes to each transactional topic and commits a group offset. It may abort at random."""
        places = [(name, 0) for name, topic in self._ledger.topics.items() if topic.has(TRANSACTIONS)]
        writer = DelayingTransactor(
            self.client, f"x{len(self._ledger.transactions)}", self._rng.choice((1, 2)), 60_000, TransactionalIdUsers()
        )
        await writer.begin()
        self._ledger.transactions.append(transaction := Transaction(writer._producer[0]))
        commits, outcome, records = self._rng.random() < 0.75, Outcome.FAIL, []
        try:
            records = [await self._write(writer, place, transaction) for place in places]
            await self._commit_position(writer, self._rng.choice(places), transaction)
            transaction.is_aborted = not commits
            outcome = await writer.end(commit=commits)
        except TransactionFailed:
            writer.forget()
        if outcome is not Outcome.OK:
            transaction.is_aborted, transaction.position = transaction.is_aborted or outcome is Outcome.FAIL, None
            await writer.begin()  # the next epoch ends the transaction
        for record in records if commits and outcome is Outcome.OK else ():
            record.is_promised = True

    async def _write(self, writer: DelayingTransactor, place: NamedPartition, whole: Transaction) -> TrackedRecord:
        record = self._new(place, whole, None)
        writer.prepared = {record.name: self._record(record)}
        (record.acknowledged_offset,) = await writer.write(*place, (record.name,))
        return record

    async def _commit_position(self, writer: DelayingTransactor, place: NamedPartition, whole: Transaction) -> None:
        if (offset := self._ledger.read_to[place]) > self._positions[place]:
            self._positions[place], whole.position = offset, (place, offset)
            await writer.commit_offsets(MOVERS, {place: offset})

    def _new(self, place: NamedPartition, whole: Transaction | None, delay_s: float | None) -> TrackedRecord:
        """Add a new random record to the ledger, and return it.

        Timers and events have unique keys, so that compaction cannot hide their loss.
        """
        ledger, rng = self._ledger, self._rng
        topic, name = ledger.topics[place[0]], f"r{len(ledger.sent)}"
        delay_s = (rng.choice(DELAYS_S) if delay_s is None else delay_s) * topic.has(DELAYS)
        is_event = topic.has(DEDUPLICATION) and whole is None and rng.random() < 0.6
        key = name if delay_s or is_event or rng.random() < 0.4 else f"k{rng.randrange(2)}"
        key = key if whole is None else TRANSACTION_KEY.decode() + key
        ledger.sent[name] = TrackedRecord(name, topic, place, key, ledger.now() + delay_s, delay_s, is_event, whole)
        return ledger.sent[name]

    def _record(self, one: TrackedRecord) -> Record:
        name, time_ms = one.name.encode(), WALL_START_MS + int(1000 * self._ledger.now())
        headers = [("event-id", name)] * one.is_event + [("deliver-after-ms", b"%d" % (1000 * one.delay_s))] * bool(one.delay_s)
        return Record(0, time_ms, one.key.encode(), FIRST_SCHEMA + name.ljust(VALUE_BYTES), tuple(headers))

    async def _produce(self, place: NamedPartition, batch: bytes, expected: ErrorCode = ErrorCode.none) -> Struct:
        while (answer := await self._attempt(place, batch)) is None or is_retriable(answer.error_code):
            self.client.refresh()
            await asyncio.sleep(self.client.backoff_s())
        if answer.error_code != expected:
            raise Violation("client: produce", f"{place} responds with {answer}, and not with the code {expected.name}")
        return answer

    async def _attempt(self, place: NamedPartition, batch: bytes) -> Struct | None:
        if (leader := self.client.leader(*place)) is None:
            return None
        topics = [{"name": place[0], "partition_data": [{"index": place[1], "records": batch}]}]
        try:
            connection = await self.client.reach(leader.node_id)
            response = await connection.ask(PRODUCE, {"acks": -1, "timeout_ms": 1_000, "topic_data": topics}, extra_s=1.0)
        except ConnectionError:
            return None
        return response.responses[0].partition_responses[0]
