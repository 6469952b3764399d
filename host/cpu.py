"""How long a thread has waited for a CPU, as Linux counts it."""

SCHEDSTAT = "/proc/thread-self/schedstat"  # ns on a CPU, ns of waiting for one, time slices


def read_waited_s() -> float | None:
    """Return the total seconds that the calling thread has waited for a CPU, or None if the kernel does not count them."""
    try:
        with open(SCHEDSTAT, "rb", buffering=0) as file:
            return int(file.read(128).split()[1]) / 1e9
    except (OSError, IndexError, ValueError):
        return None
