"""Measures the CPU time of the image's health check, compared with that of the idle node."""

from tests.compose.stack import Stack

WINDOW_S = 20  # two intervals of the check
# Prints the CPU seconds of the node's process, and those of the rest of its container: the check, and Docker's start of it.
MEASUREMENT = f"""
import pathlib, time, psutil

def of_container():
    unified = pathlib.Path("/sys/fs/cgroup/cpu.stat")
    if unified.exists():
        return int(unified.read_text().split()[1]) / 1e6
    return int(pathlib.Path("/sys/fs/cgroup/cpuacct/cpuacct.usage").read_text()) / 1e9

[node] = psutil.Process(1).children()
node_before, container_before = sum(node.cpu_times()[:2]), of_container()
time.sleep({WINDOW_S})
node_s = sum(node.cpu_times()[:2]) - node_before
print(node_s, of_container() - container_before - node_s)
"""


def print_health_check_cost(stack: Stack) -> None:
    node_s, check_s = map(float, stack.execute(1, "python", "-c", MEASUREMENT).split())
    print(f"  CPU time in {WINDOW_S} s: the idle node {node_s:.2f} s, its health check {check_s:.2f} s ({check_s / node_s:.0%})")
