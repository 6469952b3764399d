"""Measure the startup time and memory of test clusters: python -m tests.testing.starts [--rounds 9]

It measures the import of `Cluster` in a new interpreter, a `LocalCluster` until it is ready, and the first scrape of a node.
"""

import argparse
import os
import subprocess
import sys
import time
from collections import defaultdict
from statistics import median
from urllib.request import urlopen

from quorumlog.testing import LocalCluster
from tools.bench.meters import cpu_s, resident_mib

IMPORT = "import time; began = time.perf_counter(); from quorumlog.testing import Cluster; print(time.perf_counter() - began)"


def one_round() -> dict[str, float]:
    figures = {"import of Cluster, s": float(subprocess.check_output([sys.executable, "-c", IMPORT], timeout=60))}
    began = time.perf_counter()
    with LocalCluster(nodes=3) as cluster:
        figures["LocalCluster until ready, s"] = time.perf_counter() - began
        pids = [pid for node in cluster.nodes if (pid := cluster.pid(node.node_id)) is not None]
        figures["CPU time of its nodes, s"] = cpu_s(pids)
        figures["their memory, MiB"] = resident_mib(pids)
        began = time.perf_counter()
        for node in cluster.nodes:
            urlopen(f"http://{node.http}/metrics", timeout=60).close()
        figures["first scrape of a node, s"] = (time.perf_counter() - began) / len(pids)
        figures["memory after the scrapes, MiB"] = resident_mib(pids)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=9)
    values: dict[str, list[float]] = defaultdict(list)
    for _ in range(parser.parse_args().rounds):
        for name, value in one_round().items():
            values[name].append(value)
    for name, all_rounds in values.items():
        print(f"{name:32} median {median(all_rounds):7.2f}, from {min(all_rounds):7.2f} to {max(all_rounds):7.2f}")
    print(f"load average {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
