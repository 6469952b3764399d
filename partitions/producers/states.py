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

If a log has many producers, or the node's limit is reached, the least recently seen ones move to the store (`stored.py`).
They are remembered there until they expire, however many there are.

The format of a snapshot, which has the producers in memory:

    version uint8, whether producers were forgotten uint8, producer count uint32
    for each producer, the least recently seen first:
        producer id int64, epoch int16, last seen ms int64, batch count uint8, coordinator epoch int32 (-1: no marker yet),
        first offset of its open transaction int64 (-1: none)
        for each batch, the oldest first:
            first sequence int32, last sequence int32, first offset int64, timestamp int64 (ms; -1 if the producer set the time)
    only in version 4, which is written if the store has producers:
        -1 int64, the number of the next move to the store int64
    for each ended transaction whose marker was not committed yet:
        marker offset int64, first offset int64

Version 2 has neither coordinator epochs nor transactions. A node of release 0.6 reads version 4, and takes the number for a
transaction that has ended long ago. A leader also sends snapshots to followers, which may be such nodes.
"""

import heapq
import struct
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import islice, starmap
from operator import itemgetter
from typing import NamedTuple

from msgspec.structs import astuple

from quorumlog.host.ports import NEVER
from quorumlog.wire.batches import LOG_APPEND_TIME, NO_SEQUENCE, NO_TIMESTAMP, SEQUENCE_LIMIT, TRANSACTIONAL, BatchHeader
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset, ProducerEpoch
from quorumlog.wire.records.markers import Marker
from quorumlog.wire.values import Value

from ..budgets import CacheLimit
from .aborted import AbortedTransaction
from .open_transactions import DecidedTransaction, OpenTransactions
from .stored import PRODUCER_ID_MAX, MovedProducer, StoredProducers

BATCHES_REMEMBERED = 5
SENT_BACK_MAX = 1_000
NO_EPOCH = -1
PRODUCER_BYTES = 1_000  # of memory, with five batches
IN_MEMORY_MAX = 10_000  # producers of one log; this limits the time for a snapshot
MOVED_AT_ONCE_MAX = 64  # producers, to the store
EXPIRED_AT_ONCE_MAX = 4_096  # producers in the store; each move deletes further ones
LISTED_MAX = 10_000  # producers in one response, or in one message to a follower
OFFSET_MAX = 1 << 62
_ID_OF = itemgetter(0)
_VERSION = 3
_VERSION_WITH_MOVES = 4
_HEAD = struct.Struct(">BBI")
_PRODUCER_V2 = struct.Struct(">qhqB")
_PRODUCER = struct.Struct(">qhqBiq")
_BATCH = struct.Struct(">iiqq")
_DECIDED = struct.Struct(">qq")
_LAST_TIMESTAMP = struct.Struct(">?q")  # follows a producer in the store: whether it is known, and its value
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
    """The node's limit on memory for producers, and the store for those of one log that exceed it."""

    limit: CacheLimit
    stored: StoredProducers


class _Snapshot(NamedTuple):
    """The decoded content of a snapshot."""

    has_forgotten: bool
    producers: dict[int, ProducerState]
    transaction_starts: dict[int, Offset]
    decided: list[DecidedTransaction]
    next_move: int  # 0 if the store had no producers


class ProducerStates:
    """The idempotent producers of one partition, used to detect duplicate, out-of-order and fenced batches.

    The log owns it. A leader calls `check` before it appends. Every replica calls `update` or `end_transaction` for each appended
    batch.
    """

    def __init__(self, *, expiration_ms: int, overflow: Overflow | None = None) -> None:
        """Begin without producers. Without `overflow`, all stay in memory."""
        self._expiration_ms = expiration_ms
        self._producers: dict[int, ProducerState] = {}  # those in memory, least recently seen first
        self._limit = None if overflow is None else overflow.limit
        self._stored = None if overflow is None else overflow.stored  # none of them has an open transaction
        self._expired_before_ms = 0  # the last call of `expire` has given up the producers that were seen earlier
        self._has_forgotten = False  # a producer has expired, so an unknown producer may have written here before
        self._sent_back: dict[int, _SentBack] = {}  # by producer id; see `_send_back_once`
        self.transactions = OpenTransactions()

    def __bool__(self) -> bool:
        return bool(self._producers) or self.stored_from is not None

    @property
    def in_memory(self) -> Mapping[int, ProducerState]:
        """The most recently seen producers, and all with an open transaction, by id."""
        return self._producers

    @property
    def stored_from(self) -> Offset | None:
        """The offset of the oldest last batch of a producer in the store, or None if it has no producers."""
        oldest = None if self._stored is None else self._stored.oldest
        return None if oldest is None else oldest.lowest_offset

    def known(self) -> list[tuple[int, ProducerState]]:
        """Return the id and state of the producers, sorted by id.

        Of those in the store, it has the ones with the highest ids, up to `LISTED_MAX` in all.
        """
        stored = (item for item in self._stored_up_to(PRODUCER_ID_MAX) if item[0] not in self._producers)
        return sorted([*self._producers.items(), *islice(stored, max(0, LISTED_MAX - len(self._producers)))], key=_ID_OF)

    def get(self, producer_id: int) -> ProducerState | None:
        return self._producers.get(producer_id) or self._read_stored(producer_id)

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
        state = self._producers.get(producer_id) or self._read_stored(producer_id)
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
        self._expired_before_ms = wall_ms - self._expiration_ms
        if self._stored is not None:
            self._has_forgotten |= self._stored.expire(self._expired_before_ms, EXPIRED_AT_ONCE_MAX)
        expired = []
        for producer_id, state in self._producers.items():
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
        idle = (state for producer_id, state in self._producers.items() if producer_id not in self.transactions)
        seen_ms = next((state.last_seen_ms for state in idle), NEVER)
        if self._stored is not None and self._stored.oldest is not None:
            seen_ms = min(seen_ms, self._stored.oldest.last_seen_ms)
        return seen_ms + self._expiration_ms

    def forget_idle(self) -> None:
        """Forget all producers that have no transaction open."""
        self._producers = {
            producer_id: state for producer_id, state in self._producers.items() if producer_id in self.transactions
        }
        if self._stored is not None:
            self._stored.clear()
        self._report_size()

    def clear(self) -> None:
        self._producers.clear()
        self._sent_back.clear()
        self.transactions.clear()
        self._has_forgotten = False
        if self._stored is not None:
            self._stored.clear()
        self._report_size()

    # --- the node's limit on memory

    def shrink(self) -> bool:
        """Move some of the least recently seen producers to the store. Return False if all have open transactions."""
        assert self._stored is not None
        movable = (item for item in self._producers.items() if item[0] not in self.transactions)
        moved = list(starmap(_moved, islice(movable, min(MOVED_AT_ONCE_MAX, 1 + len(self._producers) // 8))))
        if moved:
            self._stored.add(moved)
            # `expire` alone would not keep pace. Its time is confirmed, and that of the producers is recent.
            seen_before_ms = min(self._expired_before_ms, moved[-1].last_seen_ms - self._expiration_ms)
            self._has_forgotten |= self._stored.expire(seen_before_ms, 2 * len(moved))
        for producer in moved:
            del self._producers[producer.producer_id]
        if len(self._producers) <= MOVED_AT_ONCE_MAX:
            self._producers = dict(self._producers)  # a dictionary keeps the room of its deleted entries
        self._report_size()
        return bool(moved)

    def close(self) -> None:
        """Stop counting towards the node's limit. No producer is moved to the store any more."""
        if self._limit is not None:
            self._limit.report(self, 0)
            self._limit = None

    # --- snapshots

    def before(self, offset: Offset, highest_id: int = PRODUCER_ID_MAX) -> tuple[ProducerStates, int | None]:
        """Return a copy of the next producers from `highest_id` downward, with only their remembered batches below `offset`.

        The copy has no transactions. Also return the id at which the next call continues, or None after the last producer.
        """
        in_memory = sorted((item for item in self._producers.items() if item[0] <= highest_id), key=_ID_OF, reverse=True)
        stored = (item for item in self._stored_up_to(highest_id) if item[0] not in self._producers)
        page = list(islice(heapq.merge(in_memory, stored, key=_ID_OF, reverse=True), LISTED_MAX + 1))
        next_id = page.pop()[0] if len(page) > LISTED_MAX else None
        earlier = ProducerStates(expiration_ms=self._expiration_ms)
        for producer_id, state in sorted(page, key=lambda item: (item[1].last_seen_ms, item[0])):
            if batches := [batch for batch in state.batches if batch.last_offset < offset]:
                earlier._producers[producer_id] = ProducerState(state.epoch, state.last_seen_ms, batches)
        return earlier, next_id

    def adopt(self, snapshot: bytes) -> None:
        """Add those producers of a leader's `before` that are unknown here. Raises struct.error if the snapshot is malformed."""
        for producer_id, state in _decoded(snapshot).producers.items():
            if self.get(producer_id) is None:
                self._producers[producer_id] = state
        self._make_room()

    def encode(self) -> bytes:
        """Serialize the producers in memory and their transactions as a snapshot."""
        first_offsets = self.transactions.first_offsets
        next_move = self.next_move
        parts = [_HEAD.pack(_VERSION_WITH_MOVES if next_move else _VERSION, self._has_forgotten, len(self._producers))]
        parts += [
            _encoded(producer_id, state, first_offsets.get(producer_id, -1)) for producer_id, state in self._producers.items()
        ]
        if next_move:
            parts.append(_DECIDED.pack(-1, next_move))
        parts.extend(_DECIDED.pack(*transaction) for transaction in self.transactions.decided)
        return b"".join(parts)

    def restore(self, snapshot: bytes) -> None:
        """Return to the state of a snapshot, in memory and in the store. Raises struct.error if it is malformed."""
        decoded = _decoded(snapshot)
        self._has_forgotten = decoded.has_forgotten
        self._producers = decoded.producers
        self._sent_back.clear()
        self.transactions.restore(decoded.transaction_starts, decoded.decided)
        if self._stored is not None:
            self._stored.undo_from(decoded.next_move)
            self._has_forgotten |= self._stored.has_expired_any()  # perhaps after the snapshot was written
        self._make_room()

    @property
    def next_move(self) -> int:
        """The number of the next move of producers to the store, or 0 if the store has none."""
        return 0 if self._stored is None or self._stored.oldest is None else self._stored.next_move

    def keep_moves_below(self, number: int) -> None:
        """Free what the store needs only to restore a snapshot whose `next_move` is below this number."""
        if self._stored is not None:
            self._stored.keep_moves_below(number)

    # --- inside

    def _touch(self, header: BatchHeader, wall_ms: int) -> ProducerState:
        """Mark the batch's producer as the most recently seen, and return its state. A new epoch gets a state without batches."""
        producer_id = header.producer_id
        state = self._producers.pop(producer_id, None) or self._returning(producer_id, wall_ms)
        if state is None or state.epoch != header.producer_epoch:
            coordinator_epoch = NO_EPOCH if state is None else state.coordinator_epoch
            state = ProducerState(header.producer_epoch, wall_ms, coordinator_epoch=coordinator_epoch)
        state.last_seen_ms = wall_ms
        state.last_timestamp = header.max_timestamp
        self._producers[producer_id] = state
        return state

    def _stored_up_to(self, highest_id: int) -> Iterator[tuple[int, ProducerState]]:
        """Yield the id and state of the producers in the store, from `highest_id` downward."""
        for producer_id, encoded in () if self._stored is None else self._stored.descending(highest_id):
            yield producer_id, _decoded_moved(encoded)

    def _read_stored(self, producer_id: int) -> ProducerState | None:
        encoded = None if self._stored is None else self._stored.get(producer_id)
        return None if encoded is None else _decoded_moved(encoded)

    def _returning(self, producer_id: int, wall_ms: int) -> ProducerState | None:
        """Return the state with which a producer in the store continues; None if it is not there, or has expired."""
        state = self._read_stored(producer_id)
        if state is None or self._is_expired(producer_id, state, wall_ms):
            return None
        if self._limit is not None and len(self._producers) < IN_MEMORY_MAX - MOVED_AT_ONCE_MAX:  # a higher limit would help
            self._limit.note_misses(1)
        return state

    def _report_size(self) -> None:
        if self._limit is not None:
            self._limit.report(self, len(self._producers) * PRODUCER_BYTES)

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
        """Move the least recently seen producers to the store, if the log has too many or the node's limit is reached."""
        if self._limit is not None:
            while len(self._producers) > IN_MEMORY_MAX and self.shrink():
                pass
            self._report_size()
            self._limit.make_room(self)

    def _is_expired(self, producer_id: int, state: ProducerState, wall_ms: int) -> bool:
        return wall_ms - state.last_seen_ms > self._expiration_ms and producer_id not in self.transactions


def _encoded(producer_id: int, state: ProducerState, first_offset: Offset) -> bytes:
    """Serialize a producer as a snapshot has it. `first_offset` is that of its open transaction, or -1."""
    head = _PRODUCER.pack(producer_id, state.epoch, state.last_seen_ms, len(state.batches), state.coordinator_epoch, first_offset)
    return b"".join([head, *starmap(_BATCH.pack, map(astuple, state.batches))])


def _decoded(snapshot: bytes) -> _Snapshot:
    """Parse a snapshot. Raises struct.error if it is malformed."""
    version, has_forgotten, count = _HEAD.unpack_from(snapshot)
    layout = _PRODUCER if version >= _VERSION else _PRODUCER_V2
    position = _HEAD.size
    producers = {}
    transaction_starts = {}
    for _ in range(count):
        producer_id, epoch, last_seen_ms, batch_count, *rest = layout.unpack_from(snapshot, position)
        coordinator_epoch, first_offset = rest or (NO_EPOCH, -1)
        batches_at = position + layout.size
        position = batches_at + batch_count * _BATCH.size
        batches = _decoded_batches(snapshot[batches_at:position])
        producers[producer_id] = ProducerState(epoch, last_seen_ms, batches, coordinator_epoch)
        if first_offset >= 0:
            transaction_starts[producer_id] = first_offset
    next_move = 0
    if version >= _VERSION_WITH_MOVES:
        _, next_move = _DECIDED.unpack_from(snapshot, position)
        position += _DECIDED.size
    decided = [DecidedTransaction._make(fields) for fields in _DECIDED.iter_unpack(snapshot[position:])]
    return _Snapshot(bool(has_forgotten), producers, transaction_starts, decided, next_move)


def _moved(producer_id: int, state: ProducerState) -> MovedProducer:
    last_timestamp = _NO_LAST_TIMESTAMP if state.last_timestamp is None else _LAST_TIMESTAMP.pack(True, state.last_timestamp)
    last_batch_offset = state.batches[-1].first_offset if state.batches else OFFSET_MAX
    return MovedProducer(producer_id, state.last_seen_ms, last_batch_offset, _encoded(producer_id, state, -1) + last_timestamp)


def _decoded_batches(encoded: bytes) -> list[ProducerBatch]:
    return list(starmap(ProducerBatch, _BATCH.iter_unpack(encoded)))


def _decoded_moved(encoded: bytes) -> ProducerState:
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
