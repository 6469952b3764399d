"""The leader's way of a batch into the log: is it the next one of its producer, is it sound, where does it go.

append -> admit -> ProducerStates.check -> inspected -> (dedup: sift) -> (another compression: recompressed) -> Log.append
"""

import sys

from quorumlog.host.ports import Buffer
from quorumlog.wire.batches import NO_SEQUENCE, BatchError, BatchHeader, read_header
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, ProducerEpoch
from quorumlog.wire.records.markers import Marker, build_marker

from .admission import APPEND_TIME, admit, append_time_buffers, stored_buffers
from .context import PartitionContext
from .dedup.filter import Sifted, originals_of_repeat, sift
from .inspection import LongInspection, inspected
from .producers.states import ProducerBatch
from .results import Appended, Role
from .topic_rules import recompressed
from .verification import Guard, Verifications

HIGH_WATERMARK = -1  # as an offset in DeleteRecords


class Appender:
    """Owned by its partition."""

    def __init__(self, context: PartitionContext) -> None:
        self._context = context
        self.verifications = Verifications()

    def append(
        self,
        records: Buffer,
        *,
        acks: int,
        now: float,
        wall_ms: int,
        leader_epoch: LeaderEpoch = -1,
        guard: Guard | None = None,
        by_coordinator: bool = False,
        has_room: bool = True,
        is_pipelined: bool = False,
        at_once_bytes_max: int = sys.maxsize,
        inspection: LongInspection | None = None,
    ) -> Appended:
        """Append a producer's batch, or find that it was appended before. Raises ClusterError.

        With `at_once_bytes_max` it raises LongInspection for a batch that has more decompressed bytes. Try again with that
        `inspection` when it has run.

        The first batch of a transaction comes with the guard of `transaction_to_verify`, once its coordinator has confirmed it.
        """
        context = self._context
        self._check_takes(acks, leader_epoch)
        log, config = context.log, context.config
        header = admit(context.tp, records, config, by_coordinator=by_coordinator)
        known = None
        if header.producer_id >= 0:
            checks_sequence = has_room and not by_coordinator  # a full disk is the reason for every new batch
            known = log.producers.check(header, wall_ms, checks_sequence=checks_sequence, is_pipelined=is_pipelined)
        if known is not None:
            return self._repeated(records, header, known, wall_ms)
        if not has_room:
            raise ClusterError(ErrorCode.kafka_storage_error, f"{context.tp}: the disk of node {context.node_id} is full")
        if header.is_transactional and not self._is_in_transaction(header):
            self.verifications.check(header.producer_id, header.producer_epoch, header.base_sequence, guard)
        bytes_max = context.settings.decompressed_bytes_max
        if not by_coordinator:
            records, header = (None if inspection is None else inspection.result(config)) or inspected(
                *(context.tp, records, header, config),
                wall_ms=wall_ms,
                decompressed_bytes_max=bytes_max,
                at_once_bytes_max=at_once_bytes_max,
            )
        return self._write(records, header, now, wall_ms)

    def _write(self, records: Buffer, header: BatchHeader, now: float, wall_ms: int) -> Appended:
        """Append a batch that was checked: without repeated events, and in the compression and with the times of the topic."""
        context, log, config = self._context, self._context.log, self._context.config
        bytes_max = context.settings.decompressed_bytes_max
        sifted = None
        if log.derived.dedup is not None and not header.is_transactional:
            sifted = sift(context.tp, records, header, log.derived.dedup, config, end_offset=log.end_offset, wall_ms=wall_ms)
            if sifted.originals is not None and not header.is_idempotent:
                return Appended(sifted.originals.first, sifted.originals.last, -1, log.start_offset, True, [], 0)
            records, header = sifted.records, sifted.header
        records, header = recompressed(context.tp, records, header, config, decompressed_bytes_max=bytes_max)
        base_offset = log.end_offset
        header = header._replace(base_offset=base_offset, leader_epoch=context.replica.leader_epoch)
        append_time_ms = -1
        if config.message_timestamp_type == APPEND_TIME:
            append_time_ms = wall_ms
            header, buffers = append_time_buffers(records, header, wall_ms)
        else:
            buffers = stored_buffers(records, header)
        context.roll_if_due(wall_ms)
        log.append(buffers, header, wall_ms)
        original_offset = -1 if sifted is None else self._note_sifted(sifted, wall_ms)
        if header.is_transactional:
            self.verifications.forget(header.producer_id)
        context.after_append(now)
        last_offset, size = header.last_offset, header.size
        return Appended(base_offset, last_offset, append_time_ms, log.start_offset, False, buffers, size, original_offset)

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
        self._check_takes(-1, leader_epoch)
        context, log = self._context, self._context.log
        if self.verifications.is_ended(producer_id, decision):
            return None
        self.verifications.on_marker(producer_id, producer_epoch, is_strict=is_strict)
        if not log.producers.check_marker(producer_id, producer_epoch, marker.coordinator_epoch, is_strict=is_strict):
            return None
        batch = build_marker(marker, producer_id=producer_id, producer_epoch=producer_epoch, wall_ms=wall_ms)
        header = read_header(batch)._replace(base_offset=log.end_offset, leader_epoch=context.replica.leader_epoch)
        buffers = stored_buffers(batch, header)
        context.roll_if_due(wall_ms)
        log.append(buffers, header, wall_ms)
        self.verifications.note_ended(producer_id, decision)
        context.after_append(now)
        return Appended(header.base_offset, header.last_offset, wall_ms, log.start_offset, False, buffers, header.size)

    def delete_records(self, before_offset: int) -> int:
        """Make `before_offset` (-1: the high watermark) the first record; returns that offset. Raises OFFSET_OUT_OF_RANGE.

        The records are gone for good when the low watermark has reached it.
        """
        context = self._context
        context.check_leads(-1)
        context.check_sound()
        high_watermark = context.replica.high_watermark
        offset = high_watermark if before_offset == HIGH_WATERMARK else before_offset
        if offset < 0 or offset > high_watermark:
            raise ClusterError(
                ErrorCode.offset_out_of_range, f"{context.tp}: records before {offset}, the high watermark is {high_watermark}"
            )
        context.raise_start(offset)
        return offset

    # --- transactions that are about to begin here

    def transaction_to_verify(self, records: Buffer) -> tuple[BatchHeader, Guard] | None:
        """The question to the coordinator without whose answer this transactional batch may not be appended.

        None if there is none: the transaction is open here already, the batch is refused anyway, or it repeats a stored one.
        """
        # Whether the batch is the next in sequence is checked when it is appended: earlier ones may wait for the same answer.
        context = self._context
        try:
            header = read_header(records)
            if context.role is not Role.LEADER or header.producer_id < 0 or self._is_in_transaction(header):
                return None
            producers = context.log.producers
            state = producers.get(header.producer_id)
            is_next = state is not None and header.producer_epoch > state.epoch  # perhaps before the last marker is here
            if not is_next and producers.check(header, context.wall_ms, checks_sequence=False) is not None:
                return None
        except BatchError:
            return None
        return header, self.verifications.begin(header.producer_id, header.producer_epoch, header.base_sequence)

    def guard_for(self, producer_id: int, producer_epoch: ProducerEpoch) -> Guard | None:
        """As `transaction_to_verify`, for records that a coordinator writes for a producer: they have no sequence."""
        if self._context.log.producers.is_in_transaction(producer_id, producer_epoch):
            return None
        return self.verifications.begin(producer_id, producer_epoch, NO_SEQUENCE)

    def check_writer(self, producer_id: int, producer_epoch: ProducerEpoch, guard: Guard | None) -> None:
        """Raises the ClusterError with which an append for this producer would be refused."""
        producers = self._context.log.producers
        producers.check_epoch(producer_id, producer_epoch)
        if not producers.is_in_transaction(producer_id, producer_epoch):
            self.verifications.check(producer_id, producer_epoch, NO_SEQUENCE, guard)

    # --- inside

    def _check_takes(self, acks: int, leader_epoch: LeaderEpoch) -> None:
        """Raises ClusterError unless this leader may append now, and with acks=all the record can be committed."""
        context = self._context
        context.check_leads(leader_epoch)
        context.check_sound()
        replica = context.replica
        if acks == -1 and len(replica.isr) < replica.min_insync_replicas:
            raise ClusterError(
                ErrorCode.not_enough_replicas,
                f"{context.tp}: {len(replica.isr)} replicas in sync, {replica.min_insync_replicas} needed",
            )

    def _is_in_transaction(self, header: BatchHeader) -> bool:
        return self._context.log.producers.is_in_transaction(header.producer_id, header.producer_epoch)

    def _repeated(self, records: Buffer, header: BatchHeader, known: ProducerBatch, wall_ms: int) -> Appended:
        """The answer to a producer that sends a batch again."""
        log = self._context.log
        first, last, dedup = known.first_offset, known.last_offset, log.derived.dedup
        if dedup is not None and not header.is_transactional:
            originals = originals_of_repeat(records, header, dedup, known, wall_ms)
            first, last = originals.first, originals.last
        return Appended(first, last, known.log_append_time_ms, log.start_offset, True, [], 0)

    def _note_sifted(self, sifted: Sifted, wall_ms: int) -> int:
        """Learn the event ids of an appended batch. Returns the offset of its first original if all was dropped; else -1."""
        dedup = self._context.log.derived.dedup
        if sifted.learned and dedup is not None:
            dedup.ids.learn(sifted.learned, wall_ms)
        return -1 if sifted.originals is None else sifted.originals.first
