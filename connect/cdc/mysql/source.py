"""The `CaptureSource` for MySQL and MariaDB. The capture stores nothing there, and the server keeps no log for it."""

import time
from collections.abc import Callable, Generator, Sequence
from contextlib import closing
from dataclasses import replace
from functools import cache

from quorumlog.connect.cdc.config import Config
from quorumlog.connect.cdc.discovery import REST, Discovery
from quorumlog.connect.cdc.envelope import SourceDescription
from quorumlog.connect.cdc.errors import CaptureError, DatabaseWentBack, LostChangesError
from quorumlog.connect.cdc.events import CapturedTable
from quorumlog.connect.cdc.findings import with_allowances
from quorumlog.connect.cdc.kinds import simple
from quorumlog.connect.cdc.mysql.catalog import MySqlCatalog, literals
from quorumlog.connect.cdc.mysql.checks import findings
from quorumlog.connect.cdc.mysql.connection import SILENCE_S, MySqlConnection
from quorumlog.connect.cdc.mysql.dump import Dump
from quorumlog.connect.cdc.mysql.gtids import Gtids
from quorumlog.connect.cdc.mysql.history import KeyHistory
from quorumlog.connect.cdc.mysql.landmarks import find_landmark, gtids_in, read_landmark
from quorumlog.connect.cdc.mysql.losses import server_losses, table_losses
from quorumlog.connect.cdc.mysql.omissions import omitted_gtid
from quorumlog.connect.cdc.mysql.refresh import refresh
from quorumlog.connect.cdc.mysql.settings import check_filters, check_settings
from quorumlog.connect.cdc.mysql.snapshot import MySqlSnapshot, scan
from quorumlog.connect.cdc.mysql.stream import Binlog, DescribedColumns
from quorumlog.connect.cdc.position import CapturePosition, Key, Landmark
from quorumlog.connect.cdc.source import (
    CaptureStatus,
    ListedTable,
    Rows,
    SourceObserver,
    Store,
    TableFinding,
    drop_uncaptured_tables,
)
from quorumlog.connect.cdc.streaming import StreamRun
from quorumlog.connect.cdc.writers import EventEncoder, EventFormat
from quorumlog.connect.errors import TransientDatabaseError

LOCK_IDLE_TIMEOUT_S = 120  # after which the server ends a silent connection, and its lock
FIELDS = (
    simple("table", "string", optional=True),
    simple("server_id", "int64"),
    simple("gtid", "string", optional=True),
    simple("file", "string"),
    simple("pos", "int64"),
    simple("row", "int32"),
    simple("thread", "int64", optional=True),
    simple("query", "string", optional=True),
)


class MySqlSource:
    def __init__(self, config: Config, observer: SourceObserver | None = None) -> None:
        self._url = config.database
        self._patterns = config.tables
        self._lock = f"quorumlog_{config.name}"
        self._config = config
        self._described = DescribedColumns()
        self._discovery = Discovery(config.tables, observer)
        self._notify: Callable[[str], None] = observer.on_notice if observer else lambda _text: None
        self._on_wait: Callable[[], None] = observer.on_wait if observer else lambda: None
        self._connection = MySqlConnection(self._url)
        self._catalog = MySqlCatalog(self._connection)
        self._describe = cache(self._catalog.describe)
        self._tables: dict[tuple[str, str], ListedTable] = {}
        self._settings: dict[str, str] = {}  # of the server
        self._to_copy: list[tuple[str, str]] = []
        self._snapshot: MySqlSnapshot | None = None  # of the copy
        self._landmark_at = 0.0  # the earliest time of the next search for the landmark of a copy
        flavor = "mariadb" if self._connection.is_mariadb else "mysql"
        self.server = SourceDescription(
            config.name, flavor, flavor, FIELDS, lambda table: {"db": table.schema, "table": table.name}
        )

    def check(self) -> list[TableFinding]:
        return findings(self._connection, self._catalog, self._config)

    def try_lock(self) -> bool:
        """Try to take the capture's named lock, and return whether that succeeded.

        It waits for a second: the server may not have noticed yet that the previous attempt has ended.
        """
        self._connection.run(f"SET wait_timeout = {LOCK_IDLE_TIMEOUT_S}")
        return bool(self._connection.value("GET_LOCK(%s, 1)", self._lock) == "1")

    def tables(self) -> list[ListedTable]:
        self._settings = dict(self._connection.run("SHOW GLOBAL VARIABLES"))
        check_settings(self._settings, is_mariadb=self._connection.is_mariadb)
        self._tables = self._catalog.listed(self._patterns)
        self._described = DescribedColumns(self.log_end(), self._catalog.listed_columns)
        _, _, only, ignored = self._connection.log_status()
        check_filters({database for database, _ in self._tables}, only=only, ignored=ignored)
        return list(self._tables.values())

    def start(self, stored: CapturePosition | None, store: Store) -> CapturePosition:
        _, _, only, ignored = self._connection.log_status()
        losses = list(server_losses(self._settings, has_filters=bool(only or ignored)))
        for name, columns in self._catalog.listed_columns.items():
            losses += table_losses(self._connection, name, columns, self._catalog.listed_keys[name], self._settings)
        self._refuse(losses)
        if stored is None:
            gtids = self._connection.committed()
            position = CapturePosition(gtids.lsn, token=str(gtids))
        else:
            position = drop_uncaptured_tables(stored, self._patterns, {table.full_name for table in self._tables.values()})
            if stored.partial and (gone := sorted(filter(stored.is_copied, stored.tables.keys() - position.tables.keys()))):
                # `partial` has counted their changes, too.
                raise CaptureError(f"a large transaction is published in part; let the capture finish it with table {gone[0]}")
        position = self._check_log(position)
        position = replace(position, catalog=self._history(position).encode())
        if self._connection.is_mariadb and position.unbroken_from is None:
            position = replace(position, unbroken_from=position.token)
        if position.last_commit is None:
            landmark = read_landmark(self._url, self._connection.gtids(position.token), self._connection.committed())
            position = replace(position, last_commit=landmark)
        self._to_copy = [name for name, table in self._tables.items() if not position.is_copied(table.full_name)]
        if position != stored:
            store(position)
        return position

    def _check_changed_table(self, name: tuple[str, str]) -> None:
        """Raise CaptureError if a table has got a key with which its topic would lack changes."""
        columns, key = self._catalog.describe(*name)
        if columns:  # it still exists
            self._refuse(list(table_losses(self._connection, name, columns, key, self._settings)))

    def _refuse(self, losses: Sequence[TableFinding]) -> None:
        """Raise CaptureError for the losses that `incomplete_tables` does not allow."""
        names = [table.full_name for table in self._tables.values()]
        if refused := [loss for loss in with_allowances(losses, names, self._config) if loss.verdict == "refused"]:
            raise CaptureError("\n".join(map(str, refused)))

    def _history(self, position: CapturePosition) -> KeyHistory:
        """Return the history to store: the stored one for tables whose copy has begun, and the current keys of the others."""
        stored = KeyHistory.decode(position.catalog)
        keys = {".".join(name): list(key) for name, key in self._catalog.listed_keys.items() if len(key) > 1}
        keys |= {name: key for name, key in stored.keys.items() if name in position.tables}
        return KeyHistory(keys, {name: columns for name, columns in stored.dropped.items() if name in position.tables})

    def _check_log(self, position: CapturePosition) -> CapturePosition:
        """Raise LostChangesError if the binary log cannot be read from the position, or is not the one that was published.

        Return the position with the place of its latest landmark in this log. This runs before a copy, which may take hours.
        """
        committed = self._connection.committed()
        try:
            gtids = self._connection.gtids(position.token)
        except ValueError:
            gtids = None
        if gtids is None or gtids.lsn != position.lsn:
            raise LostChangesError(_lacking(position.token, committed))
        landmarks = [landmark for landmark in (position.last_commit, position.last_copy) if landmark and landmark.proof]
        landmark = max(landmarks, default=Landmark(0))
        self._check_committed([gtids, *map(self._connection.gtids, gtids_in(landmark))], committed)
        placed = find_landmark(self._url, landmark, committed)
        with closing(Dump(self._url, gtids)) as dump:
            dump.read(SILENCE_S)
        if not landmarks or (placed.place and placed == landmark):
            return position
        if gtid := omitted_gtid(self._url, self._connection, position, landmark, self._on_wait):
            raise DatabaseWentBack(
                f"transaction {gtid} is published, but the server has left it out: it was restored without that transaction, "
                "or has skipped it as a replica"
            )
        return replace(position, last_commit=placed) if landmark == position.last_commit else replace(position, last_copy=placed)

    def _check_committed(self, published: Sequence[Gtids], committed: Gtids) -> None:
        """Raise LostChangesError unless the server has all these transactions.

        Those of another server may still arrive. A server that lacks its own has gone back, and will use their GTIDs again.
        """
        lacking = [gtids for gtids in published if not gtids.is_within(str(committed))]
        for gtids in lacking:
            if not gtids.of_server(self._connection.server()).is_within(str(committed)):
                raise DatabaseWentBack(
                    f"the GTIDs {str(gtids)!r} are published, but the server has {str(committed)!r}: it has lost transactions "
                    "of its own, so it was restored, reset or replaced"
                )
        if lacking:
            raise LostChangesError(_lacking(str(lacking[0]), committed))

    def with_landmarks(self, position: CapturePosition) -> CapturePosition:
        """Return the position with the landmark of its latest copy. The stream adds those of its transactions.

        MySQL may take a snapshot for each table, and the server needs time to find a transaction. So a later snapshot gets no
        landmark if the last search was too recent.
        """
        started_at = time.monotonic()
        known_lsn = max(landmark.lsn for landmark in (position.last_commit, position.last_copy, Landmark(0)) if landmark)
        if self._snapshot is None or position.copy_lsn <= known_lsn or started_at < self._landmark_at:
            return position
        landmark = read_landmark(self._url, self._snapshot.gtids, self._connection.committed())
        self._landmark_at = started_at + REST * (time.monotonic() - started_at)
        return replace(position, last_copy=landmark)

    def snapshot(self) -> MySqlSnapshot:
        self._snapshot = MySqlSnapshot(self._url, self._to_copy)
        return self._snapshot

    def scan(self, full_name: str, stored: CapturePosition) -> tuple[CapturedTable, Rows]:
        return scan(self._url, self._name(full_name))

    def _name(self, full_name: str) -> tuple[str, str]:
        for name, table in self._tables.items():
            if table.full_name == full_name:
                return name
        raise TransientDatabaseError(f"table {full_name} was created again after the start")

    def writer(self, table: CapturedTable, encoding: EventFormat) -> EventEncoder:
        return encoding.rows(self.server, table)

    def log_end(self) -> int:
        return self._connection.committed().lsn

    def stream(self, streaming: StreamRun) -> BinlogStream:
        self._discovery.streaming = streaming
        gtids = self._connection.gtids(streaming.position.token)
        binlog = Binlog(
            streaming,
            gtids,
            self._catalog,
            described=self._described,
            recopy=self._config.recopy,
            notify=self._notify,
            on_altered=self._check_changed_table,
        )
        steps = refresh(streaming, self.log_end, lambda full_name: MySqlSnapshot(self._url, [self._name(full_name)]))
        return BinlogStream(Dump(self._url, gtids), binlog, streaming, steps)

    def is_key_at_most(self, table: CapturedTable, key: Key, last: Key) -> bool:
        columns, _ = self._describe(table.schema, table.name)
        left, right = (
            ", ".join(column.sortable(value) for column, value in literals(columns, table, values)) for values in (key, last)
        )
        return bool(self._connection.value(f"({left}) <= ({right})") == "1")

    def keep_lock_alive(self) -> None:
        self._connection.value("1")  # the lock ends only with the connection
        self._discovery.search(self._catalog.names, self.check)

    def lag_bytes(self) -> None:
        return None

    def status(self, stored: CapturePosition | None) -> CaptureStatus:
        is_running = bool(self._connection.value("IS_USED_LOCK(%s)", self._lock))
        if stored is None:
            return CaptureStatus("starting" if is_running else "not started", None)
        try:
            self._check_log(stored)
        except LostChangesError:
            return CaptureStatus("lost", stored.token)
        is_copied = all(stored.is_copied(table.full_name) for table in self._tables.values())
        return CaptureStatus("not streaming" if not is_running else "running" if is_copied else "copying", stored.token)

    def drop(self) -> list[str]:
        if not self.try_lock():
            raise TransientDatabaseError(f"a capture is running with the lock {self._lock}")
        return []

    def close(self) -> None:
        self._connection.close()


def _lacking(published: str, committed: Gtids) -> str:
    return (
        f"the GTIDs {published!r} are published, but the server has {str(committed)!r}: "
        "it is a replica that is behind, or it was reset or replaced"
    )


class BinlogStream:
    """The `LogStream` of the binary log, which also refreshes stale tables between transactions. It closes its parts."""

    def __init__(self, dump: Dump, binlog: Binlog, streaming: StreamRun, refreshing: Generator[bool]) -> None:
        self._dump = dump
        self._binlog = binlog
        self._streaming = streaming
        self._refreshing = refreshing

    def advance(self, timeout_s: float) -> bool:
        if self._binlog.release() if self._streaming.is_in_transaction else next(self._refreshing):
            return True
        event = self._dump.read(timeout_s)
        if event is not None:
            self._binlog.on_event(event)
        return event is not None

    def confirm(self, lsn: int) -> None:
        """Do nothing: the server removes its log by age."""

    def close(self) -> None:
        self._refreshing.close()
        self._binlog.close()
        self._dump.close()
