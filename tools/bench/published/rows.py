"""Which figures are published, under which names, and the text of the table and of the README's headlines."""

import re
from collections.abc import Iterator
from typing import Any

from tools.bench.figures import ACKNOWLEDGED, DELIVERED, NEW_CLIENT, OURS, READ, READ_BY_JAVA, SUSTAINED, Figures, Key
from tools.bench.published import plan
from tools.bench.published.costs import PER_MB, costs_of
from tools.bench.published.data import Data
from tools.bench.table import number
from tools.bench.targets import KAFKA
from tools.bench.workloads import batches, encryption, failover, holds, latency, offering, ordinary, warming

NAMES = {OURS: "quorumlog", KAFKA: "Kafka"}
VALUES_MIN, FEW = 3, "†"
P50, P99 = "acknowledged, p50", "acknowledged, p99"

ORDINARY_CPU = ("ordinary", "* records/s", ordinary.CPU)
ORDINARY_LATENCY = ("ordinary", "* records/s", f"{DELIVERED}, p50")
SMALL_BATCH = ("batches", batches.SMALL_CASE, batches.PER_BATCH)
PRODUCE = ("throughput", "1 KiB, one producer", "rate")
CONSUME = ("consuming", "from the page cache", "rate")
LATENCY = ("latency", "100 records/s", P50)
KILL = ("failover", "kill -9 of a leader", ACKNOWLEDGED)
KILL_CONTROLLER = ("failover", "kill -9 of the controller, which led", ACKNOWLEDGED)
DEAD = ("dead-machine", failover.CABLE, ACKNOWLEDGED)
DEAD_NEW = ("dead-machine", failover.CABLE, NEW_CLIENT)
START = ("start", "empty cluster", "to ready")
MEMORY = ("throughput", "after the start", "resident memory")
KIT = ("kit", "three nodes in memory", "later start")
KIT_FIRST = ("kit", "three nodes in memory", "import and first start")

# Workload, case and figure, with the label. {lines} is the kind of order lines; {case} is the case with its sizes.
ROWS = {
    ORDINARY_CPU: "Ordinary load, librdkafka: CPU time",
    ORDINARY_LATENCY: "Ordinary load, librdkafka: time to the consumer, p50",
    ("ordinary", "* records/s", f"{DELIVERED}, p99"): "Ordinary load, librdkafka: time to the consumer, p99",
    ("ordinary-java", "* records/s", ordinary.CPU): "Ordinary load, Java: CPU time",
    ("ordinary-java", "* records/s", f"{DELIVERED}, p50"): "Ordinary load, Java: time to the consumer, p50",
    ("ordinary-java", "* records/s", f"{DELIVERED}, p99"): "Ordinary load, Java: time to the consumer, p99",
    ("production", "* records/s", ordinary.CPU): "Ordinary load with TLS, SCRAM, ACLs and lz4: CPU time",
    ("production", "* records/s", f"{DELIVERED}, p50"): "Ordinary load with TLS, SCRAM, ACLs and lz4: time to the consumer, p50",
    ("production", "* records/s", f"{DELIVERED}, p99"): "Ordinary load with TLS, SCRAM, ACLs and lz4: time to the consumer, p99",
    ("sustained", ordinary.UNDER_LIMIT, SUSTAINED): "Ordinary load: highest rate with a {case}",
    ("idling", ordinary.IDLE_CLIENTS, ordinary.CPU): "300 idle partitions with their clients: CPU time",
    ("idling", ordinary.NO_CLIENT, ordinary.CPU): "300 idle partitions without clients: CPU time",
    SMALL_BATCH: "CPU time per batch of {case}",
    ("lone", batches.LONE_CASE, batches.NET): "CPU time for a lone record, without idling",
    ("lone", batches.LONE_CASE, batches.TO_FLOOR): "CPU time for a lone record, relative to a minimal Python program",
    ("writes", batches.FULL_CASE, batches.DEVICE_WRITES): "Device writes per batch of {case}",
    ("writes", batches.SMALL_CASE, batches.DEVICE_WRITES): "Device writes per batch of {case}, 20 in a request",
    ("neighbour", ordinary.BESIDE, ordinary.SLOWDOWN): "Ordinary load: p99 {case}, divided by p99 alone",
    ("neighbour", ordinary.BESIDE_SYNCS, ordinary.SLOWDOWN): "The same if that writer syncs each second",
    PRODUCE: "Produce 1 KiB, one producer",
    ("throughput", "1 KiB, four producers", "rate"): "Produce 1 KiB, four producers",
    ("throughput", "100 B, one producer", "rate"): "Produce 100 bytes, one producer",
    ("throughput", "order lines by key", "rate"): "Produce {lines} order lines by key",
    ("encryption", encryption.TLS, "rate"): "Produce 1 KiB with TLS between the nodes",
    ("encryption", encryption.TLS, encryption.RATIO): "Rate with TLS between the nodes, relative to the rate without",
    CONSUME: "Consume 1 KiB, one consumer",
    ("consuming", "4 consumers and a producer", "rate"): "Consume 1 KiB, four consumers beside a producer",
    LATENCY: "Latency at 100 single records/s, p50",
    ("latency", "100 records/s", P99): "Latency at 100 single records/s, p99",
    ("distance", latency.DISTANT, P50): "Latency at 100 records/s with 2 ms between the nodes, p50",
    ("distance", latency.DISTANT_SYNCED, P50): "Latency with 2 ms between the nodes if Kafka syncs each batch, p50",
    ("latency", latency.MODERATE, P50): "Latency at 1,000 records/s, p50",
    ("latency", latency.MODERATE, P99): "Latency at 1,000 records/s, p99",
    ("latency", latency.HEAVY, P50): "Latency at 20,000 records/s, p50",
    ("latency", latency.HEAVY, P99): "Latency at 20,000 records/s, p99",
    KILL: "Failover after kill -9 of a leader",
    KILL_CONTROLLER: "Failover if that leader is also the controller",
    DEAD_NEW: "Dead machine: failover for a new producer",
    DEAD: "Dead machine: failover for a connected producer",
    ("dead-machine", failover.CABLE, READ): "Dead machine: failover for a connected consumer",
    ("dead-machine", failover.CABLE, READ_BY_JAVA): "Dead machine: failover for a connected Java consumer",
    ("dead-machine", failover.CABLE_IMPATIENT, ACKNOWLEDGED): "Dead machine: failover for a connected producer, timeout 5 s",
    ("dead-machine", failover.CABLE_IMPATIENT, READ): "Dead machine: failover for a connected consumer, timeout 5 s",
    START: "Start of an empty cluster",
    ("start", "*, after a clean stop", "to ready"): "Start with {case}",
    ("start", "*, after kill -9 of all", "to ready"): "Start with {case}",
    KIT_FIRST: "Test cluster in memory: import and first start",
    KIT: "Test cluster in memory: each later start",
    MEMORY: "Memory after the start",
    ("start", "empty cluster", "resident memory"): "Memory after the first topic and record",
    ("throughput", "1 KiB, one producer", "brokers' peak memory"): "Peak memory, 1 KiB, one producer",
    ("throughput", "1 KiB, four producers", PER_MB): "CPU time, 1 KiB, four producers",
    ("latency", latency.MODERATE, "brokers' CPU time"): "CPU time at 1,000 records/s",
    ("idle", "one topic, no client", "brokers' CPU time"): "CPU time while idle",
    ("holds", holds.ALL, holds.LONGEST): "Longest hold of a node's event loop under crowds of clients, CPU time",
}
HEADLINES = {
    ORDINARY_CPU: "300 partitions, three groups, {case}: CPU time",
    ORDINARY_LATENCY: "The same load: time to the consumer, p50",
    SMALL_BATCH: "Small batches over 99 partitions: CPU time per batch",
    PRODUCE: "One producer, records of 1 KiB",
    CONSUME: "One consumer, records of 1 KiB",
    LATENCY: "Time to an acknowledgment at 100 records/s, p50",
    KILL: "Failover after `kill -9` of a leader",
    DEAD_NEW: "Failover after a leader's machine dies, for a new producer",
    DEAD: "Failover after a leader's machine dies, for a connected librdkafka producer with default timeouts",
    START: "Start of three nodes",
    MEMORY: "Memory of three idle nodes (PSS)",
    KIT: "Start of a cluster in a test, after the first one",
}
README_ROWS = (ORDINARY_CPU, SMALL_BATCH, PRODUCE, LATENCY, KILL, DEAD, MEMORY)


def labels(data: Data) -> dict[Key, str]:
    """The rows that have data."""
    lines = "real" if data.conditions("throughput").get("order lines") == "real" else "generated"
    return {key: label.format(lines=lines, case=key[1]) for row, label in ROWS.items() if (key := data.key(*row))}


def headline_labels(data: Data) -> dict[Key, str]:
    """Return the rows for users that have data."""
    return {key: label.format(case=key[1]) for row, label in HEADLINES.items() if (key := data.key(*row))}


def main_table(data: Data) -> str:
    return table(data, headline_labels(data))


def table_of_the_rest(data: Data) -> str:
    shown = headline_labels(data)
    return table(data, {key: label for key, label in labels(data).items() if key not in shown})


def table(data: Data, row_labels: dict[Key, str]) -> str:
    figures = data.figures
    rows = [
        [label, key[3].name, *(_values(figures, key, name) for name in NAMES), _ratio(figures, key)]
        for key, label in row_labels.items()
    ]
    lines = ["| Figure | Unit | quorumlog | Kafka | quorumlog / Kafka |", "|---|---|--:|--:|--:|"]
    lines += [f"| {' | '.join(row)} |" for row in rows]
    if any(FEW in line for line in lines):
        lines += ["", f"{FEW} Fewer than {VALUES_MIN} values."]
    return "\n".join(lines)


def _values(figures: Figures, key: Key, name: str) -> str:
    values, median = figures.values(key, name), figures.median(key, name)
    if median is None:
        return ""
    spread = f" ({number(min(values))} to {number(max(values))})" if len(values) > 1 else ""
    return f"{number(median)}{spread}{FEW if len(values) < VALUES_MIN else ''}"


def _ratio(figures: Figures, key: Key) -> str:
    if behind := [shown for name, shown in NAMES.items() if figures.is_behind(key, name)]:
        return f"none: {behind[0]} does not keep up" if len(behind) == 1 else "none: neither keeps up"
    ratio = figures.ratio(key, KAFKA)
    return number(ratio) if ratio else ""


def kafka_is_ahead(figures: Figures, key: Key) -> bool:
    """Return whether Kafka's worst value beats quorumlog's best one, or only Kafka keeps up with the rate."""
    if figures.ratio(key, KAFKA):
        ours = figures.values(key, OURS)
        theirs = figures.values(key, KAFKA)
        return min(theirs) > max(ours) if key[3].more_is_better else max(theirs) < min(ours)
    return bool(figures.values(key, KAFKA)) and figures.is_behind(key, OURS) and not figures.is_behind(key, KAFKA)


def headlines(data: Data) -> str:
    """Return the README's table: the rows of README_ROWS, and each other row in which Kafka is ahead."""
    chosen = {data.key(*row) for row in README_ROWS}
    shown = {key: label for key, label in headline_labels(data).items() if key in chosen}
    shown |= {key: label for key, label in labels(data).items() if key not in chosen and kafka_is_ahead(data.figures, key)}
    lines = ["| | quorumlog | Kafka |", "|---|--:|--:|"]
    lines += [f"| {label} | {' | '.join(_median(data.figures, key, name) for name in NAMES)} |" for key, label in shown.items()]
    return "\n".join(lines)


def _median(figures: Figures, key: Key, name: str) -> str:
    """Return a system's median with its unit, rounded as in the full tables."""
    if figures.is_behind(key, name):
        return "does not keep up"
    if (median := figures.median(key, name)) is None:
        return ""
    return f"{number(median)} {key[3].name}"


def hardware_and_versions(data: Data) -> str:
    """Return a line for each machine and version with which a part was measured."""
    lines = set()
    for run in data.runs:
        ours, kafka = (run["contestants"][name]["version"].partition(" ")[0] for name in (OURS, KAFKA))
        hardware = ", ".join(run["machine"][part] for part in ("processor", "memory", "disk"))
        lines.add(f"- quorumlog {ours} and Apache Kafka {kafka}, on {hardware}")
    return "\n".join(sorted(lines))


def machine(data: Data) -> str:
    """The conditions of each run, in the order of the plan."""
    runs = sorted(data.runs, key=lambda run: plan.WORKLOADS.index(run["workloads"][0]))
    return "\n\n".join(_conditions(data, run) for run in runs)


def _conditions(data: Data, conditions: dict[str, Any]) -> str:
    workloads = conditions["workloads"]
    parts = (f"The part `{part}`" for part in plan.PARTS if plan.SELECTIONS[part] == workloads)
    subject = next(parts, ", ".join(f"`{workload}`" for workload in workloads))
    machine, versions = conditions["machine"], {name: each["version"] for name, each in conditions["contestants"].items()}
    kafka = re.sub(r" \d{4}-\d\d-\d\d", "", versions[KAFKA])  # without the date of Java's release
    release = versions[OURS].partition(" ")[0]  # the data file has the commit and the date
    lines = [
        f"{subject}:",
        "",
        f"- Hardware: {machine['processor']}, {machine['memory']}, {machine['disk']}; {conditions['cores']}.",
        f"- System: {machine['system']}, Python {machine['Python']}.",
        f"- Versions: quorumlog {release}, Apache Kafka {kafka}, {machine['client']}.",
        f"- Load average before the run: {conditions['load average before']}.",
        *_warm_ups(data, workloads),
        *_compilers(data, workloads),
    ]
    if failures := conditions["failures"]:
        lines.append(f"- Turns that failed: {len(failures)}. The data file has their errors.")
    return "\n".join(lines)


def _warm_ups(data: Data, workloads: list[str]) -> Iterator[str]:
    """How long Kafka was warmed up, and whether its rate was still rising."""
    for workload, label in {"throughput": "Warm-up of Kafka", "encryption": "With TLS"}.items():
        duration, trend = (data.key(workload, warming.CASE, what) for what in (warming.DURATION, warming.TREND))
        if workload in workloads and duration and trend and data.figures.values(trend, KAFKA):
            seconds, times = (_values(data.figures, key, KAFKA).rstrip(FEW) for key in (duration, trend))
            yield f"- {label}: {seconds} s. The rate of its last three intervals is {times} times that of the three before."


def _compilers(data: Data, workloads: list[str]) -> Iterator[str]:
    """How long Kafka was warmed up for a fixed rate, and whether JVMs were still compiling."""
    for workload, label in {
        "ordinary": "the ordinary load",
        "ordinary-java": "Java's clients",
        "batches": "small batches",
        "production": "the load with TLS",
    }.items():
        duration, compiling = (data.key(workload, warming.CASE, what) for what in (warming.DURATION, offering.COMPILING))
        if workload in workloads and duration and compiling and data.figures.values(compiling, KAFKA):
            seconds, cores = (_values(data.figures, key, KAFKA).rstrip(FEW) for key in (duration, compiling))
            yield f"- Warm-up of Kafka for {label}: {seconds} s. At its end, the compilers use {cores} cores."


def costs(data: Data) -> str:
    text = (
        "For `quorumlog capacity`, three nodes need {WRITE_MS} ms of CPU time per written MB, {BATCH_MS} ms per batch,\n"
        "and {READ_MS} ms per MB that is read. A node needs {NODE_MIB} MiB of memory, and {REPLICA_KIB} KiB per replica.\n"
        "Each second, an idle node needs {IDLE_MS} ms, and each partition of each group {POLL_US} µs.\n"
        "A delivery to a group needs {DELIVERY_MS} ms."
    )
    return text.format(**costs_of(data))
