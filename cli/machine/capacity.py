"""`quorumlog capacity`: the machines that a load needs, computed from measured figures. docs/capacity.md explains them."""

import math
from collections.abc import Sequence
from dataclasses import dataclass

import click

from quorumlog.admin.units import duration_ms
from quorumlog.cli.machine import measured
from quorumlog.cli.options import parsed, rate
from quorumlog.cli.output import output_option, print_data, print_rows, size_text

MB, MIB = 10**6, 2**20
SEGMENT_BYTES, SEGMENT_S = 2**30, 7 * 86_400  # defaults of segment.bytes and segment.ms
BUFFER_BYTES = 2 * 512 * MIB  # defaults of request_bytes_total_max and response_bytes_total_max
MEASURED_REPLICAS = 3


@dataclass(frozen=True, slots=True)
class Figure:
    """A value that the command computes with."""

    value: float
    unit: str
    meaning: str
    source: str  # the case of the workload
    workload: str  # of `make bench`, which measures it again


WRITE_MS = Figure(
    measured.WRITE_MS,
    "ms per MB",
    "Processor time of three nodes for records in large batches",
    "1 KiB, four producers",
    "throughput",
)
BATCH_MS = Figure(
    measured.BATCH_MS,
    "ms per batch",
    "Processor time of three nodes for a batch, in addition to that of its bytes",
    "100 producers, 10 records of 100 B at a time",
    "many",
)
READ_MS = Figure(
    measured.READ_MS,
    "ms per MB",
    "Processor time of the nodes for records that consumers read",
    "4 consumers and a producer",
    "consuming",
)
NODE_MIB = Figure(
    measured.NODE_MIB, "MiB per node", "Peak memory of a node that receives records", "1 KiB, four producers", "throughput"
)
REPLICA_KIB = Figure(measured.REPLICA_KIB, "KiB per replica", "Memory of a replica", "1,000 partitions, after a restart", "start")
FIGURES = (WRITE_MS, BATCH_MS, READ_MS, NODE_MIB, REPLICA_KIB)
REPLICAS_MAX = Figure(
    5_000, "replicas per node", "Most replicas of a node", "chosen: a quarter of the tested limit", "partitions"
)
BUSY_SHARE = 0.5  # of a core that a node may use: the rest is for failures, returning nodes and compaction. Chosen, not measured


@dataclass(frozen=True, slots=True, kw_only=True)
class Load:
    """What producers and consumers do to the whole cluster."""

    bytes_per_s: int  # that producers send, compressed as they are
    partitions: int
    replicas: int
    retention_s: int
    batch_bytes: int
    reads: float  # how often each record is read
    hosts: int


@dataclass(frozen=True, slots=True)
class Need:
    """One line of the answer."""

    what: str
    amount: float
    text: str
    because: str


def needs(load: Load) -> list[Need]:
    """Of the whole cluster, and of each machine."""
    cores = processor_ms(load) / 1000
    nodes = node_count(load, cores)
    disk = stored_bytes(load)
    replicas = load.partitions * load.replicas
    node_memory = NODE_MIB.value * MIB + REPLICA_KIB.value * 1024 * replicas / nodes
    each = math.ceil(nodes / load.hosts)
    memory, buffers = each * node_memory, each * BUFFER_BYTES
    return [
        Need("busy cores", round(cores, 2), f"{cores:.1f}", "processor time of all nodes, without clients"),
        Need(
            "nodes",
            nodes,
            str(nodes),
            f"each uses up to {BUSY_SHARE:.0%} of a core, and has up to {REPLICAS_MAX.value:,} replicas",
        ),
        Need("nodes per machine", each, str(each), f"{load.hosts} machines; `quorumlog host` runs them"),
        Need("cores per machine", each + 1, str(each + 1), "one for each node, and one for the system and compaction"),
        Need("memory per machine", memory, size_text(memory), f"and up to {size_text(buffers)} for requests and responses"),
        Need(
            "disk per machine", disk / load.hosts, size_text(disk / load.hosts), "segments are deleted as a whole; keep 20 % free"
        ),
        Need("written per machine", written(load), f"{size_text(written(load))}/s", "bytes that its disks must write and sync"),
    ]


def processor_ms(load: Load) -> float:
    """Per second. The cost of a record grows with its replicas."""
    batches, megabytes = load.bytes_per_s / load.batch_bytes, load.bytes_per_s / MB
    producing = (batches * BATCH_MS.value + megabytes * WRITE_MS.value) * load.replicas / MEASURED_REPLICAS
    return producing + megabytes * load.reads * READ_MS.value


def node_count(load: Load, cores: float) -> int:
    """A multiple of the number of machines, so that these are equal."""
    least = max(cores / BUSY_SHARE, load.partitions * load.replicas / REPLICAS_MAX.value, load.hosts)
    return math.ceil(least / load.hosts) * load.hosts


def stored_bytes(load: Load) -> int:
    """On all disks. Retention deletes a segment when its newest record is old enough, so each partition has up to one more."""
    segment = min(SEGMENT_BYTES, load.bytes_per_s * SEGMENT_S / load.partitions)
    return round((load.bytes_per_s * load.retention_s + load.partitions * segment) * load.replicas)


def written(load: Load) -> float:
    """Bytes per second."""
    return load.bytes_per_s * load.replicas / load.hosts


def duration(text: str) -> int:
    """Seconds, for `type=`: 12h, 7d."""
    if not (seconds := parsed(duration_ms)(text) // 1000):
        raise click.BadParameter(f"{text!r} is no duration such as 90m, 12h or 7d")
    return seconds


@click.command()
@click.option("--rate", "bytes_per_s", required=True, type=rate, metavar="RATE", help="Bytes that producers send: 50MB/s.")
@click.option("--partitions", required=True, type=click.IntRange(min=1), help="Of all topics together.")
@click.option("--replicas", default=3, show_default=True, type=click.IntRange(min=1), help="Of each partition.")
@click.option("--retention", "retention_s", default="7d", show_default=True, type=duration, metavar="TIME", help="90m, 12h, 7d.")
@click.option("--reads", default=1.0, show_default=True, type=click.FloatRange(min=0), help="How often each record is read.")
@click.option(
    "--batch", "batch_bytes", default="100KB", show_default=True, type=rate, metavar="SIZE", help="Of the producers' batches."
)
@click.option("--hosts", type=click.IntRange(min=1), help="Number of machines.  [default: one for each replica]")
@output_option
def capacity(
    bytes_per_s: int,
    partitions: int,
    replicas: int,
    retention_s: int,
    reads: float,
    batch_bytes: int,
    hosts: int | None,
    output: str,
) -> None:
    """Compute the cores, memory and disks that a load needs.

    The figures behind it were measured on one kind of machine: docs/capacity.md explains them, and how to measure yours.

    Example: quorumlog capacity --rate 50MB/s --partitions 3000 --replicas 3 --retention 7d
    """
    if hosts is not None and hosts < replicas:
        raise click.UsageError(f"{replicas} replicas need as many machines; --hosts is {hosts}")
    load = Load(
        bytes_per_s=bytes_per_s,
        partitions=partitions,
        replicas=replicas,
        retention_s=retention_s,
        batch_bytes=batch_bytes,
        reads=reads,
        hosts=hosts or replicas,
    )
    show(needs(load), output)


def show(found: Sequence[Need], output: str) -> None:
    if output != "table":
        print_data(output, {need.what.replace(" ", "_"): need.amount for need in found})
        return
    print_rows(
        [{"what": one.what, "needed": one.text, "because": one.because} for one in found], output, ("what", "needed", "because")
    )
