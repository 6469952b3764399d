"""Cgroups that limit the memory of a test's processes. Needs root."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.waiting import wait_until

MOUNT = Path("/sys/fs/cgroup")
LIMIT_FILES = ("memory.limit_in_bytes", "memory.max")  # of cgroup v1 and v2
REMOVAL_TIMEOUT_S = 20.0


@contextmanager
def memory_cgroup(name: str, limit_bytes: int) -> Iterator[Path]:
    """Create a cgroup below that of this process, and yield its directory. Its processes must end within the block."""
    group = _own_cgroup() / f"quorumlog-{os.getpid()}-{name}"
    group.mkdir()
    try:
        limit_file = next((group / file for file in LIMIT_FILES if (group / file).exists()), None)
        if limit_file is None:
            raise OSError(f"the cgroup {group.parent} does not delegate the memory controller")
        limit_file.write_text(str(limit_bytes))
        yield group
    finally:
        wait_until(lambda: group.rmdir() is None, f"{group} is empty", timeout_s=REMOVAL_TIMEOUT_S, retry_on=OSError)


def _own_cgroup() -> Path:
    lines = Path("/proc/self/cgroup").read_text().splitlines()
    paths = {controllers: path.lstrip("/") for _, controllers, path in (line.split(":", 2) for line in lines)}
    return MOUNT / "memory" / paths["memory"] if "memory" in paths else MOUNT / paths[""]
