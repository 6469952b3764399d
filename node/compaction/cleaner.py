"""Does the work of a compaction: in production another process (`child.py`), in the simulator the node itself."""

from collections.abc import Callable, Iterator
from typing import Protocol

from quorumlog.host.ports import Disk, StorageError, Volume
from quorumlog.host.sleep import sleep
from quorumlog.partitions.compaction.cleaner import FilesOfDisk, Step, clean
from quorumlog.partitions.compaction.job import CleanedGroup, CleanedLog, CleaningJob
from quorumlog.wire.batches import BatchError


class CleaningFailed(Exception):
    """Raised if a compaction job fails or is stopped. Segments that it has not yet delivered stay as they are."""


class Cleaner(Protocol):
    """The interface of a worker that runs one compaction job at a time.

    Its owner begins jobs, requests their results, and closes it.
    """

    def begin(self, job: CleaningJob, *, bytes_per_s: float) -> None: ...

    async def next(self) -> CleanedGroup | CleanedLog:
        """Wait for the job's next result: a CleanedGroup for each new segment, and finally the CleanedLog.

        Raises CleaningFailed or DamagedBatch.
        """
        ...

    async def stop(self) -> None:
        """Stop the current job. When this returns, nothing writes to any of its files."""
        ...

    async def close(self) -> None: ...


class InlineCleaner:
    """A `Cleaner` that compacts on the node's own event loop, with a pause after each step."""

    def __init__(self, disk: Disk, pause_s: Callable[[], float] = lambda: 0.0, *, volume: Callable[[], Volume] = Volume) -> None:
        self._files = FilesOfDisk(disk, volume)
        self._pause_s = pause_s
        self._steps: Iterator[Step] | None = None
        self._bytes_per_s = 0.0

    def begin(self, job: CleaningJob, *, bytes_per_s: float) -> None:
        self._steps = clean(job, self._files)
        self._bytes_per_s = bytes_per_s

    async def next(self) -> CleanedGroup | CleanedLog:
        while self._steps is not None:
            try:
                step = next(self._steps)
            except (StorageError, BatchError) as error:
                raise CleaningFailed(str(error)) from error
            if not isinstance(step, int):
                return step
            await sleep(self._pause_s() + step / self._bytes_per_s)
        raise CleaningFailed("stopped")

    async def stop(self) -> None:
        self._steps = None

    async def close(self) -> None:
        await self.stop()
