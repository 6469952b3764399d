"""`quorumlog capacity`: the machines that a load needs, from measured figures. docs/reference/capacity.md explains them."""

import math
from dataclasses import dataclass
from typing import Any

import click

from quorumlog.admin.capacity import (
    BUFFER_BYTES,
    BUSY_FRACTION,
    MIB,
    NODE_MIB,
    PARTITIONS_MAX,
    PUTS_PER_UPLOAD,
    REPLICA_KIB,
    REPLICAS_MAX,
    Workload,
    node_count,
    processor_ms,
    stored_bytes,
    uploads_per_s,
    written,
)
from quorumlog.admin.units import duration_ms, size_text
from quorumlog.admin.wording import counted
from quorumlog.cli.options import click_type_from, rate
from quorumlog.cli.output import output_option, print_rows


@dataclass(frozen=True, slots=True)
class ResourceNeed:
    """One resource that a load needs, such as nodes or memory: a row in the output of `quorumlog capacity`."""

    what: str  # the name of the resource
    amount: float  # for JSON and YAML
    text: str  # the amount with its unit, for the table
    because: str  # a short explanation


def needs(load: Workload) -> list[ResourceNeed]:
    """Compute the resources that a load needs, for the whole cluster and for each machine."""
    cores = processor_ms(load) / 1000
    nodes = node_count(load, cores)
    disk = stored_bytes(load)
    replicas = load.partitions * load.replicas
    node_memory = NODE_MIB * MIB + REPLICA_KIB * 1024 * replicas / nodes
    nodes_per_machine = math.ceil(nodes / load.hosts)
    memory = nodes_per_machine * node_memory
    buffers = nodes_per_machine * BUFFER_BYTES
    return [
        ResourceNeed("busy cores", round(cores, 2), f"{cores:.1f}", "CPU time of all nodes, without clients"),
        ResourceNeed(
            "nodes",
            nodes,
            str(nodes),
            f"each uses up to {BUSY_FRACTION:.0%} of a core, and has up to {REPLICAS_MAX:,} replicas",
        ),
        ResourceNeed(
            "nodes per machine",
            nodes_per_machine,
            str(nodes_per_machine),
            f"{counted(load.hosts, 'machine')}; `quorumlog host --config FILE` runs them",
        ),
        ResourceNeed(
            "cores per machine",
            nodes_per_machine + 1,
            str(nodes_per_machine + 1),
            "one for each node, and one for the system and compaction",
        ),
        ResourceNeed(
            "memory per machine", memory, size_text(memory), f"and up to {size_text(buffers)} for requests and responses"
        ),
        ResourceNeed(
            "disk per machine", disk / load.hosts, size_text(disk / load.hosts), "segments are deleted as a whole; keep 20 % free"
        ),
        ResourceNeed(
            "written per machine", written(load), f"{size_text(written(load))}/s", "bytes that its disks must write and sync"
        ),
        *(_needs_of_store(load) if load.local_retention_s else ()),
        *([_need_of_setting(load)] if load.partitions > PARTITIONS_MAX else ()),
    ]


def _need_of_setting(load: Workload) -> ResourceNeed:
    """Return the row for a load with more partitions than a cluster accepts by default."""
    return ResourceNeed("partitions_max", load.partitions, str(load.partitions), f"at least; the default is {PARTITIONS_MAX:,}")


def _needs_of_store(load: Workload) -> list[ResourceNeed]:
    """Compute the object store's size and the PUT requests per day that a load needs with tiered storage."""
    remote = load.bytes_per_s * load.retention_s
    puts = round(uploads_per_s(load) * PUTS_PER_UPLOAD * 86_400)
    return [
        ResourceNeed("object store", remote, size_text(remote), "each record once"),
        ResourceNeed(
            "puts per day",
            puts,
            f"{puts:,}",
            "without backups of compacted topics; docs/reference/tiered-storage.md has the rest",
        ),
    ]


def duration(text: str) -> int:
    """Parse a command-line duration such as 12h or 7d into whole seconds, of which there must be at least one."""
    seconds = click_type_from(duration_ms)(text) // 1000
    if not seconds:
        raise click.BadParameter(f"{text!r} is no duration such as 90m, 12h or 7d")
    return seconds


@click.command()
@click.option(
    "--rate", "bytes_per_s", required=True, type=rate, metavar="RATE", help="Total rate at which producers send, such as 50MB/s."
)
@click.option("--partitions", required=True, type=click.IntRange(min=1), help="Number of partitions of all topics together.")
@click.option(
    "--replication-factor",
    "replicas",
    default=3,
    show_default=True,
    type=click.IntRange(min=1),
    help="Replicas of each partition.",
)
@click.option(
    "--retention",
    "retention_s",
    default="7d",
    show_default=True,
    type=duration,
    metavar="TIME",
    help="How long records are kept, such as 90m, 12h or 7d. A topic needs retention.ms for that.",
)
@click.option(
    "--local-retention",
    "local_retention_s",
    type=duration,
    metavar="TIME",
    help="With tiered storage: how long records stay on the nodes' disks.",
)
@click.option("--reads", default=1.0, show_default=True, type=click.FloatRange(min=0), help="How many times each record is read.")
@click.option(
    "--batch",
    "batch_bytes",
    default="100KB",
    show_default=True,
    type=rate,
    metavar="SIZE",
    help="Size of the producers' batches.",
)
@click.option("--hosts", type=click.IntRange(min=1), help="Number of machines.  [default: one for each replica]")
@output_option
def capacity(hosts: int | None, output: str, **given: Any) -> None:
    """Compute the cores, memory and disks that a load needs.

    The figures behind it were measured on one kind of machine: docs/reference/capacity.md explains them,
    and how to measure yours.

    Example: quorumlog capacity --rate 50MB/s --partitions 3000 --replication-factor 3 --retention 7d
    """
    load = Workload(hosts=hosts or given["replicas"], **given)
    if load.hosts < load.replicas:
        raise click.UsageError(f"{counted(load.replicas, 'replica needs', 'replicas need')} as many machines; --hosts is {hosts}")
    if (load.local_retention_s or 0) > load.retention_s:
        raise click.UsageError("--local-retention is longer than --retention")
    all_needs = needs(load)
    rows = [{"what": need.what, "needed": need.text, "because": need.because} for need in all_needs]
    print_rows(rows, output, ("what", "needed", "because"), data={need.what.replace(" ", "_"): need.amount for need in all_needs})
    if load.partitions > PARTITIONS_MAX:
        click.echo(
            f"Warning: a cluster refuses more than {PARTITIONS_MAX:,} partitions, internal topics included, unless you raise the "
            "setting partitions_max on all voters. Larger clusters are untested, so prefer several smaller ones.",
            err=True,
        )
