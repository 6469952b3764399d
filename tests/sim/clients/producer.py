"""A simulated producer modelled on librdkafka, which keeps up to five batches in flight and retries them in order.

    send -> Queue of its partition -> _transmit -> _on_answer -> settled: ok, fail (certainly not stored), unknown

All partitions of a leader share one connection. After a failure, a partition waits for all of its responses before it resends.

Idempotent: a batch keeps its sequence over all attempts, and an acknowledgment also counts for the batches before it. If the
cluster reports a gap behind a batch that is only waiting for its retry, the producer bumps its epoch and renumbers the batches of
all partitions, as librdkafka does. Those that were stored are then stored twice, which the checker finds.

A batch that is given up leaves a real gap. Here the producer is more careful than librdkafka, so that a duplicate is always the
cluster's fault: it ends every batch that has a sequence, and continues with a new producer id.

Not idempotent: each batch is sent once. If the topic promises nothing for an acknowledged batch, as for acks=1 with early acks,
its outcome is recorded as unknown.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any
from zlib import crc32

from quorumlog.checker.history import Operation, Outcome, Send
from quorumlog.wire.batches import NO_TIMESTAMP, SEQUENCE_LIMIT, read_header
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.codec import Struct
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Compression, Record, build_batch
from quorumlog.wire.records.rewriting import with_header
from tests.sim.invariants.sight import Violation

from .client import Client
from .connection import INIT_PRODUCER_ID, Connection, is_retriable
from .processes import Slots

IN_FLIGHT_MAX = 5  # of one connection, and so of one partition; what brokers remember of a producer
UNSETTLED_MAX = 10_000  # batches of one producer
LOOK_AGAIN_S = 0.1  # while there is no leader, or no connection to it
STORE_TIMEOUT_MS = 1_500
ID_EXTRA_S = 5.0  # a node may have to wait for a controller first
WALL_START_MS = 1_700_000_000_000
ALL, LEADER = -1, 1

NOT_STORED = {  # errors that precede the append, so this attempt stored nothing
    ErrorCode.not_enough_replicas,
    ErrorCode.out_of_order_sequence_number,
    ErrorCode.message_too_large,
    ErrorCode.record_list_too_large,
    ErrorCode.unknown_producer_id,
}
GivenUp = Callable[[str, int, int, range], None]  # topic, partition, producer id, sequences
REFUSED = {ErrorCode.message_too_large, ErrorCode.record_list_too_large}  # and would be again


@dataclass(slots=True, eq=False)
class Batch:
    """The values and the delivery state of one `send` call, which becomes one operation in the history."""

    process: int
    values: tuple[str, ...]
    payload_bytes: int
    keys: int
    are_events: bool
    invoked: float
    deadline: float
    sequence: int | None = None
    is_in_flight: bool = False
    is_doubtful: bool = False  # an attempt may have been stored, or may yet be


@dataclass(slots=True, eq=False)
class Queue:
    """A producer's ordered batches for one partition that have no final outcome yet, with their retry state."""

    topic: str
    partition: int
    batches: list[Batch] = field(default_factory=list)
    next_sequence: int = 0
    has_gap: bool = False  # a batch with a sequence was given up
    in_flight: int = 0
    is_draining: bool = False  # an attempt failed, and others are still in flight
    connection: Connection | None = None  # that of what is in flight
    not_before: float = 0.0  # after an attempt that failed
    timer: asyncio.TimerHandle | None = None

    @property
    def key(self) -> str:
        return f"{self.topic}-{self.partition}"


class Producer:
    """A simulated Kafka producer that records the outcome of each batch in the history.

    A workload owns it. Each batch gets its outcome within the delivery timeout plus one request timeout.
    """

    def __init__(
        self,
        client: Client,
        slots: Slots,
        record: Callable[[Operation], None],
        *,
        is_idempotent: bool = True,
        acks: int = ALL,
        compression: Compression = Compression.NONE,
        delivery_timeout_s: float = 15.0,
        promises: Callable[[str], bool] = lambda topic: True,
        on_given_up: GivenUp = lambda topic, partition, producer_id, sequences: None,
    ) -> None:
        """Create a producer that sends through `client` and passes each finished operation to `record`.

        `promises` returns whether a topic must keep acknowledged records; only then is a send recorded as ok. `on_given_up`
        receives the sequences that will never be resent.
        """
        assert acks == ALL or not is_idempotent
        self.client = client
        self._slots = slots
        self._record = record
        self._is_idempotent = is_idempotent
        self._acks = acks
        self._compression = compression
        self._delivery_timeout_s = delivery_timeout_s
        self._promises = promises
        self._on_given_up = on_given_up
        self._loop = asyncio.get_running_loop()
        self._queues: dict[tuple[str, int], Queue] = {}
        self._unsettled = 0
        self._producer_id: int | None = None
        self._epoch = 0
        self._must_bump = False  # when nothing is in flight
        self._is_asking = False
        self._has_gap = False
        self._settled = asyncio.Event()
        client.on_change = self._serve_all

    # --- for the workload

    def send(
        self,
        topic: str,
        partition: int,
        values: tuple[str, ...],
        *,
        payload_bytes: int = 0,
        keys: int = 0,
        are_events: bool = False,
    ) -> None:
        """Queue the values as one batch, which is recorded in the history once its outcome is final."""
        assert self._unsettled < UNSETTLED_MAX, f"{self._unsettled} batches are unsettled"
        queue = self._queues.get((topic, partition))
        if queue is None:
            queue = self._queues[topic, partition] = Queue(topic, partition)
        now = self.client.now()
        deadline = now + self._delivery_timeout_s
        queue.batches.append(Batch(self._slots.lend(), values, payload_bytes, keys, are_events, now, deadline))
        self._unsettled += 1
        self._serve(queue)

    def pending(self) -> str | None:
        """Describe a batch that is still waiting for its outcome, or return None if there is none."""
        for queue in self._queues.values():
            if queue.batches:
                first = queue.batches[0]
                return f"{self.client.name} waits for {first.values[0]!r} to {queue.key}, sent at {first.invoked:.3f} s"
        return None

    async def flush(self) -> None:
        """Wait until every queued batch has a final outcome."""
        while self._unsettled:
            self._settled.clear()
            await self._settled.wait()

    async def close(self) -> None:
        await self.client.close()
        for queue in self._queues.values():
            if queue.timer is not None:
                queue.timer.cancel()

    # --- sending

    def _serve_all(self) -> None:
        for queue in self._queues.values():
            if queue.batches:
                self._serve(queue)

    def _serve(self, queue: Queue) -> None:
        """Expire the queue's overdue batches, send those that can be sent now, and set a retry timer for the rest."""
        self._give_up_overdue(queue)
        connection = self._connection_for(queue)
        if connection is not None:
            self._transmit_next(queue, connection)
        if len(queue.batches) > queue.in_flight and queue.timer is None:
            delay_s = max(LOOK_AGAIN_S, queue.not_before - self.client.now())
            queue.timer = self._loop.call_later(delay_s, self._on_timer, queue)

    def _on_timer(self, queue: Queue) -> None:
        queue.timer = None
        if queue.batches:
            self._serve(queue)

    def _connection_for(self, queue: Queue) -> Connection | None:
        """Return the connection on which the queue's next batch can be sent now, or None if the batch must wait."""
        if len(queue.batches) == queue.in_flight or self.client.now() < queue.not_before or not self._has_id():
            return None
        if queue.is_draining:
            return None
        leader = self.client.leader(queue.topic, queue.partition)
        if leader is None:
            return None
        connection = self.client.connection(leader.node_id)
        # What is in flight to another leader comes first: its fate decides what has to be sent to this one.
        return connection if not queue.in_flight or queue.connection is connection else None

    def _transmit_next(self, queue: Queue, connection: Connection) -> None:
        for batch in queue.batches:
            if connection.is_lost or connection.unanswered >= IN_FLIGHT_MAX:
                return
            if batch.sequence is None and self._has_gap:
                return
            if not batch.is_in_flight:
                self._transmit(queue, batch, connection)

    def _transmit(self, queue: Queue, batch: Batch, connection: Connection) -> None:
        if self._is_idempotent and batch.sequence is None:
            batch.sequence = queue.next_sequence
            queue.next_sequence = (queue.next_sequence + len(batch.values)) % SEQUENCE_LIMIT
        batch.is_in_flight = True
        queue.in_flight += 1
        queue.connection = connection
        partition_data = [{"index": queue.partition, "records": self._records(batch)}]
        body = {
            "acks": self._acks,
            "timeout_ms": STORE_TIMEOUT_MS,
            "topic_data": [{"name": queue.topic, "partition_data": partition_data}],
        }
        connection.send(PRODUCE, body, partial(self._on_answer, queue, batch))

    def _records(self, batch: Batch) -> bytes:
        timestamp = WALL_START_MS + int(batch.invoked * 1000)
        if batch.keys:
            records = [_keyed(index, timestamp, value, batch) for index, value in enumerate(batch.values)]
        elif batch.are_events:
            records = [_event(index, timestamp, value) for index, value in enumerate(batch.values)]
        else:
            key = b"k" * batch.payload_bytes if batch.payload_bytes else None
            records = [Record(index, timestamp, key, value.encode()) for index, value in enumerate(batch.values)]
        if batch.sequence is None:
            return _maybe_without_max_timestamp(build_batch(records, compression=self._compression), batch)
        assert self._producer_id is not None
        built = build_batch(
            records,
            compression=self._compression,
            producer_id=self._producer_id,
            producer_epoch=self._epoch,
            base_sequence=batch.sequence,
        )
        return _maybe_without_max_timestamp(built, batch)

    # --- answers

    def _on_answer(self, queue: Queue, batch: Batch, answer: Struct | None) -> None:
        batch.is_in_flight = False
        queue.in_flight -= 1
        if answer is None:
            self._on_failure(queue, batch, ErrorCode.network_exception)
        else:
            produced = answer.responses[0].partition_responses[0]
            assert (answer.responses[0].name, produced.index) == (queue.topic, queue.partition), (answer, queue)
            self._on_produced(queue, batch, produced)
        queue.is_draining = queue.in_flight > 0 and (queue.is_draining or batch in queue.batches)
        self._serve_all()

    def _on_produced(self, queue: Queue, batch: Batch, produced: Any) -> None:
        match produced.error_code:
            case ErrorCode.none:
                self._settle_earlier(queue, batch)
                self._settle(queue, batch, Outcome.OK, produced.base_offset if produced.base_offset >= 0 else None)
            case ErrorCode.duplicate_sequence_number:  # stored by an earlier attempt, too long ago to know where
                self._settle(queue, batch, Outcome.OK, None)
            case ErrorCode.out_of_order_sequence_number | ErrorCode.unknown_producer_id:
                self._on_bad_sequence(queue, batch, produced)
            case code:
                if code in (ErrorCode.not_leader_or_follower, ErrorCode.fenced_leader_epoch):
                    self.client.learn_leader(queue.topic, queue.partition, produced.current_leader)
                self._on_failure(queue, batch, code)

    def _on_failure(self, queue: Queue, batch: Batch, code: int) -> None:
        batch.is_doubtful |= code not in NOT_STORED
        if code in REFUSED or not self._is_idempotent:
            self._give_up(queue, batch)
        elif is_retriable(code):
            queue.not_before = self.client.now() + self.client.backoff_s()
            if code == ErrorCode.unknown_topic_or_partition:
                self.client.refresh()
        else:
            raise Violation("client: produce", f"{queue.key} answered {batch.values[0]!r} with error {code}")

    def _on_bad_sequence(self, queue: Queue, batch: Batch, produced: Any) -> None:
        if next(queued for queued in queue.batches if queued.sequence is not None) is not batch:
            self._must_bump |= not queue.has_gap and self._promises(queue.topic)
            return
        # A topic that was made anew may have got a late request for the one before: until Produce v13, requests have names only.
        if not queue.has_gap and self._promises(queue.topic):
            raise Violation(
                "client: sequence",
                f"{queue.key} refused {batch.values[0]!r}, sequence {batch.sequence} of producer {self._producer_id}, though "
                f"all before it were acknowledged: {produced.error_message}",
            )
        if batch.is_doubtful:
            self._give_up(queue, batch)
        else:
            self._note_given_up(queue, batch)
            batch.sequence = None  # certainly not stored: it may go under the next producer id

    # --- ends

    def _settle_earlier(self, queue: Queue, acknowledged: Batch) -> None:
        """Mark the batches before an acknowledged one as stored, because a leader appends in sequence order."""
        for batch in queue.batches[: queue.batches.index(acknowledged)]:
            if batch.sequence is not None and not batch.is_in_flight:
                self._settle(queue, batch, Outcome.OK, None)

    def _give_up_overdue(self, queue: Queue) -> None:
        now = self.client.now()
        for batch in [queued for queued in queue.batches if queued.deadline <= now and not queued.is_in_flight]:
            self._give_up(queue, batch)

    def _give_up(self, queue: Queue, batch: Batch) -> None:
        if batch.sequence is not None:
            queue.has_gap = self._has_gap = True
            self._note_given_up(queue, batch)
        self._settle(queue, batch, Outcome.UNKNOWN if batch.is_doubtful else Outcome.FAIL, None)

    def _note_given_up(self, queue: Queue, batch: Batch) -> None:
        assert self._producer_id is not None
        assert batch.sequence is not None
        sequences = range(batch.sequence, batch.sequence + len(batch.values))
        self._on_given_up(queue.topic, queue.partition, self._producer_id, sequences)

    def _settle(self, queue: Queue, batch: Batch, outcome: Outcome, base_offset: int | None) -> None:
        queue.batches.remove(batch)
        self._unsettled -= 1
        if outcome is Outcome.OK and not self._promises(queue.topic):
            outcome, base_offset = Outcome.UNKNOWN, None
        if batch.are_events and len(batch.values) > 1:
            base_offset = None  # each was somewhere else perhaps
        steps = tuple(
            Send(queue.key, value, None if base_offset is None else base_offset + index)
            for index, value in enumerate(batch.values)
        )
        self._record(Operation(batch.process, "send", batch.invoked, self.client.now(), outcome, steps))
        if outcome is not Outcome.UNKNOWN:
            self._slots.give_back(batch.process)
        if not self._unsettled:
            self._settled.set()

    # --- producer ids

    def _has_id(self) -> bool:
        """Return whether the producer id and epoch allow sending, and bump the epoch or request an id if necessary."""
        if not self._is_idempotent:
            return True
        if self._must_bump:
            if any(queue.in_flight for queue in self._queues.values()):
                return False
            self._renumber(self._producer_id, self._epoch + 1)
        if self._has_gap and self._is_drained():
            self._renumber(None, 0)
        if self._producer_id is None and not self._is_asking:
            self._is_asking = True
            self.client.spawn(self._ask_for_id(), "asks for a producer id")
        return self._producer_id is not None

    def _renumber(self, producer_id: int | None, epoch: int) -> None:
        self._producer_id, self._epoch = producer_id, epoch
        self._must_bump = self._has_gap = False
        for queue in self._queues.values():
            queue.next_sequence, queue.has_gap = 0, False
            for batch in queue.batches:
                batch.sequence = None

    def _is_drained(self) -> bool:
        return all(batch.sequence is None for queue in self._queues.values() for batch in queue.batches)

    async def _ask_for_id(self) -> None:
        try:
            while self._producer_id is None:
                try:
                    connection = await self.client.reach_any()
                    answer = await connection.ask(INIT_PRODUCER_ID, {"transaction_timeout_ms": 60_000}, extra_s=ID_EXTRA_S)
                except ConnectionError:
                    await asyncio.sleep(self.client.backoff_s())
                    continue
                if answer.error_code == ErrorCode.none:
                    self._producer_id = answer.producer_id
                elif is_retriable(answer.error_code):
                    await asyncio.sleep(self.client.backoff_s())
                else:
                    raise Violation("client: producer id", f"refused with error {answer.error_code}")
        finally:
            self._is_asking = False
        self._serve_all()


def _event(index: int, timestamp: int, event: str) -> Record:
    """Build the record of an event, which is written as ID, ID@SCOPE or ID#CONTENT. All its producers send the same key."""
    event_id = event.partition("#")[0].encode()
    headers = tuple(zip(("event-id", "quorumlog-event-scope"), event_id.split(b"@"), strict=False))
    return Record(index, timestamp, (None, b"k" * 20, b"k" * 100)[crc32(event_id) % 3], event.encode(), headers)


def _keyed(index: int, timestamp: int, value: str, batch: Batch) -> Record:
    """Build a keyed record or tombstone from a hash of the value, so that a resent batch is identical."""
    chance = crc32(value.encode())
    key = b"" if chance % batch.keys == 0 else b"key %d" % (chance % batch.keys)
    content = value.encode() + b"." * batch.payload_bytes
    return Record(index, timestamp, key, None if chance // batch.keys % 5 == 0 else content)


def _maybe_without_max_timestamp(built: bytes, batch: Batch) -> bytes:
    """Return the encoded batch, in one of five cases without its maximum timestamp, as older sarama versions send it."""
    if crc32(batch.values[0].encode()) % 5:
        return built
    return with_header(built, read_header(built)._replace(max_timestamp=NO_TIMESTAMP))
