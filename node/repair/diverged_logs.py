"""Saves records of a follower under `stray/`, before it truncates them to match its leader.

Records that may be committed are reported, and stay. A partition then has two histories: after an unclean election, or after a
leader whose disk had gone back in time has continued. The log is truncated only when the copy is durable. Until then the replica
does not follow.

After an outage, any other *tail* is saved too, in case two disks have gone back in time. It is not reported, expires
(`strays.py`), and is dropped if the disk has no room for it.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from hashlib import blake2b

from quorumlog.host.ports import Clock, Disk, StorageError, Worker
from quorumlog.partitions.health import DamageKind
from quorumlog.partitions.log.scan import LocatedBatch
from quorumlog.partitions.log.segment import Segment, file_name
from quorumlog.partitions.log.stored import batches_beyond_end
from quorumlog.partitions.log.survey import StoredSegment
from quorumlog.partitions.log.truncation import end_before
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.patches import STILL_MISSING
from quorumlog.partitions.repair.saved_records import SavedRecords, content_hash
from quorumlog.partitions.results import Damage
from quorumlog.wire.ids import LeaderEpoch, Offset

from ..replication.effects import Effects, PartitionListener
from ..replication.live.removed_files import restore_removed
from ..tasks import Tasks
from .comparison_records import differs_from_leader
from .strays import Strays

logger = logging.getLogger(__name__)

CHUNK_BYTES = 1 << 20  # read, written and synced at a time, so that requests and flushes are served in between
RETRY_PAUSE_S = 10.0
ATTEMPTS_MAX = 6  # a fault of the disk may pass; after so many failed copies, unreadable bytes are replaced with zeros
SECTOR_BYTES = 512


class _Outdated(Exception):
    """The log or its leader has changed during the copy, or the node stops."""


class _CannotCopy(Exception):
    """The records cannot be read, or the disk has no room for them."""


@dataclass(frozen=True, slots=True)
class _Divergence:
    """The offset from which a follower's log differs from its leader's, and the state in which that was found."""

    partition: Partition
    offset: Offset
    leader_epoch: LeaderEpoch
    truncations: int
    damage: Damage | None  # a damaged replica is only copied here; its repair truncates it
    may_be_committed: bool
    skips_unreadable: bool


_Place = tuple[Offset, LeaderEpoch, int]  # the first saved offset, in a leader epoch, after so many truncations of the log


@dataclass(slots=True)
class _Span:
    """A range of bytes in a segment's file."""

    segment: StoredSegment
    start: int
    end: int


class DivergedLogs(PartitionListener):
    """The task that copies the diverged ends of followers' logs to `stray/`, one at a time. The node owns it.

    `has_room` returns whether the disk has room for a copy of so many bytes.
    """

    def __init__(
        self,
        strays: Strays,
        disk: Disk,
        clock: Clock,
        worker: Worker,
        effects: Effects,
        tasks: Tasks,
        *,
        has_room: Callable[[int], bool],
    ) -> None:
        self._disk = disk
        self._clock = clock
        self._strays = strays
        self._worker = worker
        self._effects = effects
        self._tasks = tasks
        self._has_room = has_room
        self._waiting: dict[Partition, _Divergence] = {}  # the first one is being copied
        self._task: asyncio.Task[None] | None = None
        self._retry_at: dict[Partition, float] = {}  # of those that could not be copied
        self._failures: dict[Partition, int] = {}  # the copies that have failed in the present leader epoch
        self._saved: dict[Partition, set[_Place]] = {}  # of damaged replicas, which wait for their truncation
        self._is_closing = False
        effects.subscribe(self)

    def on_diverged(self, partition: Partition, offset: Offset, *, may_be_committed: bool) -> None:
        """Start to save a follower's records from `offset` on, unless that is in progress.

        They are then truncated. For a damaged replica that is left to its repair, which asks `is_set_aside`.
        """
        now = self._clock.now()
        self._retry_at = {failed: retry_at for failed, retry_at in self._retry_at.items() if retry_at > now}
        if partition in self._retry_at:
            return
        divergence = _Divergence(
            partition,
            offset,
            partition.leader_epoch,
            partition.log.truncations,
            partition.damage,
            may_be_committed,
            skips_unreadable=not may_be_committed or self._failures.get(partition, 0) >= ATTEMPTS_MAX,
        )
        self._waiting.setdefault(partition, divergence)
        if self._task is None and not self._is_closing:
            self._task = self._tasks.spawn(self._run(), "set diverged logs aside")

    def is_set_aside(self, partition: Partition, offset: Offset) -> bool:
        """Return whether the damaged follower's records from `offset` on were saved in the current leader epoch."""
        return (offset, partition.leader_epoch, partition.log.truncations) in self._saved.get(partition, ())

    def on_role_changed(self, partition: Partition) -> None:
        self._saved.pop(partition, None)
        self._failures.pop(partition, None)

    def before_leading(self, partition: Partition, leader_epoch: LeaderEpoch) -> None:
        if partition.damage is not None and partition.damage.kind is DamageKind.TORN_BEFORE_VALID_BATCHES:
            self.save_behind_torn_tail(partition, leader_epoch, may_be_committed=True)

    def save_behind_torn_tail(self, partition: Partition, leader_epoch: LeaderEpoch, *, may_be_committed: bool) -> None:
        """Durably copy the valid batches behind a torn tail, which are those of a few seconds. Blocks. Raises StorageError."""
        log = partition.log
        doubt = "may have been" if may_be_committed else "were probably not"
        reason = f"no replica had the batch at offset {log.end_offset} after a crash, and the later ones {doubt} committed"
        self.save_hidden_batches(partition, leader_epoch, batches_beyond_end(log), reason, may_be_committed=may_be_committed)

    def save_hidden_batches(
        self,
        partition: Partition,
        leader_epoch: LeaderEpoch,
        batches: Iterable[tuple[StoredSegment, LocatedBatch]],
        reason: str,
        *,
        may_be_committed: bool,
    ) -> None:
        """Durably copy these batches, which lie behind the damage of the partition's log. Blocks. Raises StorageError.

        Each run of consecutive batches becomes a log of its own, because a gap may have held the end of a transaction.
        """
        for offset, spans in _consecutive_runs(batches).items():
            content = b"".join(span.segment.read(span.start, span.end - span.start) for span in spans)
            records = SavedRecords(
                log=partition.log,
                offset=offset,
                leader_epoch=leader_epoch,
                may_be_committed=may_be_committed,
                reason=reason,
                digest=content_hash(content).hexdigest(),
            )
            self._strays.save(records, content)
        if not may_be_committed:
            self._strays.limit_tails()

    async def close(self) -> None:
        self._is_closing = True
        if self._task is not None:
            await asyncio.wait({self._task})  # a sync that was begun ends before its file is closed

    # --- inside

    async def _run(self) -> None:
        """Handle the waiting partitions. One that is left unchanged returns when its leader reports the divergence again."""
        while self._waiting:
            divergence = next(iter(self._waiting.values()))
            try:
                await self._save_or_drop(divergence)
                self._check_current(divergence)
            except _Outdated:
                self._strays.discard_copy()
            except _CannotCopy as error:
                self._on_not_copied(divergence.partition, error)
            else:
                self._on_saved(divergence)
            del self._waiting[divergence.partition]
        self._task = None
        self._strays.limit_tails()

    def _on_not_copied(self, partition: Partition, error: _CannotCopy) -> None:
        logger.error("%s: cannot follow its leader before its committed records are set aside: %s", partition.tp, error)
        self._strays.discard_copy()
        self._retry_at[partition] = self._clock.now() + RETRY_PAUSE_S
        self._failures[partition] = self._failures.get(partition, 0) + 1

    def _on_saved(self, divergence: _Divergence) -> None:
        partition = divergence.partition
        if divergence.damage is None:
            partition.follower.discard_from(divergence.offset)
            self._effects.perform(partition)
            self._effects.follow_again(partition)
        else:
            self._saved.setdefault(partition, set()).add((divergence.offset, divergence.leader_epoch, divergence.truncations))

    async def _save_or_drop(self, divergence: _Divergence) -> None:
        """Save the diverged records. A tail that cannot be copied does not hold up the replica."""
        try:
            await self._save(divergence)
        except _CannotCopy as error:
            if divergence.may_be_committed:
                raise
            logger.warning("%s: no copy of its uncommitted tail is kept: %s", divergence.partition.tp, error)
            self._strays.discard_copy()

    async def _save(self, divergence: _Divergence) -> None:
        """Durably copy the diverged records into a new directory under `stray/`. Raises _Outdated or _CannotCopy."""
        self._check_current(divergence)
        partition = divergence.partition
        log = partition.log
        offset = max(divergence.offset, log.start_offset)
        first, *later = log.segments[log.segments.index(log.segment_at(offset)) :]
        with _reading_source():
            kept = end_before(first, log.index, offset, at_damage=True)
        size = first.size - kept.size + sum(segment.size for segment in later)
        if not self._has_room(size):
            raise _CannotCopy(f"the disk has no room for a copy of {size} bytes")
        directory = self._strays.begin_copy()
        copied = content_hash()
        await self._copy(divergence, first, kept.size, f"{directory}/{file_name(kept.next_offset)}", copied)
        for segment in later:
            await self._copy(divergence, segment, 0, f"{directory}/{file_name(segment.base_offset)}", copied)
        self._check_current(divergence)
        if partition.follower.has_lost_end:
            self._mark_lost_end(f"{directory}/{file_name(later[-1].base_offset if later else kept.next_offset)}")
        records = SavedRecords(
            log=log,
            offset=offset,
            leader_epoch=divergence.leader_epoch,
            may_be_committed=divergence.may_be_committed,
            reason=_reason_of(divergence, offset),
            digest=copied.hexdigest(),
        )
        self._strays.keep_copy(records)

    def _mark_lost_end(self, last_path: str) -> None:
        """End the copy with an invalid batch, as the log ended before its repair, so that a salvage names the loss."""
        with closing(self._disk.open(last_path)) as last_file:
            last_file.append([STILL_MISSING])
            last_file.sync()

    async def _copy(self, divergence: _Divergence, segment: Segment, position: int, target_path: str, copied: blake2b) -> None:
        """Copy a segment from `position` on into a file of its own, and sync it. Damaged bytes are copied as they are."""
        self._check_current(divergence)
        if segment.is_pinned or segment not in divergence.partition.log.segments:  # a compaction or retention is at work
            raise _Outdated
        restore_removed(divergence.partition, [segment])  # otherwise an empty file would be opened, and copied
        with _reading_source():
            source = segment.opened_copy()
        with closing(source), closing(self._disk.open(target_path)) as target:
            for chunk_position in range(position, source.size, CHUNK_BYTES):
                with _reading_source():
                    chunk = _read_chunk(source, chunk_position, skips_unreadable=divergence.skips_unreadable)
                copied.update(chunk)
                target.append([chunk])
                await self._worker.run(target.sync)
                self._check_current(divergence)

    def _check_current(self, divergence: _Divergence) -> None:
        """Raise _Outdated unless the partition still follows the same leader, with the same log."""
        partition = divergence.partition
        is_following = partition.role is ReplicaRole.FOLLOWER and partition.leader_epoch == divergence.leader_epoch
        is_same_log = partition.log.truncations == divergence.truncations and partition.damage == divergence.damage
        if self._is_closing or not is_following or not is_same_log:
            raise _Outdated


def _reason_of(divergence: _Divergence, offset: Offset) -> str:
    """Return the text that tells an operator why the records from `offset` on were saved."""
    partition = divergence.partition
    leader = partition.leader_id
    if divergence.damage is not None and differs_from_leader(partition):
        return f"the records from offset {offset} on are copied again from leader {leader}, whose log differs"
    if divergence.damage is not None and divergence.damage.kind is DamageKind.OUTDATED:
        return f"{divergence.damage.reason}, so all its records are replaced"
    if divergence.may_be_committed:
        return f"leader {leader} lacked the committed records from offset {offset} on"
    return f"leader {leader} lacked the records from offset {offset} on, which were probably not committed"


def _read_chunk(source: Segment, position: int, *, skips_unreadable: bool) -> bytes:
    """Read the next chunk of a segment. Raises StorageError, unless unreadable sectors are to be replaced with zeros."""
    end = min(source.size, position + CHUNK_BYTES)
    try:
        return source.read(position, end - position)
    except StorageError:
        if not skips_unreadable:
            raise
    chunk = bytearray(end - position)
    for sector in range(position - position % SECTOR_BYTES, end, SECTOR_BYTES):
        start = max(sector, position)
        with suppress(StorageError):
            data = source.read(start, min(end, sector + SECTOR_BYTES) - start)
            chunk[start - position : start - position + len(data)] = data
    return bytes(chunk)


@contextmanager
def _reading_source() -> Iterator[None]:
    """Turn a StorageError into _CannotCopy."""
    try:
        yield
    except StorageError as error:
        raise _CannotCopy(str(error)) from error


def _consecutive_runs(batches: Iterable[tuple[StoredSegment, LocatedBatch]]) -> dict[Offset, list[_Span]]:
    """Split the batches wherever some are lost between them, and return the place of each run by its first offset."""
    runs: dict[Offset, list[_Span]] = {}
    run: list[_Span] = []
    next_offset = -1
    for segment, batch in batches:
        if run and run[-1].segment is segment and run[-1].end == batch.position:
            run[-1].end = batch.end
        else:
            if batch.header.base_offset != next_offset:
                run = runs[batch.header.base_offset] = []
            run.append(_Span(segment, batch.position, batch.end))
        next_offset = batch.header.next_offset
    return runs
