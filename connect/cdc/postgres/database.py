"""The replication slot and the publication of a capture."""

from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Literal

from psycopg import sql

from quorumlog.admin.retry import attempts
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.position import Key
from quorumlog.connect.cdc.postgres.catalog import Attribute, CatalogRelation, PostgresCatalog, SourceTable, read_catalog
from quorumlog.connect.cdc.postgres.connection import PostgresConnection, Waits, connection_text
from quorumlog.connect.cdc.postgres.verdicts import GENERATED, create_publication_sql
from quorumlog.connect.cdc.source import TableFinding
from quorumlog.connect.errors import TransientDatabaseError
from quorumlog.connect.wal.lsn import lsn_of

OLDEST_VERSION, FAILOVER_VERSION = 13, 17
RELEASE_S, RELEASE_STEP_S = 5.0, 0.02  # for the server to notice that a stream has ended
SAMPLE_ROWS = 1000

LOG_END = "CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END"
SLOT = f"""\
SELECT confirmed_flush_lsn::text, active, plugin, database = current_database(), pg_wal_lsn_diff({LOG_END}, restart_lsn)::bigint,
       wal_status = 'lost' OR to_jsonb(s) ->> 'invalidation_reason' IS NOT NULL OR to_jsonb(s) ->> 'conflicting' = 'true',
       to_jsonb(s) ->> 'failover' = 'true'
FROM pg_replication_slots s WHERE slot_name = %s"""

LOCK_QUERY = """\
SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND granted AND objsubid = 1
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
    AND (classid::bigint << 32 | objid::bigint) = hashtextextended(%s, 0)"""

SERVER = """\
SELECT current_setting('wal_level'), pg_is_in_recovery(), quote_ident(current_user),
       current_setting('max_replication_slots')::int,
       (SELECT count(*) FROM pg_replication_slots WHERE slot_name <> %s AND NOT temporary),
       current_setting('max_wal_senders')::int, current_setting('transaction_read_only')::bool"""

FORBIDDEN = """\
SELECT oid::regprocedure::text FROM pg_proc
WHERE proname IN ('pg_logical_emit_message', 'pg_create_logical_replication_slot', 'pg_drop_replication_slot',
                  'pg_logical_slot_peek_binary_changes')
      AND 'bytea'::regtype <> ALL(proargtypes::oid[]) AND NOT has_function_privilege(oid, 'EXECUTE')"""

ROW_FILTER = "SELECT pg_get_expr(prqual, prrelid) FROM pg_publication_rel WHERE oid = %s"


@dataclass(frozen=True, slots=True)
class ReplicationSlot:
    """The state of the capture's replication slot."""

    confirmed: int  # the server may have removed its log before this LSN; 0 while the slot is being created
    is_active: bool
    is_lost: bool  # the server has removed what the slot needs
    lag_bytes: int  # how much of its log the server keeps for the slot
    is_failover: bool  # standbys can synchronize it


class CaptureDatabase:
    """A connection that manages a capture's lock, replication slot and publication.

    Methods raise TransientDatabaseError if a retry may help, otherwise CaptureError.
    """

    def __init__(self, url: str, name: str, waits: Waits | None = None) -> None:
        """Connect for the capture `name`, after which the slot and the publication are named."""
        self.url = connection_text(url)
        self.waits = waits or Waits()
        self.slot = self.publication = f"quorumlog_{name}"
        self.connection = PostgresConnection(self.url, self.waits)
        self.database = self.connection.raw.info.dbname
        self._rows = self.connection.rows
        self._lock = f"quorumlog {self.slot}"
        self.has_lock = False

    def close(self) -> None:
        if self.has_lock:
            with suppress(TransientDatabaseError):  # the server would take some time to notice the end of the connection
                self._rows("SELECT pg_advisory_unlock_all()")
        self.connection.close()

    def _replication(self) -> closing[PostgresConnection]:
        return closing(PostgresConnection(self.url, self.waits, is_replication=True))

    def try_lock(self) -> bool:
        """Try to take the advisory lock that admits one process per capture, and return whether that succeeded.

        The lock ends with the connection.
        """
        self.has_lock = bool(self._rows("SELECT pg_try_advisory_lock(hashtextextended(%s, 0))", [self._lock])[0][0])
        return self.has_lock

    def is_lock_taken(self) -> bool:
        """Return whether any session holds the capture's advisory lock."""
        return bool(self._rows(LOCK_QUERY, [self._lock]))

    def ping(self) -> None:
        self._rows("SELECT 1")

    # The server.

    def check(self) -> None:
        """Raise CaptureError if the server is too old, or its `wal_level` does not allow logical decoding."""
        if self.connection.version < OLDEST_VERSION:
            raise CaptureError(f"the database is PostgreSQL {self.connection.version}; needed is {OLDEST_VERSION} or later")
        level = self._rows("SHOW wal_level")[0][0]
        if level != "logical":
            raise CaptureError(f"the database has wal_level={level}; set wal_level=logical, and restart it")

    def findings(self) -> Iterator[TableFinding]:
        """Yield the problems with the server's settings and the user's privileges that hinder a capture."""
        level, is_standby, user, slots_max, slots, senders_max, is_read_only = self._rows(SERVER, [self.slot])[0]
        if is_standby:
            yield TableFinding("", "refused", "it is a standby; connect to the primary")
        elif is_read_only:
            reason = "its transactions are read-only, so the capture cannot create or change its publication"
            verdict: Literal["warning", "refused"] = "warning" if self.has_publication() else "refused"
            yield TableFinding("", verdict, reason, f"ALTER ROLE {user} SET default_transaction_read_only = off;")
        if self.connection.raw.info.parameter_status("server_encoding") == "SQL_ASCII":
            yield TableFinding("", "warning", "its encoding is SQL_ASCII, so a text that is not UTF-8 stops the capture")
        for (function,) in self._rows(FORBIDDEN):
            yield TableFinding(
                "", "refused", f"the user may not call {function}", f"GRANT EXECUTE ON FUNCTION {function} TO {user};"
            )
        if level != "logical":
            yield TableFinding(
                "", "refused", f"wal_level is {level}; change it and restart", "ALTER SYSTEM SET wal_level = logical;"
            )
        for setting, value, needed in (("max_replication_slots", slots_max, slots + 2), ("max_wal_senders", senders_max, 2)):
            if value < needed:
                reason = f"{setting} is {value}, and a copy needs {needed}; change it and restart"
                yield TableFinding("", "refused", reason, f"ALTER SYSTEM SET {setting} = {needed};")
        try:
            with self._replication():
                self.find_slot()
        except (TransientDatabaseError, CaptureError) as error:  # hosted servers grant replication in ways of their own
            is_denied = "walsender" in str(error) or "WAL sender" in str(error)
            yield TableFinding("", "refused", str(error), f"ALTER ROLE {user} REPLICATION;" if is_denied else "")

    def is_standby(self) -> bool:
        return bool(self._rows("SELECT pg_is_in_recovery()")[0][0])

    def log_end(self) -> int:
        """Write a message to the log, and return its LSN.

        It lies after everything that is committed now, and before the end of the log, so the stream reaches it.
        """
        return lsn_of(self._rows("SELECT pg_logical_emit_message(true, 'quorumlog', '')::text")[0][0])

    def timeline(self) -> int:
        """Return the server's current timeline id, which changes when a standby is promoted."""
        with self._replication() as connection:
            return int(connection.rows("IDENTIFY_SYSTEM")[0][1])

    def timeline_end(self, timeline: int) -> int:
        """Return the LSN up to which this server has the log of a timeline, an earlier one or its own."""
        with self._replication() as connection:
            _, current_timeline, end, _ = connection.rows("IDENTIFY_SYSTEM")[0]
            if int(current_timeline) <= timeline:
                return lsn_of(end)
            history = connection.rows(f"TIMELINE_HISTORY {current_timeline}")[0][1]
        lines = (history if isinstance(history, str) else history.decode(errors="replace")).splitlines()
        return next((lsn_of(line.split()[1]) for line in lines if line.split()[:1] == [str(timeline)]), 0)

    # Tables.

    def catalog(self, patterns: Sequence[str], *, only: int | None = None) -> PostgresCatalog:
        return read_catalog(self.connection, self.publication, patterns, only=only)

    def is_key_at_most(self, columns: Sequence[Attribute], key: Key, last: Key) -> bool:
        """Ask the server whether `key` sorts before or equals `last`, in the order of an index on these columns."""

        def row(values: Key) -> list[sql.Composable]:
            return [
                sql.SQL("CAST({} AS {}){}").format(
                    value, sql.SQL(column.sql_type), sql.SQL(f" COLLATE {column.sql_collation}" if column.sql_collation else "")
                )
                for column, value in zip(columns, values, strict=True)
            ]

        return not self._rows(sql.SQL("SELECT ") + is_greater(columns, row(key), row(last)))[0][0]

    def row_filter(self, table: SourceTable) -> list[sql.Composable]:
        """Return the publication's row filter for the table, as a list of zero or one SQL conditions."""
        rows = self._rows(ROW_FILTER, [table.membership]) if table.is_filtered else []
        return [sql.SQL(f"({text})") for (text,) in rows if text]

    def has_rows(self, partition: CatalogRelation, *, before: int | None = None) -> bool | None:
        """Return whether the partition has rows.

        With `before`, only rows of earlier transactions count, among a sample of `SAMPLE_ROWS`. Return None if the user may
        not read the partition, or it is gone.
        """
        condition = "" if before is None else f" WHERE age(xmin) > age('{before}'::xid)"
        query = f"SELECT EXISTS(SELECT FROM (SELECT xmin FROM ONLY {partition.sql_name} LIMIT {SAMPLE_ROWS}) sample{condition})"
        try:
            return bool(self.connection.wait_for(f"read {partition.sql_name}", query)[0][0])
        except CaptureError, TransientDatabaseError:
            self.ping()
            return None

    # The publication.

    def publish(self, catalog: PostgresCatalog) -> None:
        """Create or alter the publication to contain exactly the catalog's tables, as far as the user may change it."""
        publication = catalog.publication
        if publication is None:
            self._rows(create_publication_sql(self.publication, catalog.version))
        elif not publication.is_owned:
            return
        elif catalog.can_have_generated and not publication.has_generated:
            self._rows(f"ALTER PUBLICATION {self.publication} SET ({GENERATED})")
        ids = {table.root.id for table in catalog.tables}
        self.withdraw([name for table_id, name in publication.members.items() if table_id not in ids] if publication else [])
        for table in catalog.tables:  # one at a time, so that no lock is held while another one is awaited
            if not table.membership:
                statement = f"ALTER PUBLICATION {self.publication} ADD TABLE {table.sql_only}"
                self.connection.wait_for(f"publish {table.full_name}", statement)

    def withdraw(self, sql_names: Sequence[str]) -> None:
        """Remove these tables from the publication."""
        for name in sql_names:
            statement = f"ALTER PUBLICATION {self.publication} DROP TABLE ONLY {name}"
            self.connection.wait_for(f"remove {name} from the publication", statement)

    def has_publication(self) -> bool:
        return bool(self._rows("SELECT 1 FROM pg_publication WHERE pubname = %s", [self.publication]))

    # The slot.

    def find_slot(self) -> ReplicationSlot | None:
        rows = self._rows(SLOT, [self.slot])
        if not rows:
            return None
        confirmed, is_active, plugin, is_ours, lag_bytes, is_lost, is_failover = rows[0]
        if plugin != "pgoutput" or not is_ours:
            raise CaptureError(f"replication slot {self.slot} belongs to something else: choose another name for this capture")
        return ReplicationSlot(lsn_of(confirmed) if confirmed else 0, is_active, bool(is_lost), lag_bytes or 0, bool(is_failover))

    def released_slot(self) -> ReplicationSlot | None:
        """Return the slot, after waiting up to `RELEASE_S` for a stream that has just ended to release it."""
        for _ in attempts(RELEASE_S, pause_s=RELEASE_STEP_S):
            slot = self.find_slot()
            if slot is None or not slot.is_active:
                break
            self.waits.step()
        return slot

    def create_slot(self) -> int:
        """Create the replication slot, and return the LSN from which it has every commit.

        Waits until the transactions that run now have ended.
        """
        failover = ", failover => true" if self.connection.version >= FAILOVER_VERSION else ""
        statement = f"SELECT lsn::text FROM pg_create_logical_replication_slot(%s, 'pgoutput'{failover})"
        return lsn_of(self.connection.wait_for(f"create replication slot {self.slot}", statement, [self.slot])[0][0])

    def allow_failover(self, slot: ReplicationSlot) -> None:
        """Let standbys synchronize the slot, if the server supports that and the slot is not in use."""
        if self.connection.version >= FAILOVER_VERSION and not slot.is_failover and not slot.is_active:
            with self._replication() as connection:
                connection.rows(f"ALTER_REPLICATION_SLOT {self.slot} (FAILOVER true)")

    def drop_slot(self) -> bool:
        """Drop the replication slot, and return whether it existed. Raises TransientDatabaseError if it is in use."""
        slot = self.released_slot()
        if slot and slot.is_active:
            raise TransientDatabaseError(f"a capture is running with replication slot {self.slot}")
        return bool(slot and self._rows("SELECT pg_drop_replication_slot(%s)", [self.slot]))

    def drop(self) -> list[str]:
        """Drop the slot and, if the user owns it, the publication. Return the names of what was dropped."""
        for _ in attempts(RELEASE_S, pause_s=RELEASE_STEP_S):
            if self.has_lock or self.try_lock():  # a capture that copies does not use its slot
                break
        else:
            raise TransientDatabaseError(f"a capture is running with replication slot {self.slot}")
        dropped = [f"replication slot {self.slot}"] if self.drop_slot() else []
        if publication := self.catalog([]).publication:
            if publication.is_owned:
                self._rows(f"DROP PUBLICATION {self.publication}")
                dropped.append(f"publication {self.publication}")
            else:
                self.waits.notice(
                    f"publication {self.publication} stays; its owner can run `DROP PUBLICATION {self.publication}`"
                )
        return dropped


def is_greater(columns: Sequence[Attribute], left: Sequence[sql.Composable], right: Sequence[sql.Composable]) -> sql.Composed:
    """Build the SQL condition that the key `left` sorts after `right` in an index on these columns.

    Operators of types that are not built in are named with their schema: if it is not in `search_path`, the server may take
    others.
    """
    if not any(column.sql_operators for column in columns):
        return sql.SQL("ROW({}) > ROW({})").format(sql.SQL(", ").join(left), sql.SQL(", ").join(right))
    parts = {"left": left[0], "right": right[0], "schema": sql.SQL(columns[0].sql_operators or "pg_catalog")}
    greater = sql.SQL("{left} OPERATOR({schema}.>) {right}").format(**parts)
    if not columns[1:]:
        return greater
    rest = is_greater(columns[1:], left[1:], right[1:])
    return sql.SQL("{left} OPERATOR({schema}.>=) {right} AND ({greater} OR {rest})").format(**parts, greater=greater, rest=rest)
