"""The storage of a view: the latest value of each key, in memory or in a SQLite file, with the offsets read so far.

A view is rebuilt beside the old one. So each storage can create its `successor`, which readers see when it is complete.
"""

import json
import sqlite3
import threading
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import batched
from pathlib import Path
from typing import Any, Protocol

Change = tuple[str, bytes | None, int]
"""A key, its new value, and the partition of the record. The value None deletes the key."""
ENTRY_BYTES = 220  # at most, for the entries of both dictionaries, apart from the characters of the key and the value
KEYS_PER_QUERY = 500


class ViewError(Exception):
    """The error when a view cannot be opened, updated or read. The message names the problem in one sentence."""


class Entries(Protocol):
    """The interface of a view's storage: its keys and values, and how far the topic has been read."""

    positions: dict[int, int]  # partition -> offset of the next record
    epochs: dict[int, tuple[int, int]]  # partition -> `epoch` and `epoch_offset` of a StoredPosition; `apply` stores them
    complete_ms: int  # when the end of all partitions was reached for the last time
    topic_id: str

    def get(self, key: str) -> bytes | None: ...
    def keys(self) -> Sequence[str]: ...
    def __len__(self) -> int: ...

    def partitions_of(self, keys: Collection[str]) -> dict[str, int]:
        """Return from which partition each of these keys has its value, as far as that is known."""

    def apply(self, changes: Iterable[Change], positions: dict[int, int]) -> None:
        """Apply the changes in order, and store the new positions together with them."""

    def successor(self) -> Entries:
        """Create an empty storage of the same kind, in which the view is rebuilt."""

    def publish(self) -> None:
        """Make these entries, which are complete, the ones that the next start loads."""

    def close(self) -> None: ...


class MemoryEntries:
    """A view's storage in a dictionary, limited to about `bytes_max` bytes."""

    def __init__(self, bytes_max: int) -> None:
        self.positions: dict[int, int] = {}
        self.epochs: dict[int, tuple[int, int]] = {}
        self.complete_ms = 0
        self.topic_id = ""
        self._bytes_max = bytes_max
        self._bytes = 0
        self._values: dict[str, bytes] = {}
        self._partitions: dict[str, int] = {}

    def get(self, key: str) -> bytes | None:
        return self._values.get(key)

    def keys(self) -> Sequence[str]:
        return tuple(self._values)  # one step for Python, so the thread of the view cannot change the size meanwhile

    def __len__(self) -> int:
        return len(self._values)

    def partitions_of(self, keys: Collection[str]) -> dict[str, int]:
        return {key: self._partitions[key] for key in keys if key in self._partitions}

    def apply(self, changes: Iterable[Change], positions: dict[int, int]) -> None:
        for key, value, partition in changes:
            before = self._values.get(key)
            if before is not None:
                self._bytes -= len(before) + len(key) + ENTRY_BYTES
            if value is None:
                self._values.pop(key, None)
                self._partitions.pop(key, None)
                continue
            self._bytes += len(value) + len(key) + ENTRY_BYTES
            if self._bytes > self._bytes_max:
                raise ViewError(
                    f"it needs more than {self._bytes_max} bytes for {len(self._values)} keys; "
                    "raise memory_max_bytes, or give a path to keep it on disk"
                )
            self._values[key] = value
            self._partitions[key] = partition
        self.positions = self.positions | positions

    def successor(self) -> MemoryEntries:
        return MemoryEntries(self._bytes_max)

    def publish(self) -> None:
        """Do nothing: entries in memory do not survive the process."""

    def close(self) -> None:
        """Do nothing: no file is open."""


class DiskEntries:
    """A view's storage in a table of a SQLite file. One thread writes, several read.

    state        one row: the number of the complete table, and JSON: topic, topic id, positions, epochs, complete_ms
    entries_N    key, value, partition_ (NULL in rows from quorumlog 0.6)
    """

    def __init__(self, file: ViewFile, topic: str, number: int, about: dict[str, Any]) -> None:
        self._file = file
        self._topic = topic
        self._number = number
        self._table = f"entries_{number}"
        self.positions: dict[int, int] = {int(partition): offset for partition, offset in about.get("positions", {}).items()}
        self.epochs = {int(partition): (epoch, offset) for partition, (epoch, offset) in about.get("epochs", {}).items()}
        self.complete_ms: int = about.get("complete_ms", 0)
        self.topic_id: str = about.get("topic_id", "")
        with self._file.transaction() as connection:
            connection.execute(f"CREATE TABLE IF NOT EXISTS {self._table} (key blob PRIMARY KEY, value blob) WITHOUT ROWID")
            if not self._file.read("SELECT 1 FROM pragma_table_info(?) WHERE name = 'partition_'", self._table):
                connection.execute(f"ALTER TABLE {self._table} ADD COLUMN partition_ integer")

    def get(self, key: str) -> bytes | None:
        row = self._file.read(f"SELECT value FROM {self._table} WHERE key = ?", encoded(key))
        return row[0] if row else None

    def keys(self) -> Sequence[str]:
        with self._file.lock:
            return [decoded(key) for (key,) in self._file.connection.execute(f"SELECT key FROM {self._table}")]

    def __len__(self) -> int:
        return int(self._file.read(f"SELECT count(*) FROM {self._table}")[0])

    def partitions_of(self, keys: Collection[str]) -> dict[str, int]:
        partitions: dict[str, int] = {}
        for chunk in batched(map(encoded, keys), KEYS_PER_QUERY, strict=False):
            marks = ",".join("?" * len(chunk))
            query = f"SELECT key, partition_ FROM {self._table} WHERE partition_ NOT NULL AND key IN ({marks})"
            with self._file.lock:
                partitions |= {decoded(key): partition for key, partition in self._file.connection.execute(query, chunk)}
        return partitions

    def apply(self, changes: Iterable[Change], positions: dict[int, int]) -> None:
        latest = {encoded(key): (value, partition) for key, value, partition in changes}
        with self._file.transaction() as connection:
            gone = [(key,) for key, (value, _) in latest.items() if value is None]
            connection.executemany(f"DELETE FROM {self._table} WHERE key = ?", gone)
            kept = [(key, value, partition) for key, (value, partition) in latest.items() if value is not None]
            connection.executemany(f"INSERT OR REPLACE INTO {self._table} VALUES (?, ?, ?)", kept)
            self.positions = self.positions | positions
            connection.execute("UPDATE state SET about = ? WHERE number = ?", (self._about(), self._number))

    def _about(self) -> str:
        """Return the JSON that the `state` table stores for these entries."""
        about = {"topic": self._topic, "topic_id": self.topic_id, "positions": self.positions, "complete_ms": self.complete_ms}
        return json.dumps(about | {"epochs": self.epochs})

    def successor(self) -> DiskEntries:
        self._file.drop_all_but(self._table)
        return DiskEntries(self._file, self._topic, self._number + 1, {})

    def publish(self) -> None:
        """Make this table the one that the next start loads.

        The former one is dropped later, because a reader may be using it.
        """
        with self._file.transaction() as connection:
            connection.execute("UPDATE state SET number = ?, about = ?", (self._number, self._about()))

    def close(self) -> None:
        self._file.close()


class ViewFile:
    """The open SQLite file of a view. A lock serializes all reads and writes."""

    def __init__(self, path: str | Path) -> None:
        """Open or create the file, and lock it. Raises ViewError if another process uses it, or if it is no SQLite file."""
        self.lock = threading.RLock()
        if str(path) not in ("", ":memory:") and not Path(path).exists():
            with suppress(OSError):  # SQLite reports it
                Path(path).touch(0o600)  # it holds records; SQLite gives its log the same mode
        try:
            self.connection = sqlite3.connect(path, check_same_thread=False, timeout=1.0, isolation_level=None)
            self.connection.execute("PRAGMA locking_mode = EXCLUSIVE")
            self.connection.execute("PRAGMA journal_mode = WAL")
            self.connection.execute("PRAGMA synchronous = NORMAL")  # a crash of the machine can undo the last changes, not more
            with self.transaction() as connection:
                connection.execute("CREATE TABLE IF NOT EXISTS state (number integer, about text)")
        except sqlite3.OperationalError as error:
            raise ViewError(f"{path}: {error}; only one view at a time can use a file") from error
        except sqlite3.DatabaseError as error:
            raise ViewError(f"{path} is not the file of a view: {error}") from error

    @contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        with self.lock:
            self.connection.execute("BEGIN IMMEDIATE")
            with self.connection:  # commits, or rolls back
                yield self.connection

    def read(self, statement: str, *values: object) -> Any:
        """Execute a query, and return its first row or None."""
        with self.lock:
            return self.connection.execute(statement, values).fetchone()

    def drop_all_but(self, table: str) -> None:
        with self.transaction() as connection:
            for (name,) in connection.execute("SELECT name FROM sqlite_master WHERE name LIKE 'entries_%'").fetchall():
                if name != table:
                    connection.execute(f"DROP TABLE {name}")

    def close(self) -> None:
        with self.lock:
            self.connection.close()


def open_entries(path: str | Path, topic: str) -> DiskEntries:
    """Open or create a view's file, and return its stored entries. Raises ViewError, also if it belongs to another topic."""
    file = ViewFile(path)
    try:
        with file.transaction() as connection:
            if file.read("SELECT number FROM state") is None:
                connection.execute("INSERT INTO state VALUES (1, ?)", (json.dumps({"topic": topic}),))
            number, text = file.read("SELECT number, about FROM state")
            about = json.loads(text)
            if about["topic"] != topic:
                raise ViewError(f"{path} has a view of {about['topic']}, not of {topic}")
        file.drop_all_but(f"entries_{number}")  # the process has ended while it built a successor
        return DiskEntries(file, topic, number, about)
    except BaseException:
        file.close()
        raise


def encoded(key: str) -> bytes:
    return key.encode(errors="surrogateescape")


def decoded(key: bytes) -> str:
    """Decode a key as UTF-8 without loss: `encoded` restores the same bytes, even invalid ones."""
    return key.decode(errors="surrogateescape")
