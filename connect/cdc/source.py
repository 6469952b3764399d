"""The interface between a capture and a database. Methods raise DatabaseError if a retry may help, otherwise CaptureError."""

from collections.abc import Callable, Collection, Generator, Sequence
from dataclasses import dataclass
from typing import Literal, Protocol

from quorumlog.connect.cdc.config import matches
from quorumlog.connect.cdc.envelope import Server
from quorumlog.connect.cdc.events import Address, Table
from quorumlog.connect.cdc.position import Key, Position
from quorumlog.connect.cdc.streaming import Streaming
from quorumlog.connect.cdc.writers import Format, Writer
from quorumlog.connect.wal.pgoutput import Row

Store = Callable[[Position], None]  # commits a position to the cluster
Rows = Generator[Row, None, None]


@dataclass(frozen=True, slots=True)
class Listed:
    """A table that is to be captured."""

    full_name: str
    has_key: bool
    rows: int  # an estimate; -1 if there is none


@dataclass(frozen=True, slots=True)
class Status:
    """The state of a capture and its stored position, as shown to the operator."""

    state: str  # not started, starting, copying, running, not streaming, or lost
    position: str | None  # as the database writes it


@dataclass(frozen=True, slots=True)
class Finding:
    """A line of `quorumlog cdc check`. A table has one with the verdict `ok`, or one for each of its problems."""

    table: str  # its full name; empty if the finding is about the server or the user
    verdict: Literal["ok", "warning", "refused"]
    reason: str = ""
    sql: str = ""  # statements that remove the reason, each with its semicolon

    def __str__(self) -> str:
        return f"{self.table or 'the database'}: {self.reason}" + (f"; run `{self.sql}`" if self.sql else "")


class Observer(Protocol):
    """The receiver of a source's notices for the operator. It can also end the source's long waits."""

    def on_notice(self, text: str) -> None: ...

    def on_wait(self) -> None:
        """Let the observer end a long wait by raising an exception. A waiting source calls this several times a second."""


class Snapshot(Protocol):
    """A consistent view of the tables: everything committed before `lsn`, and nothing after."""

    lsn: int
    address: Address

    def read(self, full_name: str, after: Key | None) -> tuple[Table, Rows]:
        """Return a table and its rows in key order, if it has a key, beginning after the key `after`.

        This method and the rows may raise SnapshotError.
        """

    def close(self) -> None: ...


class Stream(Protocol):
    """An open stream of a database's log, which passes the changes to a `Streaming`."""

    def advance(self, timeout_s: float) -> bool:
        """Pass the next message of the log to the `Streaming`. Return False if none arrives in time."""

    def confirm(self, lsn: int) -> None:
        """Tell the database that everything before `lsn` is in the cluster, so that it may discard that log."""

    def close(self) -> None: ...


class Source(Protocol):
    """A connection to the captured database, for one attempt of a capture. The methods are in the order of their use."""

    server: Server

    def check(self) -> list[Finding]:
        """Return findings on whether the server and each table can be captured.

        It changes nothing, and needs no other call before it.
        """

    def take_turn(self) -> bool:
        """Try to take the lock that admits one process per capture name, and return whether this one holds it.

        `close` releases it.
        """

    def tables(self) -> list[Listed]:
        """List the tables to capture, and check that the settings of the server and of the tables permit a capture."""

    def start(self, stored: Position | None, store: Store) -> Position:
        """Return the position at which the capture continues or begins.

        If it differs from `stored`, it is passed to `store` first. Raises LostChangesError.
        """

    def snapshot(self) -> Snapshot:
        """Open a consistent snapshot from which tables can be copied."""

    def scan(self, full_name: str, stored: Position) -> tuple[Table, Rows]:
        """Return a table and its current rows in any order, for a comparison with its topic.

        Call `tables` first. The rows may raise SnapshotError.
        """

    def writer(self, table: Table, encoding: Format) -> Writer:
        """Return the encoder of this table's events in the given format."""

    def log_end(self) -> int:
        """Return an address that the stream reaches when it has delivered everything that is committed now."""

    def stream(self, streaming: Streaming) -> Stream:
        """Open the stream of changes at the position of `streaming`."""

    def is_up_to(self, table: Table, key: Key, last: Key) -> bool:
        """Return whether `key` sorts before or equals `last`, in the order of `Snapshot.read`."""

    def keep_turn(self) -> None:
        """Keep the lock from `take_turn` alive. Call it every few seconds. Raises DatabaseError if the lock is lost."""

    def lag_bytes(self) -> int | None:
        """Return how much of its log the database keeps for the capture, or None if it keeps nothing for it."""

    def status(self, stored: Position | None) -> Status: ...

    def drop(self) -> list[str]:
        """Remove the capture's objects from the database, and return their names. Raises DatabaseError if the capture runs."""

    def close(self) -> None: ...


def still_captured(stored: Position, patterns: Sequence[str], existing: Collection[str]) -> Position:
    """Return the stored position without the tables that are no longer captured, which become stale.

    This is for logs that have the changes of all tables. A dropped table stays: its last changes may not be published yet.
    """
    kept = {name for name in stored.tables if name in existing or (matches(patterns, name) and stored.is_copied(name))}
    removed = stored.tables.keys() - kept  # if one of them returns, its topic has rows that were deleted meanwhile
    return stored.without(removed).with_stale(sorted(removed))
