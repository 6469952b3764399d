"""The constants of `quorumlog capacity`, derived from the data of a run."""

from tools.bench.published.data import Data

NODES = 3
SMALL_BATCHES_PER_MB = 1_000  # of ten records with 100 bytes
PER_MB = "brokers' CPU time per MB"
MODULE_HEAD = '"""Costs for `quorumlog capacity`. `make figures` writes this file from docs/benchmarks/figures.json."""\n\n'


def costs_of(data: Data) -> dict[str, float]:
    """By the names in admin/measured.py. Raises MissingFigureError."""
    large = data.median("throughput", "1 KiB, four producers", PER_MB)
    small = data.median("many", "* producers, 10 records of 100 B at a time", PER_MB)
    empty_mib = data.median("start", "empty cluster", "resident memory")
    filled_mib = data.median("start", "*, after a clean stop", "resident memory")
    return {
        "WRITE_MS": round(large, 1),
        "BATCH_MS": round((small - large) / SMALL_BATCHES_PER_MB, 2),
        "READ_MS": round(data.median("consuming", "4 consumers and a producer", f"{PER_MB} read"), 1),
        "NODE_MIB": round(data.median("throughput", "1 KiB, four producers", "brokers' peak memory") / NODES),
        "REPLICA_KIB": round((filled_mib - empty_mib) * 1024 / (NODES * data.conditions("start")["scale"]["partitions"])),
    }


def module_text(data: Data) -> str:
    return MODULE_HEAD + "".join(f"{name} = {value}\n" for name, value in costs_of(data).items())
