"""The files of a log's segments: which have bytes that were never synced, which are open for readers, which are to be closed."""

from collections.abc import Sequence

from quorumlog.host.ports import Buffer, DiskFile

from ..journal.blocks import Write
from ..journal.journal import Journal, Tail
from .durability import Durability
from .segment import Segment

OPEN_SEGMENTS_MAX = 8  # files of rolled segments kept open for readers
TAIL_BYTES_MAX = 64 << 10  # more are worth a write of their own to the device, and bypass the journal


class OpenFiles:
    """Owned by its log. A flush may be syncing a file in another thread, so none is closed while a flush is running."""

    def __init__(self, durable: Durability, journal: Journal, directory: str) -> None:
        self._durable, self._journal, self._directory = durable, journal, directory
        self._unsynced: dict[Segment, None] = {}
        self._tail: bytes | None = b""  # the unsynced bytes; None if they are not for the journal
        self._opened: dict[Segment, None] = {}
        self._retired: list[DiskFile] = []

    def on_written(self, segment: Segment, buffers: Sequence[Buffer], size: int) -> None:
        self._unsynced[segment] = None
        if (tail := self._tail) is not None:
            is_kept = self._journal.is_wanted and len(tail) + size <= TAIL_BYTES_MAX
            self._tail = b"".join((tail, *buffers)) if is_kept else None

    def take_unsynced(self) -> tuple[list[DiskFile], Tail | None]:
        """The files with bytes that were never synced, and those bytes if they are few. The caller makes them durable."""
        data, self._tail = self._tail, b""
        if data and len(self._unsynced) == 1:
            segment = self._unsynced.popitem()[0]
            file = segment.file
            return [file], Tail(self._directory, file, Write(segment.path, segment.size - len(data), data))
        files = [segment.file for segment in self._unsynced]
        self._unsynced.clear()
        return files, None

    def before_rewrite(self) -> None:
        """A file is about to be truncated or replaced. Blocks if the journal has writes of this log."""
        self._journal.revoke([self._directory])
        self._tail = None if self._unsynced else b""

    def on_read(self, segment: Segment) -> None:
        """Keep the files of the last few rolled segments open, and close the others."""
        self._opened.pop(segment, None)
        self._opened[segment] = None
        if len(self._opened) > OPEN_SEGMENTS_MAX:
            oldest = next(iter(self._opened))
            del self._opened[oldest]
            if oldest not in self._unsynced:
                self.retire(oldest)

    def on_truncated(self, segment: Segment) -> None:
        """It is the last segment now, whose file stays open."""
        self._opened.pop(segment, None)

    def drop(self, segment: Segment) -> None:
        """The segment is about to be deleted."""
        self._unsynced.pop(segment, None)
        self._opened.pop(segment, None)
        self.retire(segment)

    def take(self, segment: Segment) -> DiskFile | None:
        """The open file of a segment that is replaced, unless a thread may be syncing it: then it is closed after that."""
        self._unsynced.pop(segment, None)
        self._opened.pop(segment, None)
        if self._durable.flushing_to is not None or (segment.is_open and self._journal.needs(self._directory, segment.file)):
            self.retire(segment)
            return None
        return segment.release()

    def retire(self, segment: Segment) -> None:
        file = segment.release()
        if file is not None:
            self._retired.append(file)
        if self._durable.flushing_to is None:
            self.close_retired()

    def close_retired(self) -> None:
        for file in self._retired:
            self._journal.close_file(self._directory, file)
        self._retired.clear()
