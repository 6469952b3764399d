"""The state of a transactional id at its coordinator, and the transitions of that state (KIP-98).

    Empty -> Ongoing -> PrepareCommit -> CompleteCommit -> Ongoing ...
                     -> PrepareAbort  -> CompleteAbort  -> Ongoing ...

The outcome is decided when PrepareCommit or PrepareAbort is committed in the log. The coordinator then sends a marker to each
partition, and the transaction is complete when all have theirs. Each transition returns a new `TransactionMetadata`, which is
logged as one record (`records.py`).

A producer's epoch fences earlier producers with the same transactional id. In transaction version 2 (KIP-890), ending a
transaction also raises the epoch, so a late request cannot affect the next transaction. An example in version 2:

    event                                  state            epoch   remark
    InitProducerId                         Empty            0
    AddPartitionsToTxn, epoch 0            Ongoing          0       the timeout starts
    EndTxn(commit), epoch 0                PrepareCommit    1       the response has epoch 1; markers are sent
    all markers are written                CompleteCommit   1
    EndTxn(commit), epoch 0, retried       CompleteCommit   1       the same response; nothing is logged
    AddPartitionsToTxn, epoch 1            Ongoing          1       the second transaction
    EndTxn(commit), epoch 0, delayed       Ongoing          1       PRODUCER_FENCED; version 1 would commit here
    the timeout expires                    PrepareAbort     2       the producer is fenced; markers are sent

The highest epoch is reserved for markers and fencing. A producer that has used the epoch below it gets a new producer id.
"""

from dataclasses import dataclass, replace
from enum import IntEnum
from typing import NamedTuple

from quorumlog.wire.ids import TopicPartition

NO_PRODUCER, NO_EPOCH, NO_TIME = -1, -1, -1
EPOCH_MAX = 2**15 - 1
EPOCH_LAST = EPOCH_MAX - 1  # the highest epoch that a producer may use
EPOCH_BUMPS_FROM = 2  # from this transaction version on, each transaction has its own epoch (KIP-890)


class TransactionState(IntEnum):
    """The phase of a transactional id's latest transaction. The numbers are Kafka's, and are stored."""

    EMPTY = 0
    ONGOING = 1
    PREPARE_COMMIT = 2
    PREPARE_ABORT = 3
    COMPLETE_COMMIT = 4
    COMPLETE_ABORT = 5
    DEAD = 6  # expired: its record is a tombstone
    PREPARE_EPOCH_FENCE = 7  # in Kafka a short state between Ongoing and PrepareAbort, which is never logged

    @property
    def title(self) -> str:
        """The name of the state as DescribeTransactions and ListTransactions report it, such as "PrepareCommit"."""
        return "".join(word.capitalize() for word in self.name.split("_"))

    @property
    def is_ending(self) -> bool:
        """Whether the outcome is decided, but the markers are not all written yet."""
        return self in (TransactionState.PREPARE_COMMIT, TransactionState.PREPARE_ABORT)

    @property
    def is_complete(self) -> bool:
        return self in (TransactionState.COMPLETE_COMMIT, TransactionState.COMPLETE_ABORT)

    @property
    def is_idle(self) -> bool:
        """Whether no transaction is open or ending, so that a new one can begin."""
        return self is TransactionState.EMPTY or self.is_complete


class ProducerIdAndEpoch(NamedTuple):
    producer_id: int
    epoch: int


@dataclass(frozen=True, slots=True)
class TransactionMetadata:
    """The immutable state of one transactional id: its producer, and that producer's latest transaction."""

    producer_id: int
    epoch: int
    timeout_ms: int  # the coordinator aborts a transaction that is open for longer
    state: TransactionState = TransactionState.EMPTY
    partitions: frozenset[TopicPartition] = frozenset()  # those that need a marker; empty while the state is idle
    start_ms: int = NO_TIME  # when the latest transaction began, in ms since 1970
    update_ms: int = NO_TIME  # the time of the last transition; an idle id expires counting from it
    previous_producer_id: int = NO_PRODUCER  # the producer id before the last InitProducerId or change of id
    next_producer_id: int = NO_PRODUCER  # set only while ending with exhausted epochs; replaces `producer_id` on completion
    client_version: int = 0  # the transaction version of the last EndTxn; 0 after InitProducerId or fencing
    last_epoch: int = NO_EPOCH  # the epoch with which InitProducerId may be retried (KIP-360); not logged, as in Kafka

    @property
    def producer(self) -> ProducerIdAndEpoch:
        return ProducerIdAndEpoch(self.producer_id, self.epoch)

    @property
    def is_exhausted(self) -> bool:
        """Whether the producer id has no usable epoch left, so that the next epoch bump needs a new producer id."""
        return self.epoch >= EPOCH_LAST

    @property
    def has_epoch_of_its_own(self) -> bool:
        """Whether the last EndTxn used transaction version 2, which raises the epoch for each transaction (KIP-890)."""
        return self.client_version >= EPOCH_BUMPS_FROM

    @property
    def is_commit(self) -> bool:
        """Whether the transaction is committing or committed."""
        return self.state in (TransactionState.PREPARE_COMMIT, TransactionState.COMPLETE_COMMIT)

    def by_topic(self) -> dict[str, list[int]]:
        """Return the transaction's partition numbers, sorted and grouped by topic."""
        topics: dict[str, list[int]] = {}
        for topic, partition in sorted(self.partitions):
            topics.setdefault(topic, []).append(partition)
        return topics

    # --- transitions

    def initialized(self, producer: ProducerIdAndEpoch, *, last_epoch: int, timeout_ms: int, wall_ms: int) -> TransactionMetadata:
        """Return the Empty state in which `producer` owns the transactional id, after InitProducerId."""
        return TransactionMetadata(
            producer.producer_id,
            producer.epoch,
            timeout_ms,
            update_ms=wall_ms,
            previous_producer_id=self.producer_id,
            last_epoch=last_epoch,
        )

    def extended(self, partitions: frozenset[TopicPartition], wall_ms: int) -> TransactionMetadata:
        """Return the Ongoing state with these partitions added. If the id was idle, this begins a new transaction."""
        begins_transaction = self.state.is_idle
        return replace(
            self,
            state=TransactionState.ONGOING,
            partitions=partitions if begins_transaction else self.partitions | partitions,
            start_ms=wall_ms if begins_transaction else self.start_ms,
            update_ms=wall_ms,
        )

    def ended(self, *, is_commit: bool, client_version: int, next_producer_id: int, wall_ms: int) -> TransactionMetadata:
        """Return the PrepareCommit or PrepareAbort state after the producer's EndTxn. Version 2 also raises the epoch."""
        bumps_epoch = client_version >= EPOCH_BUMPS_FROM
        return replace(
            self,
            state=TransactionState.PREPARE_COMMIT if is_commit else TransactionState.PREPARE_ABORT,
            epoch=self.epoch + 1 if bumps_epoch else self.epoch,
            last_epoch=self.epoch if bumps_epoch else self.last_epoch,
            next_producer_id=next_producer_id,
            client_version=client_version,
            start_ms=wall_ms if self.state.is_idle else self.start_ms,
            update_ms=wall_ms,
        )

    def fenced(self, wall_ms: int) -> TransactionMetadata:
        """Return the PrepareAbort state for an abort by the coordinator.

        The epoch is raised to fence the producer. No producer is ever given the new epoch.
        """
        assert self.epoch < EPOCH_MAX, self
        return replace(
            self,
            state=TransactionState.PREPARE_ABORT,
            epoch=self.epoch + 1,
            last_epoch=NO_EPOCH,
            client_version=0,
            update_ms=wall_ms,
        )

    def completed(self, wall_ms: int) -> TransactionMetadata:
        """Return the CompleteCommit or CompleteAbort state, for when all markers are written.

        If the epochs were exhausted, the new producer id takes effect here, with epoch 0.
        """
        state = TransactionState.COMPLETE_COMMIT if self.is_commit else TransactionState.COMPLETE_ABORT
        completed = replace(self, state=state, partitions=frozenset(), next_producer_id=NO_PRODUCER, update_ms=wall_ms)
        if self.next_producer_id == NO_PRODUCER:
            return completed
        return replace(
            completed, producer_id=self.next_producer_id, epoch=0, previous_producer_id=self.producer_id, last_epoch=self.epoch
        )
