"""The process that compacts: `python -m quorumlog.node.compaction.child DATA_DIRECTORY`, started by a node while there is work.

Compaction processes every record, which in Python holds the interpreter's lock most of the time. In a thread of the node it would
delay every producer. This process has its own lock and the lowest priority, and its memory is returned to the system when it
ends. It reads segments and writes new files beside them. Only the node replaces files of the log.
"""

import os
import shutil
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import IO

from quorumlog.host.disk import RealFile
from quorumlog.host.files import sync_directory
from quorumlog.host.ports import DiskFile, StorageError
from quorumlog.partitions.compaction.cleaner import clean
from quorumlog.partitions.compaction.job import CleaningJob
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.wire.batches import BatchError

from .frames import Closed, job_of, read_frame, report, write_frame

LOWEST_PRIORITY = 19
KILLED_FIRST = 1000
SLEEP_LEAST_S, SLEEP_MOST_S = 0.01, 0.25


class FilesBeside:
    """The compacting process's access to the files in a running node's data directory. Implements `Files`."""

    def __init__(self, root: str) -> None:
        self._root = root

    def open(self, path: str) -> DiskFile:
        full_path = os.path.join(self._root, path)
        try:
            # An open that can create the file would bring back a segment that the node has just deleted.
            return RealFile(path, full_path, on_failed_sync=_ignore_failed_sync, flags=os.O_RDONLY)
        except StorageError as error:
            raise StorageError(f"{path} is gone: {error}") from error

    def create(self, path: str) -> DiskFile:
        full_path = os.path.join(self._root, path)
        with suppress(FileNotFoundError):
            os.unlink(full_path)
        return RealFile(path, full_path, on_failed_sync=_ignore_failed_sync)

    def sync_directory(self, path: str) -> None:
        sync_directory(os.path.join(self._root, path))

    def free_bytes(self) -> float:
        return shutil.disk_usage(self._root).free


class Pace:
    """Limits the bytes that are read and written per second, and ends the work when the node is gone."""

    def __init__(self, bytes_per_s: float) -> None:
        self._bytes_per_s = bytes_per_s
        self._parent = os.getppid()
        self._free_at = time.monotonic()

    def throttle(self, size: int) -> None:
        """Sleep after `size` bytes of I/O for as long as the rate limit requires.

        Raises Closed if the node is gone, because nobody would use the result.
        """
        self._free_at = max(time.monotonic(), self._free_at) + size / self._bytes_per_s
        while True:
            if os.getppid() != self._parent:
                raise Closed
            left_s = self._free_at - time.monotonic()
            if left_s < SLEEP_LEAST_S:
                return
            time.sleep(min(left_s, SLEEP_MOST_S))


def main(root: str) -> None:
    """Run the compaction jobs that arrive on standard input, until the node closes the pipe or is gone."""
    set_lowest_cpu_priority()
    yield_memory_to_node()
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # output of libraries must not get between the frames

    with suppress(Closed, BrokenPipeError), answers:  # the close fails too if the node is gone
        while True:
            head, _ = read_frame(sys.stdin.buffer)
            try:
                _run(job_of(head), FilesBeside(root), Pace(head["bytes_per_s"]), answers)
            except DamagedBatch as damage:
                write_frame(answers, {"damaged": [damage.segment.base_offset, damage.position, damage.offset, damage.reason]})
            except (StorageError, BatchError, OSError) as error:
                write_frame(answers, {"failed": str(error)})


def set_lowest_cpu_priority() -> None:
    """Give this process the lowest CPU priority: Linux's idle class if it is permitted, otherwise the highest niceness."""
    os.nice(LOWEST_PRIORITY)
    with suppress(AttributeError, OSError):
        os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))


def yield_memory_to_node() -> None:
    """Make Linux kill this process before the node if memory runs out. That only fails a pass."""
    with suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text(str(KILLED_FIRST))


def _run(job: CleaningJob, files: FilesBeside, pace: Pace, answers: IO[bytes]) -> None:
    for step in clean(job, files):
        if isinstance(step, int):
            pace.throttle(step)
        else:
            report(answers, step)


def _ignore_failed_sync() -> None:
    """Ignore a failed sync. The log does not use the new file yet, and a file that cannot be synced is not handed over."""


if __name__ == "__main__":
    main(sys.argv[1])
