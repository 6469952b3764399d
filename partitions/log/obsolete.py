"""The files of the segments that have left a log, because its start has risen above them."""

from collections.abc import Callable, Sequence
from threading import Lock

from quorumlog.host.pausable import Pausable, run_to_end

from .directory import Location
from .segment import Segment


class ObsoleteSegments:
    """The closed segments below a log's start whose files still exist. The log owns it.

    The new start must be durable before a file is deleted. Recovery deletes what a crash has left.
    """

    def __init__(self, location: Location) -> None:
        self._location = location
        self._segments: dict[Segment, None] = {}  # the oldest first
        self._lock = Lock()  # held during a deletion: after `clear`, the log may give a new segment the same name
        self.on_added: Callable[[], None] = self.delete_now
        """Called after `add`. A node replaces it, and lets a thread delete the files."""

    def add(self, segments: Sequence[Segment]) -> None:
        """Take over segments, after the start above them was written to the store."""
        self._segments.update(dict.fromkeys(segments))
        self.on_added()

    def deletion(self) -> Pausable[None]:
        """Return the work that deletes the present segments, in any thread. The caller must sync the store before it begins."""
        return self._delete(list(self._segments))

    def delete_now(self) -> None:
        """Sync the store and delete the files, if there are any. Blocks."""
        if self._segments:
            self._location.store.sync()
            run_to_end(self.deletion())

    def clear(self) -> None:
        """Forget the segments, because the caller deletes all files of the log."""
        with self._lock:
            self._segments.clear()

    def _delete(self, segments: Sequence[Segment]) -> Pausable[None]:
        for segment in segments:
            with self._lock:
                if segment in self._segments:
                    self._location.disk.delete(segment.path)
                    del self._segments[segment]
            yield
