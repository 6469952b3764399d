"""The cases of the benchmark. Each gets a new cluster, and compares a time without its fault to a time with it."""

import random
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, fields
from functools import partial
from typing import Any

from quorumlog.local.processes import send_signal
from quorumlog.node.config import NodeConfig
from tests.chaos.slow.delays import SLOW_LINK_S, SLOW_READ_S, SLOW_SYNC_S, stuttering
from tests.cluster.leaders import wait_in_sync
from tools.bench import caches
from tools.bench.cores import decide
from tools.bench.crew import Client, Crew, run_clients
from tools.bench.load.producing import Load, produce
from tools.bench.sick.clients import Waits, consume_from_start, produce_steadily, search_by_time
from tools.bench.sick.cluster import NODES, PARTITIONS, TIMEOUT_S, SlowCluster

TOPIC, OLD_TOPIC = "steady", "old"
WARM_UP_S = 1.5
HEALTHY_S_MAX = 4.0  # enough for a p90
FOLLOWER_SETTLES_S, LEADER_SETTLES_S = 1.0, 5.0
LAST_RECORDS_S = 1.0  # the fault outlasts the last record that counts
OLD_MB_PER_S = 60  # more than consumers can read from the slow disks
SESSION_TIMEOUT_MS: Any = next(field.default for field in fields(NodeConfig) if field.name == "session_timeout_ms")
P90_GOAL, STOP_GOAL, COLD_GOAL = 3.0, 0.25, 2.0


@dataclass(frozen=True, slots=True)
class Size:
    seconds: float
    rate: float


@dataclass(frozen=True, slots=True)
class Row:
    figure: str
    value: float
    goal: float | None  # the highest value that meets it
    details: str


Case = Callable[[SlowCluster, Size], Row]
Fault = Callable[[SlowCluster, int], AbstractContextManager[None]]


# --- one sick node


def _stutter(cluster: SlowCluster, node: int) -> AbstractContextManager[None]:
    send = partial(send_signal, cluster.pid(node))
    return stuttering(partial(send, signal.SIGSTOP), partial(send, signal.SIGCONT))


@contextmanager
def _stop(cluster: SlowCluster, node: int) -> Iterator[None]:
    cluster.cluster.pause(node)
    yield
    cluster.cluster.resume(node)


FAULTS: dict[str, Fault] = {
    "stutter": _stutter,
    "disk": lambda cluster, node: cluster.slowed([node], sync_s=SLOW_SYNC_S),
    "link": lambda cluster, node: cluster.slowed([node], link_s=SLOW_LINK_S),
    "stop": _stop,
}


def one_sick_node(role: str, fault: str, cluster: SlowCluster, size: Size) -> Row:
    controller = cluster.controller()
    sick = controller if role == "controller" else next(node for node in NODES if node != controller)
    others = [node for node in NODES if node != sick]
    cluster.create_topic(TOPIC, {"leader": [sick], "third": list(NODES)}.get(role, others))
    settles_s = FOLLOWER_SETTLES_S if role in ("follower", "controller") else LEADER_SETTLES_S
    with _producer(cluster, size) as waits:
        healthy = _lasting(min(size.seconds, HEALTHY_S_MAX))
        with FAULTS[fault](cluster, sick):
            early, late = _lasting(settles_s), _lasting(size.seconds)
            time.sleep(LAST_RECORDS_S)
        changes = cluster.in_sync_changes()
    longest_s = _percentile(waits, (early[0], late[1]), 100)
    details = f"longest wait {longest_s * 1e3:.0f} ms, {changes} changes of ISRs"
    if fault == "stop":
        ratio = longest_s * 1e3 / SESSION_TIMEOUT_MS
        return Row("longest wait / session timeout", ratio, STOP_GOAL if role == "follower" else None, details)
    has_goal = role == "follower" or (role, fault) == ("leader", "disk")
    return _compared(waits, healthy, late, 90, P90_GOAL if has_goal else None, details)


# --- old records on slow disks


def cold_consumers(count: int, cluster: SlowCluster, size: Size) -> Row:
    _write_old_records(cluster, size)
    shares = [list(range(PARTITIONS))[index::count] for index in range(count)]
    clients = [(consume_from_start, (cluster.bootstrap, OLD_TOPIC, share)) for share in shares]
    return _beside(cluster, size, clients, lambda sizes: f"{sum(sizes) / size.seconds / 1e6:.1f} MB/s were read")


def cold_searches(cluster: SlowCluster, size: Size) -> Row:
    first_ms, last_ms = _write_old_records(cluster, size)
    times_ms = [random.randint(first_ms, last_ms) for _ in range(100)]
    clients = [(search_by_time, (cluster.bootstrap, OLD_TOPIC, PARTITIONS, times_ms))]
    return _beside(cluster, size, clients, lambda counts: f"{sum(counts)} searches")


def _write_old_records(cluster: SlowCluster, size: Size) -> tuple[int, int]:
    """Returns the range of their timestamps. The restart closes the segments, and empties the memory of the nodes."""
    cluster.create_topic(OLD_TOPIC, NODES)
    load = Load(OLD_TOPIC, PARTITIONS, 1_000, records_max=round(OLD_MB_PER_S * 1_000 * size.seconds))
    [sent] = run_clients(decide(), [(produce, (cluster.bootstrap, load))], 5 * TIMEOUT_S)
    to_wall_clock_s = time.time() - time.monotonic()
    for node in NODES:
        cluster.cluster.stop(node)
        cluster.cluster.start(node)
        wait_in_sync(cluster.bootstrap, OLD_TOPIC)
    cluster.create_topic(TOPIC, NODES)
    caches.drop(node.data_dir for node in cluster.cluster.nodes)
    return round((sent.started + to_wall_clock_s) * 1e3), round((sent.ended + to_wall_clock_s) * 1e3)


def _beside(cluster: SlowCluster, size: Size, clients: list[tuple[Client, Any]], describe: Callable[[list[int]], str]) -> Row:
    with cluster.slowed(NODES, read_s=SLOW_READ_S), Crew(decide(), clients) as readers, _producer(cluster, size) as waits:
        alone = _lasting(size.seconds)
        readers.go()
        beside = _lasting(size.seconds)
        readers.tell_to_end()
        details = describe(readers.results(TIMEOUT_S))
    return _compared(
        waits, alone, beside, 99, COLD_GOAL, f"longest wait {_percentile(waits, beside, 100) * 1e3:.0f} ms, {details}"
    )


# --- no node is slower than the others


def full_load(cluster: SlowCluster, size: Size) -> Row:
    cluster.create_topic(TOPIC, NODES)
    clients = [(produce, (cluster.bootstrap, Load(TOPIC, PARTITIONS, 1_000, seconds=size.seconds)))] * 2
    records = sum(sent.records for sent in run_clients(decide(), clients, size.seconds + 5 * TIMEOUT_S))
    return Row("changes of ISRs", cluster.in_sync_changes(), 0, f"{records:,} records of 1 kB")


def all_disks_slow(cluster: SlowCluster, size: Size) -> Row:
    cluster.create_topic(TOPIC, NODES)
    with _producer(cluster, size) as waits, cluster.slowed(NODES, sync_s=SLOW_SYNC_S):
        slow = _lasting(size.seconds)
    return Row("changes of ISRs", cluster.in_sync_changes(), 0, f"p90 {_percentile(waits, slow, 90) * 1e3:.0f} ms")


# --- measuring

Period = tuple[float, float]


@contextmanager
def _producer(cluster: SlowCluster, size: Size) -> Iterator[Waits]:
    """The list is filled at the end of the block."""
    waits: Waits = []
    with Crew(decide(), [(produce_steadily, (cluster.bootstrap, TOPIC, PARTITIONS, size.rate))]) as crew:
        crew.go()
        time.sleep(WARM_UP_S)
        yield waits
        crew.tell_to_end()
        waits += crew.results(TIMEOUT_S)[0]


def _lasting(seconds: float) -> Period:
    start = time.monotonic()
    time.sleep(seconds)
    return start, time.monotonic()


def _percentile(waits: Waits, period: Period, percent: int) -> float:
    ordered = sorted(wait for due, wait in waits if period[0] <= due < period[1])
    return ordered[(len(ordered) - 1) * percent // 100]


def _compared(waits: Waits, without: Period, within: Period, percent: int, goal: float | None, details: str) -> Row:
    before_s, after_s = (_percentile(waits, period, percent) for period in (without, within))
    times = f"{before_s * 1e3:.1f} -> {after_s * 1e3:.1f} ms"
    return Row(f"p{percent} with / without", after_s / before_s, goal, f"{times}, {details}")


CASES: dict[str, Case] = {
    **{f"follower-{fault}": partial(one_sick_node, "follower", fault) for fault in FAULTS},
    "leader-disk": partial(one_sick_node, "leader", "disk"),
    "cold-consumer": partial(cold_consumers, 1),
    "cold-consumers": partial(cold_consumers, 3),
    "cold-searches": cold_searches,
    **{f"{role}-{fault}": partial(one_sick_node, role, fault) for role in ("controller", "third") for fault in FAULTS},
    "even-load": full_load,
    "even-disks": all_disks_slow,
}
