"""The constants of `quorumlog capacity`, derived from the data of a run."""

from tools.bench.load.ordinary import GROUPS, TOPIC_PARTITIONS
from tools.bench.published.data import Data
from tools.bench.workloads import batches, ordinary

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
    spread_ms = data.median("batches", batches.SMALL_CASE, batches.NET) / 1000
    batch_ms = max(small / SMALL_BATCHES_PER_MB, spread_ms) - large / SMALL_BATCHES_PER_MB
    return {
        "WRITE_MS": round(large, 1),
        "BATCH_MS": round(batch_ms, 2),
        "READ_MS": round(data.median("consuming", "4 consumers and a producer", f"{PER_MB} read"), 1),
        "NODE_MIB": round(data.median("throughput", "1 KiB, four producers", "brokers' peak memory") / NODES),
        "REPLICA_KIB": round((filled_mib - empty_mib) * 1024 / (NODES * data.conditions("start")["scale"]["partitions"])),
        **_ordinary_costs(data, batch_ms),
    }


def _ordinary_costs(data: Data, batch_ms: float) -> dict[str, float]:
    """Split the CPU time of the ordinary load, whose batches have one record. Noise can make a small difference negative."""
    busy_ms = 1000 * data.median("ordinary", "* records/s", ordinary.CPU)
    polled_ms, idle_ms = (
        1000 * data.median("idling", case, ordinary.CPU) for case in (ordinary.IDLE_CLIENTS, ordinary.NO_CLIENT)
    )
    scale = data.conditions("ordinary")["scale"]
    rate, partitions = scale["ordinary_rate"], scale["ordinary_topics"] * TOPIC_PARTITIONS
    return {
        "IDLE_MS": round(idle_ms / NODES, 1),
        "POLL_US": round(max(0.0, data.median("idling", ordinary.IDLE_CLIENTS, ordinary.PER_PARTITION)), 1),
        "DELIVERY_MS": round(max(0.0, busy_ms - polled_ms - rate * batch_ms) / (rate * GROUPS), 2),
        "DELIVERY_INTERVAL_S": round(partitions / rate, 1),
    }


def module_text(data: Data) -> str:
    return MODULE_HEAD + "".join(f"{name} = {value}\n" for name, value in costs_of(data).items())
