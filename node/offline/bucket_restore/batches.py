"""The batches that a restore writes itself. No I/O."""

from collections.abc import Container, Mapping
from dataclasses import replace
from itertools import count
from uuid import UUID

from quorumlog.coordinators.deliveries.progress import truncated
from quorumlog.coordinators.groups.codec import decode_record, encode_record
from quorumlog.coordinators.groups.consumer.records import CONSUMER_KEY_TYPES
from quorumlog.coordinators.groups.records import GROUP_METADATA_KEY_TYPE, CommittedOffset, OffsetCommit
from quorumlog.coordinators.groups.share.group import ShareGroup
from quorumlog.coordinators.groups.share.records import MEMBER_TYPE, ShareChange, SharePosition
from quorumlog.coordinators.groups.streams.records import STREAMS_KEY_TYPES
from quorumlog.coordinators.results import LogRecord
from quorumlog.partitions.producers.aborted import AbortedTransaction
from quorumlog.registry.state import RegistryState
from quorumlog.wire.batches import PREFIX, read_header, stamped_prefix
from quorumlog.wire.ids import LeaderEpoch, Offset
from quorumlog.wire.records.markers import Marker, build_marker
from quorumlog.wire.records.record import Record, build_batch
from quorumlog.wire.records.rewriting import filler

from ...coordination.shard_log import batches_of

BATCH_BYTES = 256 << 10
INT32_MAX = (1 << 31) - 1
Ends = Mapping[tuple[str | UUID, int], Offset]  # end offsets of the restored partitions, by topic name or id, and partition
Open = dict[int, list[int]]  # transactions without a marker: producer id -> first offset, producer epoch, end of the records


def closing_markers(
    open_transactions: Open, committed: Container[int], end: Offset, leader_epoch: LeaderEpoch, wall_ms: int
) -> tuple[bytes, list[AbortedTransaction]]:
    """Build the markers that end the open transactions of a partition, at the offsets from `end` on.

    The transactions of the `committed` producers are committed, and all others are aborted. Returns the markers, and the
    descriptions of the aborted transactions.
    """
    ordered = sorted(open_transactions.items(), key=lambda item: item[1])
    # The last stable offset after each marker: the start of the next open transaction, or the end of the log.
    stable_offsets = [first_offset for _, (first_offset, *_) in ordered[1:]] + [end + len(ordered)]
    markers = []
    aborted = []
    for index, (producer_id, (first_offset, epoch, _)) in enumerate(ordered):
        marker = build_marker(Marker(producer_id in committed, 0), producer_id=producer_id, producer_epoch=epoch, wall_ms=wall_ms)
        markers.append(with_offset_and_epoch(marker, end + index, leader_epoch))
        if producer_id not in committed:
            aborted.append(AbortedTransaction(producer_id, first_offset, end + index, stable_offsets[index]))
    return b"".join(markers), aborted


def gap(start: Offset, end: Offset, leader_epoch: LeaderEpoch) -> bytes:
    """Return a batch without records that takes the place of the lost offsets from `start` to below `end`."""
    return filler(max(start, end - INT32_MAX), end, leader_epoch)  # a compacted log may lack the offsets before


def with_offset_and_epoch(batch: bytes, offset: Offset, leader_epoch: LeaderEpoch) -> bytes:
    """Return a copy of the batch with this base offset and leader epoch."""
    return stamped_prefix(read_header(batch), base_offset=offset, leader_epoch=leader_epoch) + batch[PREFIX.size :]


class GroupRecords:
    """A collector of the last committed record of each key in a partition of `__consumer_offsets`.

    Fill it with `replay_batches`, then call `restored`.
    """

    def __init__(self) -> None:
        self._order = count()
        self._last: dict[bytes, tuple[int, bytes | None]] = {}  # by key: the record's position in the log, and its value
        self._pending: dict[int, dict[bytes, tuple[int, bytes | None]]] = {}  # the same for open transactions, by producer id

    def replay(self, key: bytes, value: bytes | None) -> None:
        """Keep a record that is outside any transaction as the last one of its key."""
        self._last[key] = next(self._order), value

    def replay_for(self, producer_id: int, key: bytes, value: bytes | None) -> None:
        """Hold a record of a producer's open transaction until that ends."""
        self._pending.setdefault(producer_id, {})[key] = next(self._order), value

    def replay_end(self, producer_id: int, *, is_commit: bool) -> None:
        """End a producer's transaction. On a commit, each of its records applies unless its key has a later one."""
        for key, written in self._pending.pop(producer_id, {}).items():
            if is_commit and written[0] > self._last.get(key, (-1,))[0]:
                self._last[key] = written

    def restored(self, ends: Ends, wall_ms: int) -> tuple[list[LogRecord], set[str], set[str]]:
        """Return the group records for the new cluster, the ids of its groups, and the ids of those that had read beyond `ends`.

        Offsets and share positions are limited to `ends`. Members are left out, so that no consumer waits for their timeouts.
        Offsets count as committed at `wall_ms`, or else they might expire. Those of a namesake of a topic are left out.
        """
        records = []
        groups = set()
        ahead = set()
        shares: dict[str, ShareGroup] = {}
        for key, (_, value) in sorted(self._last.items(), key=lambda item: item[1][0]):
            kind = int.from_bytes(key[:2], "big")
            if value is None or kind in (GROUP_METADATA_KEY_TYPE, MEMBER_TYPE, *STREAMS_KEY_TYPES) or kind in CONSUMER_KEY_TYPES:
                continue
            match record := decode_record(key, value):
                case OffsetCommit(committed=CommittedOffset() as committed):
                    if (end := ends.get((committed.topic_id or record.topic, record.partition))) is None:
                        continue
                    committed = replace(committed, commit_timestamp_ms=wall_ms)
                    if committed.offset > end:
                        committed = replace(committed, offset=end, leader_epoch=-1)
                        ahead.add(record.group_id)
                    groups.add(record.group_id)
                    records.append(encode_record(replace(record, committed=committed)))
                case SharePosition() | ShareChange():
                    shares.setdefault(record.group_id, ShareGroup(record.group_id)).replay(record)
                case _:
                    records.append(LogRecord(key, value))
        for group_id, group in shares.items():
            for partition, position in group.positions.items():
                if (end := ends.get(partition)) is None:
                    continue
                if (progress := position.progress()) is not None:
                    ahead.update([group_id] if progress.end_offset > end else [])
                    progress = truncated(progress, end)
                    del progress.locks[:]
                groups.add(group_id)
                records.append(
                    encode_record(SharePosition(group_id, partition, position.with_progress(progress, position.version)))
                )
        return records, groups, ahead


def skipped_schema_ids(state: RegistryState, end: Offset, leader_epoch: LeaderEpoch, wall_ms: int) -> bytes:
    """Return a batch for `_schemas`, at the offset `end`, that advances the last schema id of each context by a margin.

    Restored records may name a schema that was lost, and no other schema may get its id.
    """
    key, value = state.id_skipping_record()
    return with_offset_and_epoch(build_batch([Record(key=key, value=value, timestamp=wall_ms)]), end, leader_epoch)


def as_log(records: list[LogRecord], leader_epoch: LeaderEpoch, wall_ms: int) -> list[bytes]:
    """Pack the records into the batches of a new log that begins at offset 0."""
    batches = []
    offset = 0
    for batch in batches_of(records, wall_ms=wall_ms, bytes_max=BATCH_BYTES):
        batches.append(with_offset_and_epoch(batch, offset, leader_epoch))
        offset = read_header(batches[-1]).next_offset
    return batches
