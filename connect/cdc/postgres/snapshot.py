"""Reads the rows of tables from a consistent snapshot.

A snapshot does not protect against statements that rewrite, empty or replace a table: it then sees no rows, or other ones. So a
table is locked first, and then compared with the shape that it had before the snapshot. The lock would make such statements wait,
and all queries of the service behind them. It is therefore held for one table only, and released if another session waits for it.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from itertools import islice

from psycopg import sql

from quorumlog.connect.cdc.errors import CaptureError, SnapshotError
from quorumlog.connect.cdc.events import Address, CapturedTable
from quorumlog.connect.cdc.position import Key
from quorumlog.connect.cdc.postgres.catalog import PostgresType, SourceTable
from quorumlog.connect.cdc.postgres.connection import PostgresConnection, translating_errors
from quorumlog.connect.cdc.postgres.database import CaptureDatabase, is_greater
from quorumlog.connect.cdc.postgres.shapes import TableShape, shape_of
from quorumlog.connect.cdc.source import Rows
from quorumlog.connect.errors import TransientDatabaseError
from quorumlog.connect.wal.lsn import lsn_of

YIELD_S, YIELD_ROWS = 0.5, 100  # between two checks whether another session waits
BEGIN = "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY"
NO_SORT = "SET LOCAL enable_sort = off"  # a sort sends no row until its end, and the copy could not yield meanwhile
WAITING = "SELECT pid FROM pg_locks WHERE NOT granted AND locktype = 'relation' AND %s = ANY(pg_blocking_pids(pid)) LIMIT 1"
BOUNDS = "SELECT coalesce(pg_get_partition_constraintdef(oid), 'true') FROM pg_class WHERE oid = ANY(%s::oid[])"
Describe = Callable[[SourceTable, Mapping[int, PostgresType]], CapturedTable]


class PostgresSnapshot:
    """The `DatabaseSnapshot` for PostgreSQL: a transaction that sees everything committed before `lsn`, and nothing after."""

    def __init__(self, database: CaptureDatabase, shapes: Mapping[str, TableShape], describe: Describe) -> None:
        """Open the snapshot, which waits until the running transactions have ended. `shapes` must not be newer than this call."""
        self._database = database
        self._shapes = dict(shapes)
        self._describe = describe
        self._connection = PostgresConnection(database.url, database.waits)
        try:
            self.lsn = self._begin()
        except BaseException:
            self.close()
            raise
        self.address: Address = {"sequence": f'[null,"{self.lsn}"]', "lsn": self.lsn}

    def _begin(self) -> int:
        """Import the snapshot of a temporary slot, and return its LSN.

        Only the creation of a slot connects what a query sees with an address in the log.
        """
        with closing(PostgresConnection(self._database.url, self._database.waits, is_replication=True)) as exporting:
            slot = f"{self._database.slot[:45]}_copy_{exporting.process_id}"
            command = f"CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT"
            _, lsn, snapshot, _ = exporting.wait_for("begin a copy", command)[0]
            self._connection.rows(f"{BEGIN}; SET TRANSACTION SNAPSHOT '{snapshot}'; {NO_SORT}; SAVEPOINT unlocked")
            exporting.rows(f"DROP_REPLICATION_SLOT {slot}")
        return lsn_of(lsn)

    def close(self) -> None:
        self._connection.close()

    def read(self, full_name: str, after: Key | None, partitions: Sequence[int] = ()) -> tuple[CapturedTable, Rows]:
        """Lock a table, and return it with its rows after the key `after`, in key order.

        `partitions` limits the rows to these partitions. Raises SnapshotError if the table was altered.
        """
        self._lock(full_name, self._current(full_name)[0])
        table, types = self._current(full_name)
        conditions = self._database.row_filter(table)
        if table.partitions:  # the lock does not prevent ATTACH PARTITION
            ids = ", ".join(str(partition_id) for partition_id in partitions or [partition.id for partition in table.partitions])
            conditions.append(sql.SQL(f"tableoid = ANY(ARRAY[{ids}]::oid[])"))
        if partitions:  # lets the server skip the others
            bounds = " OR ".join(f"({row[0]})" for row in self._connection.rows(BOUNDS, [list(partitions)]))
            conditions.append(sql.SQL(f"({bounds or 'false'})"))
        return self._describe(table, types), self._rows(table, query_of(table, after, conditions))

    def _current(self, full_name: str) -> tuple[SourceTable, Mapping[int, PostgresType]]:
        """Return the table's current definition and types. Raises SnapshotError if it differs from its shape."""
        shape = self._shapes[full_name]
        catalog = self._database.catalog(["*"], only=shape.id)
        table = catalog.find(full_name)
        if table is None or not shape.is_like(shape_of(table, catalog.types)):
            self._database.waits.notice(f"{full_name} was altered after the copy began; the copy continues with a new snapshot")
            raise SnapshotError
        return table, catalog.types

    def _lock(self, full_name: str, table: SourceTable) -> None:
        try:
            self._connection.wait_for(f"copy {full_name}", f"SELECT FROM {table.sql_only} LIMIT 0")
        except CaptureError, TransientDatabaseError:
            self._current(full_name)
            raise

    def _rows(self, table: SourceTable, query: sql.Composed) -> Rows:
        """Yield the query's rows, and then release the table's lock.

        The copy of a table without a key could not continue later, so it does not give way to other sessions.
        """
        rows = rows_of(self._connection, table, query)
        yield from _yielding(self._database, self._connection, table, rows) if table.key else rows
        self._connection.rows("ROLLBACK TO unlocked")


def scan(database: CaptureDatabase, table: SourceTable) -> Rows:
    """Yield the table's current rows in any order, over a new connection. Raises SnapshotError if it blocks another session."""
    with closing(PostgresConnection(database.url, database.waits)) as connection:
        query = _selection(table, database.row_filter(table))
        yield from _yielding(database, connection, table, rows_of(connection, table, query))


def _yielding(database: CaptureDatabase, connection: PostgresConnection, table: SourceTable, rows: Rows) -> Rows:
    """Yield the rows, but raise SnapshotError if another session waits for a lock of the connection."""
    checked_at = time.monotonic()
    with closing(rows):
        for row in rows:
            yield row
            yield from islice(rows, YIELD_ROWS - 1)
            if time.monotonic() - checked_at >= YIELD_S:
                checked_at = time.monotonic()
                if waiting := database.connection.rows(WAITING, [connection.process_id]):
                    database.waits.notice(f"the copy of {table.full_name} yields to process {waiting[0][0]}")
                    raise SnapshotError


def query_of(table: SourceTable, after: Key | None, conditions: Sequence[sql.Composable]) -> sql.Composed:
    """Build the SELECT for a table's rows that meet the conditions, in key order and after the key `after`, if any."""
    key = [sql.Identifier(name) for name in table.key]
    if after:
        conditions = [*conditions, is_greater(table.key_attributes, key, [sql.Literal(value) for value in after])]
    query = _selection(table, conditions)
    return query + sql.SQL(" ORDER BY ") + sql.SQL(", ").join(key) if key else query


def _selection(table: SourceTable, conditions: Sequence[sql.Composable]) -> sql.Composed:
    names = sql.SQL(", ").join(sql.Identifier(column.name) for column in table.columns)
    query = sql.SQL("SELECT {} FROM {}").format(names, sql.SQL(table.sql_only))
    return query + sql.SQL(" WHERE ") + sql.SQL(" AND ").join(conditions) if conditions else query


def rows_of(connection: PostgresConnection, table: SourceTable, query: sql.Composed) -> Rows:
    """Yield the rows of a query as texts, using COPY."""
    try:
        with (
            translating_errors(),
            connection.raw.cursor() as cursor,
            cursor.copy(sql.SQL("COPY ({}) TO STDOUT").format(query)) as copy,
        ):
            yield from copy.rows() if table.columns else (() for _ in copy)
    except CaptureError as error:
        raise CaptureError(f"cannot read {table.full_name}: {error}") from error
