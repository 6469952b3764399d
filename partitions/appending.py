"""The leader's path of a batch into the log: validate it, check its producer's sequence, assign its offsets, and write it.

inspect   validate_batch -> inspect -> (delays: split) -> (dedup, or another compression: prepare_for_topic)
append    ProducerStates.check -> (delays: _park) -> (dedup: find_originals, drop_duplicates) -> Log.append

`inspect` may run in a worker thread. `append` decompresses only the originals that `find_originals` must compare.
"""

import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from math import inf

from msgspec import structs

from quorumlog.host.ports import Buffer
from quorumlog.wire.batches import LENGTH_OVERHEAD, NO_SEQUENCE, TRANSACTIONAL, BatchError, BatchHeader, read_header
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, ProducerEpoch
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.delay_entries import NO_TRANSACTION, DelayEntry, EntryType, Item, build_entry
from quorumlog.wire.records.markers import Marker, build_marker
from quorumlog.wire.records.record import payload_of
from quorumlog.wire.wording import counted

from .checks.admission import (
    APPEND_TIME,
    admitted_bytes_max,
    append_time_buffers,
    check_compactable,
    header_of,
    stored_buffers,
    too_large_for_node,
    validate_batch,
)
from .checks.inspection import DECOMPRESSED_AT_ONCE_MAX, InspectedBatch, inspect, prepare_for_topic
from .checks.verification import VerificationGuard, Verifications
from .dedup.dedup import Dedup, Events, events_of
from .dedup.filter import drop_duplicates, originals_of_repeat
from .dedup.originals import StoredRecords, find_originals, first_claims, refuse_reused_keys
from .delays.headers import delivered_batch
from .log.log import Log
from .log.scan import LocatedBatch
from .producers.states import ProducerBatch
from .replication.replica import ReplicaCore
from .results import AppendResult, ReplicaRole
from .settings import PartitionSettings
from .status import ReplicaStatus

HIGH_WATERMARK = -1  # as an offset in DeleteRecords
NEW_LEADER_S = 300.0  # after this time, clients have refreshed their metadata, and know the leader


class Appender:
    """The leader's write path of one partition: it validates and appends batches and markers, and deletes records.

    The partition owns it.
    """

    def __init__(self, status: ReplicaStatus, log: Log, replica: ReplicaCore, settings: PartitionSettings) -> None:
        self._status = status
        self._log = log
        self._replica = replica
        self._settings = settings
        self.verifications = Verifications()
        # The name of the mirror that copies this partition; while it is set, only the mirror may append.
        self.mirror: str | None = None
        # Why the partition refuses new records and deletions, or None. Markers and a mirror's copies are still appended.
        self.read_only_reason: str | None = None
        self._is_new_leader_until = -inf

    def before_new_epoch(self, now: float) -> None:
        """Forget the verifications of the leader epoch that ends, if there is one, and note that the leadership moves."""
        self.verifications.clear()
        if self._replica.leader_epoch >= 0:
            self._is_new_leader_until = now + NEW_LEADER_S

    def inspect(self, records: Buffer, *, wall_ms: int) -> InspectedBatch:
        """Validate a producer's batch, and prepare it for `append`. Safe to call from any thread.

        Raises ClusterError if the header cannot be parsed. Any other error is stored in the result, and `append` raises it.
        """
        batch = self.inspect_if_small(records, wall_ms=wall_ms, bytes_max=sys.maxsize)
        assert batch is not None
        return batch

    def inspect_if_small(self, records: Buffer, *, wall_ms: int, bytes_max: int) -> InspectedBatch | None:
        """Do what `inspect` does, but return None if the batch has more than `bytes_max` bytes or many records."""
        tp = self._status.tp
        config = self._log.config
        admitted_max = admitted_bytes_max(config, self._settings)
        header = header_of(tp, records, config)
        try:
            validate_batch(tp, records, header, config)
            if len(records) > admitted_max:
                raise too_large_for_node(tp, len(records), self._settings)
            if config.is_compacted:
                check_compactable(tp, header, self._settings)
        except ClusterError as error:  # not raised yet: the sequence of a refused batch must hold back the later ones
            return InspectedBatch(records, header, config, error.bare(), is_admitted=False)
        return inspect(
            tp, records, header, config, wall_ms=wall_ms, decompressed_bytes_max=admitted_max, inline_bytes_max=bytes_max
        )

    def inspect_internal(self, records: Buffer, *, may_be_large: bool = False) -> InspectedBatch:
        """Prepare a batch that a node has built for `append`, and check only its header, size and CRC. Raises ClusterError.

        With `may_be_large`, `max.message.bytes` does not apply.
        """
        tp = self._status.tp
        config = self._log.config
        header = header_of(tp, records, config)
        rules = replace(config, max_message_bytes=sys.maxsize) if may_be_large else config
        validate_batch(tp, records, header, rules, by_coordinator=True)
        decompressed_max = self._settings.decompressed_bytes_max
        batch = prepare_for_topic(tp, InspectedBatch(records, header, rules), decompressed_bytes_max=decompressed_max)
        batch.config = config
        return batch

    def append(
        self,
        batch: InspectedBatch,
        *,
        acks: int,
        now: float,
        wall_ms: int,
        leader_epoch: LeaderEpoch = -1,
        guard: VerificationGuard | None = None,
        has_room: bool = True,
        is_pipelined: bool = False,
    ) -> AppendResult:
        """Append an inspected batch, or return the offsets of its first copy if it is a duplicate. Raises ClusterError.

        The batch is not synced or committed yet. The first batch of a transaction needs the `guard` from `transaction_to_verify`,
        once its coordinator has confirmed it. `has_room` is False if the disk is full. `is_pipelined` means that the producer's
        previous batch is not acknowledged yet.
        """
        self._check_accepts_writes(acks, leader_epoch)
        status = self._status
        log = self._log
        if batch.config is not log.config and batch.refusal is None:  # the settings have changed since the inspection
            batch = self._inspected_again(batch, wall_ms)
        if batch.refusal is not None and not batch.is_admitted:
            raise batch.refusal
        header = batch.header
        if header.producer_id >= 0:
            # On a full disk or a read-only partition, a new batch gets that error, and no sequence error.
            # Coordinators send no sequence.
            checks_sequence = has_room and self.read_only_reason is None and header.base_sequence != NO_SEQUENCE
            is_new_leader = now < self._is_new_leader_until
            original = log.producers.check(
                header, wall_ms, checks_sequence=checks_sequence, is_pipelined=is_pipelined, is_new_leader=is_new_leader
            )
            if original is not None:
                return self._duplicate_result(batch, original, wall_ms)
        self._check_not_read_only()  # not earlier: a batch that is stored must be acknowledged, or it is resent elsewhere
        if not has_room:
            raise ClusterError(ErrorCode.kafka_storage_error, f"{status.tp}: the disk of node {status.node_id} is full")
        if header.attributes & TRANSACTIONAL and not self._is_in_transaction(header):
            self.verifications.check(header.producer_id, header.producer_epoch, header.base_sequence, guard)
        if batch.refusal is not None:
            raise batch.refusal
        events = batch.events
        if events is not None and events.keyed and log.derived.dedup is not None:
            originals = self._originals(events, log.derived.dedup, wall_ms)
            high_watermark = self._replica.high_watermark
            refuse_reused_keys(status.tp, events, log.derived.dedup, originals, high_watermark=high_watermark, wall_ms=wall_ms)
        return self._write(batch, now, wall_ms) if batch.split is None else self._park(batch, now, wall_ms)

    def _write(self, batch: InspectedBatch, now: float, wall_ms: int, *, is_paired: bool = False) -> AppendResult:
        """Write a checked batch to the log: remove duplicate events, and set its offset, leader epoch and append time.

        If all records are duplicates, an empty batch is written for an idempotent producer, or if the batch must follow an entry
        of delayed records (`is_paired`). In other cases nothing is written then, and the result has the offsets of the originals.
        """
        log = self._log
        config = self._log.config
        records = batch.records
        header = batch.header
        event_ids = None
        original_offset = -1
        dedup = log.derived.dedup
        if batch.events is not None and dedup is not None:
            originals = self._originals(batch.events, dedup, wall_ms)
            sifted = drop_duplicates(records, header, batch.events, originals, dedup, config, end_offset=log.end_offset)
            if sifted.originals is not None and not header.is_idempotent and not is_paired:
                return AppendResult(sifted.originals.first, sifted.originals.last, -1, log.start_offset, True, [], 0)
            records = sifted.records
            header = sifted.header
            event_ids = sifted.new_event_ids
            original_offset = -1 if sifted.originals is None else sifted.originals.first
        base_offset = log.end_offset
        header = header.with_offset_and_epoch(base_offset, self._replica.leader_epoch)
        append_time_ms = -1
        if config.message_timestamp_type == APPEND_TIME:
            append_time_ms = wall_ms
            header, buffers = append_time_buffers(records, header, wall_ms)
        else:
            buffers = stored_buffers(records, header)
        log.append(buffers, header, wall_ms, event_ids)
        if header.attributes & TRANSACTIONAL:
            self.verifications.forget(header.producer_id)
        self._replica.on_appended(log.end_offset, now)
        last_offset = log.end_offset - 1
        size = header.batch_length + LENGTH_OVERHEAD
        return AppendResult(base_offset, last_offset, append_time_ms, log.start_offset, False, buffers, size, original_offset)

    def _park(self, batch: InspectedBatch, now: float, wall_ms: int) -> AppendResult:
        """Append a control batch (PARKED) with a batch's delayed records and cancellations, and then the rest of that batch."""
        header = batch.header
        split = batch.split
        assert split is not None
        items = split.items(self._log.end_offset + 1, wall_ms + 1 if batch.accepted_ms is None else batch.accepted_ms)
        entry = DelayEntry(EntryType.PARKED, items, producer_id=header.producer_id if header.is_transactional else NO_TRANSACTION)
        rest = InspectedBatch(split.rest, read_header(split.rest), batch.config, events=batch.events)
        return self._write_entry(entry, rest, now, wall_ms, is_compressed=bool(header.compression))

    def append_entry(self, entry: DelayEntry, delivered: list[Item] | None, *, now: float, wall_ms: int) -> AppendResult:
        """Append a control batch about delayed records, and then a batch of the `delivered` records, if there are any.

        The topic's rules were checked when the records were produced, and are not checked again. Raises ClusterError.
        """
        self._check_accepts_writes(-1)
        self._check_not_read_only()
        config = self._log.config
        batch = None
        if delivered:
            records = delivered_batch(delivered, config, wall_ms)
            batch = InspectedBatch(records, read_header(records), config)
            if self._log.derived.dedup is not None:
                with suppress(BatchError):  # too many headers to search them for an event id
                    batch.events = events_of(
                        payload_of(records, batch.header, self._settings.decompressed_bytes_max), batch.header
                    )
        is_large = sum(len(item.body) for item in entry.items) > config.max_message_bytes // 2
        return self._write_entry(entry, batch, now, wall_ms, is_compressed=is_large)

    def _write_entry(
        self, entry: DelayEntry, paired: InspectedBatch | None, now: float, wall_ms: int, *, is_compressed: bool
    ) -> AppendResult:
        """Write `entry` as a control batch, directly followed by the batch of ordinary records `paired`, if that is given."""
        log = self._log
        batch = build_entry(entry, wall_ms, Compression.ZSTD if is_compressed else Compression.NONE)
        header = read_header(batch).with_offset_and_epoch(log.end_offset, self._replica.leader_epoch)
        buffers = stored_buffers(batch, header)
        offset = header.base_offset
        log.append(buffers, header, wall_ms)
        if paired is None:
            self._replica.on_appended(log.end_offset, now)
            return AppendResult(offset, offset, -1, log.start_offset, False, buffers, header.size)
        appended = self._write(paired, now, wall_ms, is_paired=True)
        all_buffers = buffers + appended.buffers
        size = header.size + appended.size
        return structs.replace(appended, base_offset=offset, buffers=all_buffers, size=size, original_offset=appended.base_offset)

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
    ) -> AppendResult | None:
        """Append the commit or abort marker that ends a producer's transaction. Raises ClusterError.

        Return None if the marker was appended before, or if the partition is mirrored. The marker is written even if no
        transaction is open, because it fences producers of older epochs, unless the end of a read-only partition would move.
        `decision` is the coordinator's rising number for this commit or abort, or -1. `is_strict` means that the marker raises
        the producer's epoch (KIP-890).
        """
        if self.mirror is not None:  # the producer's batches were refused, and its id may be one of the source's
            self._status.check_leads(leader_epoch)
            return None
        self._check_accepts_writes(-1, leader_epoch)
        log = self._log
        if self.verifications.is_ended(producer_id, decision):
            return None
        # The check comes first: a refused marker must not cancel the verification of the producer's next transaction.
        is_new = log.producers.check_marker(producer_id, producer_epoch, marker.coordinator_epoch, is_strict=is_strict)
        self.verifications.on_marker(producer_id, producer_epoch, is_strict=is_strict)
        if not is_new or (self.read_only_reason is not None and log.producers.transactions.first_offset(producer_id) is None):
            return None
        batch = build_marker(marker, producer_id=producer_id, producer_epoch=producer_epoch, wall_ms=wall_ms)
        header = read_header(batch).with_offset_and_epoch(log.end_offset, self._replica.leader_epoch)
        buffers = stored_buffers(batch, header)
        log.append(buffers, header, wall_ms)
        self.verifications.note_ended(producer_id, decision)
        self._replica.on_appended(log.end_offset, now)
        return AppendResult(header.base_offset, header.last_offset, wall_ms, log.start_offset, False, buffers, header.size)

    def append_copies(self, batches: Sequence[tuple[BatchHeader, Buffer]], *, now: float, wall_ms: int) -> AppendResult:
        """Append batches that a mirror has copied, at their source's offsets. Raises ClusterError.

        The batches must be valid, and their offsets must continue the log.
        """
        assert self.mirror is not None, self._status.tp
        self._check_accepts_writes(-1, by_mirror=True)
        log = self._log
        base_offset = self._log.end_offset
        epoch = self._replica.leader_epoch
        run = []
        pieces = []
        position = 0
        offset = base_offset
        for header, batch in batches:
            assert header.base_offset == offset, (self._status.tp, header.base_offset, offset)
            run.append(LocatedBatch(position, header.with_offset_and_epoch(offset, epoch)))
            pieces += stored_buffers(batch, run[-1].header)
            position = position + header.size
            offset = header.next_offset
        data = b"".join(pieces)
        log.append_run(memoryview(data), run, wall_ms, {})
        self._replica.on_appended(log.end_offset, now)
        return AppendResult(base_offset, offset - 1, -1, log.start_offset, False, [data], position)

    def delete_records(self, before_offset: int) -> int:
        """Delete the records below `before_offset` (-1: the high watermark) by raising the log start, and return that offset.

        Raises ClusterError: OFFSET_OUT_OF_RANGE above the high watermark, and REQUEST_TIMED_OUT while delayed records may wait
        below the offset. The deletion is permanent when all in-sync replicas have the new start on their disks.
        """
        status = self._status
        status.check_leads(-1)
        status.check_knows_log_end()
        self._check_not_mirrored()
        self._check_not_read_only()
        high_watermark = self._replica.high_watermark
        offset = high_watermark if before_offset == HIGH_WATERMARK else before_offset
        if offset < 0 or offset > high_watermark:
            raise ClusterError(
                ErrorCode.offset_out_of_range,
                f"{status.tp}: cannot delete the records before {offset}; the high watermark is {high_watermark}",
            )
        if offset > self._log.derived.entries.kept_from(high_watermark):
            raise ClusterError(ErrorCode.request_timed_out, f"{status.tp}: delayed records before {offset} are not moved yet")
        self._log.raise_start(offset)
        return offset

    # --- transactions that are about to begin here

    def transaction_to_verify(self, header: BatchHeader) -> VerificationGuard | None:
        """Record that the caller must verify this batch's transaction with its coordinator, and return a token for `append`.

        Return None if this node does not lead, the batch has no producer id or is a duplicate, or the transaction is already open
        here. Raises ClusterError if the producer's state refuses the batch, as for an outdated epoch.
        """
        # The sequence is checked only at the append, because earlier batches may be waiting for the same verification.
        if self._status.role is not ReplicaRole.LEADER or header.producer_id < 0 or self._is_in_transaction(header):
            return None
        if self.read_only_reason is not None:  # `append` refuses the batch, and says why
            return None
        producers = self._log.producers
        state = producers.get(header.producer_id)
        # A producer can begin its next transaction before the marker of the previous one has arrived.
        has_newer_epoch = state is not None and header.producer_epoch > state.epoch
        if not has_newer_epoch and producers.check(header, self._log.wall_ms, checks_sequence=False) is not None:
            return None
        return self.verifications.begin(header.producer_id, header.producer_epoch, header.base_sequence)

    def begin_verification(self, producer_id: int, producer_epoch: ProducerEpoch) -> VerificationGuard | None:
        """Record that the caller must verify a producer's transaction, and return a token; None if it is already open here.

        This is `transaction_to_verify` for records that a coordinator writes for a producer, which have no sequence.
        """
        if self._log.producers.is_in_transaction(producer_id, producer_epoch):
            return None
        return self.verifications.begin(producer_id, producer_epoch, NO_SEQUENCE)

    def check_writer(self, producer_id: int, producer_epoch: ProducerEpoch, guard: VerificationGuard | None) -> None:
        """Raise ClusterError if this producer may not append in a transaction now.

        Its epoch must not be outdated. Unless its transaction is already open here, `guard` must be the token of a verification
        that is still valid.
        """
        producers = self._log.producers
        producers.check_epoch(producer_id, producer_epoch)
        if not producers.is_in_transaction(producer_id, producer_epoch):
            self.verifications.check(producer_id, producer_epoch, NO_SEQUENCE, guard)

    # --- inside

    def _check_not_read_only(self) -> None:
        if self.read_only_reason is not None:
            raise ClusterError(ErrorCode.policy_violation, f"{self._status.tp} is read-only: {self.read_only_reason}")

    def _check_not_mirrored(self) -> None:
        if self.mirror is not None:
            reason = f"{self._status.tp} is read-only: mirror {self.mirror} copies it from another cluster, until it is promoted"
            raise ClusterError(ErrorCode.policy_violation, reason)

    def _check_accepts_writes(self, acks: int, leader_epoch: LeaderEpoch = -1, *, by_mirror: bool = False) -> None:
        """Raise ClusterError unless this replica leads, is undamaged, and has enough in-sync replicas for `acks=all`.

        A mirrored partition accepts only the writes of its mirror.
        """
        status = self._status
        status.check_leads(leader_epoch)
        if self.mirror is not None and not by_mirror:
            self._check_not_mirrored()
        status.check_undamaged()
        replica = self._replica
        if replica.is_comparing:
            raise ClusterError(ErrorCode.not_enough_replicas, f"{status.tp}: waits for another replica's log after an outage")
        if acks == -1 and len(replica.isr) < replica.min_insync_replicas:
            raise ClusterError(
                ErrorCode.not_enough_replicas,
                f"{status.tp}: {counted(len(replica.isr), 'replica')} in sync, {replica.min_insync_replicas} needed",
            )

    def _inspected_again(self, batch: InspectedBatch, wall_ms: int) -> InspectedBatch:
        """Inspect a batch again with the topic's current settings. If that would take long, raise a retriable error."""
        inspected = self.inspect_if_small(batch.records, wall_ms=wall_ms, bytes_max=DECOMPRESSED_AT_ONCE_MAX)
        if inspected is None:
            reason = f"{self._status.tp}: the settings of the topic have changed while the batch was inspected"
            raise ClusterError(ErrorCode.not_enough_replicas, reason)
        return inspected if inspected.split is None else replace(inspected, accepted_ms=batch.accepted_ms)

    def has_stored(self, header: BatchHeader, wall_ms: int) -> bool:
        """Return whether the batch is a duplicate of one of its producer's last batches."""
        return self._log.producers.has_stored(header, wall_ms)

    def _is_in_transaction(self, header: BatchHeader) -> bool:
        return self._log.producers.is_in_transaction(header.producer_id, header.producer_epoch)

    def _originals(self, events: Events, dedup: Dedup, wall_ms: int) -> dict[bytes, int]:
        originals = find_originals(events, dedup, StoredRecords(self._log).at, wall_ms)
        return first_claims(self._status.tp, events, dedup, wall_ms) | originals

    def _duplicate_result(self, batch: InspectedBatch, original: ProducerBatch, wall_ms: int) -> AppendResult:
        """Return the result for a resent batch: the offsets at which its records were first stored.

        If deduplication had dropped all its records, the result has the offsets of the earlier records with their event ids.
        """
        log = self._log
        first = original.first_offset
        last = original.last_offset
        dedup = log.derived.dedup
        if dedup is not None and batch.events is not None and batch.split is None:
            originals = originals_of_repeat(batch.events, self._originals(batch.events, dedup, wall_ms), original)
            first, last = originals.first, originals.last
        return AppendResult(first, last, original.log_append_time_ms, log.start_offset, True, [], 0)
