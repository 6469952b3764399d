"""The leader's way of a batch into the log: is it the next one of its producer, is it sound, where does it go.

inspect: admit -> inspect -> (delays: split) -> (dedup, or another compression: prepared)    a thread may do it
append:  ProducerStates.check -> (delays: _park) -> (dedup: sift) -> Log.append                decompresses nothing
"""

import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from msgspec import structs

from quorumlog.host.ports import Buffer
from quorumlog.wire.batches import NO_SEQUENCE, BatchError, BatchHeader, read_header
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, ProducerEpoch
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.markers import Marker, build_marker
from quorumlog.wire.wording import counted

from .checks.admission import APPEND_TIME, admit, append_time_buffers, header_of, stored_buffers
from .checks.inspection import DECOMPRESSED_AT_ONCE_MAX, Inspected, inspect, prepared
from .checks.verification import Guard, Verifications
from .dedup.dedup import events_of
from .dedup.filter import originals_of_repeat, sift
from .delays.entries import NO_TRANSACTION, Entry, Item, Kind, build_entry
from .delays.headers import delivered_batch
from .log.log import Log
from .log.scan import Found
from .producers.states import ProducerBatch
from .replication.replica import ReplicaCore
from .results import Appended, Role
from .settings import PartitionSettings
from .status import Status

HIGH_WATERMARK = -1  # as an offset in DeleteRecords


class Appender:
    """Owned by its partition."""

    def __init__(self, status: Status, log: Log, replica: ReplicaCore, settings: PartitionSettings) -> None:
        self._status, self._log, self._replica, self._settings = status, log, replica, settings
        self.verifications = Verifications()
        self.mirror: str | None = None  # the mirror that alone may append

    def inspect(self, records: Buffer, *, wall_ms: int) -> Inspected:
        """The first step for a producer's batch. It may run in any thread. Raises ClusterError if there is no header."""
        batch = self.inspect_at_once(records, wall_ms=wall_ms, bytes_max=sys.maxsize)
        assert batch is not None
        return batch

    def inspect_at_once(self, records: Buffer, *, wall_ms: int, bytes_max: int) -> Inspected | None:
        """As `inspect`, but None if more than `bytes_max` bytes would have to be decompressed."""
        tp, config, most = self._status.tp, self._log.config, self._settings.decompressed_bytes_max
        header = header_of(tp, records, config)
        try:
            admit(tp, records, header, config)
        except ClusterError as error:  # not raised yet: the sequence of a refused batch must hold back the later ones
            return Inspected(records, header, config, error.bare(), is_admitted=False)
        return inspect(tp, records, header, config, wall_ms=wall_ms, decompressed_bytes_max=most, at_once_bytes_max=bytes_max)

    def admit_own(self, records: Buffer, *, may_be_large: bool = False) -> Inspected:
        """The first step for a coordinator's batch, whose records need no inspection. Raises ClusterError."""
        tp, config = self._status.tp, self._log.config
        header = header_of(tp, records, config)
        rules = replace(config, max_message_bytes=sys.maxsize) if may_be_large else config
        admit(tp, records, header, rules, by_coordinator=True)
        most = self._settings.decompressed_bytes_max
        batch = prepared(tp, Inspected(records, header, rules), decompressed_bytes_max=most, at_once_bytes_max=most)
        assert batch is not None
        batch.config = config
        return batch

    def append(
        self,
        batch: Inspected,
        *,
        acks: int,
        now: float,
        wall_ms: int,
        leader_epoch: LeaderEpoch = -1,
        guard: Guard | None = None,
        has_room: bool = True,
        is_pipelined: bool = False,
    ) -> Appended:
        """The second step: append the batch, or find that it was appended before. Raises ClusterError.

        The first batch of a transaction comes with the guard of `transaction_to_verify`, once its coordinator has confirmed it.
        """
        self._check_takes(acks, leader_epoch)
        status, log = self._status, self._log
        if batch.config is not log.config and batch.refusal is None:  # the settings have changed since the inspection
            batch = self._inspected_again(batch, wall_ms)
        if batch.refusal is not None and not batch.is_admitted:
            raise batch.refusal
        header = batch.header
        if header.producer_id >= 0:
            # A full disk is the reason for every new batch. Those of coordinators have no sequence.
            checks_sequence = has_room and header.base_sequence != NO_SEQUENCE
            known = log.producers.check(header, wall_ms, checks_sequence=checks_sequence, is_pipelined=is_pipelined)
            if known is not None:
                return self._repeated(batch, known, wall_ms)
        if not has_room:
            raise ClusterError(ErrorCode.kafka_storage_error, f"{status.tp}: the disk of node {status.node_id} is full")
        if header.is_transactional and not self._is_in_transaction(header):
            self.verifications.check(header.producer_id, header.producer_epoch, header.base_sequence, guard)
        if batch.refusal is not None:
            raise batch.refusal
        return self._write(batch, now, wall_ms) if batch.split is None else self._park(batch, now, wall_ms)

    def _write(self, batch: Inspected, now: float, wall_ms: int, *, is_paired: bool = False) -> Appended:
        """Append a batch that was checked: without repeated events, and with the times of the topic."""
        log, config, records, header = self._log, self._log.config, batch.records, batch.header
        event_ids, original_offset = None, -1
        if batch.events is not None and log.derived.dedup is not None:
            sifted = sift(records, header, batch.events, log.derived.dedup, config, end_offset=log.end_offset, wall_ms=wall_ms)
            if sifted.originals is not None and not header.is_idempotent and not is_paired:
                time_ms = wall_ms if batch.events.unscoped else -1  # by this time, a gateway recognizes a duplicate
                return Appended(sifted.originals.first, sifted.originals.last, time_ms, log.start_offset, True, [], 0)
            records, header, event_ids = sifted.records, sifted.header, sifted.learned
            original_offset = -1 if sifted.originals is None else sifted.originals.first
        base_offset = log.end_offset
        header = header.placed(base_offset, self._replica.leader_epoch)
        append_time_ms = -1
        if config.message_timestamp_type == APPEND_TIME:
            append_time_ms = wall_ms
            header, buffers = append_time_buffers(records, header, wall_ms)
        else:
            buffers = stored_buffers(records, header)
        log.append(buffers, header, wall_ms, event_ids)
        if header.is_transactional:
            self.verifications.forget(header.producer_id)
        self._replica.on_appended(log.end_offset, now)
        last_offset, size = log.end_offset - 1, header.size
        return Appended(base_offset, last_offset, append_time_ms, log.start_offset, False, buffers, size, original_offset)

    def _park(self, batch: Inspected, now: float, wall_ms: int) -> Appended:
        """Append the delayed records as an entry, and then the rest of their batch."""
        header, split = batch.header, batch.split
        assert split is not None
        items = split.items(self._log.end_offset + 1, wall_ms + 1 if batch.accepted_ms is None else batch.accepted_ms)
        entry = Entry(Kind.PARKED, items, producer_id=header.producer_id if header.is_transactional else NO_TRANSACTION)
        rest = Inspected(split.rest, read_header(split.rest), batch.config, events=batch.events)
        return self._write_entry(entry, rest, now, wall_ms, is_compressed=bool(header.compression))

    def append_entry(self, entry: Entry, delivered: list[Item] | None, *, now: float, wall_ms: int) -> Appended:
        """Append a decision about delayed records, and the records that it delivers. Raises ClusterError.

        The rules of the topic were checked when the records were parked: if they have changed since, that refuses none.
        """
        self._check_takes(-1)
        config, batch = self._log.config, None
        if delivered:
            records = delivered_batch(delivered, config, wall_ms)
            batch = Inspected(records, read_header(records), config)
            if self._log.derived.dedup is not None:
                with suppress(BatchError):  # too many headers to search them for an event id
                    batch.events = events_of(records, batch.header, self._settings.decompressed_bytes_max)
        is_large = sum(len(item.body) for item in entry.items) > config.max_message_bytes // 2
        return self._write_entry(entry, batch, now, wall_ms, is_compressed=is_large)

    def _write_entry(self, entry: Entry, paired: Inspected | None, now: float, wall_ms: int, *, is_compressed: bool) -> Appended:
        log = self._log
        batch = build_entry(entry, wall_ms, Compression.ZSTD if is_compressed else Compression.NONE)
        header = read_header(batch).placed(log.end_offset, self._replica.leader_epoch)
        buffers, offset = stored_buffers(batch, header), header.base_offset
        log.append(buffers, header, wall_ms)
        if paired is None:
            self._replica.on_appended(log.end_offset, now)
            return Appended(offset, offset, -1, log.start_offset, False, buffers, header.size)
        last = self._write(paired, now, wall_ms, is_paired=True)
        both, size = buffers + last.buffers, header.size + last.size
        return structs.replace(last, base_offset=offset, buffers=both, size=size, original_offset=last.base_offset)

    def append_marker(
        self,
        marker: Marker,
        *,
        producer_id: int,
        producer_epoch: ProducerEpoch,
        is_strict: bool,
        now: float,
        wall_ms: int,
        leader_epoch: LeaderEpoch = -1,
        decision: int = -1,
    ) -> Appended | None:
        """End the producer's transaction; None if this decision ended it before. Raises ClusterError.

        The marker is written also if no transaction is open: it fences producers of older epochs.
        """
        if self.mirror is not None:  # the producer's batches were refused, and its id may be one of the source's
            self._status.check_leads(leader_epoch)
            return None
        self._check_takes(-1, leader_epoch)
        log = self._log
        if self.verifications.is_ended(producer_id, decision):
            return None
        self.verifications.on_marker(producer_id, producer_epoch, is_strict=is_strict)
        if not log.producers.check_marker(producer_id, producer_epoch, marker.coordinator_epoch, is_strict=is_strict):
            return None
        batch = build_marker(marker, producer_id=producer_id, producer_epoch=producer_epoch, wall_ms=wall_ms)
        header = read_header(batch).placed(log.end_offset, self._replica.leader_epoch)
        buffers = stored_buffers(batch, header)
        log.append(buffers, header, wall_ms)
        self.verifications.note_ended(producer_id, decision)
        self._replica.on_appended(log.end_offset, now)
        return Appended(header.base_offset, header.last_offset, wall_ms, log.start_offset, False, buffers, header.size)

    def append_copies(self, batches: Sequence[tuple[BatchHeader, Buffer]], *, now: float, wall_ms: int) -> Appended:
        """Append valid batches of a mirror, whose headers have the offsets that continue the log. Raises ClusterError."""
        assert self.mirror is not None, self._status.tp
        self._check_replicates(-1)
        log, base_offset, epoch = self._log, self._log.end_offset, self._replica.leader_epoch
        found, pieces, position, offset = [], [], 0, base_offset
        for header, batch in batches:
            assert header.base_offset == offset, (self._status.tp, header.base_offset, offset)
            found.append(Found(position, header.placed(offset, epoch)))
            pieces += stored_buffers(batch, found[-1].header)
            position, offset = position + header.size, header.next_offset
        data = b"".join(pieces)
        log.append_run(memoryview(data), found, wall_ms, {})
        self._replica.on_appended(log.end_offset, now)
        return Appended(base_offset, offset - 1, -1, log.start_offset, False, [data], position)

    def delete_records(self, before_offset: int) -> int:
        """Make `before_offset` (-1: the high watermark) the first record; returns that offset. Raises OFFSET_OUT_OF_RANGE.

        The records are gone for good when the low watermark has reached it.
        """
        status = self._status
        status.check_leads(-1)
        status.check_sound()
        self._check_not_mirrored()
        high_watermark = self._replica.high_watermark
        offset = high_watermark if before_offset == HIGH_WATERMARK else before_offset
        if offset < 0 or offset > high_watermark:
            raise ClusterError(
                ErrorCode.offset_out_of_range, f"{status.tp}: records before {offset}, the high watermark is {high_watermark}"
            )
        if offset > self._log.derived.entries.kept_from(high_watermark):
            raise ClusterError(ErrorCode.request_timed_out, f"{status.tp}: delayed records before {offset} are not moved yet")
        self._log.raise_start(offset)
        return offset

    # --- transactions that are about to begin here

    def transaction_to_verify(self, header: BatchHeader) -> Guard | None:
        """The guard of the question to the coordinator without whose answer this transactional batch may not be appended.

        None if there is none: the transaction is open here already, the batch is refused anyway, or it repeats a stored one.
        """
        # Whether the batch is the next in sequence is checked when it is appended: earlier ones may wait for the same answer.
        if self._status.role is not Role.LEADER or header.producer_id < 0 or self._is_in_transaction(header):
            return None
        producers = self._log.producers
        state = producers.get(header.producer_id)
        is_next = state is not None and header.producer_epoch > state.epoch  # perhaps before the last marker is here
        if not is_next and producers.check(header, self._log.wall_ms, checks_sequence=False) is not None:
            return None
        return self.verifications.begin(header.producer_id, header.producer_epoch, header.base_sequence)

    def guard_for(self, producer_id: int, producer_epoch: ProducerEpoch) -> Guard | None:
        """As `transaction_to_verify`, for records that a coordinator writes for a producer: they have no sequence."""
        if self._log.producers.is_in_transaction(producer_id, producer_epoch):
            return None
        return self.verifications.begin(producer_id, producer_epoch, NO_SEQUENCE)

    def check_writer(self, producer_id: int, producer_epoch: ProducerEpoch, guard: Guard | None) -> None:
        """Raises the ClusterError with which an append for this producer would be refused."""
        producers = self._log.producers
        producers.check_epoch(producer_id, producer_epoch)
        if not producers.is_in_transaction(producer_id, producer_epoch):
            self.verifications.check(producer_id, producer_epoch, NO_SEQUENCE, guard)

    # --- inside

    def _check_takes(self, acks: int, leader_epoch: LeaderEpoch = -1) -> None:
        """Raises ClusterError unless this leader may append now, and with acks=all the record can be committed."""
        if self.mirror is not None:
            self._status.check_leads(leader_epoch)
            self._check_not_mirrored()
        self._check_replicates(acks, leader_epoch)

    def _check_not_mirrored(self) -> None:
        if self.mirror is not None:
            reason = f"{self._status.tp} is read-only: mirror {self.mirror} copies it from another cluster, until it is promoted"
            raise ClusterError(ErrorCode.policy_violation, reason)

    def _check_replicates(self, acks: int, leader_epoch: LeaderEpoch = -1) -> None:
        status = self._status
        status.check_leads(leader_epoch)
        status.check_sound()
        replica = self._replica
        if acks == -1 and len(replica.isr) < replica.min_insync_replicas:
            raise ClusterError(
                ErrorCode.not_enough_replicas,
                f"{status.tp}: {counted(len(replica.isr), 'replica')} in sync, {replica.min_insync_replicas} needed",
            )

    def _inspected_again(self, batch: Inspected, wall_ms: int) -> Inspected:
        """With the present settings. If that would take long, the producer must send the batch again."""
        again = self.inspect_at_once(batch.records, wall_ms=wall_ms, bytes_max=DECOMPRESSED_AT_ONCE_MAX)
        if again is None:
            reason = f"{self._status.tp}: the settings of the topic have changed while the batch was inspected"
            raise ClusterError(ErrorCode.not_enough_replicas, reason)
        return again if again.split is None else replace(again, accepted_ms=batch.accepted_ms)

    def has_stored(self, header: BatchHeader, wall_ms: int) -> bool:
        return self._log.producers.has_stored(header, wall_ms)

    def _is_in_transaction(self, header: BatchHeader) -> bool:
        return self._log.producers.is_in_transaction(header.producer_id, header.producer_epoch)

    def _repeated(self, batch: Inspected, known: ProducerBatch, wall_ms: int) -> Appended:
        """The answer to a producer that sends a batch again."""
        log = self._log
        first, last, dedup = known.first_offset, known.last_offset, log.derived.dedup
        if dedup is not None and batch.events is not None and batch.split is None:
            originals = originals_of_repeat(batch.events, dedup, known, wall_ms)
            first, last = originals.first, originals.last
        return Appended(first, last, known.log_append_time_ms, log.start_offset, True, [], 0)
