"""Turns the events of the binary log into changes.

If an event hides changes of a table, the table is copied again, or the capture stops.

https://mariadb.com/kb/en/2-binlog-event-header/

event         seconds since 1970 int32, type int8, server id int32, size int32, end in the file int32, flags int16, body, CRC-32
transaction   GTID, then one statement such as DDL; or GTID, BEGIN (only MySQL), table maps and rows, XID or COMMIT
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from struct import Struct
from typing import Protocol
from zlib import crc32

from quorumlog.connect.cdc.errors import LostChangesError
from quorumlog.connect.cdc.events import Address, EventOrigin, RowChange
from quorumlog.connect.cdc.mysql.columns import Definition, table_of
from quorumlog.connect.cdc.mysql.gtids import Gtids
from quorumlog.connect.cdc.mysql.headers import HEADER, EventType, mariadb_gtid, mysql_gtid
from quorumlog.connect.cdc.mysql.history import KeyHistory
from quorumlog.connect.cdc.mysql.landmarks import place_of, proof_of
from quorumlog.connect.cdc.mysql.statements import Name, Statement, StatementEffect, savepoint_of, words_of
from quorumlog.connect.cdc.mysql.table_map import EventBytes, Lookup, TableMap, parse_table_map
from quorumlog.connect.cdc.mysql.transaction_buffer import TransactionBuffer
from quorumlog.connect.cdc.position import Landmark
from quorumlog.connect.cdc.streaming import StreamRun
from quorumlog.connect.errors import TransientDatabaseError

QUERY = Struct("<11xH")  # a query begins with the size of its variables
LOAD_BYTES = 13  # that LOAD DATA has before the variables
SQL_MODE, CHARSET, CATALOG = 1, 4, 6  # a query's variables
VARIABLE_BYTES = {0: 4, 1: 8, 3: 4, 4: 2}
NO_BACKSLASH_ESCAPES, STRICT = 2**20, 2**21 | 2**22  # in sql_mode
STANDALONE, PREPARED_XA = 1, 64  # flags of MariaDB's GTID
USES_TEMPORARY_TABLE = 4  # a flag of an event
ROWS_V1, ROWS_V2 = {23: "c", 24: "u", 25: "d"}, {30: "c", 31: "u", 32: "d"}
UNREADABLE_ROWS = {39: "binlog_row_value_options=PARTIAL_JSON", **dict.fromkeys(range(166, 172), "log_bin_compress=ON")}
UNREADABLE = {26: "an incident", 40: "a compressed transaction", 42: "a GTID with a tag", 165: "a compressed statement"}


class CatalogLookup(Lookup, Protocol):
    """The lookups in the server's current catalog that the stream needs. `MySqlCatalog` implements them."""

    @property
    def is_case_sensitive(self) -> bool:
        """Whether the server distinguishes upper and lower case in table names."""

    def describe(self, database: str, name: str) -> tuple[Sequence[Definition], Sequence[str]]:
        """Return the table's current columns and key, both empty if the table does not exist."""

    def primary_key(self, database: str, table: str) -> Sequence[str]: ...


@dataclass(frozen=True, slots=True)
class DescribedColumns:
    """The columns of the captured tables, as queries have found them before the log reached `lsn`."""

    lsn: int = 0
    columns: Mapping[Name, Sequence[Definition]] = field(default_factory=dict)


@dataclass(slots=True)
class BinlogTransaction:
    """The state of the transaction that is being read from the binary log."""

    gtid: str = ""
    is_one_statement: bool = False  # it ends with its first statement, without a commit event
    is_xa: bool = False
    needs_landmark: bool = False  # until an event identifies it
    original_us: int | None = None  # on MySQL, the time of its original commit
    place: str = ""  # in this server's log
    may_be_unlogged: bool = False  # by a replica, where it may change no row: it has a write as a statement, or a rollback
    maps: dict[int, TableMap] = field(default_factory=dict)  # of the captured tables, by table id
    has_sent: bool = False  # rows were passed to `StreamRun`, and cannot be rolled back
    buffered_events: TransactionBuffer | None = None  # buffers the row events, from the point at which they may be rolled back
    is_committed: bool = False  # its end was read, so the held events are being released


class Binlog:
    """The interpreter that turns binary log events after `gtids` into calls of a `StreamRun`, for one run of the stream.

    Its owner calls `release` until that returns False, and then `on_event`.
    """

    def __init__(
        self,
        streaming: StreamRun,
        gtids: Gtids,
        catalog: CatalogLookup,
        *,
        described: DescribedColumns | None = None,
        recopy: bool = True,
        notify: Callable[[str], None] = lambda _text: None,
        on_altered: Callable[[Name], None] = lambda _name: None,  # for each statement that changes a captured table
    ) -> None:
        self._streaming = streaming
        self._gtids = gtids
        self._catalog = catalog
        self._recopy = recopy
        self._notify = notify
        self._on_altered = on_altered
        self._described = described or DescribedColumns()
        self._columns: dict[Name, Sequence[Definition]] = {}  # at the current address of the log; empty after DDL
        self._transaction = BinlogTransaction()
        self._known: dict[Name, tuple[bytes, TableMap]] = {}  # the last description of each table
        self._file = ""
        self._offset = 0
        self._has_checksums = False
        self._format_event = bytes(HEADER.size)  # the first event of the current file

    def close(self) -> None:
        if self._transaction.buffered_events:
            self._transaction.buffered_events.close()
            self._transaction.buffered_events = None

    def release(self) -> bool:
        """Pass on the next row event that was buffered until its commit. Return False if there is none."""
        transaction = self._transaction
        if transaction.buffered_events is None or not transaction.is_committed:
            return False
        if entry := transaction.buffered_events.take():
            code, self._offset, body = entry
            self._on_rows(code, EventBytes(body))
        if not entry or transaction.buffered_events.is_empty:
            self.close()
            self._commit()
        return True

    def on_event(self, event: bytes) -> None:
        """Handle one event of the binary log. Raises LostChangesError, and TransientDatabaseError for a wrong checksum."""
        seconds, code, server_id, size, end, event_flags = HEADER.unpack_from(event)
        if code == EventType.FORMAT:
            self._has_checksums = event[-5] == 1
            self._format_event = event
            return
        body = self._body(event)
        self._offset = max(0, end - size)
        if self._transaction.needs_landmark:
            self._add_landmark(event)
        match code:
            case EventType.TABLE_MAP:
                self._on_table_map(EventBytes(body))
            case _ if code in ROWS_V1 or code in ROWS_V2 or code in UNREADABLE_ROWS:
                if self._transaction.buffered_events is None:
                    self._on_rows(code, EventBytes(body))
                elif int.from_bytes(body[:6], "little") in self._transaction.maps:
                    self._transaction.buffered_events.add(code, self._offset, body)
            case EventType.XID | EventType.XA_PREPARE:
                self._commit()
            case EventType.MARIADB_GTID:
                gtid, flags = mariadb_gtid(body, server_id)
                transaction = BinlogTransaction(gtid, bool(flags & STANDALONE), bool(flags & PREPARED_XA), needs_landmark=True)
                self._begin(transaction, event, server_id, seconds * 10**6)
                if not flags & STANDALONE:  # only its end says whether it is rolled back
                    self._transaction.buffered_events = TransactionBuffer()
            case EventType.MYSQL_GTID:
                header = mysql_gtid(body)
                transaction = BinlogTransaction(
                    header.gtid, is_one_statement=True, needs_landmark=True, original_us=header.original_us
                )
                self._begin(transaction, event, server_id, header.commit_us)
            case EventType.QUERY | EventType.LOAD:
                start = QUERY.size + (LOAD_BYTES if code == EventType.LOAD else 0)
                end = start + QUERY.unpack_from(body)[0]
                database, _, statement = body[end:].partition(b"\0")
                parsed = self._statement(database.decode(errors="replace"), statement, body[start:end])
                self._on_statement(parsed, is_temporary=bool(event_flags & USES_TEMPORARY_TABLE))
            case EventType.ROTATE:
                self._file = body[8:].decode()
            case _ if code in UNREADABLE:
                raise LostChangesError(f"{self._file} has {UNREADABLE[code]} at {self._offset}, which may hide changes")

    def _body(self, event: bytes) -> bytes:
        if not self._has_checksums:
            return event[HEADER.size :]
        if crc32(event[:-4]) != int.from_bytes(event[-4:], "little"):
            raise TransientDatabaseError(f"the event after {self._offset} in {self._file} has a wrong checksum")
        return event[HEADER.size : -4]

    def _begin(self, transaction: BinlogTransaction, gtid_event: bytes, server_id: int, timestamp_us: int) -> None:
        if self._streaming.is_in_transaction:
            raise self._refusal("has no end in the binary log")
        transaction.place = place_of(self._format_event, gtid_event)
        self._transaction = transaction
        self._streaming.on_begin(self._gtids.lsn, EventOrigin(timestamp_us, {"server_id": server_id, "gtid": transaction.gtid}))

    def _add_landmark(self, event: bytes) -> None:
        transaction = self._transaction
        if proof := proof_of(transaction.gtid, transaction.original_us, event):
            transaction.needs_landmark = False
            self._streaming.on_landmark(Landmark(self._gtids.lsn + 1, proof, transaction.place))

    def _commit(self) -> None:
        self._transaction.needs_landmark = False  # later events are not its own
        if buffer := self._transaction.buffered_events:
            buffer.rewind()
            self._transaction.is_committed = True
            self.release()
            return
        next_lsn = self._gtids.lsn + 1
        self._gtids.add(self._transaction.gtid)
        position = self._streaming.position
        if position.unbroken_from is not None and (self._gtids.lsn > next_lsn or self._transaction.may_be_unlogged):
            self._streaming.position = replace(position, unbroken_from=str(self._gtids))
        self._streaming.on_commit(self._gtids.lsn, str(self._gtids))

    def _address(self, row: int) -> Address:
        return {"file": self._file, "pos": self._offset, "row": row}

    def _refusal(self, reason: str) -> LostChangesError:
        return LostChangesError(f"transaction {self._transaction.gtid} {reason}")

    # Rows.

    def _on_table_map(self, event: EventBytes) -> None:
        table_id = event.number(6)
        _flags = event.number(2)
        name = (event.identifier(), event.identifier())
        if not self._streaming.needs(".".join(name)):
            return
        description = event.read()
        if name not in self._known or self._known[name][0] != description:
            self._known[name] = description, parse_table_map(*name, description, self._catalog)
        table_map = self._transaction.maps[table_id] = self._known[name][1]
        self._columns[name] = table_map.columns

    def _on_rows(self, code: int, event: EventBytes) -> None:
        table_map = self._transaction.maps.get(event.number(6))
        _flags = event.number(2)
        if table_map is None:
            return
        if code in UNREADABLE_ROWS or self._transaction.is_xa:  # XA logs its rows before it is known whether they are committed
            raise self._refusal(
                f"changes {table_map.table.full_name} with {UNREADABLE_ROWS.get(code, 'XA')}, which is not supported"
            )
        if code in ROWS_V2:
            event.read(event.number(2) - 2)
        kind = ROWS_V1.get(code) or ROWS_V2[code]
        columns = event.packed()
        for _ in range(2 if kind == "u" else 1):
            if ~event.number((columns + 7) // 8) % 2**columns:
                raise self._refusal(f"changes {table_map.table.full_name} without binlog_row_image=FULL")
        self._transaction.has_sent = True
        rows = table_map.rows(event.read())
        for number, row in enumerate(rows):
            change = RowChange(kind, None, row) if kind == "c" else RowChange(kind, row, next(rows) if kind == "u" else None)
            self._streaming.on_change(table_map.table, change, self._address(number))

    # Statements.

    def _statement(self, database: str, text: bytes, variables: bytes) -> Statement:
        """Decode the text of a query event, and split it into tokens.

        It is in the client's character set, unless the server has generated it in UTF-8.
        """
        if text in (b"BEGIN", b"COMMIT"):
            return Statement(database, [text.decode()], self, is_strict=True)
        status = _variables(EventBytes(variables))
        has_escapes = not status.get(SQL_MODE, 0) & NO_BACKSLASH_ESCAPES
        words = words_of(text.decode(errors="replace"), has_escapes=has_escapes)
        is_create_select = not self._transaction.is_one_statement and text.startswith(b"CREATE")
        is_generated = is_create_select or text.endswith(b"/* generated by server */")
        if not text.isascii() and CHARSET in status and (not is_generated or "\ufffd" in "".join(words)):
            words = words_of(self._catalog.decoder(status[CHARSET])(text), has_escapes=has_escapes)
        return Statement(database, words, self, is_strict=bool(status.get(SQL_MODE, 0) & STRICT))

    def _on_statement(self, statement: Statement, *, is_temporary: bool) -> None:
        transaction = self._transaction
        words = statement.words
        is_last = False
        match [word.upper() for word in words]:
            case ["BEGIN"] | ["CREATE", *_, "START", "TRANSACTION"]:
                transaction.is_one_statement = False
            case ["XA", "START", *_]:
                transaction.is_one_statement = False
                transaction.is_xa = True
            case ["COMMIT"]:
                is_last = True
            case ["SAVEPOINT", *_]:
                transaction.buffered_events = transaction.buffered_events or TransactionBuffer()
                transaction.buffered_events.save(savepoint_of(words))
            case ["ROLLBACK", *rest]:
                self._roll_back(savepoint_of(words) if rest else "")
                is_last = not rest
            case _:
                transaction.may_be_unlogged |= is_temporary or not transaction.is_one_statement
                self._remember(statement.dropped_columns())
                self._on_effects(statement.effects(), is_temporary=is_temporary and words[0].upper() != "DROP")
        if is_last or transaction.is_one_statement:
            self._commit()

    def _roll_back(self, savepoint: str) -> None:
        self._transaction.may_be_unlogged = True
        buffer = self._transaction.buffered_events
        if self._transaction.has_sent and not (buffer and buffer.is_saved(savepoint)):
            raise self._refusal("has logged changes that it rolled back: it used a temporary or non-transactional table")
        if buffer:
            buffer.roll_back(savepoint)

    def _remember(self, dropped: Sequence[tuple[Name, str]]) -> None:
        """Add the dropped columns of captured tables to the history in the position."""
        for name, column in ((".".join(table), column) for written, column in dropped for table in self._captured(written)):
            history = KeyHistory.decode(self._streaming.position.catalog)
            history.dropped[name] = sorted({*history.dropped.get(name, ()), column})
            self._streaming.position = replace(self._streaming.position, catalog=history.encode())

    def _on_effects(self, effects: Sequence[tuple[Name, StatementEffect]], *, is_temporary: bool) -> None:
        """Apply a statement's effects, at most one for each captured table.

        With `is_temporary`, a name may be that of a temporary table. A new copy is right in both cases.
        """
        by_table: dict[Name, StatementEffect] = {}
        for written, effect in effects:
            for name in self._captured(written):
                self._columns[name] = ()
                self._on_altered(name)
                if effect is StatementEffect.REDEFINED or not self._streaming.needs(".".join(name)):
                    continue
                if effect is not StatementEffect.REVALUED or name not in by_table:
                    by_table[name] = (
                        StatementEffect.REFILLED
                        if is_temporary and effect in (StatementEffect.EMPTIED, StatementEffect.RENAMED)
                        else effect
                    )
        for name, effect in by_table.items():
            self._on_effect(name, effect)

    def _on_effect(self, name: Name, effect: StatementEffect) -> None:
        streaming = self._streaming
        full_name = ".".join(name)
        if effect is StatementEffect.WRITTEN:
            raise self._refusal(f"changes {full_name} without binlog_format=ROW")
        if effect is not StatementEffect.EMPTIED:
            consequence = "its rows are published again" if self._recopy else "with `recopy = false` its topic stays as it is"
            if effect is not StatementEffect.RENAMED or not self._recopy:
                self._notify(f"transaction {self._transaction.gtid} has changed {full_name} without logging rows; {consequence}")
            if not self._recopy:
                return
        stale = {stale_name: key for stale_name, key in streaming.position.stale.items() if stale_name != full_name}
        streaming.position = replace(
            streaming.position, stale={**stale, full_name: ()} if effect is StatementEffect.REVALUED else stale
        )
        if effect is not StatementEffect.REVALUED:
            table = self._known[name][1].table if name in self._known else table_of(*name, *self._catalog.describe(*name))
            streaming.on_truncate([table], self._address(0), is_refilled=effect is StatementEffect.REFILLED)

    def _captured(self, name: Name) -> list[Name]:
        """Return the captured tables that a name in a statement stands for."""
        database, table = name if self._catalog.is_case_sensitive else (name[0].lower(), name[1].lower())
        start = f"{database}."
        tables = self._streaming.position.tables
        names = [captured.removeprefix(start) for captured in tables if captured.startswith(start)] if table == "*" else [table]
        return [(database, captured) for captured in names if start + captured in tables]

    # The protocol `statements.TableFacts`.

    def columns(self, name: Name) -> list[str]:
        return [column.lower() for table in self._captured(name) for column in self._catalog.types(*table)]

    def primary_key(self, name: Name) -> list[str]:
        return [column.lower() for table in self._captured(name) for column in self._catalog.primary_key(*table)]

    def key_before(self, name: Name) -> list[str]:
        keys = KeyHistory.decode(self._streaming.position.catalog).keys
        return [column.lower() for table in self._captured(name) for column in keys.get(".".join(table), ())]

    def dropped_before(self, name: Name) -> list[str]:
        dropped = KeyHistory.decode(self._streaming.position.catalog).dropped
        return [column for table in self._captured(name) for column in dropped.get(".".join(table), ())]

    def type_before(self, name: Name, column: str) -> str:
        described = self._described.columns if self._gtids.lsn >= self._described.lsn else {}
        definitions = (
            definition for table in self._captured(name) for definition in self._columns.get(table, described.get(table, ()))
        )
        before = next((definition for definition in definitions if definition.name.lower() == column), None)
        if before and before.labels:  # the server matches labels by their collation, so 'new' can become 'NEW'
            current = (definition for table in self._captured(name) for definition in self._catalog.describe(*table)[0])
            if not any(
                definition.name.lower() == column and set(before.labels) <= set(definition.labels) for definition in current
            ):
                return ""
        return before.type if before else ""


def _variables(variables: EventBytes) -> dict[int, int]:
    """Parse a query event's status variables, up to the client's character set. https://mariadb.com/kb/en/query_event/"""
    values: dict[int, int] = {}
    while CHARSET not in values and (data := variables.read(1)) and (code := data[0]) in (CATALOG, *VARIABLE_BYTES):
        values[code] = variables.number(variables.number() if code == CATALOG else VARIABLE_BYTES[code])
    return values
