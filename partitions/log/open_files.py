"""Tracks the open segment files of a log: those with unsynced bytes, those kept open for readers, and those to be closed."""

from collections.abc import Sequence

from quorumlog.host.ports import Buffer, DiskFile

from ..journal.journal import Journal
from .durability import Durability
from .segment import Segment

OPEN_SEGMENTS_MAX = 8  # files of rolled segments kept open for readers
TAIL_BYTES_MAX = 64 << 10  # a log with more unsynced bytes bypasses the journal, and syncs its own file


class OpenFiles:
    """The open segment files of one log, and which of them need a sync.

    The log owns it. A flush may be syncing a file in another thread, so no file is closed while a flush is running.
    The node's limit on files (`budgets.py`) decides which of the open files have a descriptor.
    """

    def __init__(self, durable: Durability, journal: Journal, directory: str) -> None:
        self._durable = durable
        self._journal = journal
        self._directory = directory
        # What was appended since the last flush began:
        self.tail: list[bytes] = []  # the few bytes at the end of the active segment; the log adds its small batches itself
        self._unsynced: dict[Segment, None] = {}  # the segments with other bytes, which the journal cannot take
        self._opened: dict[Segment, None] = {}  # rolled segments with an open file, the least recently read first
        self.retired: list[DiskFile] = []  # files to close when no flush is running

    def on_written(self, segment: Segment, buffers: Sequence[Buffer], size: int) -> None:
        """Record that the active segment has new bytes, and keep a copy of them for the journal while they are few."""
        if self._unsynced or not self._journal.is_wanted or size + sum(map(len, self.tail)) > TAIL_BYTES_MAX:
            self.bypass_journal(segment)
        else:
            self.tail.append(b"".join(buffers))

    def bypass_journal(self, segment: Segment) -> None:
        """Make the next flush sync the file of the segment that has the tail."""
        self._unsynced[segment] = None
        self.tail.clear()

    def on_rolled(self, segment: Segment) -> None:
        """Let the next flush sync a rolled segment if it has journaled bytes, so that only the last segment needs the journal."""
        if self.tail or (segment.is_open and self._journal.needs(self._directory, segment.open())):
            self.bypass_journal(segment)
        self.on_read(segment)

    def take_tail(self) -> bytes:
        """Return all that was appended since the last flush began, if the journal may take it. The caller makes it durable."""
        if self._unsynced:
            return b""
        data = b"".join(self.tail)
        self.tail.clear()
        return data

    def take_unsynced(self, active: Segment) -> list[DiskFile]:
        """Return the files that were written since the last flush began. The caller must sync them."""
        if self.tail:
            self.bypass_journal(active)
        segments = self._unsynced
        self._unsynced = {}
        return [segment.written_file() for segment in segments]

    def before_rewrite(self, active: Segment) -> None:
        """Exclude the log's earlier writes from a replay of the journal, before a file is truncated or replaced.

        If the journal has any, this syncs their files, and blocks.
        """
        self._journal.revoke([self._directory])
        if self.tail:
            self.bypass_journal(active)

    def on_read(self, segment: Segment) -> None:
        """Record that a rolled segment was used, and close the least recently used one if too many are open."""
        self._opened.pop(segment, None)
        self._opened[segment] = None
        if len(self._opened) > OPEN_SEGMENTS_MAX:
            oldest = next(iter(self._opened))
            del self._opened[oldest]
            if oldest not in self._unsynced:
                self.retire(oldest)

    def on_truncated(self, segment: Segment) -> None:
        """Keep the file of a truncated segment open, because it is the active segment now."""
        self._opened.pop(segment, None)

    def drop(self, segment: Segment) -> None:
        """Stop tracking a segment that is about to be deleted, and close its file as soon as that is safe."""
        self._unsynced.pop(segment, None)
        self._opened.pop(segment, None)
        self.retire(segment)

    def take(self, segment: Segment) -> DiskFile | None:
        """Stop tracking a segment that is being replaced, and return its open file, if it has one, for the caller to close.

        If a flush or the journal may still sync the file, return None, and close the file afterwards.
        """
        self._unsynced.pop(segment, None)
        self._opened.pop(segment, None)
        if self._durable.flushing_to is not None or (segment.is_open and self._journal.needs(self._directory, segment.open())):
            self.retire(segment)
            return None
        return segment.release()

    def retire(self, segment: Segment) -> None:
        """Close the segment's file, now or when the running flush has ended."""
        file = segment.release()
        if file is not None:
            self.retired.append(file)
            if self._durable.flushing_to is not None or self._journal.needs(self._directory, file):
                file.suspend()  # the limit no longer counts it
        if self._durable.flushing_to is None:
            self.close_retired()

    def close_retired(self) -> None:
        """Close the files that were kept open for a running flush. The journal closes those that it has yet to sync later."""
        for file in self.retired:
            self._journal.close_file(self._directory, file)
        self.retired.clear()
