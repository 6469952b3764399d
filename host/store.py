"""The node's key-value store in RocksDB."""

import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import rocksdict

from quorumlog.host.files import flush_drive
from quorumlog.host.ports import StorageError, WriteBatch
from quorumlog.host.store_integrity import StoreDamaged, Witness, mark_holes
from quorumlog.host.store_tables import TablePrefetcher

OPEN_FILES_MAX = 56  # a compaction or a search may need a few more
DELETED_SINGLY_MAX = 30  # keys of a range; more get a range deletion, which slows down later reads
# The store is behind with so many full memtables, or tables of level 0. RocksDB's own limits are far higher, because it would
# block the thread that writes, which is the event loop.
FULL_MEMTABLES_BEHIND, MEMTABLES_MAX = 2, 32
NEW_TABLES_BEHIND, NEW_TABLES_MAX = 20, 1000
BEHIND_PAUSE_S, BEHIND_WAIT_MAX_S = 0.005, 5.0
_OPTIONS_DIRECTORY = str(Path(__file__).with_name("store_options"))
_MIB = 1024 * 1024
_FIRST_PAGE_COUNT = 32  # many scans want one pair
_PAGE_COUNT_MAX = 2048
_PAGE_BYTES = _MIB
_IO_ERRORS_OF_DAMAGE = ("No such file", "Input/output error")


class RocksStore:
    """Implements `KVStore` with RocksDB. The node opens it at its start, and closes it when it stops.

    A write goes to the write-ahead log without a sync: it survives a crash of the process, but not a power failure. `sync` makes
    all earlier writes durable with `flush_wal`, which lets other threads run; a write with `sync=True` would hold the GIL during
    the fsync. After the first failure every write and sync fails, because it is no longer known what is durable.
    """

    def __init__(self, path: str, *, on_failed_sync: Callable[[], None] = lambda: None) -> None:
        """Open or create the store. Raises StorageError, also if another process has it open."""
        self.path = path
        self._on_failed_sync = on_failed_sync
        self._witness = Witness(path)
        self._witness.check_manifest()
        try:
            self._db = self._open(path)
        except StoreDamaged:
            raise
        except Exception as error:  # rocksdict has no class of its own for RocksDB's errors
            raise _classify(error)(f"cannot open the store {path}: {error}") from error
        self._open_witness()
        self._tables = TablePrefetcher(path, self._db.live_files)
        self._write_lock = threading.Lock()
        self._sync_lock = threading.Lock()
        self._written_count = 0  # batches written since the store was opened
        self._synced_count = 0  # those of them that are known to be durable; never more than `_written_count`
        self._unchecked_bytes = 0  # written since the background work was last found to keep pace
        self._failure: StorageError | None = None
        self._closed = False

    def get(self, key: bytes) -> bytes | None:
        try:
            value: bytes | None = self._db.get(key)
        except Exception as error:
            raise self._read_error(error) from error
        return value

    def write(self, batch: WriteBatch) -> None:
        with self._write_lock:
            self._check_not_failed()
            try:
                changes = _to_rocks(batch, self._db)
                self._unchecked_bytes += changes.size_in_bytes()
                self._db.write(changes)
            except Exception as error:
                raise self._record_failure("write to", error) from error.with_traceback(None)  # its frames may have an iterator
            self._written_count += 1

    def sync(self) -> None:
        target = self._written_count
        # Callers queue up here. The first one syncs all earlier writes, so the others often need no sync of their own.
        with self._sync_lock:
            self._check_not_failed()
            if self._synced_count >= target:
                return
            covered = self._written_count
            sequence = self._db.latest_sequence_number()
            try:
                self._db.flush_wal(True)
                flush_drive(self.path)
                self._witness.record(sequence)
            except Exception as error:
                self._on_failed_sync()
                raise self._record_failure("sync", error) from error
            self._synced_count = covered

    def wait_while_behind(self) -> None:
        if self._unchecked_bytes < _MIB:
            return
        deadline = time.monotonic() + BEHIND_WAIT_MAX_S
        while self._is_behind():
            if time.monotonic() >= deadline:
                return
            time.sleep(BEHIND_PAUSE_S)
        self._unchecked_bytes = 0

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the keys and values with start <= key < end, in ascending order.

        They are read in pages, so a concurrent write is seen if its key comes after the current page.

        No RocksDB iterator outlives a page: it would keep the store open after `close`, and old versions on the disk.
        """
        page_count = _FIRST_PAGE_COUNT
        while page := self._page(start, end, page_count):
            yield from page
            start = page[-1][0] + b"\0"  # the smallest key after the last one
            page_count = min(page_count * 4, _PAGE_COUNT_MAX)

    def floor(self, key: bytes, lowest: bytes) -> tuple[bytes, bytes] | None:
        # No lower bound in the options: rocksdict 0.3.29 takes set_iterate_lower_bound for an upper one.
        try:
            iterator = self._db.iter()
            iterator.seek_for_prev(key)
            pair = (iterator.key(), iterator.value()) if iterator.valid() else None
            iterator.status()  # raises what made the iterator invalid, unless that was the beginning
        except Exception as error:
            raise self._read_error(error) from error
        return pair if pair and pair[0] >= lowest else None

    def prefetcher(self, lowest: bytes, highest: bytes) -> Callable[[], None] | None:
        try:
            return self._tables.prefetcher(lowest, highest)
        except Exception as error:
            raise self._read_error(error) from error

    def close(self) -> None:
        """Flush the tables and close the store; may be called twice. Raises StorageError, but releases the store even then."""
        with self._sync_lock, self._write_lock:
            if self._closed:
                return
            self._closed = True
            try:
                sequence = self._db.latest_sequence_number()
                self._db.close()
                if self._failure is None:
                    flush_drive(self.path)
                    self._witness.record(sequence)
            except Exception as error:
                raise self._record_failure("close", error) from error
            finally:
                self._witness.close()

    def _is_behind(self) -> bool:
        full_memtables = self._db.property_int_value("rocksdb.num-immutable-mem-table") or 0
        new_tables = int(self._db.property_value("rocksdb.num-files-at-level0") or 0)
        return full_memtables >= FULL_MEMTABLES_BEHIND or new_tables >= NEW_TABLES_BEHIND

    def _open(self, path: str) -> rocksdict.Rdict:
        mark_holes(path)
        self._check_logs(path)
        try:
            return _open_for_writing(path)
        except Exception as error:
            if "Corruption" not in str(error) or not self._witness.truncate_torn_manifest():
                raise
        return _open_for_writing(path)

    def _check_logs(self, path: str) -> None:
        """Raise StoreDamaged if the write-ahead logs have lost synced writes, without changing them.

        An open for writing would delete the logs, and with them the valid records after the damage.
        """
        if not any(log.stat().st_size for log in Path(path).glob("*.log")):
            return
        try:
            reader = rocksdict.Rdict(path, _options(), access_type=rocksdict.AccessType.read_only(False))
        except Exception:
            return  # the open for writing repairs a torn manifest, and reports anything else
        sequence = reader.latest_sequence_number()
        del reader  # `close` would flush, which a reader cannot
        self._witness.check_sequence(sequence)

    def _open_witness(self) -> None:
        try:
            self._witness.check_sequence(self._db.latest_sequence_number())
            self._witness.open_file()
        except StoreDamaged:
            self._db.close()
            raise
        except OSError as error:
            self._db.close()
            raise StorageError(str(error)) from error

    def _page(self, start: bytes, end: bytes, count_max: int) -> list[tuple[bytes, bytes]]:
        """Return the first pairs of a range, up to `count_max` and about _PAGE_BYTES; at least one unless the range is empty."""
        if start >= end:
            return []
        options = rocksdict.ReadOptions()
        options.set_iterate_upper_bound(end)
        try:
            return _read_page(self._db.iter(read_opt=options), start, count_max)
        except Exception as error:
            raise self._read_error(error) from error.with_traceback(None)  # its frames have the iterator

    def _read_error(self, error: Exception) -> StorageError:
        return _classify(error)(f"cannot read the store {self.path}: {error}")

    def _check_not_failed(self) -> None:
        if self._failure:
            error_class = type(self._failure)
            raise error_class(f"the store {self.path} failed before: {self._failure}")

    def _record_failure(self, action: str, error: Exception) -> StorageError:
        """Record a failure, so that all later writes and syncs fail, and return its StorageError.

        That is StoreDamaged if RocksDB reports damage, which one of its background compactions has found.
        """
        error_class = StoreDamaged if str(error).startswith("Corruption") else StorageError
        self._failure = error_class(f"cannot {action} the store {self.path}: {error}")
        return self._failure


def repair_store(path: str) -> None:
    """Make a store of the valid tables and log records in a directory. It discards the rest, so use it only on a copy."""
    try:
        rocksdict.Rdict.repair(path, _options())
    except Exception as error:
        raise _classify(error)(f"cannot repair the store {path}: {error}") from error


def _classify(error: Exception) -> type[StorageError]:
    """Return StoreDamaged for an error of RocksDB, unless its cause is outside the files, such as a full disk or a lock."""
    text = str(error)
    is_io_error = isinstance(error, OSError) or text.startswith("IO error")
    if isinstance(error, rocksdict.DbClosedError) or (is_io_error and not any(cause in text for cause in _IO_ERRORS_OF_DAMAGE)):
        return StorageError
    return StoreDamaged


def _read_page(iterator: rocksdict.RdictIter, start: bytes, count_max: int) -> list[tuple[bytes, bytes]]:
    page: list[tuple[bytes, bytes]] = []
    size = 0
    iterator.seek(start)
    while iterator.valid() and len(page) < count_max and size < _PAGE_BYTES:
        page.append((iterator.key(), iterator.value()))
        size += len(page[-1][1])
        iterator.next()
    iterator.status()  # raises what made the iterator invalid, unless that was the end
    return page


def _to_rocks(batch: WriteBatch, db: rocksdict.Rdict) -> rocksdict.WriteBatch:
    """Translate a batch for RocksDB. Nothing else may be written to `db` before the result, which depends on its keys."""
    changes = rocksdict.WriteBatch(raw_mode=True)
    put_keys = []
    for operation, first, second in batch.operations:
        match operation:
            case "put":
                changes.put(first, second)
                put_keys.append(first)
            case "delete":
                changes.delete(first)
            case "delete_range":
                _delete_stored_keys(db, first, second, changes)
                for key in put_keys:
                    if first <= key < second:
                        changes.delete(key)
            case _:
                raise AssertionError(operation)
    return changes


def _delete_stored_keys(db: rocksdict.Rdict, start: bytes, end: bytes, changes: rocksdict.WriteBatch) -> None:
    """Add to `changes` the deletion of the keys that `db` has in a range: singly, or as the range from the first to the last.

    Callers repeat ranges such as "all below this offset". If RocksDB got them as they are, they would nest, and its memory for
    nested range deletions is quadratic in their number.
    """
    options = rocksdict.ReadOptions()
    options.set_iterate_upper_bound(end)
    iterator = db.iter(read_opt=options)
    iterator.seek(start)
    keys: list[bytes] = []
    while iterator.valid() and len(keys) <= DELETED_SINGLY_MAX:
        keys.append(iterator.key())
        iterator.next()
    iterator.status()  # raises what made the iterator invalid, unless that was the end
    if len(keys) <= DELETED_SINGLY_MAX:
        for key in keys:
            changes.delete(key)
        return
    iterator.seek_to_last()
    iterator.status()
    changes.delete_range(keys[0], iterator.key() + b"\0")


def peek(path: str, key: bytes) -> bytes | None:
    """Return a value of the store at `path` without changing any of its files. Raises StorageError."""
    try:
        with tempfile.TemporaryDirectory() as links:  # rocksdict writes a JSON file even if it only reads
            for file in Path(path).absolute().iterdir():
                if file.suffix != ".json":
                    Path(links, file.name).symlink_to(file)
            value: bytes | None = rocksdict.Rdict(links, _options(), access_type=rocksdict.AccessType.read_only(False)).get(key)
    except Exception as error:
        raise _classify(error)(f"cannot read the store {path}: {error}") from error
    return value


def _open_for_writing(path: str) -> rocksdict.Rdict:
    """Open or create the store. Unless the column family is named, an existing one loses its cache size and Bloom filter."""
    options = _options()
    return rocksdict.Rdict(path, options, column_families={"default": options})


def _options() -> rocksdict.Options:
    """Return RocksDB's options for a small store: about 44 MiB of memory, 64 open files, and two background threads."""
    _, column_families = rocksdict.Options.load_latest(_OPTIONS_DIRECTORY)  # they are in raw mode
    options = column_families["default"]
    options.create_if_missing(True)
    # A power failure may tear any unsynced page of the write-ahead log. Recovery stops at the first damaged record, and the
    # witness refuses the store if that is before the last sync.
    options.set_wal_recovery_mode(rocksdict.DBRecoveryMode.point_in_time())
    options.set_paranoid_checks(True)
    options.set_write_buffer_size(8 * _MIB)
    options.set_target_file_size_base(8 * _MIB)  # a search for cold keys first reads whole tables (`store_tables.py`)
    options.set_max_write_buffer_number(MEMTABLES_MAX)
    options.set_level_zero_slowdown_writes_trigger(NEW_TABLES_MAX)
    options.set_level_zero_stop_writes_trigger(NEW_TABLES_MAX)
    options.set_max_total_wal_size(64 * _MIB)
    options.set_max_background_jobs(2)
    options.set_max_open_files(OPEN_FILES_MAX)
    options.set_table_cache_num_shard_bits(0)  # with the default of 64 shards, each would keep one table open
    options.set_memtable_prefix_bloom_ratio(0.02)
    options.set_memtable_whole_key_filtering(True)  # most searches are for event ids that are not there
    options.set_max_log_file_size(_MIB)
    options.set_keep_log_file_num(2)
    options.set_stats_dump_period_sec(0)
    options.set_stats_persist_period_sec(0)
    tables = rocksdict.BlockBasedOptions()
    tables.set_block_cache(rocksdict.Cache(24 * _MIB))
    tables.set_bloom_filter(10, False)
    # Filters and indexes grow with the keys. They share the cache in small blocks, so the memory has a bound.
    tables.set_cache_index_and_filter_blocks(True)
    tables.set_index_type(rocksdict.BlockBasedIndexType.two_level_index_search())
    tables.set_partition_filters(True)
    tables.set_pin_top_level_index_and_filter(True)
    options.set_block_based_table_factory(tables)
    return options
