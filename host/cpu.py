"""How long a thread has waited for a CPU, as Linux counts it."""

import os
import threading
from functools import cache

SCHEDSTAT = "/proc/thread-self/schedstat"  # ns on a CPU, ns of waiting for one, time slices


def read_waited_s() -> float | None:
    """Return the total seconds that the calling thread has waited for a CPU, or None if the kernel does not count them.

    The thread's file stays open until the process ends, because opening it costs much more than reading it.
    """
    try:
        return int(os.pread(_open_for(threading.get_native_id()), 128, 0).split()[1]) / 1e9
    except OSError, IndexError, ValueError:
        return None


@cache
def _open_for(_thread_id: int) -> int:
    return os.open(SCHEDSTAT, os.O_RDONLY | os.O_CLOEXEC)
