"""The cores and the memory that the machine and the cgroups of this process allow it."""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import psutil

from quorumlog.host.mounts import parse_mounts

PROCESS = Path("/proc/self")
MEMORY_LIMITS = ("memory.max", "memory.high", "memory.limit_in_bytes")  # the last one is of cgroup v1


def read_core_limit(process: Path = PROCESS) -> int:
    """Return the whole cores that the CPU affinity and the cgroups allow, but at least one."""
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    for group in _groups(process, "cpu"):
        with suppress(ValueError):  # no quota
            quota, period = _numbers(group, "cpu.max") or _numbers(group, "cpu.cfs_quota_us", "cpu.cfs_period_us")
            cores = min(cores, max(1, quota // period))
    return cores


def read_memory_limit(process: Path = PROCESS) -> int:
    """Return the bytes of memory that the machine and the cgroups allow."""
    limits = [_machine_memory()]
    for group in _groups(process, "memory"):
        # With cgroups v1, memory.stat adds the limit of ancestors that a container cannot see.
        inherited = re.findall(r"^hierarchical_memory_limit ([0-9]+)$", _text(group / "memory.stat"), re.MULTILINE)
        limits += _numbers(group, *MEMORY_LIMITS)
        limits += map(int, inherited)
    return min(limits)


def _machine_memory() -> int:
    try:
        return int(psutil.virtual_memory().total)
    except OSError:  # /proc/meminfo is hidden, as by systemd's ProcSubset=pid
        return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def _groups(process: Path, controller: str) -> Iterator[Path]:
    """Yield the directories of the process's cgroup and of its visible ancestors, whose limits apply too. See cgroups(7)."""
    for line in _text(process / "cgroup").splitlines():
        _, controllers, group = line.split(":", 2)
        if controllers and controller not in controllers.split(","):
            continue
        for root, directory in _mounts(process, controller if controllers else None):
            if Path(group).is_relative_to(root):  # a container mounts only its part of the tree
                inner = Path(group).relative_to(root)
                yield from (directory / ancestor for ancestor in (inner, *inner.parents))


def _mounts(process: Path, controller: str | None) -> Iterator[tuple[Path, Path]]:
    """Yield (mounted cgroup, mount point) for each mount of a cgroup v1 controller, or of v2 if `controller` is None."""
    for mount in parse_mounts(_text(process / "mountinfo")):
        if (mount.kind == "cgroup" and controller in mount.options) if controller else mount.kind == "cgroup2":
            yield mount.root, mount.point


def _numbers(group: Path, *files: str) -> list[int]:
    """Return the numbers in these files of a cgroup, without "max" and -1, which mean no limit."""
    return [int(word) for file in files for word in _text(group / file).split() if word.isdigit()]


def _text(path: Path) -> str:
    try:
        return os.fsdecode(path.read_bytes())
    except OSError:  # another system than Linux, or a controller that is not enabled
        return ""
