"""Tests of reading a process's CPU and memory limits from Linux cgroup files."""

import os
from types import SimpleNamespace

import psutil
import pytest

from quorumlog.admin.capacity import BUFFER_BYTES, NODE_MIB
from quorumlog.local.hosting.resources import NODE_BYTES, Resources, read_resources

GIB = 1 << 30
V2 = "42 36 0:38 / {0} rw shared:9 - cgroup2 cgroup2 rw,nsdelegate"
V1 = "37 36 0:33 /docker/a {0}/cpu rw - cgroup cgroup rw,cpu,cpuacct\n40 36 0:36 / {0}/memory rw - cgroup cgroup rw,memory"
IN_V1 = "5:cpuset:/\n4:memory:/a\n1:cpu,cpuacct:/docker/a\n0::/"
PERIOD = {"cpu/cpu.cfs_period_us": 100_000}


@pytest.mark.parametrize(
    ("mounts", "groups", "files", "cores", "memory_gib"),
    [
        ("", "", {}, 16, 64),
        (V2, "0::/", {"cpu.max": "max 100000", "memory.max": "max"}, 16, 64),
        (V2, "0::/", {"cpu.max": "50000 100000", "memory.max": 2 * GIB}, 1, 2),
        (V2, "0::/", {"cpu.max": "3200000 100000"}, 16, 64),
        (V2, "0::/a/b:c", {"a/cpu.max": "450000 100000", "a/b:c/cpu.max": "800000 100000", "a/b:c/memory.high": GIB}, 4, 1),
        (V1, IN_V1, {"memory/a/memory.stat": f"rss 5\nhierarchical_memory_limit {2 * GIB}\ntotal_rss 5"}, 16, 2),
        (V1, IN_V1, PERIOD | {"cpu/cpu.cfs_quota_us": 300_000, "memory/a/memory.limit_in_bytes": 4 * GIB}, 3, 4),
        (V1, IN_V1, PERIOD | {"cpu/cpu.cfs_quota_us": -1, "memory/a/memory.limit_in_bytes": 9223372036854771712}, 16, 64),
    ],
)
def test_the_smallest_cgroup_or_machine_limit_applies(tmp_path, monkeypatch, mounts, groups, files, cores, memory_gib):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(16)), raising=False)
    monkeypatch.setattr(psutil, "virtual_memory", lambda: SimpleNamespace(total=64 * GIB))
    if mounts:
        (tmp_path / "mountinfo").write_text(mounts.format(tmp_path / r"c\040g") + "\n")
        (tmp_path / "cgroup").write_text(groups + "\n")
    for name, content in files.items():
        (path := tmp_path / "c g" / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{content}\n")
    assert read_resources(tmp_path) == Resources(cores, memory_gib * GIB)


def test_the_memory_is_known_although_meminfo_is_hidden(tmp_path, monkeypatch):
    def hidden():
        raise FileNotFoundError("/proc/meminfo")

    monkeypatch.setattr(psutil, "virtual_memory", hidden)
    assert read_resources(tmp_path).memory_bytes == os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


@pytest.mark.parametrize(
    ("cores", "memory_gib", "nodes"), [(1, 8, 1), (2, 8, 1), (8, 32, 7), (8, 4, 3), (8, 1, 1), (192, 768, 99)]
)
def test_a_node_for_each_core_but_one(cores, memory_gib, nodes):
    assert Resources(cores, memory_gib * GIB).node_count == nodes


def test_the_memory_of_a_node_covers_what_was_measured():
    assert BUFFER_BYTES + (NODE_MIB << 20) <= NODE_BYTES
