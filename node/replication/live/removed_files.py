"""Notices segment files that somebody has removed or replaced under the running node, and restores them from the open files.

Writes and syncs of such a file succeed, but its records are gone as soon as the node closes it. A file that was suspended
at that time cannot be restored, and is repaired from other replicas.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable
from itertools import islice

from quorumlog.host.ports import StorageError
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.partitions.log.segment import Segment
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.repair.stored import file_size

from ...slices import PAUSE_S

logger = logging.getLogger(__name__)

CHECK_DELAY_S = 2.0  # so that a busy partition costs one check in this time, and not one for each checkpoint
CHECKED_AT_ONCE_MAX = 200  # partitions


class FileChecks:
    """The timer that checks the files of the partitions that were written lately. `Effects` owns it."""

    def __init__(self, *, on_corruption: Callable[[Partition], object]) -> None:
        self._on_corruption = on_corruption
        self._written: dict[Partition, None] = {}
        self._timer: asyncio.TimerHandle | None = None

    def mark(self, partitions: Iterable[Partition]) -> None:
        """Schedule a check of the segments that the partitions have written since their last one."""
        self._written |= dict.fromkeys(partitions)
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(CHECK_DELAY_S, self._check)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _check(self) -> None:
        written = list(islice(self._written, CHECKED_AT_ONCE_MAX))
        has_more = len(written) < len(self._written)
        self._timer = asyncio.get_running_loop().call_later(PAUSE_S, self._check) if has_more else None
        for partition in written:
            del self._written[partition]
            segments = partition.log.take_written_segments()
            restore_removed(partition, [segment for segment in segments if not segment.corrupt_ranges])  # or it has a repair
            if partition.status.failed_reads:
                self._on_corruption(partition)


def restore_removed(partition: Partition, segments: Iterable[Segment]) -> None:
    """Check those of the segments that are open, with one `stat` each. A restore blocks, so that no append can interfere.

    A segment that cannot be restored is noted as corrupt, for the next `Effects.perform`.
    """
    log = partition.log
    if partition.status.is_retired or log.ends_at_damage:
        return
    for segment in segments:
        if not segment.is_open or segment.is_pinned:
            continue
        try:
            size = segment.written_file().size_at_path()
            if size is not None and size < segment.size:
                _note_corrupt(partition, segment, f"the file has {size} bytes, but {segment.size} were written")
            # A rolled segment may have been replaced with a good copy, which scrubbing checks.
            elif size is None and (segment is log.active or file_size(log, segment.path) != segment.size):
                log.restore_file(segment)
                logger.error(
                    "%s: somebody has removed or replaced %s; it is restored from the open file", partition.tp, segment.path
                )
        except StorageError as error:
            _note_corrupt(partition, segment, f"the file is not at its path, and cannot be restored: {error}")


def _note_corrupt(partition: Partition, segment: Segment, reason: str) -> None:
    if not segment.corrupt_ranges:
        logger.error("%s: %s: %s", partition.tp, segment.path, reason)
        partition.status.note_corruption(DamagedBatch(segment, 0, segment.base_offset, reason))
