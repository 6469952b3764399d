"""Transactions: their states, the readers that they hold back, and two ways to end one."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, Literal

from fastapi import APIRouter, Query
from pydantic import Field

from quorumlog.admin import Admin, AdminError, InvalidInput, TopicPartition, previews
from quorumlog.admin.diagnosis.transactions import Barrier, barriers, readers_of
from quorumlog.admin.errors import partly
from quorumlog.admin.topics import LATEST
from quorumlog.admin.transactions import MAX_TIMEOUT_MS, PATIENCE_MS, Transaction, seconds_since

from .common import Body, Int64, Number, Pinned, Viewing

router = APIRouter(tags=["Transactions"])

OPEN = ("Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence")
LIST_AGE_S = 2.0
LISTED_PER_S = 500  # a long list is read less often
BARRIERS_AGE_S = 10.0  # finding them takes the producers of every partition
HANGING_S = (MAX_TIMEOUT_MS + PATIENCE_MS) // 1000


@dataclass(frozen=True, slots=True)
class TransactionRow:
    """A transactional id in the list of transactions.

    `name` is the id, and `state` is Kafka's name of its state. `age_s`, `timeout_s` and `partition_count` are null unless a
    transaction is open.
    """

    name: str
    producer_id: Int64
    state: str
    coordinator: int
    age_s: int | None
    timeout_s: float | None
    partition_count: int | None


@dataclass(frozen=True, slots=True)
class TransactionPartition:
    """One partition of a transaction.

    Readers of committed records stop at `start_offset` or before. It is null if no record is written, or if the user may not read
    the topic.
    """

    topic: str
    partition: int
    start_offset: Int64 | None
    held_back: Int64 | None


@dataclass(frozen=True, slots=True)
class TransactionDetail:
    name: str
    state: str
    producer_id: Int64
    producer_epoch: int
    coordinator: int | None
    age_s: int | None
    timeout_s: float
    partitions: list[TransactionPartition]
    pin: str


@dataclass(frozen=True, slots=True)
class OpenTransaction:
    """A transaction that is open on one partition. `held_back` counts the offsets from its start to the end of the partition.

    It is `open` if a coordinator counts the partition. Otherwise it is `unknown`, and `hanging` after 20 idle minutes.
    `groups` have not committed an offset beyond its start; they are looked up only if it is not `open`.
    """

    topic: str
    partition: int
    status: Literal["open", "unknown", "hanging"]
    name: str | None
    producer_id: Int64
    producer_epoch: int
    start_offset: Int64
    held_back: Int64 | None
    idle_s: int
    groups: list[str]


@dataclass(frozen=True, slots=True)
class OpenTransactions:
    """The transactions that are open on the cluster's partitions.

    `unexamined` counts the partitions whose producers are not known, and `reason` says why for the first one.
    """

    transactions: list[OpenTransaction]
    unexamined: int
    reason: str | None


class HangingTransaction(Body):
    topic: Annotated[str, Field(min_length=1)]
    partition: Number
    start_offset: Int64


class TransactionalId(Body):
    name: Annotated[str, Field(min_length=1)]


@router.get("/transactions")
def list_transactions(viewer: Viewing) -> list[TransactionRow]:
    """List the transactional ids, with the age of each open transaction."""
    return viewer.cache("transactions", lambda rows: max(LIST_AGE_S, len(rows) / LISTED_PER_S), lambda: _rows(viewer.admin))


@router.get("/transaction")
def describe_transaction(viewer: Viewing, name: Annotated[str, Query(min_length=1)]) -> TransactionDetail:
    """Describe the transaction of an id, and where it begins in each partition."""
    admin = viewer.admin
    transaction = admin.transactions.describe(name)
    producers, _ = partly(lambda: admin.transactions.producers_by_place(transaction.partitions))
    ends, _ = partly(lambda: admin.topics.offsets(producers, LATEST))
    starts = {
        producer.place: producer.start_offset
        for partition_producers in producers.values()
        for producer in partition_producers
        if producer.producer_id == transaction.producer_id
    }
    partitions = [
        TransactionPartition(*partition, starts.get(partition), _held_back(starts.get(partition), ends.get(partition)))
        for partition in transaction.partitions
    ]
    return TransactionDetail(
        name,
        transaction.state,
        transaction.producer_id,
        transaction.producer_epoch,
        transaction.coordinator,
        _age_s(transaction),
        _timeout_s(transaction),
        partitions,
        previews.of_transaction(transaction).state,
    )


@router.get("/transactions/open")
def list_open_transactions(viewer: Viewing) -> OpenTransactions:
    """List the transactions that partitions keep open, also hanging ones, which no coordinator knows."""
    return viewer.cache("open transactions", BARRIERS_AGE_S, lambda: _open(viewer.admin))


@router.post("/transactions/abort")
def abort_hanging(viewer: Viewing, wanted: HangingTransaction) -> None:
    """Abort a transaction that no coordinator knows, on one partition."""
    transactions = viewer.admin.transactions
    partition = TopicPartition(wanted.topic, wanted.partition)
    chosen = [producer for producer in transactions.open_on([partition]) if producer.start_offset == wanted.start_offset]
    for owner in transactions.owners(chosen).values():
        raise InvalidInput(f"this transaction of {owner!r} does not hang, and may still commit; abort it as a whole")
    transactions.abort(partition, wanted.start_offset)


@router.post("/transaction/fence")
def fence_producer(viewer: Viewing, wanted: TransactionalId, pin: Pinned = None) -> None:
    """Abort the open transaction of an id on all partitions, and refuse its present producer from now on."""
    transaction = viewer.admin.transactions.describe(wanted.name)  # fencing would create an id that does not exist
    previews.of_transaction(transaction).require(pin)
    viewer.admin.transactions.fence(wanted.name)


def _rows(admin: Admin) -> list[TransactionRow]:
    listed = admin.transactions.all()
    described, _ = partly(
        lambda: admin.transactions.describe_each(entry.transactional_id for entry in listed if entry.state in OPEN)
    )
    rows = []
    for listing in listed:
        transaction = described.get(listing.transactional_id)
        about = (
            (_age_s(transaction), _timeout_s(transaction), len(transaction.partitions))
            if transaction and transaction.state in OPEN
            else (None, None, None)
        )
        rows.append(
            TransactionRow(
                listing.transactional_id, listing.producer_id, (transaction or listing).state, listing.coordinator, *about
            )
        )
    return rows


def _open(admin: Admin) -> OpenTransactions:
    open_barriers, errors = barriers(admin)
    unknown = {barrier.producer.place for barrier in open_barriers if barrier.transactional_id is None}
    try:
        readers = readers_of(admin, unknown) if unknown else {}
    except AdminError:  # the coordinators of groups are not needed to end a transaction
        readers = {}
    rows = [_open_transaction(barrier, readers.get(barrier.producer.place, {})) for barrier in open_barriers]
    return OpenTransactions(rows, len(errors), next(map(str, errors.values()), None))


def _open_transaction(barrier: Barrier, commits: Mapping[str, int]) -> OpenTransaction:
    producer = barrier.producer
    is_known = barrier.transactional_id is not None
    start = producer.start_offset
    idle_s = seconds_since(producer.last_ms)
    assert start is not None
    return OpenTransaction(
        topic=producer.place.topic,
        partition=producer.place.partition,
        status="open" if is_known else "hanging" if idle_s >= HANGING_S else "unknown",
        name=barrier.transactional_id,
        producer_id=producer.producer_id,
        producer_epoch=producer.producer_epoch,
        start_offset=start,
        held_back=_held_back(start, barrier.end_offset),
        idle_s=idle_s,
        groups=[] if is_known else sorted(group for group, offset in commits.items() if offset <= start),
    )


def _held_back(start: int | None, end: int | None) -> int | None:
    """Return the number of offsets from a transaction's start to the end of the log, or None if either is unknown."""
    return None if start is None or end is None else max(0, end - start)


def _age_s(transaction: Transaction) -> int | None:
    return seconds_since(transaction.began_ms) if transaction.state in OPEN and transaction.began_ms >= 0 else None


def _timeout_s(transaction: Transaction) -> float:
    return transaction.timeout_ms / 1000
