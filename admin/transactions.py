"""Transactions and producers: `Admin.transactions` (KIP-664).

A transaction hangs if a partition keeps it open and its coordinator does not know that. Readers of committed records then wait
for it without end.
"""

import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import partial

from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import TopicPartition

from .errors import AdminError, NotFound, PartialFailure, checked, error_in, partly
from .metadata import by_place, by_topic, leaders, read_metadata
from .suggest import unknown
from .transport import TRANSACTION, Node, Transport

__all__ = ["Listing", "Producer", "Transaction", "Transactions"]

FENCING_TIMEOUT_MS = 10_000  # of the transactions of a producer that never begins one
MAX_TIMEOUT_MS = 900_000  # transaction.max.timeout.ms, where nobody has changed it
PATIENCE_MS = 300_000  # on top of it, as Kafka's tool has it: for the coordinator to abort it, and for clocks


@dataclass(frozen=True, slots=True)
class Listing:
    """A transactional id in the list of all transactions. `state` is Kafka's word, such as "Ongoing"."""

    transactional_id: str
    producer_id: int
    state: str
    coordinator: int


@dataclass(frozen=True, slots=True)
class Transaction:
    """The state of a transactional id, as its coordinator describes it.

    `began_ms` is a Unix time, and -1 without an open transaction.
    """

    transactional_id: str
    state: str
    producer_id: int
    producer_epoch: int
    coordinator: int | None
    timeout_ms: int
    began_ms: int
    partitions: tuple[TopicPartition, ...]


@dataclass(frozen=True, slots=True)
class Producer:
    """A producer's state in one partition. `start_offset` is the first offset of its open transaction, if it has one."""

    place: TopicPartition
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    last_sequence: int
    last_ms: int
    start_offset: int | None


class Transactions:
    """Lists and describes transactions and producers, and aborts hanging transactions.

    Each method raises AdminError; those about several things raise PartialFailure.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def all(self, states: Iterable[str] = (), producer_ids: Iterable[int] = (), longer_ms: int | None = None) -> list[Listing]:
        """List the transactional ids that the user may describe, in order. All brokers must respond."""
        body = {"state_filters": list(states), "producer_id_filters": list(producer_ids)}
        versions = range(0 if longer_ms is None else 1, 100)
        send = partial(
            self._transport.send,
            ApiKey.LIST_TRANSACTIONS,
            body | {"duration_filter": -1 if longer_ms is None else longer_ms},
            versions=versions,
        )

        def attempt() -> list[Listing]:
            return [
                Listing(entry.transactional_id, entry.producer_id, entry.transaction_state, node)
                for node in read_metadata(self._transport, ()).brokers
                for entry in checked(send(node=node)).transaction_states
            ]

        return sorted(self._transport.persist(attempt), key=lambda listing: listing.transactional_id)

    def describe(self, transactional_id: str) -> Transaction:
        """Return the transaction state of one transactional id. Raises NotFound."""
        transactions, errors = partly(lambda: self.describe_each([transactional_id]))
        if error := errors.get(transactional_id):
            if error.code is ErrorCode.transactional_id_not_found:
                raise NotFound(unknown("transactional id", transactional_id, ()))
            raise error
        return transactions[transactional_id]

    def describe_each(self, transactional_ids: Iterable[str]) -> dict[str, Transaction]:
        """Return the transaction state of each of several transactional ids."""

        def send(node: Node, ids: list[str]) -> dict[str, Transaction | AdminError]:
            entries = self._transport.send(ApiKey.DESCRIBE_TRANSACTIONS, {"transactional_ids": ids}, node=node).transaction_states
            return {
                entry.transactional_id: error_in(entry, f"transactional id {entry.transactional_id!r}")
                or _transaction(entry, node)
                for entry in entries
            }

        return self._transport.scatter(transactional_ids, send, partial(self._transport.coordinators, kind=TRANSACTION))

    def producers(self, places: Iterable[TopicPartition]) -> list[Producer]:
        """Return the producers that the leaders of these partitions know."""
        return [producer for producers in self.producers_by_place(places).values() for producer in producers]

    def producers_by_place(self, places: Iterable[TopicPartition]) -> dict[TopicPartition, list[Producer]]:
        """Return the producers that each partition's leader knows, by partition."""

        def send(node: Node, pending: list[TopicPartition]) -> dict[TopicPartition, list[Producer] | AdminError]:
            topics = [{"name": name, "partition_indexes": numbers} for name, numbers in by_topic(pending).items()]
            response = self._transport.send(ApiKey.DESCRIBE_PRODUCERS, {"topics": topics}, node=node)
            return {
                partition: error_in(result, str(partition)) or [_producer(partition, entry) for entry in result.active_producers]
                for partition, result in by_place(response.topics).items()
            }

        return self._transport.scatter(sorted(places), send, partial(leaders, self._transport))

    def open_on(self, places: Iterable[TopicPartition]) -> list[Producer]:
        """Return the producers that have an open transaction on these partitions."""
        return [producer for producer in self.producers(places) if producer.start_offset is not None]

    def hanging(self, places: Iterable[TopicPartition], idle_ms: int) -> list[Producer]:
        """Return the producers with a hanging transaction on these partitions.

        Such a transaction is open, has been idle for `idle_ms`, and does not include the partition according to its coordinator.
        """
        idle = [producer for producer in self.open_on(places) if 1000 * seconds_since(producer.last_ms) >= idle_ms]
        owners = self.owners(idle)
        return [producer for producer in idle if producer not in owners]

    def owners(self, producers: Sequence[Producer]) -> dict[Producer, str]:
        """Return the transactional id of each producer whose coordinator lists the partition in its transaction."""
        listed = self.all(producer_ids={producer.producer_id for producer in producers}) if producers else []
        described = self.describe_each(listing.transactional_id for listing in listed).values()
        ids = {
            (transaction.producer_id, partition): transaction.transactional_id
            for transaction in described
            for partition in transaction.partitions
        }
        return {
            producer: ids[producer.producer_id, producer.place]
            for producer in producers
            if (producer.producer_id, producer.place) in ids
        }

    def abort(self, place: TopicPartition, start_offset: int, *, validate_only: bool = False) -> Producer:
        """Abort the transaction that starts at an offset, on this partition only. Returns its producer."""
        producer = next((candidate for candidate in self.open_on([place]) if candidate.start_offset == start_offset), None)
        if producer is None:
            raise NotFound(f"no transaction that begins at offset {start_offset} is open on {place}")
        if validate_only:
            return producer
        marker = {
            "producer_id": producer.producer_id,
            "producer_epoch": producer.producer_epoch,
            "coordinator_epoch": producer.coordinator_epoch,
            "transaction_result": False,
            "topics": [{"name": place.topic, "partition_indexes": [place.partition]}],
        }

        def send(node: Node, _: list[TopicPartition]) -> dict[TopicPartition, AdminError | None]:
            (result,) = self._transport.send(ApiKey.WRITE_TXN_MARKERS, {"markers": [marker]}, node=node).markers
            return {partition: error_in(entry, str(partition)) for partition, entry in by_place(result.topics).items()}

        self._transport.scatter([place], send, partial(leaders, self._transport))
        return producer

    def fence(self, transactional_id: str) -> None:
        """Abort the open transaction of an id, and refuse its present producer from now on."""
        body = {"transactional_id": transactional_id, "transaction_timeout_ms": FENCING_TIMEOUT_MS}

        def attempt(node: Node) -> None:
            request = body | {"producer_id": -1, "producer_epoch": -1}
            if error := error_in(self._transport.send(ApiKey.INIT_PRODUCER_ID, request, node=node), repr(transactional_id)):
                error.is_retriable |= error.code is ErrorCode.concurrent_transactions  # the abort is in progress
                raise error

        try:
            self._transport.at_coordinator(transactional_id, attempt, TRANSACTION)
        except PartialFailure as failure:
            raise failure.errors[transactional_id] from None


def seconds_since(timestamp_ms: int) -> int:
    """Return the whole seconds since a Unix time in milliseconds, or 0 for -1, which is Kafka's value for no time."""
    return max(0, int(time.time() - timestamp_ms / 1000)) if timestamp_ms >= 0 else 0


def _transaction(entry: Struct, coordinator: Node) -> Transaction:
    return Transaction(
        entry.transactional_id,
        entry.transaction_state,
        entry.producer_id,
        entry.producer_epoch,
        coordinator,
        entry.transaction_timeout_ms,
        entry.transaction_start_time_ms,
        tuple(sorted(TopicPartition(topic.topic, number) for topic in entry.topics for number in topic.partitions)),
    )


def _producer(partition: TopicPartition, entry: Struct) -> Producer:
    start = entry.current_txn_start_offset if entry.current_txn_start_offset >= 0 else None
    epoch = max(0, entry.coordinator_epoch)
    return Producer(partition, entry.producer_id, entry.producer_epoch, epoch, entry.last_sequence, entry.last_timestamp, start)
