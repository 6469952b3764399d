"""Reads tables in a transaction that sees exactly the commits up to a known set of GTIDs."""

import time
from collections.abc import Collection, Sequence
from contextlib import ExitStack, closing

from quorumlog.connect.cdc.errors import CaptureError, SnapshotError
from quorumlog.connect.cdc.events import Address, CapturedTable
from quorumlog.connect.cdc.mysql.catalog import MySqlCatalog, literals
from quorumlog.connect.cdc.mysql.columns import Definition, table_of
from quorumlog.connect.cdc.mysql.connection import LOCK_S, MySqlConnection, quoted
from quorumlog.connect.cdc.mysql.gtids import Gtids
from quorumlog.connect.cdc.position import Key
from quorumlog.connect.cdc.source import Rows
from quorumlog.connect.errors import TransientDatabaseError

ISOLATION = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ"
START = "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY"
# If no index has the order of a key, the server sorts. By default it then compares only 1,024 bytes of each value.
SORTING = f"SET max_sort_length = {2**15}, sort_buffer_size = {2**23}"
PROBE_S = 1.0  # between two checks whether DDL waits for the snapshot


class MySqlSnapshot:
    """The `DatabaseSnapshot` for MySQL and MariaDB, with connections of its own.

    It gives way to DDL, behind which the statements of services would wait.
    """

    def __init__(self, url: str, tables: Collection[tuple[str, str]]) -> None:
        self._names = {".".join(name): name for name in tables}
        with ExitStack() as on_failure:
            self._connection = on_failure.enter_context(closing(MySqlConnection(url)))
            self._connection.run(ISOLATION)
            self._connection.run(SORTING)
            _allow_long_queries(self._connection)
            self._guard = on_failure.enter_context(closing(MySqlConnection(url)))
            self._begin(list(tables))
            on_failure.pop_all()

    def _begin(self, tables: Sequence[tuple[str, str]]) -> None:
        """Start the snapshot's transaction for all of these tables, or on MySQL usually only for the first.

        A table that got its name after the start would be read as it was at the start: empty, perhaps. The start releases the
        locks of its own connection, so the guard holds them meanwhile.
        """
        self._connection.run("COMMIT")
        self._guard.run(f"SET lock_wait_timeout = {LOCK_S}")
        if self._connection.is_mariadb:
            _guard_names(self._guard, tables)
        else:
            tables = _block_writes(self._connection, self._guard, tables)
        gtids, file, offset = (_start_mariadb if self._connection.is_mariadb else _start_mysql)(self._connection)
        _block_ddl(self._connection, tables)
        self._guard.run("UNLOCK TABLES")
        self._guard.run("COMMIT")
        self._tables, self._probe = tables, _Probe(self._guard, tables)
        self.gtids = gtids
        self.lsn = gtids.lsn
        self.address: Address = {"server_id": 0, "file": file, "pos": int(offset), "row": 0}

    def read(self, full_name: str, after: Key | None) -> tuple[CapturedTable, Rows]:
        """Return a table and its rows in key order, after the key `after`.

        On MySQL, each table may get a new transaction, so `lsn` and `address` can advance.
        """
        name = self._names[full_name]
        names = list(self._names.values())
        if name not in self._tables:
            self._begin(names[names.index(name) :])
        columns, key = MySqlCatalog(self._connection).describe(*name)
        table = table_of(*name, columns, key)
        query = _selection(name, columns)
        if after:
            query += f" WHERE {_after(literals(columns, table, after), after)}"
        if key:
            query += f" ORDER BY {', '.join(map(quoted, key))}"
        return table, self._probe.giving_way(self._connection.scan(query, [column.decoder() for column in columns]))

    def close(self) -> None:
        with closing(self._guard):
            self._connection.close()


class _Probe:
    """A periodic check that ends a read with SnapshotError if DDL waits for it. It uses a second connection of its owner."""

    def __init__(self, guard: MySqlConnection, tables: Collection[tuple[str, str]]) -> None:
        self._guard = guard
        self._tables = tables
        self._probe_at = time.monotonic() + PROBE_S
        guard.run("SET lock_wait_timeout = 1")

    def giving_way(self, rows: Rows) -> Rows:
        """Yield the rows, but raise SnapshotError if DDL waits for one of the tables."""
        with closing(rows):
            for row in rows:
                yield row
                if time.monotonic() >= self._probe_at:
                    self._probe()

    def _probe(self) -> None:
        """Raise SnapshotError if a new reader of the tables has to wait, which it does behind waiting DDL.

        The process list would not do: the capture's user may not see the sessions of others.
        """
        started_at = time.monotonic()
        try:
            _block_ddl(self._guard, self._tables)
        except TransientDatabaseError as error:
            raise SnapshotError(str(error)) from error
        self._probe_at = time.monotonic() + max(PROBE_S, 20 * (time.monotonic() - started_at))


def scan(url: str, name: tuple[str, str]) -> tuple[CapturedTable, Rows]:
    """Return a table and its rows as they are when the first is read, without blocking writes."""
    with closing(MySqlConnection(url)) as connection:
        columns, key = MySqlCatalog(connection).describe(*name)

    def rows() -> Rows:
        with closing(MySqlConnection(url)) as connection, closing(MySqlConnection(url)) as guard:
            connection.run(ISOLATION)
            _allow_long_queries(connection)
            scanned = connection.scan(_selection(name, columns), [column.decoder() for column in columns])
            yield from _Probe(guard, [name]).giving_way(scanned)

    return table_of(*name, columns, key), rows()


def _selection(name: tuple[str, str], columns: Sequence[Definition]) -> str:
    if not columns:
        raise TransientDatabaseError(f"table {'.'.join(name)} does not exist any more")
    return f"SELECT {', '.join(column.selection(quoted(column.name)) for column in columns)} FROM {quoted(*name)}"


def _allow_long_queries(connection: MySqlConnection) -> None:
    connection.run(f"SET {'max_statement_time' if connection.is_mariadb else 'max_execution_time'} = 0")


def _block_ddl(connection: MySqlConnection, tables: Collection[tuple[str, str]]) -> None:
    """Take metadata locks on the tables, which block DDL until the connection's transaction ends, if there is one."""
    for name in tables:
        connection.run(f"SELECT * FROM {quoted(*name)} LIMIT 0")


def _guard_names(guard: MySqlConnection, tables: Collection[tuple[str, str]]) -> None:
    """Begin a transaction on the guard connection that keeps the tables from being renamed or altered."""
    guard.run("START TRANSACTION READ ONLY")
    _block_ddl(guard, tables)


def _block_writes(
    connection: MySqlConnection, guard: MySqlConnection, tables: Sequence[tuple[str, str]]
) -> Sequence[tuple[str, str]]:
    """Block writes to the first table or, failing that, to the whole server. Return the tables that are locked.

    LOCK TABLES names only one: with two, it can cause a deadlock, and the server then rolls back the service's transaction.
    FLUSH TABLES comes second: even if it times out, each table that a long query uses is blocked until that query ends.
    """
    try:
        guard.run(f"LOCK TABLES {quoted(*tables[0])} READ")
    except (CaptureError, TransientDatabaseError) as error:  # no privilege, or the table always has writers
        _guard_names(guard, tables)
        try:
            connection.run("FLUSH TABLES WITH READ LOCK")
        except CaptureError:
            remedy = "; grant LOCK TABLES" if isinstance(error, CaptureError) else ""
            raise type(error)(f"a copy cannot lock {'.'.join(tables[0])}: {error}{remedy}") from error
        return tables
    return tables[:1]


def _start_mariadb(connection: MySqlConnection) -> tuple[Gtids, str, str]:
    """Start a snapshot on MariaDB, and return its GTIDs, log file and offset."""
    connection.run(START)
    status = dict(connection.run("SHOW STATUS LIKE 'binlog_snapshot_%'"))
    file = status["Binlog_snapshot_file"]
    offset = status["Binlog_snapshot_position"]
    gtids = connection.value("BINLOG_GTID_POS(%s, %s)", file, int(offset))
    if gtids is None:  # the file has an event that is larger than max_allowed_packet
        raise TransientDatabaseError(f"the server knows no GTID for position {offset} of {file}; FLUSH BINARY LOGS helps")
    return connection.gtids(gtids), file, offset


def _start_mysql(connection: MySqlConnection) -> tuple[Gtids, str, str]:
    """Start a snapshot on MySQL, and return its GTIDs, log file and offset.

    Writes must be blocked meanwhile, because MySQL does not say which commits a snapshot sees.
    """
    connection.run(START)
    gtids, (file, offset, *_) = connection.committed(), connection.log_status()
    connection.run("UNLOCK TABLES")
    return gtids, file, offset


def _after(parts: Sequence[tuple[Definition, str]], key: Key) -> str:
    """Build the condition `(a, b) > (1, 2)` in the expanded form for which the server searches the index."""
    definition, value = parts[0]
    column = quoted(definition.name)
    if not key[0].isprintable():  # only then can the padding matter; the server must read the table from its beginning
        column, value = definition.sortable(column), definition.sortable(value)
    return f"{column} > {value}" + (f" OR {column} = {value} AND ({_after(parts[1:], key[1:])})" if parts[1:] else "")
