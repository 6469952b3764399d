"""The step that copies the end of a follower's log to `stray/`, because its leader lacks those records."""

import logging
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass

from quorumlog.host.ports import StorageError
from quorumlog.wire.ids import Offset

from ..log.segment import Segment, file_name
from ..log.truncation import end_before
from ..partition import Partition, ReplicaRole
from .comparison_records import differs_from_leader
from .health import DamageKind
from .patches import STILL_MISSING
from .ports import StrayDirectory
from .saved_records import SavedRecords, content_hash
from .stamp import Outdated
from .work import InThread, Work, sync_in_thread

logger = logging.getLogger(__name__)

CHUNK_BYTES = 1 << 20  # read, written and synced at a time, so that requests and flushes are served in between
SECTOR_BYTES = 512


class CannotCopy(Exception):
    """The records cannot be read, or the disk has no room for them."""


@dataclass(frozen=True, slots=True)
class Divergence:
    """The offset from which a follower's log differs from its leader's."""

    partition: Partition
    offset: Offset
    may_be_committed: bool
    skips_unreadable: bool  # sectors that cannot be read are copied as zeros


class DivergedCopy:
    """One attempt to copy the diverged records of a follower. `has_room` returns whether the disk can take so many bytes."""

    def __init__(
        self,
        divergence: Divergence,
        strays: StrayDirectory,
        *,
        in_thread: InThread,
        has_room: Callable[[int], bool],
        restore_removed: Callable[[Partition, Iterable[Segment]], None],
    ) -> None:
        self._divergence = divergence
        self._partition = divergence.partition
        self._strays = strays
        self._in_thread = in_thread
        self._has_room = has_room
        self._restore_removed = restore_removed
        self._copied = content_hash()

    def save_or_drop(self) -> Work[None]:
        """Return when the records may be truncated. Raises CannotCopy, but only for records that may be committed."""
        if self._partition.role is not ReplicaRole.FOLLOWER:
            raise Outdated
        try:
            yield from self._save_records()
        except CannotCopy as error:
            if self._divergence.may_be_committed:
                raise
            logger.warning("%s: no copy of its uncommitted tail is kept: %s", self._partition.tp, error)
            self._strays.discard_copy()

    def _save_records(self) -> Work[None]:
        """Durably copy the records into a new directory under `stray/`. Raises CannotCopy."""
        partition = self._partition
        log = partition.log
        offset = max(self._divergence.offset, log.start_offset)
        first, *later = log.segments[log.segments.index(log.segment_at(offset)) :]
        with _reading_source():
            kept = end_before(first, log.index, offset, at_damage=True)
        size = first.size - kept.size + sum(segment.size for segment in later)
        if not self._has_room(size):
            raise CannotCopy(f"the disk has no room for a copy of {size} bytes")
        directory = self._strays.begin_copy()
        path = f"{directory}/{file_name(kept.next_offset)}"
        yield from self._copy(first, kept.size, path)
        for segment in later:
            path = f"{directory}/{file_name(segment.base_offset)}"
            yield from self._copy(segment, 0, path)
        if partition.follower.has_lost_end:
            self._mark_lost_end(path)
        records = SavedRecords(
            log=log,
            offset=offset,
            leader_epoch=partition.leader_epoch,
            may_be_committed=self._divergence.may_be_committed,
            reason=self._reason(offset),
            digest=self._copied.hexdigest(),
        )
        self._strays.keep_copy(records)

    def _copy(self, segment: Segment, position: int, target_path: str) -> Work[None]:
        """Copy a segment from `position` on into a file of its own, and sync it. Damaged bytes are copied as they are."""
        log = self._partition.log
        if segment.is_pinned or segment not in log.segments:  # compaction or retention takes its file, so it cannot be opened
            raise Outdated
        self._restore_removed(self._partition, [segment])  # otherwise an empty file would be opened, and copied
        with _reading_source():
            source = segment.opened_copy()
        with closing(source), closing(log.disk.open(target_path)) as target:
            for chunk_position in range(position, source.size, CHUNK_BYTES):
                with _reading_source():
                    chunk = _read_chunk(source, chunk_position, skips_unreadable=self._divergence.skips_unreadable)
                self._copied.update(chunk)
                target.append([chunk])
                yield from sync_in_thread(self._in_thread, target)

    def _mark_lost_end(self, last_path: str) -> None:
        """End the copy with an invalid batch, as the log ended before its repair, so that a salvage names the loss."""
        with closing(self._partition.log.disk.open(last_path)) as last_file:
            last_file.append([STILL_MISSING])
            last_file.sync()

    def _reason(self, offset: Offset) -> str:
        """Return the text that tells an operator why the records from `offset` on were saved."""
        leader = self._partition.leader_id
        damage = self._partition.damage
        if damage is not None and differs_from_leader(self._partition):
            return f"the records from offset {offset} on are copied again from leader {leader}, whose log differs"
        if damage is not None and damage.kind is DamageKind.OUTDATED:
            return f"{damage.reason}, so all its records are replaced"
        if self._divergence.may_be_committed:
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
    """Turn a StorageError into CannotCopy."""
    try:
        yield
    except StorageError as error:
        raise CannotCopy(str(error)) from error
