"""How much a block device has read and written, and how much of that this process has caused, as Linux counts it."""

import os
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from .file_system import dirty_bytes

SECTOR_BYTES = 512  # in the kernel's statistics, whatever the device uses


class DiskCounts(NamedTuple):
    """One reading of the counters. Each adds up reads and writes, and all but `dirty_bytes` only grow."""

    own_bytes: int  # of this process and its children, on any device. A write counts when it enters the page cache.
    device_bytes: int
    device_requests: int
    device_wait_ms: int  # the sum of the durations of these requests
    dirty_bytes: int  # of the machine


class DiskCounters:
    """Reads the counters of this process, and of the disk with the file system whose `st_dev` is `device_number`.

    `machine` is equal for all processes of one kernel, also in containers. It and `device` are empty if they are unknown.
    Overlay, btrfs, ZFS and network file systems name no device.
    """

    def __init__(self, device_number: int, root: Path = Path("/")) -> None:
        self._process = root / "proc/self"
        self._statistics: Path | None = None
        self.machine = ""
        self.device = ""
        with suppress(OSError):
            self.machine = (root / "proc/sys/kernel/random/boot_id").read_text("ascii").strip()
            device = (root / f"sys/dev/block/{os.major(device_number)}:{os.minor(device_number)}").resolve(strict=True)
            disk = device.parent if (device / "partition").exists() else device  # partitions share the disk's queue
            self._statistics = disk / "stat"
            self.device = disk.name

    def read(self) -> DiskCounts | None:
        """Return the counts, or None if the kernel does not show them. Those of an unknown device are 0."""
        try:
            # The children come first: when one ends, its bytes move to this process, and must not be missed.
            own_bytes = sum(_bytes_of(process) for process in [*self._children(), self._process])
            if self._statistics is None:
                return DiskCounts(own_bytes, 0, 0, 0, 0)
            fields = map(int, self._statistics.read_bytes().split())
            reads, _, read_sectors, read_ms, writes, _, written_sectors, write_ms, *_ = fields
        except OSError, KeyError, ValueError:
            return None
        device_bytes = SECTOR_BYTES * (read_sectors + written_sectors)
        return DiskCounts(own_bytes, device_bytes, reads + writes, read_ms + write_ms, dirty_bytes())

    def _children(self) -> list[Path]:
        """Return the directories of the child processes in /proc. One of them compacts the logs."""
        threads = (self._process / "task").iterdir()
        return [self._process.parent / pid for thread in threads for pid in (thread / "children").read_text("ascii").split()]


def _bytes_of(process: Path) -> int:
    counts = dict(line.split(b":") for line in (process / "io").read_bytes().splitlines())
    return int(counts[b"read_bytes"]) + int(counts[b"write_bytes"])
