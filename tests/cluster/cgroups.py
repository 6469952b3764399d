"""Cgroups that limit the memory of a test's processes. Needs root."""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.waiting import wait_until

MOUNT = Path("/sys/fs/cgroup")
LIMIT_FILES = ("memory.limit_in_bytes", "memory.max")  # of cgroup v1 and v2
REMOVAL_TIMEOUT_S = 20.0


@contextmanager
def memory_cgroup(name: str, limit_bytes: int) -> Iterator[Path]:
    """Create a cgroup, and yield its directory. Its processes must end within the block."""
    group = _parent() / f"quorumlog-{os.getpid()}-{name}"
    group.mkdir()
    try:
        limit_file = next((group / file for file in LIMIT_FILES if (group / file).exists()), None)
        if limit_file is None:
            raise OSError(f"the cgroup {group.parent} does not delegate the memory controller")
        limit_file.write_text(str(limit_bytes))
        yield group
    finally:
        wait_until(lambda: group.rmdir() is None, f"{group} is empty", timeout_s=REMOVAL_TIMEOUT_S, retry_on=OSError)


def _parent() -> Path:
    """Return the cgroup of this process with v1. With v2, only the root can have both processes and children with limits."""
    own = re.search(r"^\d+:memory:/(.*)$", Path("/proc/self/cgroup").read_text(), re.MULTILINE)
    return MOUNT / "memory" / own[1] if own else MOUNT
