"""The state of a partition's idempotent producers: the sequence numbers of their last batches, and their open transactions.

A producer numbers its records for each partition, so the leader can distinguish a new batch from a resent one, and detect a lost
one (KIP-98; epochs: KIP-360, KIP-890). Example, with the batches of one producer in their order of arrival:

    epoch   sequences   result
    0       0-2         appended at offset 40
    0       3-4         appended at offset 43
    0       0-2         a duplicate: acknowledged with offset 40, and not appended
    0       7-8         OUT_OF_ORDER_SEQUENCE_NUMBER, because 5 is expected
    1       0-1         appended at offset 45: a new epoch begins at sequence 0
    0       5-6         INVALID_PRODUCER_EPOCH

A producer may have five requests in flight (`max.in.flight.requests.per.connection`), so its last five batches are remembered.
Leaders and followers derive this state from batch headers and transaction markers alone, so it survives a failover.

If the node's share of memory is full, the least recently seen producers move to the store (`idle.py`). They are not forgotten, so
no result depends on the share.

The format of a snapshot:

    version uint8, whether producers were forgotten uint8, producer count uint32
    for each producer, the least recently seen first:
        producer id int64, epoch int16, last seen ms int64, batch count uint8, coordinator epoch int32 (-1: no marker yet),
        first offset of its open transaction int64 (-1: none)
        for each batch, the oldest first:
            first sequence int32, last sequence int32, first offset int64, timestamp int64 (ms; -1 if the producer set the time)
    for each ended transaction whose marker was not committed yet:
        marker offset int64, first offset int64

Version 2 has neither coordinator epochs nor transactions. A leader also sends snapshots to followers, which may be older nodes.
"""

import struct
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice, starmap, takewhile
from typing import NamedTuple

from msgspec.structs import astuple

from quorumlog.host.ports import NEVER
from quorumlog.wire.batches import LOG_APPEND_TIME, NO_SEQUENCE, NO_TIMESTAMP, SEQUENCE_LIMIT, TRANSACTIONAL, BatchHeader
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset, ProducerEpoch
from quorumlog.wire.records.markers import Marker
from quorumlog.wire.values import Value

from ..budgets import MemoryShare
from .aborted import AbortedTransaction
from .idle import IDLE_PRODUCER_BYTES, IdleProducer, IdleProducers
from .open_transactions import DecidedTransaction, OpenTransactions

BATCHES_REMEMBERED = 5
SENT_BACK_MAX = 1_000
NO_EPOCH = -1
PRODUCER_BYTES = 1_000  # of memory, with five batches
MOVED_AT_ONCE_MAX = 64  # producers, to the store
_VERSION = 3
_HEAD = struct.Struct(">BBI")
_PRODUCER_V2 = struct.Struct(">qhqB")
_PRODUCER = struct.Struct(">qhqBiq")
_BATCH = struct.Struct(">iiqq")
_DECIDED = struct.Struct(">qq")
_LAST_TIMESTAMP = struct.Struct(">?q")  # follows an idle producer in the store: whether it is known, and its value
_NO_LAST_TIMESTAMP = _LAST_TIMESTAMP.pack(False, 0)


class ProducerBatch(Value, frozen=True, gc=False):
    """The sequence numbers and the offset of an appended batch, kept to recognize it if its producer resends it."""

    first_sequence: int
    last_sequence: int
    first_offset: Offset
    log_append_time_ms: int  # -1 if the producer set the timestamps

    @property
    def last_offset(self) -> Offset:
        return self.first_offset + (self.last_sequence - self.first_sequence) % SEQUENCE_LIMIT


@dataclass(slots=True)
class ProducerState:
    """The epoch and the last batches of one idempotent producer in one partition."""

    epoch: int  # of its last batch or marker; batches of a lower epoch are refused
    last_seen_ms: int  # wall time of its last batch or marker; the state expires counting from it
    batches: list[ProducerBatch] = field(default_factory=list)  # at most BATCHES_REMEMBERED, all of `epoch`, the oldest first
    coordinator_epoch: int = NO_EPOCH  # of the transaction coordinator that wrote the last marker
    last_timestamp: int | None = field(default=None, compare=False)  # in its last batch or marker; snapshots do not have it

    @property
    def last_sequence(self) -> int:
        return self.batches[-1].last_sequence if self.batches else NO_SEQUENCE


class _SentBack(Value, frozen=True):
    """The first sequences of a producer's batches that were refused, so that it sends them again."""

    epoch: int
    lowest: int
    latest: int


class Overflow(NamedTuple):
    """The node's share of memory for producers, and the place for those of one log that do not fit it."""

    share: MemoryShare
    idle: IdleProducers


class ProducerStates:
    """The idempotent producers of one partition, used to detect duplicate, out-of-order and fenced batches.

    The log owns it. A leader calls `check` before it appends. Every replica calls `update` or `end_transaction` for each appended
    batch.
    """

    def __init__(self, *, expiration_ms: int, producers_max: int, overflow: Overflow | None = None) -> None:
        """Begin without producers. Without `overflow`, all stay in memory."""
        self._expiration_ms = expiration_ms
        self._producers_max = producers_max
        self._producers: dict[int, ProducerState] = {}  # those in memory, least recently seen first
        self._share = None if overflow is None else overflow.share
        # Seen before all those in memory that have no open transaction. None of them has one.
        self._idle = None if overflow is None else overflow.idle
        self._has_forgotten = False  # a producer was expired or evicted, so an unknown producer may have written here before
        self._sent_back: dict[int, _SentBack] = {}  # by producer id; see `_send_back_once`
        self.transactions = OpenTransactions()

    def __len__(self) -> int:
        return len(self._producers) + len(self._idle or ())

    def known(self) -> list[tuple[int, ProducerState]]:
        """Return all remembered producers as (producer id, state), sorted by id."""
        return sorted(self._all(), key=lambda item: item[0])

    def get(self, producer_id: int) -> ProducerState | None:
        return self._producers.get(producer_id) or self._read_idle(producer_id)

    # --- before an append

    def has_stored(self, header: BatchHeader, wall_ms: int) -> bool:
        """Return whether the batch is a duplicate of one of its producer's last batches. Unlike `check`, this changes nothing."""
        state = self.get(header.producer_id)
        if state is None or state.epoch != header.producer_epoch or self._is_expired(header.producer_id, state, wall_ms):
            return False
        return (header.base_sequence, header.last_sequence) in (
            (batch.first_sequence, batch.last_sequence) for batch in state.batches
        )

    def check(
        self,
        header: BatchHeader,
        wall_ms: int,
        *,
        checks_sequence: bool = True,
        is_pipelined: bool = False,
        is_new_leader: bool = False,
    ) -> ProducerBatch | None:
        """Check a batch's producer epoch and sequence. Return None if it may be appended, or the stored batch that it duplicates.

        Raises INVALID_PRODUCER_EPOCH for an older epoch, and OUT_OF_ORDER_SEQUENCE_NUMBER for a gap. A batch that a coordinator
        writes for a producer has no sequence; pass `checks_sequence=False` for it.

        As in Kafka, an unknown producer may begin with any sequence: its state may have expired, or been deleted with its records
        or with an earlier topic of the same name. But if this log has never forgotten a producer, the batch may have overtaken
        the producer's first one, so it is refused once with a retriable error.

        `is_pipelined` means that the producer's previous batch is not acknowledged yet. If the log lacks that batch, the producer
        will resend it, and this one gets NOT_LEADER_OR_FOLLOWER (see `UnacknowledgedBatches`).

        `is_new_leader` means that the leadership has moved lately. A batch can then overtake one that the old leader has just
        refused, so one that may skip sequences is first refused with that error, too.
        """
        producer_id = header.producer_id
        state = self._producers.get(producer_id) or self._read_idle(producer_id)
        if state is None or self._is_expired(producer_id, state, wall_ms):
            if checks_sequence and is_pipelined:
                raise _previous_is_missing(header)
            may_have_overtaken = is_new_leader or (state is None and not self._has_forgotten)
            if checks_sequence and may_have_overtaken and header.base_sequence != 0:
                self._send_back_once(header)
            return None
        last_sequence = NO_SEQUENCE
        if header.producer_epoch == state.epoch:
            for batch in state.batches:
                if batch.first_sequence == header.base_sequence and batch.last_sequence == header.last_sequence:
                    self._check_same_transaction(header, batch)
                    return batch
                last_sequence = batch.last_sequence
        else:
            _check_not_older(producer_id, header.producer_epoch, state)
        if producer_id in self.transactions.first_offsets:
            _check_open_transaction(producer_id, header.producer_epoch, state, header.is_transactional)
        expected = (last_sequence + 1) % SEQUENCE_LIMIT  # 0 in a new epoch, and after the highest sequence
        if checks_sequence and header.base_sequence != expected:
            if is_pipelined:
                raise _previous_is_missing(header)
            if is_new_leader and _is_before(expected, header.base_sequence):
                self._send_back_once(header)
            raise _out_of_order(header, expected)
        return None

    def check_epoch(self, producer_id: int, producer_epoch: ProducerEpoch) -> None:
        """Raise ClusterError if this producer epoch is outdated, or differs from that of the producer's open transaction.

        A coordinator needs this check before it writes records in the producer's transaction.
        """
        state = self.get(producer_id)
        if state is not None:
            _check_not_older(producer_id, producer_epoch, state)
            if producer_id in self.transactions:
                _check_open_transaction(producer_id, producer_epoch, state, is_transactional=True)

    def is_in_transaction(self, producer_id: int, producer_epoch: ProducerEpoch) -> bool:
        """Return whether the producer has an open transaction of this epoch in this partition."""
        state = self._producers.get(producer_id)
        return producer_id in self.transactions and state is not None and state.epoch == producer_epoch

    def check_marker(self, producer_id: int, producer_epoch: ProducerEpoch, coordinator_epoch: int, *, is_strict: bool) -> bool:
        """Check a transaction marker's epochs. Return True if it should be appended, and False if it is a duplicate.

        With `is_strict`, each transaction has its own producer epoch, which its marker raises (KIP-890, KIP-1228). A marker of
        the current epoch is then a duplicate, and is refused if the next transaction is already open.

        Raises INVALID_PRODUCER_EPOCH, or TRANSACTION_COORDINATOR_FENCED if the marker's coordinator has been replaced.
        """
        state = self.get(producer_id)
        if state is None:
            return True
        is_repeated = is_strict and producer_epoch == state.epoch
        if producer_epoch < state.epoch or (is_repeated and producer_id in self.transactions):
            raise ClusterError(
                ErrorCode.invalid_producer_epoch,
                f"the marker's epoch {producer_epoch} is too old for producer {producer_id}, whose epoch is {state.epoch}",
            )
        if coordinator_epoch < state.coordinator_epoch:
            raise ClusterError(
                ErrorCode.transaction_coordinator_fenced,
                f"a marker for producer {producer_id} by the coordinator of epoch {coordinator_epoch}, "
                f"the last one was of epoch {state.coordinator_epoch}",
            )
        return not is_repeated

    # --- after an append

    def update(self, header: BatchHeader, wall_ms: int) -> None:
        """Record an appended data batch in its producer's state. A first transactional batch opens a transaction."""
        has_grown = header.producer_id not in self._producers
        state = self._touch(header, wall_ms)
        first_sequence = header.base_sequence
        if first_sequence != NO_SEQUENCE:  # what coordinators write for a producer has none
            last_sequence = (first_sequence + header.last_offset_delta) % SEQUENCE_LIMIT
            append_time = header.max_timestamp if header.attributes & LOG_APPEND_TIME else NO_TIMESTAMP
            state.batches.append(ProducerBatch(first_sequence, last_sequence, header.base_offset, append_time))
            del state.batches[:-BATCHES_REMEMBERED]
        if header.attributes & TRANSACTIONAL and header.producer_id not in self.transactions:
            self.transactions.begin(header.producer_id, header.base_offset)
        if has_grown:
            self._make_room()
        if self._sent_back:
            self._sent_back.pop(header.producer_id, None)

    def end_transaction(self, header: BatchHeader, marker: Marker | None, wall_ms: int) -> AbortedTransaction | None:
        """Apply an appended marker to its producer, and return the transaction that it aborted, if any.

        `marker` is None for a control batch that ends no transaction. Nothing changes then.
        """
        if marker is None:
            return None
        state = self._touch(header, wall_ms)
        state.coordinator_epoch = max(state.coordinator_epoch, marker.coordinator_epoch)
        first_offset = self.transactions.end(header.producer_id, header.base_offset)
        self._make_room()
        if first_offset is None or marker.is_commit:
            return None
        first_open = self.transactions.first_open()
        stable = header.next_offset if first_open is None else first_open
        return AbortedTransaction(header.producer_id, first_offset, header.base_offset, stable)

    def expire(self, wall_ms: int) -> None:
        """Forget the producers that have been idle for longer than the expiration time, and have no open transaction."""
        if self._idle:
            oldest_ms = wall_ms - self._expiration_ms
            if count := sum(1 for _ in takewhile(lambda seen_ms: seen_ms < oldest_ms, self._idle.last_seen_ms)):
                self._idle.remove_oldest(count)
                self._has_forgotten = True
        expired = []
        for producer_id, state in () if self._idle else self._producers.items():
            if self._is_expired(producer_id, state, wall_ms):
                expired.append(producer_id)
            elif producer_id not in self.transactions:
                break
        for producer_id in expired:
            del self._producers[producer_id]
            self._has_forgotten = True
        self._report_size()

    @property
    def next_expiry_ms(self) -> float:
        """The earliest wall time at which a producer can expire."""
        if self._idle:
            return self._idle.last_seen_ms[0] + self._expiration_ms
        idle = (state for producer_id, state in self._producers.items() if producer_id not in self.transactions)
        return next((state.last_seen_ms + self._expiration_ms for state in idle), NEVER)

    def forget_idle(self) -> None:
        """Forget all producers that have no transaction open."""
        self._producers = {
            producer_id: state for producer_id, state in self._producers.items() if producer_id in self.transactions
        }
        if self._idle:
            self._idle.clear()
        self._report_size()

    def clear(self) -> None:
        self._producers.clear()
        self._sent_back.clear()
        self.transactions.clear()
        self._has_forgotten = False
        if self._idle:
            self._idle.clear()
        self._report_size()

    # --- the node's share of memory

    def shrink(self) -> bool:
        """Move some of the least recently seen producers to the store. Return False if all have open transactions."""
        assert self._idle is not None
        movable = (item for item in self._producers.items() if item[0] not in self.transactions)
        moved = [
            IdleProducer(producer_id, state.last_seen_ms, _encoded(producer_id, state, -1) + _encoded_last_timestamp(state))
            for producer_id, state in islice(movable, min(MOVED_AT_ONCE_MAX, 1 + len(self._producers) // 8))
        ]
        if moved:
            self._idle.extend(moved)
        for producer in moved:
            del self._producers[producer.producer_id]
        if len(self._producers) <= MOVED_AT_ONCE_MAX:
            self._producers = dict(self._producers)  # a dictionary keeps the room of its deleted entries
        self._report_size()
        return bool(moved)

    def close(self) -> None:
        """Leave the node's share. No producer is moved to the store any more."""
        if self._share is not None:
            self._share.report(self, 0)
            self._share = None

    # --- snapshots

    def before(self, offset: Offset) -> ProducerStates:
        """Return a copy with only the remembered batches below `offset` and their producers, and without transactions."""
        earlier = ProducerStates(expiration_ms=self._expiration_ms, producers_max=self._producers_max)
        for producer_id, state in self._all():
            if batches := [batch for batch in state.batches if batch.last_offset < offset]:
                earlier._producers[producer_id] = ProducerState(state.epoch, state.last_seen_ms, batches)
        return earlier

    def encode(self) -> bytes:
        """Serialize all producers and their transactions as a snapshot."""
        producers = [encoded[: -_LAST_TIMESTAMP.size] for _, encoded in self._idle.all()] if self._idle else []
        first_offsets = self.transactions.first_offsets
        producers += [
            _encoded(producer_id, state, first_offsets.get(producer_id, -1)) for producer_id, state in self._producers.items()
        ]
        parts = [_HEAD.pack(_VERSION, self._has_forgotten, len(producers)), *producers]
        parts.extend(_DECIDED.pack(*transaction) for transaction in self.transactions.decided)
        return b"".join(parts)

    def restore(self, snapshot: bytes) -> None:
        """Replace all state with that of an encoded snapshot. Raises struct.error if it is malformed."""
        self.clear()
        version, has_forgotten, count = _HEAD.unpack_from(snapshot)
        self._has_forgotten = bool(has_forgotten)
        layout = _PRODUCER if version >= _VERSION else _PRODUCER_V2
        position = _HEAD.size
        transaction_starts = {}
        # The first ones go to the store without being decoded, if they do not fit the share.
        excess_count = count - self._share.available // PRODUCER_BYTES if self._share is not None and layout is _PRODUCER else 0
        idle: list[IdleProducer] = []
        for _ in range(count):
            producer_id, epoch, last_seen_ms, batch_count, *rest = layout.unpack_from(snapshot, position)
            coordinator_epoch, first_offset = rest or (NO_EPOCH, -1)
            end = position + layout.size + batch_count * _BATCH.size
            if len(idle) < excess_count and first_offset < 0 and end <= len(snapshot):
                idle.append(IdleProducer(producer_id, last_seen_ms, snapshot[position:end] + _NO_LAST_TIMESTAMP))
            else:
                batches = _decoded_batches(snapshot[position + layout.size : end])
                self._producers[producer_id] = ProducerState(epoch, last_seen_ms, batches, coordinator_epoch)
            if first_offset >= 0:
                transaction_starts[producer_id] = first_offset
            position = end
        self.transactions.restore(
            transaction_starts, [DecidedTransaction._make(fields) for fields in _DECIDED.iter_unpack(snapshot[position:])]
        )
        if idle and self._idle is not None:
            self._idle.extend(idle)
        self._keep_within_share()

    # --- inside

    def _touch(self, header: BatchHeader, wall_ms: int) -> ProducerState:
        """Mark the batch's producer as the most recently seen, and return its state. A new epoch gets a state without batches."""
        producer_id = header.producer_id
        state = self._producers.pop(producer_id, None) or self._take_idle(producer_id)
        if state is None or state.epoch != header.producer_epoch:
            coordinator_epoch = NO_EPOCH if state is None else state.coordinator_epoch
            state = ProducerState(header.producer_epoch, wall_ms, coordinator_epoch=coordinator_epoch)
        state.last_seen_ms = wall_ms
        state.last_timestamp = header.max_timestamp
        self._producers[producer_id] = state
        return state

    def _all(self) -> Iterator[tuple[int, ProducerState]]:
        """Yield the id and state of each producer, in the store or in memory."""
        for producer_id, encoded in self._idle.all() if self._idle else ():
            yield producer_id, _decoded_idle(encoded)
        yield from self._producers.items()

    def _read_idle(self, producer_id: int) -> ProducerState | None:
        encoded = self._idle.get(producer_id) if self._idle else None
        return None if encoded is None else _decoded_idle(encoded)

    def _take_idle(self, producer_id: int) -> ProducerState | None:
        """Remove a producer from the store, and return its state; None if it is not there."""
        state = self._read_idle(producer_id)
        if state is not None and self._idle is not None and self._share is not None:
            self._idle.remove(producer_id)
            self._share.note_misses(1)
        return state

    def _report_size(self) -> None:
        if self._share is not None:
            self._share.report(self, len(self._producers) * PRODUCER_BYTES + len(self._idle or ()) * IDLE_PRODUCER_BYTES)

    def _keep_within_share(self) -> None:
        self._report_size()
        if self._share is not None:
            self._share.make_room(self)

    def _check_same_transaction(self, header: BatchHeader, repeated: ProducerBatch) -> None:
        """Raise OUT_OF_ORDER_SEQUENCE_NUMBER if a transactional batch repeats the sequence of a batch of an ended transaction.

        No client waits for such a batch, so its sequence may now carry other records: librdkafka can reuse it after an abort.
        If the new batch were acknowledged as a duplicate, its records would be missing from a transaction that commits.
        """
        transaction_start = self.transactions.first_offset(header.producer_id)
        if header.is_transactional and (transaction_start is None or repeated.first_offset < transaction_start):
            raise ClusterError(
                ErrorCode.out_of_order_sequence_number,
                f"producer {header.producer_id} sent sequence {header.base_sequence}, which it used in an ended transaction",
            )

    def _send_back_once(self, header: BatchHeader) -> None:
        """Refuse a batch with NOT_LEADER_OR_FOLLOWER, unless it repeats its producer's lowest or latest refused one.

        An earlier batch may have been refused by the old leader, or by this node before it led. A client resends in the order of
        the sequences, so it would send that one first, unless it has given it up. If more than `SENT_BACK_MAX` producers await a
        retry, the batch is not refused.
        """
        sequence = lowest = header.base_sequence
        sent_back = self._sent_back.pop(header.producer_id, None)
        if sent_back is not None and sent_back.epoch == header.producer_epoch:
            if sequence in (sent_back.lowest, sent_back.latest):
                return
            if _is_before(sent_back.lowest, sequence):
                lowest = sent_back.lowest
        self._sent_back[header.producer_id] = _SentBack(header.producer_epoch, lowest, sequence)
        if len(self._sent_back) > SENT_BACK_MAX:  # with so many, none would be remembered until its retry
            del self._sent_back[header.producer_id], self._sent_back[next(iter(self._sent_back))]
            return
        raise ClusterError(
            ErrorCode.not_leader_or_follower,
            f"producer {header.producer_id} is new to this leader and sent sequence {header.base_sequence}: send it again, "
            "in case an earlier batch is under way",
        )

    def _make_room(self) -> None:
        """Forget the least recently seen producer if the log has too many, and keep the node's share of memory.

        A producer with an open transaction is never forgotten, because its marker needs the transaction's first offset.
        """
        if len(self) > self._producers_max and self._idle:
            self._idle.remove_oldest(1)
            self._has_forgotten = True
        elif len(self) > self._producers_max:
            evicted = next((producer_id for producer_id in self._producers if producer_id not in self.transactions), None)
            if evicted is not None:
                del self._producers[evicted]
                self._has_forgotten = True
        self._keep_within_share()

    def _is_expired(self, producer_id: int, state: ProducerState, wall_ms: int) -> bool:
        return wall_ms - state.last_seen_ms > self._expiration_ms and producer_id not in self.transactions


def _encoded(producer_id: int, state: ProducerState, first_offset: Offset) -> bytes:
    """Serialize a producer as a snapshot has it. `first_offset` is that of its open transaction, or -1."""
    head = _PRODUCER.pack(producer_id, state.epoch, state.last_seen_ms, len(state.batches), state.coordinator_epoch, first_offset)
    return b"".join([head, *starmap(_BATCH.pack, map(astuple, state.batches))])


def _encoded_last_timestamp(state: ProducerState) -> bytes:
    return _NO_LAST_TIMESTAMP if state.last_timestamp is None else _LAST_TIMESTAMP.pack(True, state.last_timestamp)


def _decoded_batches(encoded: bytes) -> list[ProducerBatch]:
    return list(starmap(ProducerBatch, _BATCH.iter_unpack(encoded)))


def _decoded_idle(encoded: bytes) -> ProducerState:
    _, epoch, last_seen_ms, _, coordinator_epoch, _ = _PRODUCER.unpack_from(encoded)
    has_timestamp, timestamp = _LAST_TIMESTAMP.unpack(encoded[-_LAST_TIMESTAMP.size :])
    batches = _decoded_batches(encoded[_PRODUCER.size : -_LAST_TIMESTAMP.size])
    return ProducerState(epoch, last_seen_ms, batches, coordinator_epoch, timestamp if has_timestamp else None)


def _check_not_older(producer_id: int, producer_epoch: ProducerEpoch, state: ProducerState) -> None:
    if producer_epoch < state.epoch:
        raise ClusterError(
            ErrorCode.invalid_producer_epoch, f"producer {producer_id} sent epoch {producer_epoch}, its epoch is {state.epoch}"
        )


def _check_open_transaction(
    producer_id: int, producer_epoch: ProducerEpoch, state: ProducerState, is_transactional: bool
) -> None:
    """Raise ClusterError unless a write continues the producer's open transaction: it is transactional, and of the same epoch."""
    if producer_epoch != state.epoch:
        raise ClusterError(
            ErrorCode.concurrent_transactions,
            f"producer {producer_id} sent epoch {producer_epoch} while its transaction of epoch {state.epoch} is still open",
        )
    if not is_transactional:
        raise ClusterError(
            ErrorCode.invalid_txn_state, f"producer {producer_id} sent a plain batch while its transaction is open"
        )


def _is_before(sequence: int, later_sequence: int) -> bool:
    """Return whether the first sequence number precedes the second. Sequence numbers wrap around to 0."""
    return 0 < (later_sequence - sequence) % SEQUENCE_LIMIT < SEQUENCE_LIMIT // 2


def _previous_is_missing(header: BatchHeader) -> ClusterError:
    return ClusterError(
        ErrorCode.not_leader_or_follower,
        f"producer {header.producer_id} sent sequence {header.base_sequence} behind a batch that is not stored; send both again",
    )


def _out_of_order(header: BatchHeader, expected_sequence: int) -> ClusterError:
    return ClusterError(
        ErrorCode.out_of_order_sequence_number,
        f"producer {header.producer_id} of epoch {header.producer_epoch} sent sequence {header.base_sequence}, "
        f"expected {expected_sequence}",
    )
