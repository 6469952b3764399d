"""How much memory this process uses, as Linux counts it."""

import mmap
from pathlib import Path

STATM = Path("/proc/self/statm")  # in pages: all, resident, resident and backed by files


def read_used_bytes() -> int:
    """Return the resident memory that the kernel cannot reclaim, or 0 if the kernel does not say."""
    try:
        _, resident, of_files, *_ = map(int, STATM.read_text().split())
    except OSError, ValueError:
        return 0
    return (resident - of_files) * mmap.PAGESIZE
