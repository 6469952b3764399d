"""A simulated transactional producer modelled on Java's and librdkafka's, with their retries and fatal errors.

    begin -> write, commit_offsets, in any order -> end: committed, aborted, or unknown

With transaction version 1, the producer adds each partition before writing to it, and bumps its epoch after a failure. With
version 2, a write adds its partition, and each commit or abort bumps the epoch. After some aborts in version 1, the producer
reuses its last sequence numbers, as librdkafka can. The leader must not treat such a batch as a duplicate.
"""

import asyncio
from collections.abc import Mapping, Sequence
from math import ceil
from typing import Any

from quorumlog.checker.history import Outcome
from quorumlog.wire.catalogue import PRODUCE
from quorumlog.wire.codec import Struct
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Record, build_batch
from tests.sim.invariants.sight import Violation

from .client import Client
from .connection import ADD_OFFSETS_TO_TXN, ADD_PARTITIONS_TO_TXN, END_TXN, INIT_PRODUCER_ID, TXN_OFFSET_COMMIT, is_retriable
from .coordinator import GROUP, TRANSACTION, Answer, Coordinator, Unanswered

WALL_START_MS = 1_700_000_000_000
STORE_TIMEOUT_MS = 1_500
IN_FLIGHT_MAX = 5  # what brokers remember of a producer
APART_S = 0.002
CLOCKS_APART_MIN_S = 2.0  # assumed for the wall clocks of two coordinators
GOES_BACK_EVERY = 2  # aborts
OVER_AFTER_S = 8.0  # a step that takes longer fails the transaction
VERSIONS = {
    1: {PRODUCE: 10, ADD_PARTITIONS_TO_TXN: 3, ADD_OFFSETS_TO_TXN: 3, TXN_OFFSET_COMMIT: 3, END_TXN: 3},
    2: {PRODUCE: 12, TXN_OFFSET_COMMIT: 5, END_TXN: 5},
}
OVER = {  # this instance, or this transaction, cannot go on
    ErrorCode.producer_fenced,
    ErrorCode.invalid_producer_epoch,
    ErrorCode.invalid_producer_id_mapping,
    ErrorCode.invalid_txn_state,
    ErrorCode.transaction_abortable,
    ErrorCode.out_of_order_sequence_number,  # of a batch behind one that was given up
    ErrorCode.unknown_producer_id,
}


FENCED = {ErrorCode.producer_fenced, ErrorCode.invalid_producer_epoch, ErrorCode.invalid_producer_id_mapping}


class TransactionFailed(Exception):
    """Raised when the current transaction can no longer be committed."""


class TransactionalIdUsers:
    """A registry of the producer instances that have used each transactional id, for detecting unjustified fencing.

    A producer may be fenced only if another instance has used its id, or if its transaction has timed out. A new coordinator
    whose wall clock is `clocks_apart_s` ahead of the former one's shortens that timeout by as much.
    """

    def __init__(self, clocks_apart_s: float = 0.0) -> None:
        self.clocks_apart_s = max(clocks_apart_s, CLOCKS_APART_MIN_S)
        self._askers: dict[str, dict[Transactor, None]] = {}

    def on_asked(self, writer: Transactor) -> None:
        self._askers.setdefault(writer.name, {})[writer] = None

    def is_alone(self, writer: Transactor) -> bool:
        return len(self._askers[writer.name]) == 1


class Transactor:
    """One instance of a simulated transactional producer.

    The workload that owns it must close its client.
    """

    def __init__(self, client: Client, name: str, version: int, timeout_ms: int, seats: TransactionalIdUsers) -> None:
        self.client = client
        self.name = name
        self.version = version
        self._versions = VERSIONS[version]
        self._timeout_ms = timeout_ms
        self._coordinator = Coordinator(client, name, key_type=TRANSACTION)
        self._producer: tuple[int, int] | None = None
        self._sequences: dict[tuple[str, int], int] = {}
        self._reused: dict[tuple[str, int], int] = {}
        self._aborts = 0
        self._added: dict[tuple[str, int], None] = {}
        self._has_offsets = False
        self._deadline = 0.0
        self._seats = seats
        self._begun_at = 0.0
        self._has_late_requests = False  # an InitProducerId without an answer may still be carried out

    async def begin(self) -> None:
        """Begin a transaction, first obtaining a producer id and a new epoch if the producer is new or has failed."""
        while self._producer is None:
            await self._init()
        self._added.clear()
        self._has_offsets = False
        self._begun_at = self.client.now()
        self._deadline = self._begun_at + OVER_AFTER_S

    async def _init(self) -> None:
        body = {
            "transactional_id": self.name,
            "transaction_timeout_ms": self._timeout_ms,
            "producer_id": -1,
            "producer_epoch": -1,
        }
        self._seats.on_asked(self)
        try:
            answer = await self._coordinator.ask(INIT_PRODUCER_ID, body, extra_s=5.0)
        except Unanswered as error:
            self._has_late_requests |= error.may_be_done
            await self._pause()
            return
        if answer.code == ErrorCode.concurrent_transactions:
            await self._pause()
        elif answer.code == ErrorCode.none:
            self._producer = (answer.body.producer_id, answer.body.producer_epoch)
            self._sequences.clear()
            self._reused.clear()
        else:
            raise Violation("client: transaction", f"{self.name}: InitProducerId is answered with error {answer.code}")

    # --- writing

    async def write(self, topic: str, partition: int, values: tuple[str, ...]) -> list[int]:
        """Write the values in up to five pipelined batches and return their offsets, or raise TransactionFailed."""
        place = (topic, partition)
        if self.version == 1 and place not in self._added:
            await self._add(place)
        first, size = self._sequences.get(place, 0), ceil(len(values) / IN_FLIGHT_MAX)
        batches = {at: self._batch(values[at : at + size], first + at) for at in range(0, len(values), size)}
        offsets: list[int] = []
        while len(offsets) < len(values):
            left = [batch for at, batch in batches.items() if at >= len(offsets)]
            for code, offset in await self._produce(topic, partition, left):
                if code != ErrorCode.none:
                    self._check_sequence(code, place, first + len(offsets))
                    await self._back_off_or_raise(code, "Produce")
                    break
                offsets += range(offset, offset + min(size, len(values) - len(offsets)))
        self._sequences[place] = first + len(values)
        return offsets

    def _check_sequence(self, code: int, place: tuple[str, int], sequence: int) -> None:
        """Raise Violation for a sequence error after only acknowledged batches, which real clients treat as data loss."""
        if code == ErrorCode.out_of_order_sequence_number and sequence and sequence != self._reused.get(place):
            raise Violation(
                "client: sequence", f"{self.name}: {place} refused sequence {sequence}, and acknowledged all before it"
            )

    async def _add(self, place: tuple[str, int]) -> None:
        topics = [{"name": place[0], "partitions": [place[1]]}]
        body = self._identity("v3_and_below_") | {"v3_and_below_topics": topics}
        await self._until_done(ADD_PARTITIONS_TO_TXN, body, _worst_added)
        self._added[place] = None

    def _batch(self, values: tuple[str, ...], sequence: int) -> bytes:
        assert self._producer is not None
        records = [self._record(index, value) for index, value in enumerate(values)]
        producer_id, epoch = self._producer
        return build_batch(records, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence, is_transactional=True)

    def _record(self, index: int, value: str) -> Record:
        return Record(index, WALL_START_MS + int(self.client.now() * 1000), self._key(value), value.encode())

    def _key(self, _value: str) -> bytes | None:
        return None

    async def _produce(self, topic: str, partition: int, batches: Sequence[bytes]) -> list[tuple[int, int]]:
        """Send the batches to the leader as pipelined requests, and return the error code and base offset of each."""
        leader = self.client.leader(topic, partition)
        if leader is None:
            return [(ErrorCode.leader_not_available, -1)]
        answers: list[asyncio.Task[Struct]] = []
        try:
            connection = await self.client.reach(leader.node_id)
            for batch in batches:
                body = {
                    "transactional_id": self.name,
                    "acks": -1,
                    "timeout_ms": STORE_TIMEOUT_MS,
                    "topic_data": [{"name": topic, "partition_data": [{"index": partition, "records": batch}]}],
                }
                ask = connection.ask(PRODUCE, body, version=self._versions[PRODUCE], extra_s=4.0)
                answers.append(asyncio.ensure_future(ask))
                await asyncio.sleep(self.client.rng.uniform(0.0, APART_S))
        except ConnectionError:
            return [(ErrorCode.network_exception, -1)]
        except asyncio.CancelledError:
            for answer in answers:
                answer.cancel()
            raise
        produced = [_produced(answer) for answer in await asyncio.gather(*answers, return_exceptions=True)]
        if any(code != ErrorCode.none for code, _ in produced):
            self.client.refresh()
        return produced

    # --- offsets

    async def commit_offsets(self, group: str, offsets: Mapping[tuple[str, int], int]) -> None:
        """Add the group's offsets to the current transaction, or raise TransactionFailed."""
        if self.version == 1 and not self._has_offsets:
            await self._until_done(ADD_OFFSETS_TO_TXN, self._identity() | {"group_id": group})
            self._has_offsets = True
        topics: dict[str, list[dict[str, Any]]] = {}
        for (topic, partition), offset in offsets.items():
            entry = {"partition_index": partition, "committed_offset": offset, "committed_leader_epoch": -1}
            topics.setdefault(topic, []).append(entry | {"committed_metadata": ""})
        body = self._identity() | {
            "group_id": group,
            "generation_id_or_member_epoch": -1,
            "member_id": "",
            "group_instance_id": None,
            "topics": [{"name": topic, "partitions": partitions} for topic, partitions in topics.items()],
        }
        way = Coordinator(self.client, group, key_type=GROUP)
        await self._until_done(TXN_OFFSET_COMMIT, body, _worst_committed, way=way)

    # --- ending

    async def end(self, *, commit: bool) -> Outcome:
        """Commit or abort the transaction, and return OK if that succeeded, FAIL if it did not, or UNKNOWN if unclear."""
        is_doubtful = False
        while True:
            body = self._identity() | {"committed": commit}
            try:
                answer = await self._coordinator.ask(END_TXN, body, version=self._versions[END_TXN], extra_s=5.0)
            except Unanswered as error:
                is_doubtful |= error.may_be_done
                await self._pause()
                continue
            if answer.code == ErrorCode.none:
                self._on_ended(answer, commit)
                return Outcome.OK
            if answer.code == ErrorCode.concurrent_transactions:
                is_doubtful = True
                await self._pause()
            elif answer.code in OVER:
                self._check_fenced(answer.code, "EndTxn")
                self.forget()
                return Outcome.UNKNOWN if is_doubtful else Outcome.FAIL
            else:
                raise Violation("client: transaction", f"{self.name}: EndTxn is answered with error {answer.code}")

    def _on_ended(self, answer: Answer, commit: bool) -> None:
        self._aborts += not commit
        if self.version == 2:
            self._producer = (answer.body.producer_id, answer.body.producer_epoch)
            self._sequences.clear()
        elif not commit and self._aborts % GOES_BACK_EVERY == 0:
            self._reused |= {place: self._sequences[place] - 1 for place in self._added if self._sequences.get(place)}
            self._sequences |= self._reused

    def forget(self) -> None:
        """Drop the producer id and epoch, so that the next transaction starts with InitProducerId."""
        self._producer = None

    # --- inside

    def _identity(self, prefix: str = "") -> dict[str, Any]:
        assert self._producer is not None
        producer_id, epoch = self._producer
        return {
            f"{prefix}transactional_id": self.name,
            f"{prefix}producer_id": producer_id,
            f"{prefix}producer_epoch": epoch,
        }

    async def _until_done(
        self, api_key: int, body: dict[str, Any], code_of: Any = lambda answer: int(answer.error_code), way: Any = None
    ) -> None:
        while True:
            try:
                request = (way or self._coordinator).ask(
                    api_key, body, code_of=code_of, version=self._versions[api_key], extra_s=4.0
                )
                code = (await request).code
            except Unanswered:
                code = ErrorCode.network_exception
            if code == ErrorCode.none:
                return
            await self._back_off_or_raise(code, f"API {api_key}")

    async def _back_off_or_raise(self, code: int, what: str) -> None:
        """Back off before retrying after an error, or raise TransactionFailed if it is fatal or the deadline has passed."""
        if self.version == 2 and code == ErrorCode.invalid_txn_state:  # each transaction has an epoch, which tells what is late
            raise Violation("client: transaction", f"{self.name}: {what} of a new transaction is answered with INVALID_TXN_STATE")
        self._check_fenced(code, what)
        if code in OVER or (self.client.now() > self._deadline and _is_transient(code)):
            raise TransactionFailed(f"{what}: {ErrorCode(code).name}")
        if not _is_transient(code):
            raise Violation("client: transaction", f"{self.name}: {what} is answered with error {code}")
        await self._pause()

    def _check_fenced(self, code: int, what: str) -> None:
        """Raise Violation if the producer was fenced without a rival instance, a late request or a possible timeout."""
        may_be_timed_out = self.client.now() - self._begun_at > 0.9 * self._timeout_ms / 1000 - self._seats.clocks_apart_s
        if code in FENCED and self._seats.is_alone(self) and not self._has_late_requests and not may_be_timed_out:
            raise Violation("client: transaction", f"{self.name}: {what} is answered with {ErrorCode(code).name} for no reason")

    async def _pause(self) -> None:
        await asyncio.sleep(self.client.backoff_s())


def _produced(answer: Struct | BaseException) -> tuple[int, int]:
    if isinstance(answer, ConnectionError):
        return ErrorCode.network_exception, -1
    if isinstance(answer, BaseException):
        raise answer
    partition = answer.responses[0].partition_responses[0]
    return partition.error_code, partition.base_offset


def _is_transient(code: int) -> bool:
    return code == ErrorCode.concurrent_transactions or is_retriable(code)


def _worst_added(answer: Struct) -> int:
    codes = [
        partition.partition_error_code
        for topic in answer.results_by_topic_v3_and_below
        for partition in topic.results_by_partition
    ]
    worst: int = max(codes)
    return worst


def _worst_committed(answer: Struct) -> int:
    worst: int = max(partition.error_code for topic in answer.topics for partition in topic.partitions)
    return worst
