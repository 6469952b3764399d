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
def test_answers_like_a_dictionary(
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
    """Neither the number of pairs nor their size is limited by a page."""
    pairs = [(b"k%05d" % number, b"v" * (number % 7)) for number in range(5000)]
    large = [(b"l%d" % number, bytes(700_000)) for number in range(5)]
    store.write(put(*pairs, *large))
    assert content(store) == pairs + large


def test_writes_go_on_during_a_scan(store: RocksStore) -> None:
    """A scan that is half done survives deletions and a closed store releases its directory although one was begun."""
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
    """Only what was written since the last sync is synced."""
    flushes = count_flushes(store, monkeypatch)
    store.sync()
    assert flushes == []
    store.write(put((b"k", b"v")))
    store.sync()
    store.sync()
    assert flushes == [True]


def test_concurrent_syncs_share_one_flush(store: RocksStore, monkeypatch: pytest.MonkeyPatch) -> None:
    """Eight threads that wait together need at most the flush under way and one more."""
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
    """A second try could lie, so there is none (fsyncgate)."""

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
    """Two openers at once, or a read after the end, are StorageErrors."""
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
    """All that was written before the kill is there, unsynced, and batches are whole."""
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
    """Record every flush of the log; the first one reports `entered` and waits for `release`."""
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
    """A store as a crash leaves it: two tables, a log, every write synced but the last one."""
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


def reopened(store: Path, name: str, *, cut_to: int) -> list[tuple[bytes, bytes]]:
    """What a copy holds whose last file of that kind was cut. Raises StorageError if it is refused."""
    copy = Path(tempfile.mkdtemp(dir=store.parent)) / "store"
    shutil.copytree(store, copy)
    with max(copy.glob(name)).open("r+b") as file:
        file.truncate(cut_to)
    return read_once(copy)


def size_of(store: Path, name: str) -> int:
    return max(store.glob(name)).stat().st_size


def test_what_was_never_synced_may_be_missing(synced: Path) -> None:
    """The end of the log, as a power cut tears it: the store opens with all that was synced."""
    size = size_of(synced, "*.log")
    assert len(reopened(synced, "*.log", cut_to=size)) == SYNCED_COUNT + 1
    assert len(reopened(synced, "*.log", cut_to=size - 5)) == SYNCED_COUNT


@pytest.mark.parametrize("share", [0.0, 0.3, 0.6, 0.9])
@pytest.mark.parametrize("name", ["*.log", "MANIFEST-*", "*.sst"])
def test_a_store_that_lost_what_was_synced_is_refused(synced: Path, name: str, share: float) -> None:
    """RocksDB alone takes a log or a manifest that was cut for a torn one, and forgets without a word."""
    with pytest.raises(StorageError):
        reopened(synced, name, cut_to=int(size_of(synced, name) * share))


def with_zeros(store: Path, name: str, start: int, end: int) -> Path:
    """A copy in which these bytes of the last file of that kind never reached the disk."""
    copy = shutil.copytree(store, Path(tempfile.mkdtemp(dir=store.parent)) / "store")
    with max(copy.glob(name)).open("r+b") as file:
        file.seek(start)
        file.write(bytes(end - start))
    return copy


def test_any_unsynced_page_of_the_log_may_be_torn_and_no_synced_one(tmp_path):
    """The store opens with the writes before the page, and without any behind it."""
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
    """RocksDB itself skips zeros up to the end of a block of 32 KiB, and reports nothing."""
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
    """RocksDB begins another log without syncing the previous one, which may then lose its end."""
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
    """RocksDB alone would begin an empty one."""
    shutil.copytree(synced, tmp_path / "store")
    (tmp_path / "store" / "CURRENT").unlink()
    with pytest.raises(StorageError, match="damaged"):
        RocksStore(str(tmp_path / "store"))


def test_what_was_written_at_the_close_is_witnessed_too(tmp_path: Path) -> None:
    """The tables that a clean stop writes are in the manifest's last bytes."""
    path = tmp_path / "store"
    store = RocksStore(str(path))
    store.write(put((b"k", b"v")))
    store.close()
    size = size_of(path, "MANIFEST-*")
    assert reopened(path, "MANIFEST-*", cut_to=size) == [(b"k", b"v")]
    with pytest.raises(StorageError):
        reopened(path, "MANIFEST-*", cut_to=size - 1)


@pytest.mark.parametrize("witness", [b"", bytes(32), b"QLW1" + bytes(range(28))])
def test_a_witness_that_cannot_be_read_asks_for_nothing(synced: Path, tmp_path: Path, witness: bytes) -> None:
    """It was being written when the power failed, or its own bytes have rotted: the store is as good as before."""
    shutil.copytree(synced, tmp_path / "store")
    (tmp_path / "store" / "SYNCED").write_bytes(witness)
    store = RocksStore(str(tmp_path / "store"))
    assert len(content(store)) == SYNCED_COUNT + 1
    store.close()


def test_what_a_dead_process_had_not_synced_is_in_a_new_table_once_the_store_is_open(tmp_path: Path) -> None:
    """Its log may be in memory only, after a failed sync: no later sync of that file would save it."""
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
    """What a partition derives from its log rests on it: RocksDB's checksums tell, and the node stops."""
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
    """RocksDB reports it at the next write and at the close. Only for StoreDamaged do the node and `doctor` advise a rebuild."""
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
    """All that it holds. Raises StorageError if it is refused."""
    opened = RocksStore(str(store))
    try:
        return content(opened)
    finally:
        opened.close()
