"""Tests of the benchmark's CPU and memory meters, and of dropping the page cache."""

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tools.bench import caches
from tools.bench.meters import Meter, compiled_since, compiler_cpu_s, resident_mib

PARENT = "import subprocess, sys; subprocess.run([sys.executable, '-c', sys.argv[1]])"
CHILD = """
block = b"x" * (64 << 20)
del block
print("took and gave back", flush=True)
input()
sum(range(20_000_000))
print("worked", flush=True)
input()
"""


@pytest.fixture
def parent() -> Iterator[subprocess.Popen[str]]:
    """A process with a child that allocates and frees 64 MiB, and then uses CPU time when it gets a line of input."""
    with subprocess.Popen([sys.executable, "-c", PARENT, CHILD], stdin=-1, stdout=-1, text=True) as process:
        yield process
        assert process.stdin is not None
        process.stdin.close()
        process.wait(30)


@pytest.mark.extended
def test_a_meter_counts_child_processes_but_no_earlier_memory_peak(parent: subprocess.Popen[str]) -> None:
    assert parent.stdin is not None and parent.stdout is not None
    assert parent.stdout.readline() == "took and gave back\n"
    with Meter([parent.pid]) as meter:
        parent.stdin.write("\n")
        parent.stdin.flush()
        assert parent.stdout.readline() == "worked\n"
    assert meter.cpu_s > 0.05
    assert 0 < resident_mib([parent.pid]) < meter.peak_mib < 64  # what was given back before the block is not in its peak
    parent.stdin.write("\n")


def test_processes_that_are_gone_cost_nothing() -> None:
    with subprocess.Popen(["true"]) as gone:
        gone.wait()
    with Meter([gone.pid]) as meter:
        pass
    assert (meter.cpu_s, meter.peak_mib) == (0.0, 0.0)


def test_dropping_the_cache_keeps_the_bytes(tmp_path: Path) -> None:
    (tmp_path / "deep").mkdir()
    path = tmp_path / "deep" / "00.log"
    path.write_bytes(b"x" * 100_000)
    caches.drop([tmp_path])
    assert path.read_bytes() == b"x" * 100_000


def test_only_threads_with_the_name_of_a_compiler_count_as_compiling() -> None:
    def work(name: str) -> float:
        Path("/proc/thread-self/comm").write_text(name)
        before, began = compiler_cpu_s([os.getpid()]), time.thread_time()
        while time.thread_time() - began < 0.05:
            pass
        return compiled_since(before, [os.getpid()])

    with ThreadPoolExecutor(1) as pool:
        collecting, compiling = pool.map(work, ["GC Thread#0", "C2 CompilerThread0"])
    assert collecting == 0 < compiling
