"""Tests of prefetching the RocksDB tables of a key range into the page cache."""

import os
from pathlib import Path

import pytest

from quorumlog.host import page_cache, store_tables
from quorumlog.host.ports import WriteBatch
from quorumlog.host.store import RocksStore


def test_an_iterator_reads_level_zero_and_the_neighbours_of_a_range() -> None:
    ranges = [(0, "aa"), (0, "zz"), (1, "ab"), (1, "cd"), (1, "ef"), (1, "gh"), (1, "ij"), (1, "kl"), (2, "az")]
    tables = [
        {"level": level, "start_key": keys[0].encode(), "end_key": keys[1].encode(), "name": keys} for level, keys in ranges
    ]
    found = store_tables.tables_for_range(tables, b"f", b"g")
    assert sorted(table["name"] for table in found) == ["aa", "az", "cd", "ef", "gh", "ij", "zz"]


def test_cold_tables_are_prefetched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_tables, "KNOWN_FOR_S", 0)
    store = RocksStore(str(tmp_path))
    store.write(WriteBatch([("put", b"k%03d" % number, os.urandom(2000)) for number in range(100)]))
    store.close()
    store = RocksStore(str(tmp_path))
    try:
        [table] = tmp_path.glob("*.sst")
        assert store.prefetcher(b"k010", b"k020") is None
        with table.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        if page_cache.is_file_cached(str(table)):
            pytest.skip("this file system keeps all pages in memory")
        store.prefetcher(b"k010", b"k020")()
        assert page_cache.is_file_cached(str(table)) and store.prefetcher(b"k010", b"k020") is None
    finally:
        store.close()
