"""Tests of reading a disk's and a process's I/O counters from a fake /proc and /sys."""

import os

import pytest

from quorumlog.host.disk_counters import DiskCounters

PARTITION, OVERLAY = os.makedev(8, 1), os.makedev(0, 50)
FILES = {
    "proc/sys/kernel/random/boot_id": "boot\n",
    "proc/self/io": "wchar: 9999\nread_bytes: 1\nwrite_bytes: 20\ncancelled_write_bytes: 5\n",
    "proc/self/task/1/children": "",
    "proc/self/task/2/children": "7 ",
    "proc/7/io": "read_bytes: 300\nwrite_bytes: 4000\n",
    "sys/sda/stat": "  1 99 2 3  10 99 20 30  0 99 99\n",
    "sys/sda/sda1/partition": "1\n",
}


@pytest.fixture
def root(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "sys/dev/block").mkdir(parents=True)
    (tmp_path / "sys/dev/block/8:1").symlink_to("../../sda/sda1")
    return tmp_path


def test_the_whole_disk_and_the_child_processes_count(root):
    counters = DiskCounters(PARTITION, root)
    assert (counters.machine, counters.device) == ("boot", "sda")
    assert counters.read()[:4] == (4321, 22 * 512, 11, 33)


def test_a_node_without_a_device_still_has_its_own_bytes(root):
    counters = DiskCounters(OVERLAY, root)
    assert (counters.machine, counters.device, counters.read()) == ("boot", "", (4321, 0, 0, 0, 0))


@pytest.mark.parametrize("name", ["proc/self/io", "proc/7/io", "sys/sda/stat"])
def test_an_empty_or_missing_file_gives_no_counts(root, name):
    counters = DiskCounters(PARTITION, root)
    (root / name).write_text("")
    assert counters.read() is None
    (root / name).unlink()
    assert counters.read() is None


def test_a_system_without_proc(tmp_path):
    counters = DiskCounters(PARTITION, tmp_path)
    assert (counters.machine, counters.device, counters.read()) == ("", "", None)
