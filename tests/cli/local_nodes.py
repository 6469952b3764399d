"""Finds the node processes of a local cluster, and names the fake node that tests start instead of a real one."""

import sys
from pathlib import Path

import psutil

FAKE_NODE = (sys.executable, "-S", str(Path(__file__).parents[1] / "local" / "fake_node.py"))


def node_processes(directory: Path) -> list[int]:
    return [
        process.pid
        for process in psutil.process_iter(["cmdline"])
        if any(str(directory / "node-") in word for word in process.info["cmdline"] or ())
    ]
