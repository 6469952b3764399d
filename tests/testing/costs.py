"""Measure the start and stop times of `Cluster`, and check for leaks: python -m tests.testing.costs [--starts 500]

Each cluster gets a topic and a record, loses a node, and is closed while a client is connected. The exit status is 1 if threads,
descriptors, files, objects or memory remain.
"""

import argparse
import gc
import os
import sys
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from statistics import median

import psutil

WARM_UP = 20  # caches fill during these starts
GROWTH_MAX = {"threads": 0, "descriptors": 0, "files": 0, "nodes": 0, "objects": 400, "MB": 10}

Times = dict[str, list[tuple[float, float]]]


@contextmanager
def timed(times: Times, name: str) -> Iterator[None]:
    wall, processor = time.perf_counter(), time.process_time()
    yield
    times[name].append((time.perf_counter() - wall, time.process_time() - processor))


def use_a_cluster(times: Times) -> None:
    from quorumlog.testing import Cluster
    from tests.local.memory.client import Client

    with timed(times, "start"):
        cluster = Cluster().__enter__()
    leader = cluster.leader(cluster.create_topic("orders"))
    with Client(cluster, leader) as client:
        assert client.produce(bytes(100_000)).errors() == {"orders": "none"}
        cluster.kill(leader % 3 + 1)
        with timed(times, "stop"):
            cluster.close()


def resource_counts(directory: str) -> dict[str, int]:
    from quorumlog.node.node import Node

    gc.collect()
    process, objects = psutil.Process(), gc.get_objects()
    return {
        "threads": threading.active_count(),
        "descriptors": process.num_fds() if psutil.POSIX else process.num_handles(),
        "files": len(os.listdir(directory)),
        "nodes": sum(type(one) is Node for one in objects),
        "objects": len(objects),
        "MB": process.memory_info().rss // 10**6,
    }


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--starts", type=int, default=500)
    starts = parser.parse_args().starts
    times: Times = defaultdict(list)
    with timed(times, "import"):
        from quorumlog.testing import Cluster
    with tempfile.TemporaryDirectory() as directory, chdir(directory):
        tempfile.tempdir = directory
        with Cluster():
            print(f"the whole process, with three nodes: {resource_counts(directory)['MB']} MB")
        for _ in range(min(WARM_UP, 2 * starts)):
            use_a_cluster(times)
        before = resource_counts(directory)
        for _ in range(starts):
            use_a_cluster(times)
        after = resource_counts(directory)
    for name, pairs in times.items():
        wall, processor = zip(*pairs, strict=True)
        print(f"{name:12} median {median(wall):.3f} s, at most {max(wall):.3f} s, CPU time {median(processor):.3f} s")
    for name in GROWTH_MAX:
        print(f"{name:12} {before[name]} before, {after[name]} after {starts} starts")
    leaks = [name for name, most in GROWTH_MAX.items() if after[name] - before[name] > most]
    print(f"load average {psutil.getloadavg()[0]:.1f}; leaks: {', '.join(leaks) or 'none'}")
    return 1 if leaks else 0


if __name__ == "__main__":
    sys.exit(main())
