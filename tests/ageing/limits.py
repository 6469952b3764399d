"""What counts as level: how far each figure may exceed its value after the warm-up, however many repetitions follow."""

from collections.abc import Mapping

KIB, MIB = 1 << 10, 1 << 20

Figures = Mapping[str, float]

GROWTH_MAX: Figures = {
    "memory_bytes": 8 * MIB,  # garbage between two collections, and fragments
    "rocksdb_memory_bytes": 44 * MIB,  # its budget in host/store.py
    "python_blocks": 8_000,  # less than one for each repetition of one operation in the long form
    "threads": 8,  # workers start when they are first used
    "open_files": 12,
    "files": 20,
    "store_content_bytes": 64 * KIB,
    "raft_entries": 50,  # between two snapshots
    "store_bytes": 16 * MIB,  # two write-ahead logs
    "other_file_bytes": 1 * MIB,
    "start_memory_bytes": 24 * MIB,  # the replay of a full write-ahead log
}
# CPU time does not include waits for a core, but it rises while other programs use the same caches.
TIMES = ("start_cpu_s", "start_after_kill_cpu_s", "stop_cpu_s")
TIME_FACTOR_MAX, TIME_GROWTH_MAX_S = 2.0, 0.3


def limit_of(name: str, young: float) -> float:
    return young * TIME_FACTOR_MAX + TIME_GROWTH_MAX_S if name in TIMES else young + GROWTH_MAX[name]


def grown(young: Figures, old: Figures) -> list[str]:
    """Return the names of the figures that are not level."""
    return [name for name, value in old.items() if value > limit_of(name, young[name])]
