"""Saves the committed records of a follower under `stray/`, before it truncates them to match its leader.

That is necessary if a partition has two histories: after an unclean election, or after a leader whose disk had gone back in time
has committed new records. The log is truncated only when the copy is durable. Until then the replica does not follow.

The valid batches behind damage that no replica can repair are saved there, too: nobody knows whether they were committed.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass

from quorumlog.host.ports import Clock, Disk, StorageError, Worker
from quorumlog.partitions.log.scan import LocatedBatch
from quorumlog.partitions.log.segment import Segment, base_offset_of, file_name
from quorumlog.partitions.log.stored import batches_beyond_end
from quorumlog.partitions.log.survey import StoredSegment
from quorumlog.partitions.log.truncation import end_before
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.results import Damage
from quorumlog.wire.ids import LeaderEpoch, Offset
from quorumlog.wire.reports import SetAside

from ..tasks import Tasks
from .effects import Effects
from .removed_files import restore_removed
from .strays import (
    INCOMPLETE,
    REASONS,
    STRAYS_DIRECTORY,
    diverged_name,
    is_diverged,
    note_reasons,
    parse_reasons,
    parse_stray_name,
)

logger = logging.getLogger(__name__)

CHUNK_BYTES = 1 << 20  # read, written and synced at a time, so that requests and flushes are served in between
RETRY_PAUSE_S = 10.0
INCOMPLETE_PATH = f"{STRAYS_DIRECTORY}/{INCOMPLETE}"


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


@dataclass(slots=True)
class _Span:
    """A range of bytes in a segment's file."""

    segment: StoredSegment
    start: int
    end: int


class DivergedLogs:
    """The task that copies the diverged ends of followers' logs to `stray/`, one at a time. `Replicas` owns it.

    `has_room` returns whether the disk has room for a copy of so many bytes.
    """

    def __init__(
        self, disk: Disk, clock: Clock, worker: Worker, effects: Effects, tasks: Tasks, *, has_room: Callable[[int], bool]
    ) -> None:
        self._disk = disk
        self._clock = clock
        self._worker = worker
        self._effects = effects
        self._tasks = tasks
        self._has_room = has_room
        self._waiting: dict[Partition, _Divergence] = {}  # the first one is being copied
        self._task: asyncio.Task[None] | None = None
        self._retry_at: dict[Partition, float] = {}  # of those that could not be copied
        self._is_closing = False

    def count(self) -> int:
        """Return the number of diverged logs under `stray/`. They stay until an operator removes them. Safe in any thread."""
        return sum(is_diverged(name) for name in self._disk.list(STRAYS_DIRECTORY))

    def described(self) -> list[SetAside]:
        """Return the diverged logs under `stray/`, each with the time and the reason."""
        names = self._disk.list(STRAYS_DIRECTORY)
        entries = parse_reasons(self._disk.read_file(f"{STRAYS_DIRECTORY}/{REASONS}")) if REASONS in names else {}
        return [
            SetAside(
                directory=name,
                topic=parsed[0].topic,
                partition=parsed[0].partition,
                time_ms=entries.get(name, {}).get("at_ms", 0),
                reason=entries.get(name, {}).get("reason", ""),
            )
            for name in names
            if is_diverged(name) and (parsed := parse_stray_name(name)) is not None
        ]

    def set_aside(self, partition: Partition, offset: Offset) -> None:
        """Start to save a follower's records from `offset` on, unless that is in progress.

        They are then truncated. For a damaged replica that is left to its repair, which asks `is_set_aside`.
        """
        now = self._clock.now()
        self._retry_at = {failed: retry_at for failed, retry_at in self._retry_at.items() if retry_at > now}
        if partition in self._retry_at:
            return
        divergence = _Divergence(partition, offset, partition.leader_epoch, partition.log.truncations, partition.damage)
        self._waiting.setdefault(partition, divergence)
        if self._task is None and not self._is_closing:
            self._task = self._tasks.spawn(self._run(), "set diverged logs aside")

    def is_set_aside(self, partition: Partition, offset: Offset) -> bool:
        """Return whether the follower's records from `offset` on were saved in the current leader epoch."""
        log = partition.log
        name = diverged_name(log.directory, max(offset, log.start_offset), partition.leader_epoch, log.truncations)
        return self._is_saved(name)

    def save_behind_torn_tail(self, partition: Partition, leader_epoch: LeaderEpoch) -> None:
        """Durably copy the valid batches behind a torn tail, which are those of a few seconds. Blocks. Raises StorageError."""
        log = partition.log
        reason = f"no replica had the batch at offset {log.end_offset} after a crash, and the later ones may have been committed"
        self.save_hidden_batches(partition, leader_epoch, batches_beyond_end(log), reason)

    def save_hidden_batches(
        self, partition: Partition, leader_epoch: LeaderEpoch, batches: Iterable[tuple[StoredSegment, LocatedBatch]], reason: str
    ) -> None:
        """Durably copy these batches, which lie behind the damage of the partition's log. Blocks. Raises StorageError.

        Each run of consecutive batches becomes a log of its own, because a gap may have held the end of a transaction.
        """
        log = partition.log
        runs = _consecutive_runs(batches)
        names = {offset: diverged_name(log.directory, offset, leader_epoch, log.truncations) for offset in runs}
        for offset, name in reversed(names.items()):  # in this order, a saved run shows that all later ones are saved
            if not self._is_saved(name):
                content = b"".join(span.segment.read(span.start, span.end - span.start) for span in runs[offset])
                self._disk.make_directory(f"{STRAYS_DIRECTORY}/{name}")
                self._disk.write_atomic(f"{STRAYS_DIRECTORY}/{name}/{file_name(offset)}", content)
                logger.error("%s: %s; they are moved to %s/%s", partition.tp, reason, STRAYS_DIRECTORY, name)
        if names:
            note_reasons(self._disk, dict.fromkeys(names.values(), reason), self._clock.wall_ms())

    async def close(self) -> None:
        self._is_closing = True
        if self._task is not None:
            await asyncio.wait({self._task})  # a sync that was begun ends before its file is closed

    async def _run(self) -> None:
        """Handle the waiting partitions. One that is left unchanged returns when its leader reports the divergence again."""
        while self._waiting:
            divergence = next(iter(self._waiting.values()))
            partition = divergence.partition
            try:
                await self._save(divergence)
                self._check_current(divergence)
            except _Outdated:
                self._disk.delete(INCOMPLETE_PATH)
            except _CannotCopy as error:
                logger.error("%s: cannot follow its leader before its committed records are set aside: %s", partition.tp, error)
                self._disk.delete(INCOMPLETE_PATH)
                self._retry_at[partition] = self._clock.now() + RETRY_PAUSE_S
            else:
                if divergence.damage is None:
                    partition.follower.discard_from(divergence.offset)
                    self._effects.perform(partition)
                    self._effects.follow_again(partition)
            del self._waiting[partition]
        self._task = None

    async def _save(self, divergence: _Divergence) -> None:
        """Durably copy the diverged records into a new directory under `stray/`. Raises _Outdated or _CannotCopy."""
        self._check_current(divergence)
        partition = divergence.partition
        log = partition.log
        offset = max(divergence.offset, log.start_offset)
        name = diverged_name(log.directory, offset, divergence.leader_epoch, divergence.truncations)
        if self._is_saved(name):  # the last process has ended before the truncation
            return
        first, *later = log.segments[log.segments.index(log.segment_at(offset)) :]
        with _reading_source():
            kept = end_before(first, log.index, offset, at_damage=True)
        size = first.size - kept.size + sum(segment.size for segment in later)
        if not self._has_room(size):
            raise _CannotCopy(f"the disk has no room for a copy of {size} bytes")
        self._disk.delete(INCOMPLETE_PATH)
        self._disk.make_directory(INCOMPLETE_PATH)
        await self._copy(divergence, first, kept.size, kept.next_offset)
        for segment in later:
            await self._copy(divergence, segment, 0, segment.base_offset)
        self._check_current(divergence)
        self._disk.sync_directory(INCOMPLETE_PATH)
        reason = f"leader {partition.leader_id} lacked the committed records from offset {offset} on"
        note_reasons(self._disk, {name: reason}, self._clock.wall_ms())
        if self._disk.exists(f"{STRAYS_DIRECTORY}/{name}"):  # a crash in `save_hidden_batches` has left it without a segment
            self._disk.delete(f"{STRAYS_DIRECTORY}/{name}")
        self._disk.rename(INCOMPLETE_PATH, f"{STRAYS_DIRECTORY}/{name}")
        logger.error("%s: %s; they are moved to %s/%s", partition.tp, reason, STRAYS_DIRECTORY, name)

    async def _copy(self, divergence: _Divergence, segment: Segment, position: int, base_offset: Offset) -> None:
        """Copy a segment from `position` on into a file of its own, and sync it. Damaged bytes are copied as they are."""
        self._check_current(divergence)
        if segment.is_pinned or segment not in divergence.partition.log.segments:  # a compaction or retention is at work
            raise _Outdated
        target_path = f"{INCOMPLETE_PATH}/{file_name(base_offset)}"
        restore_removed(divergence.partition, [segment])  # otherwise an empty file would be opened, and copied
        with _reading_source():
            source = segment.opened_copy()
        with closing(source), closing(self._disk.open(target_path)) as target:
            for chunk_position in range(position, source.size, CHUNK_BYTES):
                with _reading_source():
                    chunk = source.read(chunk_position, CHUNK_BYTES)
                target.append([chunk])
                await self._worker.run(target.sync)
                self._check_current(divergence)

    def _is_saved(self, name: str) -> bool:
        """Return whether `stray/` has a directory of this name with a segment."""
        return any(base_offset_of(file) is not None for file in self._disk.list(f"{STRAYS_DIRECTORY}/{name}"))

    def _check_current(self, divergence: _Divergence) -> None:
        """Raise _Outdated unless the partition still follows the same leader, with the same log."""
        partition = divergence.partition
        is_following = partition.role is ReplicaRole.FOLLOWER and partition.leader_epoch == divergence.leader_epoch
        is_same_log = partition.log.truncations == divergence.truncations and partition.damage == divergence.damage
        if self._is_closing or not is_following or not is_same_log:
            raise _Outdated


@contextmanager
def _reading_source() -> Iterator[None]:
    """Turn a StorageError into _CannotCopy. Unreadable bytes are not skipped: the fault may pass, and they are the last copy."""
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
