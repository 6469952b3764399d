"""The working tree beside another version. Both clusters run at once, and get the same load in short turns.

The speed of a shared machine can halve from one minute to the next. Turns of a second meet nearly the same machine.
"""

import os
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from statistics import median

import click

from quorumlog.testing import LocalCluster
from tests.cluster.leaders import active_controller, wait_in_sync
from tests.cluster.raw import create, describe
from tests.support.waiting import wait_until
from tools.bench.hot_path import PARTITIONS, TOPIC, produce
from tools.bench.meters import cpu_s, resident_mib

TURN_S, SETTLE_S = 1.0, 3.0
MANY_PARTITIONS = 3000
POLL_S, FAILOVER_S_MAX = 0.002, 30.0
LOADS = {"100/s": (100, 1000), "1,000/s": (1000, 1000), "bulk of 1,000 B": (0, 1000), "bulk of 100 B": (0, 100)}

Figures = dict[str, float]


def node_command(python: str) -> list[str]:
    return [python, "-P", "-m", "quorumlog.node"]


def compare(python: str, turns: int, only_start: bool, only_recovery: bool) -> None:
    """Print the median of the other version, ours, and the ratios of the turns."""
    commands = [node_command(one) for one in (python, sys.executable)]
    if only_recovery:
        _compare("recovery", commands, _recover, turns)
        return
    _compare("start", commands, _start, turns)
    if only_start:
        return
    with ExitStack() as running:
        clusters = [running.enter_context(LocalCluster(nodes=3, node_command=command)) for command in commands]
        compare_loads(clusters, turns)
        _compare(f"{MANY_PARTITIONS} partitions", clusters, _create_many, 1)
        _compare(f"{MANY_PARTITIONS} partitions", clusters, _idle, 3)


def compare_loads(clusters: Sequence[LocalCluster], turns: int) -> None:
    """Give two new clusters each load in turns. Print the median of each, and the ratios of the second to the first."""
    for cluster in clusters:
        create(cluster, TOPIC, partitions=PARTITIONS)
    time.sleep(2 * SETTLE_S)
    for name, (rate, size) in LOADS.items():
        _compare(name, clusters, partial(_load, rate, size), turns)


def _compare[Side](case: str, sides: Sequence[Side], measure: Callable[[Side], Figures], turns: int) -> None:
    pairs = [[measure(side) for side in sides] for _ in range(turns)]
    for what in pairs[0][0]:
        ratios = [ours[what] / other[what] for other, ours in pairs]
        medians = "".join(f"{median(pair[side][what] for pair in pairs):12,.2f}" for side in (0, 1))
        click.echo(f"{case:18}{what:22}{medians}  {median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")


def _start(command: list[str]) -> Figures:
    """Measure the first start of three nodes. The CPU time includes `format`, whether or not that is a process of its own."""
    began = time.monotonic()
    earlier_s = _ended_children_s()
    with LocalCluster(nodes=3, node_command=command) as cluster:
        took_s = time.monotonic() - began
        used_s = _used_s(cluster) + _ended_children_s() - earlier_s
        return {"s until ready": took_s, "CPU s": used_s, "MiB": resident_mib(_pids(cluster))}


def _ended_children_s() -> float:
    times = os.times()
    return times.children_user + times.children_system


def _recover(command: list[str]) -> Figures:
    """Time the return of a node after a clean stop, and then the failover after its `kill -9`. It is not the controller."""
    with LocalCluster(nodes=3, node_command=command, settings={"leader_rebalance_interval_s": 1}) as cluster:
        create(cluster, TOPIC, partitions=PARTITIONS)
        produce(cluster.bootstrap_servers, 1000, bytes(1000), TURN_S)
        controller = active_controller(cluster)
        victim = controller % 3 + 1

        def leaders() -> set[int]:
            return {partition.leader_id for partition in describe(cluster.nodes[controller - 1].kafka, TOPIC).partitions}

        cluster.stop(victim)
        began = time.monotonic()
        cluster.start(victim)
        wait_in_sync(cluster.bootstrap_servers, TOPIC)
        start_s = time.monotonic() - began
        wait_until(lambda: victim in leaders(), timeout_s=FAILOVER_S_MAX, pause_s=POLL_S)
        time.sleep(TURN_S)
        began = time.monotonic()
        cluster.kill(victim)
        wait_until(lambda: leaders().isdisjoint({victim, -1}), timeout_s=FAILOVER_S_MAX, pause_s=POLL_S)
        return {"s until in sync": start_s, "ms until new leaders": 1000 * (time.monotonic() - began)}


def _load(rate: int, size: int, cluster: LocalCluster) -> Figures:
    began, used_s = time.monotonic(), _used_s(cluster)
    count = produce(cluster.bootstrap_servers, rate, bytes(size), TURN_S)
    cost = {"CPU us/record": (_used_s(cluster) - used_s) / count * 1e6}
    return cost if rate else cost | {"records/s": count / (time.monotonic() - began)}


def _create_many(cluster: LocalCluster) -> Figures:
    began = time.monotonic()
    create(cluster, "many", partitions=MANY_PARTITIONS)
    took_s = time.monotonic() - began
    time.sleep(SETTLE_S)
    return {"s to create": took_s}


def _idle(cluster: LocalCluster) -> Figures:
    used_s = _used_s(cluster)
    time.sleep(TURN_S)
    return {"idle cores": (_used_s(cluster) - used_s) / TURN_S}


def _used_s(cluster: LocalCluster) -> float:
    return cpu_s(_pids(cluster))


def _pids(cluster: LocalCluster) -> list[int]:
    return [pid for node in cluster.nodes if (pid := cluster.pid(node.node_id)) is not None]
