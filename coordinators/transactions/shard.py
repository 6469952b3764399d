"""One shard of the transaction coordinator: all transactional ids that hash to one partition of `__transaction_state`.

    load:    replay(key, value) for each record of the partition -> on_loaded
    serve:   operation -> ShardResult(records, replies, effects)
    time:    next_deadline -> tick

The shard does no I/O. Its shell (node/coordination/transactions.py) appends the records, holds replies and effects back until
they are committed, and sends the markers. It drops the shard when the partition moves or an append fails.

The shard decides as Kafka does (KIP-98, KIP-360, KIP-890). `state.py` has the states and a worked example.

    InitProducerId           gives the transactional id to a producer, and fences the previous one
    AddPartitionsToTxn       adds partitions to the transaction; the first one begins it
    EndTxn                   logs PrepareCommit or PrepareAbort; after that, the outcome cannot change
    complete                 logs CompleteCommit or CompleteAbort, once each partition has its marker
    tick                     aborts transactions that have timed out, and deletes unused transactional ids

An operation that refuses a request raises a ClusterError before it has changed anything.
"""

from collections.abc import Callable, Collection

from quorumlog.metadata.image import Image
from quorumlog.metadata.read_only import cluster_read_only_reason
from quorumlog.metadata.records import CorruptRecord
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition

from ..operation_buffer import OperationBuffer, decides
from ..results import Body, ShardResult
from ..timers import Key, Timers
from .records import TransactionRecord, decode_transaction, encode_transaction
from .state import EPOCH_BUMPS_FROM, EPOCH_LAST, NO_EPOCH, NO_PRODUCER, ProducerIdAndEpoch, TransactionMetadata, TransactionState
from .transactions import EndDecided, TransactionConfig, TransactionRequest

EXPIRY: Key = ("expiry",)
EXPIRED_MAX = 2_000  # transactional ids that one step deletes, so that requests are served between the steps
PUT_OFF_S = 1.0  # until the next attempt to expire ids, while the node's clock is unconfirmed
BETWEEN_STEPS_S = 0.02
ID_BYTES, PARTITION_BYTES = 480, 150  # estimates of the memory of a transactional id, and of each partition in its transaction
NEW = TransactionMetadata(NO_PRODUCER, NO_EPOCH, 0)  # the state of a transactional id that does not exist yet


class TransactionShard:
    """The state machine for the transactional ids in one partition of `__transaction_state`.

    It exists while this node leads the partition. `now` is monotonic time in seconds, and `wall_ms` is ms since 1970.
    """

    def __init__(self, config: Callable[[], TransactionConfig]) -> None:
        self._config = config
        self._transactions: dict[str, TransactionMetadata] = {}  # by transactional id
        self.buffer: OperationBuffer[TransactionRecord] = OperationBuffer(encode_transaction, self._replay)
        self.held_bytes = 0  # an estimate of the memory of `_transactions`
        self._timers = Timers()
        self._record_bytes_max = 1_000_000
        self._read_only_reason: str | None = None  # while it is set, no transaction begins or grows, and open ones are aborted

    # --- loading

    def replay(self, key: bytes, value: bytes | None) -> None:
        """Apply the next record of the partition while loading. Raises CorruptRecord; the shard cannot be served then."""
        record = decode_transaction(key, value)
        if record is not None:
            self._replay(record)

    def replay_for(self, producer_id: int, key: bytes, value: bytes | None) -> None:
        """Raise CorruptRecord, because `__transaction_state` must not contain transactional records."""
        raise CorruptRecord(f"the transaction log must not contain transactional records, but has one of producer {producer_id}")

    def replay_end(self, producer_id: int, *, is_commit: bool) -> None:
        """Raise CorruptRecord, because `__transaction_state` must not contain transaction markers."""
        raise CorruptRecord(f"the transaction log must not contain transaction markers, but has one of producer {producer_id}")

    def _replay(self, record: TransactionRecord) -> None:
        self.held_bytes -= _memory_of(record.transactional_id, self._transactions.get(record.transactional_id))
        self.held_bytes += _memory_of(record.transactional_id, record.transaction)
        if record.transaction is None:
            self._transactions.pop(record.transactional_id, None)
        else:
            self._transactions[record.transactional_id] = record.transaction

    @decides
    def on_loaded(self, image: Image, now: float, wall_ms: int) -> None:
        """Resume work after loading: restart the timers, and request the markers of all ending transactions again."""
        for transactional_id, transaction in sorted(self._transactions.items()):
            self._watch(transactional_id, transaction, now, wall_ms)
            if transaction.state.is_ending:
                self.buffer.effect(EndDecided(transactional_id, transaction))
        self._timers.set(EXPIRY, now + self._config().expiration_check_interval_ms / 1000)
        self._follow_read_only(image, now)

    def limit_records(self, bytes_max: int) -> None:
        """Set the maximum size of a logged record, key and value together."""
        self._record_bytes_max = bytes_max

    @property
    def is_settled(self) -> bool:
        """Whether the operation buffer is empty, as it must be between operations."""
        return self.buffer.is_empty

    @property
    def names(self) -> Collection[str]:
        """The transactional ids in this shard."""
        return self._transactions.keys()

    @property
    def is_idle(self) -> bool:
        """Whether no transaction is open or ending."""
        return all(transaction.state.is_idle for transaction in self._transactions.values())

    # --- InitProducerId

    def needs_producer_id_to_begin(self, requested: TransactionRequest) -> bool:
        """Return whether `init_producer` needs an unused producer id, which the caller must then obtain first."""
        transaction = self._transactions.get(requested.transactional_id)
        return transaction is None or (transaction.state.is_idle and transaction.is_exhausted)

    @decides
    def init_producer(
        self, requested: TransactionRequest, *, timeout_ms: int, unused_producer_id: int | None, wall_ms: int
    ) -> None:
        """Handle InitProducerId: give the requester a producer id and epoch that fence earlier producers.

        If a transaction is open, abort it and reply CONCURRENT_TRANSACTIONS, so that the client retries. `unused_producer_id` is
        for a transactional id that is new or has exhausted its epochs.
        """
        timeout_max_ms = self._config().timeout_max_ms
        if not 0 < timeout_ms <= timeout_max_ms:
            raise ClusterError(
                ErrorCode.invalid_transaction_timeout,
                f"the transaction timeout is {timeout_ms} ms; allowed are 1 to {timeout_max_ms}",
            )
        transaction = self._transactions.get(requested.transactional_id, NEW)
        expected = requested.producer
        if expected is not None and not _is_valid_producer_id(expected, transaction):
            raise _fenced_error(requested, transaction)
        if transaction.state.is_ending:
            raise _concurrent_error(requested, transaction)
        if transaction.state is TransactionState.ONGOING:
            self._fence(requested, transaction, wall_ms)
            return
        producer, last_epoch = _next_producer(requested, transaction, unused_producer_id)
        self._log(requested, transaction.initialized(producer, last_epoch=last_epoch, timeout_ms=timeout_ms, wall_ms=wall_ms))
        self.buffer.reply(requested.waiter, {"producer_id": producer.producer_id, "producer_epoch": producer.epoch})

    def _fence(self, requested: TransactionRequest, transaction: TransactionMetadata, wall_ms: int) -> None:
        """Abort the open transaction of the previous producer, and reply that the new producer must retry InitProducerId."""
        if requested.producer is not None and requested.producer.epoch != transaction.epoch:
            raise _fenced_error(requested, transaction)
        self._abort(requested.transactional_id, transaction, wall_ms, "another producer begins to use the transactional id")
        self.buffer.reply(requested.waiter, {"error_code": ErrorCode.concurrent_transactions})

    def _abort(self, transactional_id: str, txn: TransactionMetadata, wall_ms: int, reason: str) -> None:
        """Abort an open transaction on the coordinator's initiative, and fence its producer."""
        self._log_decision(
            transactional_id,
            txn.fenced(wall_ms),
            f"the transaction of {transactional_id!r} is aborted, and its producer {txn.producer_id} in epoch {txn.epoch} "
            f"is fenced: {reason}",
        )

    # --- partitions

    @decides
    def add_partitions(
        self, requested: TransactionRequest, partitions: Collection[TopicPartition], now: float, wall_ms: int
    ) -> None:
        """Add partitions to the producer's transaction, and begin one if none is open.

        This serves AddPartitionsToTxn, and AddOffsetsToTxn with the partition that stores the group's offsets.
        """
        if self._read_only_reason is not None:
            raise ClusterError(ErrorCode.policy_violation, self._read_only_reason)
        transaction = self._existing(requested)
        if transaction.state.is_ending:  # check this first: the producer may already use its next producer id (KIP-890)
            raise _concurrent_error(requested, transaction)
        self._check_producer(requested, transaction)
        if transaction.state is not TransactionState.ONGOING or not transaction.partitions.issuperset(partitions):
            extended = transaction.extended(frozenset(partitions), wall_ms)
            self._check_size(requested, extended)
            self._log(requested, extended)
            if transaction.state is not TransactionState.ONGOING:
                self._watch(requested.transactional_id, extended, now, wall_ms)
        self.buffer.reply(requested.waiter, {"error_code": ErrorCode.none})

    @decides
    def verify_partitions(self, requested: TransactionRequest, partitions: Collection[TopicPartition]) -> None:
        """Reply, for each partition, whether it belongs to the producer's open transaction.

        A leader requests this before it appends the first batch of a transaction (KIP-890).
        """
        transaction = self._existing(requested)
        self._check_producer(requested, transaction)
        if transaction.state.is_ending:
            raise _concurrent_error(requested, transaction)
        is_open = transaction.state is TransactionState.ONGOING
        codes = {
            partition: ErrorCode.none if is_open and partition in transaction.partitions else ErrorCode.transaction_abortable
            for partition in partitions
        }
        self.buffer.reply(requested.waiter, {"error_code": ErrorCode.none, "codes": codes})

    def _check_size(self, requested: TransactionRequest, transaction: TransactionMetadata) -> None:
        """Raise UNKNOWN_SERVER_ERROR if the transaction's record would be too large to log."""
        record = encode_transaction(TransactionRecord(requested.transactional_id, transaction))
        size = len(record.key) + len(record.value or b"")
        if size > self._record_bytes_max:
            raise ClusterError(
                ErrorCode.unknown_server_error,
                f"transaction {requested.transactional_id!r} would have {len(transaction.partitions)} partitions, in a record of "
                f"{size} bytes; the most is {self._record_bytes_max}",
            )

    # --- EndTxn

    def needs_producer_id_to_end(self, requested: TransactionRequest, client_version: int) -> bool:
        """Return whether `end` needs an unused producer id, because its epoch bump exhausts the current one."""
        transaction = self._transactions.get(requested.transactional_id)
        return (
            client_version >= EPOCH_BUMPS_FROM
            and transaction is not None
            and not transaction.state.is_ending
            and transaction.is_exhausted
        )

    @decides
    def end(
        self, requested: TransactionRequest, *, is_commit: bool, client_version: int, unused_producer_id: int | None, wall_ms: int
    ) -> None:
        """Handle EndTxn: log the decision to commit or abort, and request the markers.

        A retry of a completed EndTxn gets the same response again. `unused_producer_id` is used when the epochs are exhausted.
        """
        transaction = self._existing(requested)
        is_repeat = _is_repeated_end(requested, transaction, client_version)
        if transaction.state.is_ending:
            raise self._error_while_ending(requested, transaction, is_repeat, is_commit)
        if not is_repeat:
            self._check_producer(requested, transaction)
        if transaction.state.is_complete and is_repeat:
            if transaction.is_commit is not is_commit:
                raise _misplaced(requested, transaction)
            self._reply_end(requested, transaction)
            return
        bumps_epoch = client_version >= EPOCH_BUMPS_FROM
        if transaction.state is not TransactionState.ONGOING and (is_commit or not bumps_epoch):
            raise _misplaced(requested, transaction)
        next_id = NO_PRODUCER
        if bumps_epoch and transaction.is_exhausted:
            next_id = _checked_spare(requested, unused_producer_id)
        ended = transaction.ended(is_commit=is_commit, client_version=client_version, next_producer_id=next_id, wall_ms=wall_ms)
        if transaction.state is TransactionState.ONGOING:
            self._log_decision(requested.transactional_id, ended)
        else:
            # In version 2, a producer may abort without knowing whether a transaction has begun. That only raises its epoch.
            assert not ended.partitions, ended
            self._log(requested, ended)
            self._log(requested, ended.completed(wall_ms))
        self._reply_end(requested, ended)

    def _error_while_ending(
        self, requested: TransactionRequest, transaction: TransactionMetadata, is_repeat: bool, is_commit: bool
    ) -> ClusterError:
        """Return the error for an EndTxn that arrives while the markers of the last decision are still being written.

        A retry gets CONCURRENT_TRANSACTIONS, as does the EndTxn of the next, possibly empty, transaction. A request for the
        opposite outcome gets INVALID_TXN_STATE. Raises if the request comes from another producer.
        """
        successor = ProducerIdAndEpoch(transaction.next_producer_id, 0)
        if transaction.has_epoch_of_its_own and not is_repeat and requested.producer in (transaction.producer, successor):
            return _concurrent_error(requested, transaction)
        if not is_repeat:
            self._check_producer(requested, transaction)
        return (
            _concurrent_error(requested, transaction)
            if transaction.is_commit is is_commit
            else _misplaced(requested, transaction)
        )

    def _log_decision(self, transactional_id: str, ended: TransactionMetadata, reason: str = "") -> None:
        """Log the decision to commit or abort, cancel the timeout, and request the markers."""
        self.buffer.log(TransactionRecord(transactional_id, ended))
        self._timers.cancel(_timeout_key(transactional_id))
        self.buffer.effect(EndDecided(transactional_id, ended, reason))

    def _reply_end(self, requested: TransactionRequest, transaction: TransactionMetadata) -> None:
        """Reply to EndTxn with the producer id and epoch for the next transaction. Only v5 and later carry them."""
        producer = transaction.producer
        if transaction.next_producer_id != NO_PRODUCER:
            producer = ProducerIdAndEpoch(transaction.next_producer_id, 0)
        self.buffer.reply(
            requested.waiter,
            {"error_code": ErrorCode.none, "producer_id": producer.producer_id, "producer_epoch": producer.epoch},
        )

    @decides
    def complete(self, requested: TransactionRequest, wall_ms: int) -> None:
        """Log that a transaction is complete, after all its markers are written.

        Nothing is logged unless the transaction is ending with exactly this producer id and epoch.
        """
        transaction = self._transactions.get(requested.transactional_id)
        if transaction is not None and transaction.state.is_ending and transaction.producer == requested.producer:
            self._log(requested, transaction.completed(wall_ms))
        self.buffer.reply(requested.waiter, {})

    # --- descriptions

    def describe(self, transactional_id: str) -> Body:
        """Return the DescribeTransactions entry for a transactional id. Raises TRANSACTIONAL_ID_NOT_FOUND."""
        transaction = self._transactions.get(transactional_id)
        if transaction is None:
            raise ClusterError(ErrorCode.transactional_id_not_found, f"there is no transactional id {transactional_id!r}")
        return {
            "error_code": ErrorCode.none,
            "transactional_id": transactional_id,
            "transaction_state": transaction.state.title,
            "transaction_timeout_ms": transaction.timeout_ms,
            "transaction_start_time_ms": transaction.start_ms,
            "producer_id": transaction.producer_id,
            "producer_epoch": transaction.epoch,
            "topics": [{"topic": topic, "partitions": partitions} for topic, partitions in transaction.by_topic().items()],
        }

    def known(self) -> list[tuple[str, TransactionMetadata]]:
        """Return all transactional ids with their states, sorted by id."""
        return sorted(self._transactions.items(), key=lambda item: item[0])

    # --- time and the cluster

    def on_image(self, image: Image, now: float, *, deleted: Collection[str]) -> ShardResult:
        """Note whether the new image makes the cluster read-only. Deleted partitions are skipped when the markers are sent."""
        self._follow_read_only(image, now)
        return ShardResult()

    def _follow_read_only(self, image: Image, now: float) -> None:
        """Note whether the cluster is read-only. If that is new, let all open transactions time out now."""
        was_read_only = self._read_only_reason is not None
        self._read_only_reason = cluster_read_only_reason(image)
        if self._read_only_reason is not None and not was_read_only:
            for transactional_id, transaction in self.known():
                if transaction.state is TransactionState.ONGOING:
                    self._timers.set(_timeout_key(transactional_id), now)

    def next_deadline(self) -> float:
        """Return the time at which `tick` must be called next. A request can change it."""
        return self._timers.next_deadline()

    @decides
    def tick(self, now: float, wall_ms: int, *, may_expire: bool = True) -> None:
        """Run the expired timers: abort transactions that have timed out, and if `may_expire`, delete unused ids."""
        for key in self._timers.pop_some_expired(now):
            if key == EXPIRY and not may_expire:
                self._timers.set(EXPIRY, now + PUT_OFF_S)
            else:
                self._on_timer(key, now, wall_ms)

    def _on_timer(self, key: Key, now: float, wall_ms: int) -> None:
        if key == EXPIRY:
            self._expire(now, wall_ms)
            return
        transactional_id = str(key[1])
        transaction = self._transactions.get(transactional_id)
        if transaction is not None and transaction.state is TransactionState.ONGOING:
            reason = self._read_only_reason or f"it was open for longer than its timeout of {transaction.timeout_ms} ms"
            self._abort(transactional_id, transaction, wall_ms, reason)

    def _watch(self, transactional_id: str, transaction: TransactionMetadata, now: float, wall_ms: int) -> None:
        """Set the timer that aborts an open transaction when the rest of its timeout has passed.

        The timer uses the monotonic clock. If by the wall clock the timeout is already over, or the transaction starts in the
        future, the producer gets its whole timeout again: either the clocks of two coordinators differ, or no coordinator was
        available.
        """
        if transaction.state is TransactionState.ONGOING:
            passed_ms = wall_ms - transaction.start_ms
            left_ms = transaction.timeout_ms - (passed_ms if 0 <= passed_ms < transaction.timeout_ms else 0)
            self._timers.set(_timeout_key(transactional_id), now + left_ms / 1000)

    def _expire(self, now: float, wall_ms: int) -> None:
        """Delete up to EXPIRED_MAX transactional ids that have been idle for too long, and schedule the next check."""
        config = self._config()
        oldest_ms = wall_ms - config.id_expiration_ms
        expired_ids = [
            transactional_id
            for transactional_id, transaction in self._transactions.items()
            if transaction.state.is_idle and transaction.update_ms <= oldest_ms
        ]
        for transactional_id in expired_ids[:EXPIRED_MAX]:
            self.buffer.log(TransactionRecord(transactional_id, None))
        is_done = len(expired_ids) <= EXPIRED_MAX
        self._timers.set(EXPIRY, now + (config.expiration_check_interval_ms / 1000 if is_done else BETWEEN_STEPS_S))

    # --- helpers

    def _log(self, requested: TransactionRequest, transaction: TransactionMetadata) -> None:
        self.buffer.log(TransactionRecord(requested.transactional_id, transaction))

    def _existing(self, requested: TransactionRequest) -> TransactionMetadata:
        """Return the state of the request's transactional id. Raises INVALID_PRODUCER_ID_MAPPING if the id is unknown."""
        transaction = self._transactions.get(requested.transactional_id)
        if transaction is None:
            raise ClusterError(
                ErrorCode.invalid_producer_id_mapping, f"there is no transactional id {requested.transactional_id!r}"
            )
        return transaction

    def _check_producer(self, requested: TransactionRequest, transaction: TransactionMetadata) -> None:
        """Raise INVALID_PRODUCER_ID_MAPPING or PRODUCER_FENCED unless the request has the current producer id and epoch."""
        assert requested.producer is not None
        if requested.producer.producer_id != transaction.producer_id:
            raise ClusterError(
                ErrorCode.invalid_producer_id_mapping,
                f"transactional id {requested.transactional_id!r} belongs to {transaction.producer_id}, not {requested.producer}",
            )
        if requested.producer.epoch != transaction.epoch:
            raise _fenced_error(requested, transaction)


def _is_valid_producer_id(expected: ProducerIdAndEpoch, transaction: TransactionMetadata) -> bool:
    """Return whether the producer id in an InitProducerId request is acceptable for this transactional id (KIP-360).

    It must be the current one, or the previous one with exhausted epochs. A new transactional id accepts any.
    """
    if transaction is NEW or expected.producer_id == transaction.producer_id:
        return True
    return expected.producer_id == transaction.previous_producer_id and expected.epoch >= EPOCH_LAST


def _next_producer(
    requested: TransactionRequest, transaction: TransactionMetadata, spare_id: int | None
) -> tuple[ProducerIdAndEpoch, int]:
    """Return the producer id and epoch that InitProducerId assigns, and the epoch with which it may be retried.

    The transactional id must be idle. Raises PRODUCER_FENCED if the request has an outdated epoch.
    """
    expected = requested.producer
    if transaction is NEW:
        return ProducerIdAndEpoch(_checked_spare(requested, spare_id), 0), NO_EPOCH
    if expected is not None and expected.epoch != transaction.epoch:
        if expected.epoch == transaction.last_epoch:
            return transaction.producer, transaction.last_epoch  # a retry after a lost response
        raise _fenced_error(requested, transaction)
    last_epoch = NO_EPOCH if expected is None else transaction.epoch
    if transaction.is_exhausted:
        return ProducerIdAndEpoch(_checked_spare(requested, spare_id), 0), last_epoch
    return ProducerIdAndEpoch(transaction.producer_id, transaction.epoch + 1), last_epoch


def _is_repeated_end(requested: TransactionRequest, transaction: TransactionMetadata, client_version: int) -> bool:
    """Return whether an EndTxn request appears to be a retry of the one that ended the last transaction.

    In version 2, a retry has the epoch before the current one. Version 1 can only guess: a request of the current producer counts
    as a retry if the transaction is complete. KIP-890 was made to remove this ambiguity.
    """
    assert requested.producer is not None
    if not transaction.has_epoch_of_its_own:
        return transaction.state.is_complete and requested.producer == transaction.producer and client_version < EPOCH_BUMPS_FROM
    if not (transaction.state.is_ending or transaction.state.is_complete):
        return False
    if requested.producer.producer_id == transaction.producer_id:
        return requested.producer.epoch + 1 == transaction.epoch
    was_last = requested.producer == (transaction.previous_producer_id, EPOCH_LAST)
    return transaction.state.is_complete and was_last and transaction.epoch == 0


def _checked_spare(requested: TransactionRequest, spare_id: int | None) -> int:
    """Return the unused producer id, or raise CONCURRENT_TRANSACTIONS if the caller has not supplied one."""
    if spare_id is None:  # the transaction has changed since the caller read it
        raise ClusterError(
            ErrorCode.concurrent_transactions,
            f"transactional id {requested.transactional_id!r} has changed meanwhile and needs a new producer id",
        )
    return spare_id


def _timeout_key(transactional_id: str) -> Key:
    """Return the key of the timer for the timeout of a transaction."""
    return ("timeout", transactional_id)


def _fenced_error(requested: TransactionRequest, transaction: TransactionMetadata) -> ClusterError:
    assert requested.producer is not None
    return ClusterError(
        ErrorCode.producer_fenced,
        f"producer {requested.producer.producer_id} in epoch {requested.producer.epoch} is fenced: transactional id "
        f"{requested.transactional_id!r} belongs to producer {transaction.producer_id} in epoch {transaction.epoch}",
    )


def _concurrent_error(requested: TransactionRequest, transaction: TransactionMetadata) -> ClusterError:
    return ClusterError(
        ErrorCode.concurrent_transactions,
        f"the transaction of {requested.transactional_id!r} is {transaction.state.title}",
    )


def _misplaced(requested: TransactionRequest, transaction: TransactionMetadata) -> ClusterError:
    """Return the INVALID_TXN_STATE error for an EndTxn that the transaction's state does not allow."""
    return ClusterError(
        ErrorCode.invalid_txn_state,
        f"the transaction of {requested.transactional_id!r} cannot end as requested: it is {transaction.state.title}",
    )


def _memory_of(transactional_id: str, transaction: TransactionMetadata | None) -> int:
    """Estimate the bytes that a transactional id takes in a shard."""
    return 0 if transaction is None else ID_BYTES + len(transactional_id) + PARTITION_BYTES * len(transaction.partitions)
