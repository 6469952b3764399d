"""What the brokers cost: CPU time and memory of all their processes, children included, and the writes of their device."""

import contextlib
import os
import re
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import Self

import psutil

PROC = Path("/proc")
DEVICES = Path("/sys/dev/block")
MIB_KIB = 1024
SECTOR_BYTES = 512
COMPILERS = ("C1 Compiler", "C2 Compiler")  # how the names of these threads begin in HotSpot


class Meter:
    """What the processes used between `with` and its end. Its figures are there after the block.

    `peak_mib` adds up each process's own highest resident memory since the block began, which the kernel keeps: at least as
    much as they had together at any time.
    """

    def __init__(self, pids: Sequence[int]) -> None:
        self._pids = tuple(pids)

    def __enter__(self) -> Self:
        for process in _with_children(self._pids):
            reset_peak(process.pid)
        self._before = cpu_s(self._pids)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None, /) -> None:
        self.cpu_s = cpu_s(self._pids) - self._before
        self.peak_mib = peak_mib(self._pids)


def peak_mib(pids: Sequence[int]) -> float:
    """The sum of the highest resident memory of these processes and their children, since their start or `reset_peak`."""
    return sum(_status_kib(process.pid, "VmHWM") for process in _with_children(pids)) / MIB_KIB


def cpu_s(pids: Sequence[int]) -> float:
    """User and system time so far, of children that have ended too."""
    total = 0.0
    for process in _with_children(pids):
        with contextlib.suppress(psutil.NoSuchProcess, OSError):
            times = process.cpu_times()
            total += time.clock_gettime(_cpu_clock(process.pid)) + times.children_user + times.children_system
    return total


def compiler_cpu_s(pids: Sequence[int]) -> dict[int, float]:
    """The CPU time so far of each thread with which a JVM compiles. A JVM ends some of them when it has little to compile."""
    found = {}
    for process in _with_children(pids):
        with contextlib.suppress(psutil.NoSuchProcess):
            for thread in process.threads():
                with contextlib.suppress(OSError):
                    if (PROC / f"{process.pid}/task/{thread.id}/comm").read_text().startswith(COMPILERS):
                        found[thread.id] = thread.user_time + thread.system_time
    return found


def compiled_since(before: Mapping[int, float], pids: Sequence[int]) -> float:
    """CPU seconds. `before` is a result of `compiler_cpu_s`."""
    return sum(seconds - before.get(thread, 0.0) for thread, seconds in compiler_cpu_s(pids).items())


def resident_mib(pids: Sequence[int]) -> float:
    """Proportional resident memory right now: pages that several processes share are counted once."""
    return sum(_pss_kib(process.pid) for process in _with_children(pids)) / MIB_KIB


def device_writes(directory: Path) -> tuple[int, int]:
    """The writes so far of the device that holds a directory, and their bytes (Linux, Documentation/block/stat.rst)."""
    device = directory.stat().st_dev
    try:
        counters = (DEVICES / f"{os.major(device)}:{os.minor(device)}" / "stat").read_text().split()
    except FileNotFoundError:
        raise FileNotFoundError(
            f"no block device counts the writes to {directory}: set TMPDIR to a directory on ext4 or XFS"
        ) from None
    return int(counters[4]), int(counters[6]) * SECTOR_BYTES


def reset_peak(pid: int) -> None:
    """Let the kernel begin anew with the highest resident memory of a process (proc(5), clear_refs)."""
    with contextlib.suppress(OSError):
        (PROC / str(pid) / "clear_refs").write_text("5")


def _cpu_clock(pid: int) -> int:
    """What clock_getcpuclockid(3) returns on Linux. /proc counts ticks of 10 ms, which are too coarse for an idle node."""
    return ~pid << 3 | 2


def _with_children(pids: Sequence[int]) -> list[psutil.Process]:
    found = []
    for pid in pids:
        with contextlib.suppress(psutil.NoSuchProcess):
            process = psutil.Process(pid)
            found += [process, *process.children(recursive=True)]
    return found


def _status_kib(pid: int, field: str) -> int:
    return _kib(PROC / str(pid) / "status", field)


def _pss_kib(pid: int) -> int:
    return _kib(PROC / str(pid) / "smaps_rollup", "Pss")


def _kib(path: Path, field: str) -> int:
    """A line `Field:  123 kB`; 0 of a process that is gone."""
    try:
        found = re.search(rf"^{field}:\s+(\d+) kB", path.read_text(), re.MULTILINE)
    except OSError:
        return 0
    return int(found[1]) if found else 0
