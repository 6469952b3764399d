"""Builds an aged cluster on small nodes, puts it under load, and compares its costs with those of a new cluster."""

import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import fields, replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

import click

from quorumlog.local.cluster import NODE_COMMAND
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC
from quorumlog.node.config import NodeConfig
from quorumlog.testing import LocalCluster
from tests.cluster.raw import RawConnection, address_of
from tools.bench import asking, held_loop_node
from tools.bench.contestants import Cluster, Contestant, Site
from tools.bench.contestants.quorumlog import READY_TIMEOUT_S, OurCluster
from tools.bench.cores import decide
from tools.bench.deployed import DEPLOYED
from tools.bench.groups_peers import output_option, show
from tools.bench.meters import peak_mib
from tools.bench.workloads import FULL, Bench, ordinary

from . import history, loads

MEMORY_MIB, OPEN_FILES = 512, 1_024
LIMITED = (shutil.which("prlimit") or "prlimit", f"--nofile={OPEN_FILES}:{OPEN_FILES}")
# Three nodes and the load share few cores while a year passes. That must not cause failovers.
PATIENT = {"session_timeout_ms": 30_000, "replica_delay_max_ms": 0, "replica_lag_time_max_ms": 60_000}
DEFAULTS = {field.name: field.default for field in fields(NodeConfig) if field.name in (*PATIENT, "memory_bytes")}
SETTINGS = DEPLOYED | DEFAULTS | {"leader_rebalance_interval_s": 0, "retention_check_interval_ms": 5_000}
SMALL = SETTINGS | {"memory_bytes": MEMORY_MIB << 20}
POLL_S = 0.005
FAILOVER_TIMEOUT_S = 120.0


class Step(NamedTuple):
    name: str
    seconds: int
    longest_hold_ms: int | None  # of any node, in CPU time
    peak_mib: int  # of the largest node


class SmallNodes:
    """Runs clusters within the limits of a small container, and notes the holds and the memory of each step."""

    def __init__(self, directory: Path, say: Callable[[str], None]) -> None:
        self.steps: list[Step] = []
        self._holds = directory / "holds"
        self._say = say

    def cluster(self, directory: Path, **settings: object) -> LocalCluster:
        command = [*LIMITED, "env", f"{held_loop_node.VARIABLE}={self._holds}", sys.executable, "-P", held_loop_node.__file__]
        return LocalCluster(3, directory, settings=SMALL | settings, node_command=command, ready_timeout_s=READY_TIMEOUT_S)

    def run(self, step: str, cluster: LocalCluster, work: Callable[[], object]) -> None:
        """Run one step, and add its row: the longest hold since the previous step, and the peak memory since the start."""
        started = time.monotonic()
        work()
        hold_ms = max(map(float, self._holds.read_text().split()), default=0)
        self._holds.write_text("")
        self._add(Step(step, round(time.monotonic() - started), round(hold_ms), _peak_mib(cluster)))

    def run_chaos(self, directory: Path, duration: str) -> None:
        """Run `quorumlog chaos`. The nodes that it starts inherit the limit on files, but note no holds."""
        started = time.monotonic()
        words = ["chaos", "--local", str(directory), "--duration", duration, "--yes", "--report", str(directory / "chaos.html")]
        peak = 0
        with (
            LocalCluster(3, directory, settings=SMALL, node_command=[*LIMITED, *NODE_COMMAND]) as cluster,
            subprocess.Popen([*LIMITED, sys.executable, "-m", "quorumlog", *words], stdout=sys.stderr) as chaos,
        ):
            while chaos.poll() is None:
                peak = max(peak, _peak_mib(cluster))
                time.sleep(1.0)
        if chaos.returncode:
            raise click.ClickException(f"quorumlog chaos has exited with {chaos.returncode}")
        self._add(Step("chaos", round(time.monotonic() - started), None, peak))

    def _add(self, step: Step) -> None:
        self.steps.append(step)
        self._say(str(step))


def _peak_mib(cluster: LocalCluster) -> int:
    pids = [cluster.pid(node.node_id) for node in cluster.nodes]
    return round(max((peak_mib([pid]) for pid in pids if pid is not None), default=0))


def build(small: SmallNodes, directory: Path, age: history.Age | None) -> dict[int, str]:
    """Create a cluster with the topics and groups of the benchmark, and give it an age. Return a group for each node."""
    with small.cluster(directory, **PATIENT) as cluster:
        history.create_topics(cluster)
        groups = history.groups_by_coordinator(cluster)
        for group in groups.values():
            seconds_to_commit(cluster, group, time.monotonic())
        if age is not None:
            small.run(f"{age.segments:,} segments", cluster, partial(history.add_segments, cluster, age.segments))
            assert loads.segment_count(cluster) >= 0.99 * age.segments * len(cluster.nodes)
            small.run(f"{age.producers:,} producers", cluster, partial(history.add_producers, cluster, age.producers))
            small.run(f"{age.event_ids:,} event ids", cluster, partial(history.add_events, cluster, age.event_ids))
            small.run("segments of commits", cluster, partial(history.add_commits, cluster, groups, age.commit_bytes))
    return groups


def strain(small: SmallNodes, directory: Path) -> None:
    """Start the aged cluster on small nodes, and run each load. The last one deletes the old segments."""
    with small.cluster(directory) as cluster:
        small.run("start", cluster, cluster.settled)
        for load in (loads.oldest_events_again, loads.burst_of_producers, loads.slow_consumers, loads.registry_clients):
            small.run(load.__name__.replace("_", " "), cluster, partial(load, cluster))
        small.run("lower retention", cluster, partial(loads.lower_retention, cluster))


def seconds_to_commit(cluster: LocalCluster, group: str, since: float, *, killed: int = -1) -> float:
    """Commit the group's offsets at whichever node accepts them, and return the time since `since`."""
    body = history.commit_body(group)
    while time.monotonic() < since + FAILOVER_TIMEOUT_S:
        for node_id in {node.node_id for node in cluster.nodes} - {killed}:
            with suppress(OSError), RawConnection(address_of(cluster, node_id)) as node:
                if not node.ask("offset_commit", 7, **body).topics[0].partitions[0].error_code:
                    return time.monotonic() - since
        time.sleep(POLL_S)
    raise TimeoutError(f"{group} cannot commit")


def failover_s(cluster: LocalCluster, groups: Mapping[int, str]) -> float:
    """Kill a coordinator that is not the controller, and return the seconds until its group commits again."""
    bootstrap = cluster.bootstrap_servers
    asking.restore_leaders(bootstrap, OFFSETS_TOPIC, asking.preferred_leaders(bootstrap, OFFSETS_TOPIC))
    victim = next(node_id for node_id in groups if node_id != asking.active_controller(bootstrap))
    seconds_to_commit(cluster, groups[victim], time.monotonic())
    killed_at = time.monotonic()
    cluster.kill(victim)
    seconds = seconds_to_commit(cluster, groups[victim], killed_at, killed=victim)
    cluster.start(victim)
    cluster.settled()
    return seconds


def costs(directory: Path, groups: Mapping[int, str], bench: Bench) -> dict[str, float]:
    """Return the failover time and the CPU time of the ordinary load, for a copy of a cluster with the default limits."""
    copy = directory.with_name("copy")
    shutil.copytree(directory, copy)
    try:
        with LocalCluster(3, copy, settings=SETTINGS, ready_timeout_s=READY_TIMEOUT_S) as cluster:
            cluster.settled()
            contestant = Contestant("", "", "", _running(cluster), None)
            cores = next(figure.value for figure in ordinary.measure(contestant, bench) if figure.what == ordinary.CPU)
            failovers = [failover_s(cluster, groups) for _ in range(bench.scale.faults)]
    finally:
        shutil.rmtree(copy)
    return {"ordinary_cores": cores, "failover_s": statistics.median(failovers)}


def _running(cluster: LocalCluster) -> Callable[[], AbstractContextManager[Cluster]]:
    @contextmanager
    def fresh() -> Iterator[Cluster]:
        yield OurCluster(cluster, time.monotonic())

    return fresh


@click.command("aged")
@click.option("--scale", default=1.0, show_default=True, help="The age, as a multiple of the usual one.")
@click.option("--turns", default=3, show_default=True, help="How often the two clusters are compared.")
@click.option("--chaos", metavar="DURATION", help="Also run `quorumlog chaos` on the aged cluster, within the limits.")
@output_option
def command(scale: float, turns: int, chaos: str | None, output: str) -> None:
    """A cluster with 10,000 segments, full segments of commits, ten million event ids and 100,000 past producers.

    It is built and strained on nodes with 512 MiB and 1,024 files. Exits with 1 if a node has needed more memory.
    """
    say = partial(click.echo, err=True)
    with tempfile.TemporaryDirectory(prefix="quorumlog-aged-") as name:
        directory = Path(name)
        bench = Bench(Site(decide(), directory), replace(FULL, faults=5), None, say)
        small = SmallNodes(directory, say)
        ages = {"new": None, "aged": history.Age().scaled(scale)}
        groups = {kind: build(small, directory / kind, age) for kind, age in ages.items()}
        measured: dict[str, list[dict[str, float]]] = {kind: [] for kind in ages}
        for _ in range(turns):
            for kind, results in measured.items():
                results.append(costs(directory / kind, groups[kind], bench))
                say(f"{kind}: {results[-1]}")
        if chaos is not None:
            small.run_chaos(directory / "aged", chaos)
        strain(small, directory / "aged")
    peak = max(step.peak_mib for step in small.steps)
    summary: dict[str, object] = {"longest_hold_ms": max(step.longest_hold_ms or 0 for step in small.steps), "peak_mib": peak}
    for figure in ("ordinary_cores", "failover_s") if turns else ():
        new, aged = (statistics.median(result[figure] for result in measured[kind]) for kind in ages)
        summary[figure] = {"new": round(new, 3), "aged": round(aged, 3), "ratio": round(aged / new, 2)}
    show(output, "an aged cluster", summary, [step._asdict() for step in small.steps])
    if peak > MEMORY_MIB:
        raise click.ClickException(f"a node has needed more than {MEMORY_MIB} MiB")
