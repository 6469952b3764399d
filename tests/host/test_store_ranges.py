"""Tests that range deletions do not nest in RocksDB, and that its memory has a bound if they do."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from itertools import pairwise
from pathlib import Path

import pytest
import rocksdict

from quorumlog.host.ports import WriteBatch
from quorumlog.host.store import DELETED_SINGLY_MAX, RocksStore

MANY = DELETED_SINGLY_MAX + 1
GROWTH_MAX_MIB = 44  # as host/store.py plans. Without a bound, the programs below need hundreds.

KILLED_WITH_NESTED_RANGES = """
import os, sys, rocksdict

db = rocksdict.Rdict(sys.argv[1], rocksdict.Options(raw_mode=True))
for number in range(1, 3001):
    batch = rocksdict.WriteBatch(raw_mode=True)
    batch.put(b"kept%05d" % number, b"")
    batch.put(b"segment%05d" % number, b"")
    batch.delete_range(b"segment", b"segment%05d" % number)
    db.write(batch)
os._exit(0)
"""
MEASURED = """
import psutil, sys
from quorumlog.host.ports import WriteBatch
from quorumlog.host.store import RocksStore

before = psutil.Process().memory_info().rss
store = RocksStore(sys.argv[1])
{work}
store.close()
with open("/proc/self/status") as status:
    print(next(int(line.split()[1]) for line in status if line.startswith("VmHWM")) // 1024 - before // 2**20)
"""
REWRITE_AND_DELETE = f"""
for number in range(1000):
    keys = [b"a%05d" % index for index in range({MANY})] + [b"b%05d" % number]
    store.write(WriteBatch([("put", key, b"") for key in keys]))
    store.write(WriteBatch([("delete_range", b"a", b"c")]))
"""


class SizedBatch(WriteBatch):
    def size_in_bytes(self) -> int:
        return 0


class RangeRecorder:
    """Stands in for a store's database, and notes the range deletions that reach it."""

    def __init__(self, store: RocksStore, monkeypatch: pytest.MonkeyPatch) -> None:
        self.ranges: list[tuple[bytes, bytes]] = []
        self._db = store._db
        self._batch_class = rocksdict.WriteBatch
        monkeypatch.setattr(store, "_db", self)
        monkeypatch.setattr(rocksdict, "WriteBatch", lambda raw_mode: SizedBatch())

    def write(self, batch: WriteBatch) -> None:
        changes = self._batch_class(raw_mode=True)
        for operation, first, second in batch.operations:
            getattr(changes, operation)(*([first] if operation == "delete" else [first, second]))
            if operation == "delete_range":
                self.ranges.append((first, second))
        self._db.write(changes)

    def __getattr__(self, name: str) -> object:
        return getattr(self._db, name)


@pytest.fixture
def store(tmp_path: Path) -> Iterator[RocksStore]:
    with closing(RocksStore(str(tmp_path / "store"))) as store:
        yield store


def key(number: int) -> bytes:
    return b"k%05d" % number


def keys_in(store: RocksStore) -> list[bytes]:
    return [found for found, _ in store.scan(b"", b"\xff")]


@pytest.mark.parametrize(("step", "range_count"), [(1, 0), (DELETED_SINGLY_MAX, 0), (MANY, 20)])
def test_repeated_deletions_from_either_end_do_not_overlap(
    store: RocksStore, monkeypatch: pytest.MonkeyPatch, step: int, range_count: int
) -> None:
    """Retention deletes all keys below an offset, and a truncation all keys from an offset on."""
    count = 21 * step
    store.write(WriteBatch([("put", name, b"") for name in (b"j", *map(key, range(count)), b"l")]))
    recorder = RangeRecorder(store, monkeypatch)
    for deleted in range(step, 11 * step, step):
        for _ in range(2):  # the second time, the ranges are empty
            store.write(WriteBatch([("delete_range", b"k", key(deleted)), ("delete_range", key(count - deleted), b"l")]))
    assert keys_in(store) == [b"j", *map(key, range(10 * step, 11 * step)), b"l"]
    assert len(recorder.ranges) == range_count
    assert all(end <= start for (_, end), (start, _) in pairwise(sorted(recorder.ranges)))


@pytest.mark.parametrize("stored_count", [0, 1, MANY])
def test_a_range_deletes_the_earlier_puts_of_its_batch_and_not_the_later_ones(store: RocksStore, stored_count: int) -> None:
    store.write(WriteBatch([("put", key(100 + number), b"") for number in range(stored_count)]))
    batch = WriteBatch([("put", key(number), b"") for number in (0, 1, 110, 998, 999)])
    batch.delete_range(key(1), key(999))
    batch.put(key(100), b"")
    store.write(batch)
    assert keys_in(store) == [key(0), key(100), key(999)]


def growth_mib(path: Path, work: str) -> int:
    """Open the store in a new process, run the source `work`, and return by how much the peak memory has grown."""
    command = [sys.executable, "-c", MEASURED.format(work=work), str(path)]
    return int(subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=100).stdout)


def test_ranges_that_overlap_because_keys_return_need_little_memory(tmp_path: Path) -> None:
    assert growth_mib(tmp_path, REWRITE_AND_DELETE) < GROWTH_MAX_MIB


def test_a_log_with_nested_ranges_opens_in_little_memory_and_loses_nothing(tmp_path: Path) -> None:
    """Version 0.6 has written such logs."""
    subprocess.run([sys.executable, "-c", KILLED_WITH_NESTED_RANGES, str(tmp_path)], check=True, timeout=100)
    assert growth_mib(tmp_path, 'store.get(b"segment")') < GROWTH_MAX_MIB
    with closing(RocksStore(str(tmp_path))) as store:
        assert keys_in(store) == [*(b"kept%05d" % number for number in range(1, 3001)), b"segment03000"]
