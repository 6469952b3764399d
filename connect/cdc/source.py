"""The interface between a capture and a database.

Methods raise TransientDatabaseError if a retry may help, otherwise CaptureError.
"""

from collections.abc import Callable, Collection, Generator, Sequence
from dataclasses import dataclass
from typing import Literal, Protocol

from quorumlog.connect.cdc.config import matches
from quorumlog.connect.cdc.envelope import SourceDescription
from quorumlog.connect.cdc.events import Address, CapturedTable
from quorumlog.connect.cdc.position import CapturePosition, Key
from quorumlog.connect.cdc.streaming import StreamRun
from quorumlog.connect.cdc.writers import EventEncoder, EventFormat
from quorumlog.connect.wal.pgoutput import Row

Store = Callable[[CapturePosition], None]  # commits a position to the cluster
Rows = Generator[Row]


@dataclass(frozen=True, slots=True)
class ListedTable:
    """A table that is to be captured."""

    full_name: str
    has_key: bool
    rows: int  # an estimate; -1 if there is none


@dataclass(frozen=True, slots=True)
class CaptureStatus:
    """The state of a capture and its stored position, as shown to the operator."""

    state: str  # not started, starting, copying, running, not streaming, or lost
    position: str | None  # as the database writes it


@dataclass(frozen=True, slots=True)
class TableFinding:
    """A line of `quorumlog cdc check`. A table has one with the verdict `ok`, or one for each of its problems."""

    table: str  # its full name; empty if the finding is about the server or the user
    verdict: Literal["ok", "warning", "refused"]
    reason: str = ""
    sql: str = ""  # statements that remove the reason, each with its semicolon

    def __str__(self) -> str:
        return f"{self.table or 'the database'}: {self.reason}" + (f"; run `{self.sql}`" if self.sql else "")


class SourceObserver(Protocol):
    """The receiver of a source's notices for the operator. It can also end the source's long waits."""

    def on_notice(self, text: str) -> None: ...

    def on_wait(self) -> None:
        """Let the observer end a long wait by raising an exception. A waiting source calls this several times a second."""


class DatabaseSnapshot(Protocol):
    """A consistent view of the tables: everything committed before `lsn`, and nothing after."""

    lsn: int
    address: Address

    def read(self, full_name: str, after: Key | None) -> tuple[CapturedTable, Rows]:
        """Return a table and its rows in key order, if it has a key, beginning after the key `after`.

        This method and the rows may raise SnapshotError.
        """

    def close(self) -> None: ...


class LogStream(Protocol):
    """An open stream of a database's log, which passes the changes to a `StreamRun`."""

    def advance(self, timeout_s: float) -> bool:
        """Pass the next message of the log to the `StreamRun`. Return False if none arrives in time."""

    def confirm(self, lsn: int) -> None:
        """Tell the database that everything before `lsn` is in the cluster, so that it may discard that log."""

    def close(self) -> None: ...


class CaptureSource(Protocol):
    """A connection to the captured database, for one attempt of a capture. The methods are in the order of their use."""

    server: SourceDescription

    def check(self) -> list[TableFinding]:
        """Return findings on whether the server and each table can be captured.

        It changes nothing, and needs no other call before it.
        """

    def try_lock(self) -> bool:
        """Try to take the lock that admits one process per capture name, and return whether this one holds it.

        `close` releases it.
        """

    def tables(self) -> list[ListedTable]:
        """List the tables to capture, and check that the settings of the server and of the tables permit a capture."""

    def start(self, stored: CapturePosition | None, store: Store) -> CapturePosition:
        """Return the position at which the capture continues or begins.

        If it differs from `stored`, it is passed to `store` first. Raises LostChangesError, which is a DatabaseWentBack if
        the log lacks a landmark of `stored`.
        """

    def with_landmarks(self, position: CapturePosition) -> CapturePosition:
        """Return the position with landmarks for all that it has published. Call it before each position is stored."""

    def snapshot(self) -> DatabaseSnapshot:
        """Open a consistent snapshot from which tables can be copied."""

    def scan(self, full_name: str, stored: CapturePosition) -> tuple[CapturedTable, Rows]:
        """Return a table and its current rows in any order, for a comparison with its topic.

        Call `tables` first. The rows may raise SnapshotError.
        """

    def writer(self, table: CapturedTable, encoding: EventFormat) -> EventEncoder:
        """Return the encoder of this table's events in the given format."""

    def log_end(self) -> int:
        """Return an address that the stream reaches when it has delivered everything that is committed now."""

    def stream(self, streaming: StreamRun) -> LogStream:
        """Open the stream of changes at the position of `streaming`."""

    def is_key_at_most(self, table: CapturedTable, key: Key, last: Key) -> bool:
        """Return whether `key` sorts before or equals `last`, in the order of `DatabaseSnapshot.read`."""

    def keep_lock_alive(self) -> None:
        """Keep the lock from `try_lock` alive. Call it every few seconds. Raises TransientDatabaseError if the lock is lost."""

    def lag_bytes(self) -> int | None:
        """Return how much of its log the database keeps for the capture, or None if it keeps nothing for it."""

    def status(self, stored: CapturePosition | None) -> CaptureStatus: ...

    def drop(self) -> list[str]:
        """Remove the capture's objects from the database, and return their names.

        Raises TransientDatabaseError if the capture runs.
        """

    def close(self) -> None: ...


def drop_uncaptured_tables(stored: CapturePosition, patterns: Sequence[str], existing: Collection[str]) -> CapturePosition:
    """Return the stored position without the tables that are no longer captured, which become stale.

    This is for logs that have the changes of all tables. A dropped table stays: its last changes may not be published yet.
    """
    kept = {name for name in stored.tables if name in existing or (matches(patterns, name) and stored.is_copied(name))}
    removed = stored.tables.keys() - kept  # if one of them returns, its topic has rows that were deleted meanwhile
    return stored.without_copies(removed).with_stale(sorted(removed))
