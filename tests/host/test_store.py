import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from quorumlog.host import store as store_module
from quorumlog.host.ports import KVStore, StorageError, WriteBatch
from quorumlog.host.store import RocksStore
from quorumlog.host.store_integrity import StoreDamaged
from tests.host.storage_operations import KEYS, OPERATIONS
from tests.support.waiting import wait_until


@pytest.fixture
def store(tmp_path: Path) -> Iterator[RocksStore]:
    store = RocksStore(str(tmp_path / "store"))
    yield store
    store.close()


def content(store: KVStore) -> list[tuple[bytes, bytes]]:
    return list(store.scan(b"k", b"m"))


def put(*pairs: tuple[bytes, bytes]) -> WriteBatch:
    return WriteBatch([("put", key, value) for key, value in pairs])


def apply_to_dict(twin: dict[bytes, bytes], operations: list[tuple[str, bytes, bytes]]) -> dict[bytes, bytes]:
    result = dict(twin)
    for operation, first, second in operations:
        if operation == "put":
            result[first] = second
        elif operation == "delete":
            result.pop(first, None)
        else:
            result = {key: value for key, value in result.items() if not first <= key < second}
    return result


@settings(max_examples=60, suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow], deadline=None)
@given(st.lists(st.lists(OPERATIONS, max_size=6), max_size=6), KEYS, KEYS)
def test_the_store_behaves_like_a_dictionary(
    store: RocksStore, batches: list[list[tuple[str, bytes, bytes]]], low: bytes, high: bytes
) -> None:
    """Reads after any writes agree with a plain dictionary."""
    store.write(WriteBatch([("delete_range", b"", b"\xff" * 3)]))
    twin: dict[bytes, bytes] = {}
    for operations in batches:
        store.write(WriteBatch(list(operations)))
        twin = apply_to_dict(twin, operations)
    assert list(store.scan(low, high)) == sorted((key, twin[key]) for key in twin if low <= key < high)
    assert store.get(low) == twin.get(low)
    assert store.floor(high, low) == max(((key, twin[key]) for key in twin if low <= key <= high), default=None)


def test_a_long_scan_crosses_pages(store: RocksStore) -> None:
    """A scan returns all pairs even if their number or size exceeds one page."""
    pairs = [(b"k%05d" % number, b"v" * (number % 7)) for number in range(5000)]
    large = [(b"l%d" % number, bytes(700_000)) for number in range(5)]
    store.write(put(*pairs, *large))
    assert content(store) == pairs + large


def test_writes_go_on_during_a_scan(store: RocksStore) -> None:
    """An unfinished scan survives deletions, and does not keep the directory locked after the store closes."""
    store.write(put(*[(b"k%03d" % number, b"") for number in range(500)]))
    scan = store.scan(b"k", b"l")
    assert next(scan)[0] == b"k000"
    store.write(WriteBatch([("delete_range", b"k100", b"l")]))
    assert len(list(scan)) == 99
    begun = store.scan(b"k", b"l")
    next(begun)
    store.close()
    RocksStore(store.path).close()


def test_a_sync_without_writes_costs_nothing(store: RocksStore, monkeypatch: pytest.MonkeyPatch) -> None:
    """A sync flushes the write-ahead log only if there was a write since the previous sync."""
    flushes = count_flushes(store, monkeypatch)
    store.sync()
    assert flushes == []
    store.write(put((b"k", b"v")))
    store.sync()
    store.sync()
    assert flushes == [True]


def test_concurrent_syncs_share_one_flush(store: RocksStore, monkeypatch: pytest.MonkeyPatch) -> None:
    """Eight threads that call `sync` during a running flush share a single additional flush."""
    entered, release = threading.Event(), threading.Event()
    flushes = count_flushes(store, monkeypatch, entered, release)
    store.write(put((b"a", b"1")))
    first = threading.Thread(target=store.sync)
    first.start()
    assert entered.wait(60)
    store.write(put((b"b", b"2")))
    others = [threading.Thread(target=store.sync) for _ in range(8)]
    for thread in others:
        thread.start()
    release.set()
    for thread in (first, *others):
        thread.join(60)
    assert len(flushes) == 2


def test_after_a_failed_sync_nothing_succeeds(store: RocksStore, monkeypatch: pytest.MonkeyPatch) -> None:
    """After a failed sync, all syncs and writes fail, because a retry could falsely report success (fsyncgate)."""

    class Broken:
        def __init__(self, database: object) -> None:
            self.write = database.write  # type: ignore[attr-defined]
            self.close = database.close  # type: ignore[attr-defined]
            self.latest_sequence_number = database.latest_sequence_number  # type: ignore[attr-defined]

        def flush_wal(self, _sync: bool) -> None:
            raise Exception("IO error: no space left")

    monkeypatch.setattr(store, "_db", Broken(store._db))
    store.write(put((b"a", b"1")))
    for _ in range(2):
        with pytest.raises(StorageError, match="no space left"):
            store.sync()
    with pytest.raises(StorageError, match="failed before"):
        store.write(put((b"b", b"2")))


def test_a_store_in_use_and_a_closed_one_are_clear_errors(store: RocksStore) -> None:
    """Opening a store that is already open, or reading a closed store, raises StorageError."""
    with pytest.raises(StorageError, match="cannot open the store"):
        RocksStore(store.path)
    store.close()
    store.close()
    for read in (lambda: store.get(b"k"), lambda: store.floor(b"k", b""), lambda: list(store.scan(b"", b"k"))):
        with pytest.raises(StorageError, match="cannot read the store"):
            read()


WRITER = """
import sys
from quorumlog.host.store import RocksStore
from quorumlog.host.ports import WriteBatch
store = RocksStore(sys.argv[1])
number = 0
while True:
    store.write(WriteBatch([("put", b"%08d" % number, b"v"), ("put", b"twin%08d" % number, b"v")]))
    number += 1
    if number % 100 == 0:
        print(number, flush=True)
"""


def test_kill_9_loses_no_write_and_splits_no_batch(tmp_path: Path) -> None:
    """After SIGKILL, the store has every completed write, even without a sync, and no partial batch."""
    path = str(tmp_path / "store")
    with subprocess.Popen([sys.executable, "-c", WRITER, path], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        reported = [int(process.stdout.readline()) for _ in range(10)]
        process.kill()
        reported += [int(line) for line in process.stdout]
    store = RocksStore(path)
    numbers = [int(key) for key, _ in store.scan(b"0", b":")]
    twins = [int(key[4:]) for key, _ in store.scan(b"twin", b"twio")]
    store.close()
    assert numbers == twins == list(range(len(numbers)))
    assert len(numbers) >= reported[-1]


def test_a_torn_tail_of_the_log_is_dropped_and_the_rest_kept(tmp_path: Path) -> None:
    """A crash in the middle of a log record does not keep the store from opening."""
    path = tmp_path / "store"
    store = RocksStore(str(path))
    store.write(put((b"a", b"1")))
    store.sync()
    store.write(put((b"b", bytes(1000))))
    shutil.copytree(path, tmp_path / "after the crash")
    store.close()
    (log,) = (tmp_path / "after the crash").glob("*.log")
    log.write_bytes(log.read_bytes()[:-500])
    again = RocksStore(str(log.parent))
    assert (again.get(b"a"), again.get(b"b")) == (b"1", None)
    again.close()


def count_flushes(
    store: RocksStore,
    monkeypatch: pytest.MonkeyPatch,
    entered: threading.Event | None = None,
    release: threading.Event | None = None,
) -> list[bool]:
    """Return a list that records each flush of the store's write-ahead log.

    The first flush sets `entered` and waits for `release`.
    """
    flushes: list[bool] = []
    database = store._db

    class Counting:
        write = database.write
        close = database.close
        latest_sequence_number = database.latest_sequence_number

        def flush_wal(self, sync: bool) -> None:
            flushes.append(sync)
            if entered and release and len(flushes) == 1:
                entered.set()
                assert release.wait(60)
            database.flush_wal(sync)

    monkeypatch.setattr(store, "_db", Counting())
    return flushes


SYNCED_COUNT = 60


@pytest.fixture(scope="module")
def synced(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of a crashed store with two tables and a log, in which all writes but the last are synced."""
    path = tmp_path_factory.mktemp("witness") / "store"
    store = RocksStore(str(path))
    for number in range(SYNCED_COUNT):
        store.write(put((b"k%02d" % number, b"v" * 100)))
        store.sync()
        if number in (20, 40):
            store._db.flush()
    store.write(put((b"l", b"never synced")))
    # A thread of RocksDB deletes the older log after `flush` has returned.
    wait_until(lambda: len(list(path.glob("*.log"))) <= 1)
    crashed = path.with_name("crashed")
    shutil.copytree(path, crashed)
    store.close()
    return crashed


def read_truncated_copy(store: Path, name: str, *, cut_to: int) -> list[tuple[bytes, bytes]]:
    """Copy the store, truncate its newest file that matches `name`, and return the copy's key-value pairs.

    Raises StorageError if the copy cannot be opened.
    """
    copy = Path(tempfile.mkdtemp(dir=store.parent)) / "store"
    shutil.copytree(store, copy)
    with max(copy.glob(name)).open("r+b") as file:
        file.truncate(cut_to)
    return read_once(copy)


def size_of(store: Path, name: str) -> int:
    return max(store.glob(name)).stat().st_size


def test_what_was_never_synced_may_be_missing(synced: Path) -> None:
    """If a power cut tears the unsynced end of the log, the store opens with all synced writes."""
    size = size_of(synced, "*.log")
    assert len(read_truncated_copy(synced, "*.log", cut_to=size)) == SYNCED_COUNT + 1
    assert len(read_truncated_copy(synced, "*.log", cut_to=size - 5)) == SYNCED_COUNT


@pytest.mark.parametrize("share", [0.0, 0.3, 0.6, 0.9])
@pytest.mark.parametrize("name", ["*.log", "MANIFEST-*", "*.sst"])
def test_a_store_that_lost_what_was_synced_is_refused(synced: Path, name: str, share: float) -> None:
    """A store whose log, manifest or table has lost synced bytes is refused.

    RocksDB alone treats a truncated log or manifest as a torn write, and silently drops data.
    """
    with pytest.raises(StorageError):
        read_truncated_copy(synced, name, cut_to=int(size_of(synced, name) * share))


def with_zeros(store: Path, name: str, start: int, end: int) -> Path:
    """Return a copy of the store with zeros from `start` to `end` in the newest file that matches `name`."""
    copy = shutil.copytree(store, Path(tempfile.mkdtemp(dir=store.parent)) / "store")
    with max(copy.glob(name)).open("r+b") as file:
        file.seek(start)
        file.write(bytes(end - start))
    return copy


def test_any_unsynced_page_of_the_log_may_be_torn_and_no_synced_one(tmp_path):
    """If an unsynced log page is torn, the store keeps only the earlier writes. A torn synced page is an error."""
    path, page = tmp_path / "store", 4096
    store = RocksStore(str(path))
    pairs = [(b"k%02d" % number, b"v" * 1000) for number in range(80)]
    for number, pair in enumerate(pairs):
        store.write(put(pair))
        if number == 9:
            store.sync()
            synced_bytes = size_of(path, "*.log")
    size = size_of(path, "*.log")
    for start in range(synced_bytes // page * page, size, page):
        found = read_once(with_zeros(path, "*.log", max(start, synced_bytes), min(start + page, size)))
        assert 10 <= len(found) < len(pairs)
        assert found == pairs[: len(found)]
    rotten = with_zeros(path, "*.log", page, 2 * page)
    for _ in range(2):  # the first refusal must not hide the damage from the next start
        with pytest.raises(StorageError, match="damaged"):
            read_once(rotten)
    store.close()


@pytest.mark.parametrize("is_synced", [False, True])
def test_a_hole_in_the_log_is_not_skipped_if_a_record_begins_at_the_next_block(tmp_path, is_synced):
    """Recovery stops at a run of zeros in the log, and reports damage if those bytes were synced.

    RocksDB itself skips zeros up to the end of a block of 32 KiB, and reports nothing.
    """
    path = tmp_path / "store"
    store = RocksStore(str(path))
    pairs = [(b"k%04d" % number, b"v" * 37) for number in range(700)]
    for number, pair in enumerate(pairs):
        store.write(put(pair))
        if number == (len(pairs) - 1 if is_synced else 0):
            store.sync()
    assert size_of(path, "*.log") == 64 * len(pairs)
    torn = with_zeros(path, "*.log", 64, 4096)
    store.close()
    if is_synced:
        with pytest.raises(StorageError, match="damaged"):
            read_once(torn)
    else:
        assert read_once(torn) == pairs[:1]


@pytest.mark.parametrize(("kept", "expected"), [(10, 20), (9, 9), (1, 1)])
def test_the_next_log_is_recovered_only_if_the_previous_one_is_whole(tmp_path, kept, expected):
    """If a log file has lost its end, recovery ignores the next log file.

    RocksDB begins another log without syncing the previous one, which may then lose its end.
    """
    path = tmp_path / "store"
    store = RocksStore(str(path))
    pairs = [(b"k%04d" % number, b"v" * 37) for number in range(20)]
    for pair in pairs:
        store.write(put(pair))
    copy = shutil.copytree(path, tmp_path / "copy")
    store.close()
    (log,) = copy.glob("*.log")
    records = log.read_bytes()
    assert len(records) == 64 * len(pairs)
    log.write_bytes(records[: 64 * kept])
    log.with_stem(f"{int(log.stem) + 10:06}").write_bytes(records[64 * 10 :])
    assert read_once(copy) == pairs[:expected]


def test_an_unsynced_record_of_the_manifest_may_be_torn_and_no_synced_one(synced):
    size = size_of(synced, "MANIFEST-*")
    torn = with_zeros(synced, "MANIFEST-*", size, size + 71)
    with max(torn.glob("MANIFEST-*")).open("r+b") as file:
        file.seek(size)
        file.write(b"crc!\x40\x00\x01abc")  # the header of a record of 64 bytes, and its first three
    assert len(read_once(torn)) == SYNCED_COUNT + 1
    rotten = with_zeros(synced, "MANIFEST-*", size - 20, size)
    with pytest.raises(StorageError):
        read_once(rotten)
    assert size_of(rotten, "MANIFEST-*") == size


def test_a_store_that_cannot_name_its_manifest_is_refused(synced):
    with pytest.raises(StorageError, match="damaged"):
        read_once(with_zeros(synced, "CURRENT", 0, size_of(synced, "CURRENT")))


def test_a_store_without_its_manifest_is_refused(synced: Path, tmp_path: Path) -> None:
    """A store without its CURRENT file is reported as damaged. RocksDB alone would create an empty store."""
    shutil.copytree(synced, tmp_path / "store")
    (tmp_path / "store" / "CURRENT").unlink()
    with pytest.raises(StorageError, match="damaged"):
        RocksStore(str(tmp_path / "store"))


def test_a_manifest_truncated_after_a_clean_close_is_refused(tmp_path: Path) -> None:
    """The loss of the manifest's last bytes, which list the tables written at a clean close, is detected."""
    path = tmp_path / "store"
    store = RocksStore(str(path))
    store.write(put((b"k", b"v")))
    store.close()
    size = size_of(path, "MANIFEST-*")
    assert read_truncated_copy(path, "MANIFEST-*", cut_to=size) == [(b"k", b"v")]
    with pytest.raises(StorageError):
        read_truncated_copy(path, "MANIFEST-*", cut_to=size - 1)


@pytest.mark.parametrize("witness", [b"", bytes(32), b"QLW1" + bytes(range(28))])
def test_an_unreadable_witness_file_is_ignored(synced: Path, tmp_path: Path, witness: bytes) -> None:
    """A store opens with all its data if only its SYNCED file is torn or corrupt."""
    shutil.copytree(synced, tmp_path / "store")
    (tmp_path / "store" / "SYNCED").write_bytes(witness)
    store = RocksStore(str(tmp_path / "store"))
    assert len(content(store)) == SYNCED_COUNT + 1
    store.close()


def test_opening_a_store_moves_unsynced_writes_to_a_new_table(tmp_path: Path) -> None:
    """Opening a store rewrites the unsynced writes of a crashed process into a new table.

    After a failed sync, the old log may exist only in memory, and no later sync of that file would save it.
    """
    code = (
        "import os, sys\n"
        "from quorumlog.host.ports import WriteBatch\n"
        "from quorumlog.host.store import RocksStore\n"
        "batch = WriteBatch()\n"
        "batch.put(b'a', b'unsynced')\n"
        "store = RocksStore(sys.argv[1])\n"
        "store.write(batch)\n"
        "os._exit(0)\n"
    )
    subprocess.run([sys.executable, "-c", code, str(tmp_path)], check=True, timeout=60)
    before = {path.name: path.stat().st_size for path in tmp_path.iterdir()}
    assert any(size for name, size in before.items() if name.endswith(".log"))
    store = RocksStore(str(tmp_path))
    try:
        after = {path.name: path.stat().st_size for path in tmp_path.iterdir()}
        assert [name for name in after if name.endswith(".sst") and name not in before]
        assert [name for name in after if name.startswith("MANIFEST-") and name not in before]
        assert not any(size for name, size in after.items() if name.endswith(".log") and name not in before)
        assert store.get(b"a") == b"unsynced"
    finally:
        store.close()


def test_a_table_whose_bytes_rot_is_never_read_wrongly(tmp_path: Path) -> None:
    """A flipped bit in a table is harmless or raises StorageError, and never yields wrong data.

    The state that a partition derives from its log relies on these checksums of RocksDB.
    """
    path = tmp_path / "store"
    store = RocksStore(str(path))
    store.write(put(*((b"k%04d" % number, b"value of %d" % number * 5) for number in range(500))))
    store.close()
    written, table, refused = read_once(path), max(path.glob("*.sst")), 0
    sound = table.read_bytes()
    for at in range(7, len(sound), len(sound) // 15):
        table.write_bytes(sound[:at] + bytes([sound[at] ^ 1]) + sound[at + 1 :])
        try:
            assert read_once(path) == written, at
        except StorageError:
            refused += 1
    assert refused > 5


def test_damage_that_a_background_compaction_finds_is_reported_as_damage(tmp_path: Path) -> None:
    """Corruption that a compaction finds raises StoreDamaged at the next write, sync and close.

    The node and `doctor` advise a rebuild only for StoreDamaged.
    """
    batch = put(*((b"k%04d" % number, os.urandom(200)) for number in range(500)))
    for _ in range(3):
        with closing(RocksStore(str(tmp_path))) as store:
            store.write(batch)
    table = min(tmp_path.glob("*.sst"))
    data = bytearray(table.read_bytes())
    data[len(data) // 2] ^= 1
    table.write_bytes(data)
    with suppress(StorageError), closing(RocksStore(str(tmp_path))) as store:
        store.write(batch)  # the fourth table makes a compaction due

    store = RocksStore(str(tmp_path))

    def write_until_it_fails() -> None:
        for _ in range(3_000):
            store.write(put((b"key", b"value")))
            time.sleep(0.01)

    for action in (write_until_it_fails, store.sync, store.close):
        with pytest.raises(StoreDamaged, match="checksum mismatch"):
            action()


def read_once(store: Path) -> list[tuple[bytes, bytes]]:
    """Open the store, return its key-value pairs, and close it. Raises StorageError if the store is damaged."""
    opened = RocksStore(str(store))
    try:
        return content(opened)
    finally:
        opened.close()


def test_a_reopened_store_keeps_its_bloom_filter(tmp_path: Path) -> None:
    for _ in range(2):
        RocksStore(str(tmp_path)).close()
    assert "filter_policy=bloomfilter" in max(tmp_path.glob("OPTIONS-*")).read_text()


def test_writes_go_on_while_the_store_is_behind_and_only_the_wait_blocks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    options = store_module._options()
    options.set_min_write_buffer_number_to_merge(8)  # no flush begins, as on a disk that hangs
    monkeypatch.setattr(store_module, "_options", lambda: options)
    with closing(RocksStore(str(tmp_path))) as store:
        for number in range(40):
            store.write(WriteBatch([("put", bytes([number]), bytes(1 << 20))]))
        assert store._db.property_int_value("rocksdb.num-immutable-mem-table") >= 3
        assert store._db.property_int_value("rocksdb.actual-delayed-write-rate") == 0
        pauses = []

        def flush(pause_s: float) -> None:
            pauses.append(pause_s)
            store._db.flush()

        monkeypatch.setattr(time, "sleep", flush)
        store.wait_while_behind()
        assert len(pauses) == 1
