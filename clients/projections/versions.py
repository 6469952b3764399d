"""The versions of projections in a database, and the switch between them.

Readers use a database view for each table, with the name of the table. The tables themselves have the version in their names:

    order_totals       the view that readers use
    order_totals_v1    the table of version 1
    order_totals_v2    the table of version 2: being filled, or complete

quorumlog_projections has one row for each version:

complete     whether it has ever reached the ends of its topics. From then on, readers can switch to it.
live         whether readers use it
tables_      the names of its tables, as JSON

quorumlog_offsets has the offsets of each version, and under a second name those at which it began.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from sqlalchemy import Connection, Engine, inspect, text
from sqlalchemy.exc import DBAPIError

from quorumlog.admin import TopicPartition
from quorumlog.admin.records.continuity import RecordsDeleted
from quorumlog.clients.once.statements import execute, insert_new, kind_of
from quorumlog.clients.once.tables import begin_topic, has_begun, offsets_of

TABLE = """\
CREATE TABLE IF NOT EXISTS quorumlog_projections (
    projection  varchar(200) NOT NULL,
    version     integer NOT NULL,
    complete    integer NOT NULL,
    live        integer NOT NULL,
    tables_     text NOT NULL,
    PRIMARY KEY (projection, version)
)"""
LOCK_WAIT = "500ms"  # of a switch on PostgreSQL. New readers wait behind it for so long.
LOCK_NOT_AVAILABLE = "55P03"


class ProjectionError(Exception):
    """The error when a projection cannot be defined, created, switched or dropped. The message names the problem."""


class InUse(ProjectionError):
    """The error when a long transaction prevents the switch to another version. A later attempt can succeed."""


@dataclass(frozen=True, slots=True)
class Version:
    """One version of a projection in the database: its tables, whether it is complete, and whether readers use it."""

    projection: str
    number: int
    is_complete: bool
    is_live: bool
    tables: tuple[str, ...]


def versions_of(engine: Engine, projection: str | None = None) -> list[Version]:
    """Return the versions of a projection in ascending order, or those of all projections if no name is given."""
    with engine.begin() as connection:
        return _versions(connection, projection)


def switch_to(engine: Engine, projection: str, number: int) -> None:
    """Let readers use this version. They see all tables of one version or of the other.

    Raises ProjectionError if it does not exist, was never complete, or a long transaction uses the tables.
    """
    with engine.begin() as connection:
        version = _find(connection, projection, number)
        if not version.is_complete:
            raise ProjectionError(f"version {number} of {projection} is not complete yet")
        _switch(connection, version)


def begin(engine: Engine, projection: str, number: int, starts: Mapping[str, Mapping[int, int]], *, allow_partial: bool) -> None:
    """Store that a version begins at these offsets, by topic and partition, except in topics where it has begun already.

    Raises ProjectionError if the live version has read earlier records, unless `allow_partial` is true.
    """
    with engine.begin() as connection:
        consumer = consumer_of(projection, number)
        new = {topic: offsets for topic, offsets in starts.items() if not has_begun(connection, consumer, topic)}
        for live in _versions(connection, projection):
            if live.is_live and not allow_partial:
                _require_records_of(connection, live, new)
        for topic, offsets in new.items():
            begin_topic(connection, consumer, topic, offsets)
            begin_topic(connection, _firsts_of(projection, number), topic, offsets)


def _require_records_of(connection: Connection, live: Version, starts: Mapping[str, Mapping[int, int]]) -> None:
    """Raise ProjectionError if logs that begin at `starts` lack records that a version has read."""
    firsts = offsets_of(connection, _firsts_of(live.projection, live.number))
    for topic, number in sorted(offsets_of(connection, consumer_of(live.projection, live.number))):
        first = firsts.get((topic, number), 0)
        start = starts.get(topic, {}).get(number, 0)
        if first < start:
            raise ProjectionError(
                f"{RecordsDeleted(TopicPartition(topic, number), range(first, start))} by the new version of {live.projection}, "
                f"so its tables would lack what version {live.number} has. If they need only the records that remain, define the "
                "projection with allow_partial=True"
            )


def finish(engine: Engine, projection: str, number: int) -> None:
    """Record that a version is complete, and switch readers to it unless they use a later one. A second call does nothing."""
    with engine.begin() as connection:
        existing = _versions(connection, projection)
        version = _find(connection, projection, number)
        if not version.is_complete:
            if any(candidate.is_live and candidate.number > number for candidate in existing):
                _complete(connection, version)
            else:
                _switch(connection, version)


def _switch(connection: Connection, version: Version) -> None:
    """Point the database views to a version, and record it as complete and live. The order depends on the database.

    MariaDB commits each definition by itself. If the process ends before the rows are changed, the next start repeats the switch.
    SQLite begins a transaction with the first change of a row, so the definitions must come after it.
    """
    is_mysql = kind_of(connection) == "mysql"
    if is_mysql:
        _show(connection, version)
    _complete(connection, version)
    live = "UPDATE quorumlog_projections SET live = CASE WHEN version = :number THEN 1 ELSE 0 END WHERE projection = :projection"
    execute(connection, live, {"projection": version.projection, "number": version.number})
    if not is_mysql:
        _show(connection, version)


def roll_back(engine: Engine, projection: str) -> int:
    """Let readers use the version before the current one. Returns its number. Raises ProjectionError if there is none."""
    existing = versions_of(engine, projection)
    live = next((version.number for version in existing if version.is_live), 0)
    earlier = [version.number for version in existing if version.is_complete and version.number < live]
    if not earlier:
        raise ProjectionError(f"{projection} has no version before version {live}" if live else f"{projection} has no version")
    switch_to(engine, projection, earlier[-1])
    return earlier[-1]


def drop(engine: Engine, projection: str, number: int) -> None:
    """Delete the tables of a version that readers do not use. Its process must have ended. Raises ProjectionError."""
    with engine.begin() as connection:
        version = _find(connection, projection, number)
        if version.is_live:
            raise ProjectionError(f"readers use version {number} of {projection}; switch them to another version first")
        values = {"projection": projection, "number": number, "consumer": consumer_of(projection, number)}
        execute(connection, "DELETE FROM quorumlog_projections WHERE projection = :projection AND version = :number", values)
        execute(connection, "DELETE FROM quorumlog_offsets WHERE consumer = :consumer", values)
        execute(connection, "DELETE FROM quorumlog_offsets WHERE consumer = :name", {"name": _firsts_of(projection, number)})
        if inspect(connection).has_table("quorumlog_histories"):  # quorumlog 0.3 did not create it
            execute(connection, "DELETE FROM quorumlog_histories WHERE consumer = :consumer", values)
        used = {table for remaining in _versions(connection, projection) if remaining.is_live for table in remaining.tables}
        for table in version.tables:
            if table not in used:
                connection.exec_driver_sql(f"DROP VIEW IF EXISTS {_quoted(connection, table)}")
            connection.execute(text(f"DROP TABLE IF EXISTS {_quoted(connection, table_name(table, number))}"))


def consumer_of(projection: str, number: int) -> str:
    """Return the consumer group of a version. Each has its own, so that old and new processes do not disturb each other."""
    return f"{projection}-v{number}"


def _firsts_of(projection: str, number: int) -> str:
    """Return the name under which the first offsets of a version are stored. A missing one counts as 0."""
    return f"{consumer_of(projection, number)}:first"


def table_name(table: str, number: int) -> str:
    return f"{table}_v{number}"


def check_names(connection: Connection, tables: Iterable[str]) -> None:
    """Raise ProjectionError if a table has one of these names, because readers need a database view of that name."""
    if wrong := sorted({*tables} & {*inspect(connection).get_table_names()}):
        raise ProjectionError(f"{wrong[0]} is a table, but readers need a view of that name; rename the table first")


def add(connection: Connection, projection: str, number: int, tables: list[str]) -> None:
    """Register a version of a projection, unless it exists.

    Raises ProjectionError if another projection has one of the tables.
    """
    for version in _versions(connection, None):
        if version.projection != projection and (shared := sorted({*tables} & {*version.tables})):
            raise ProjectionError(f"table {shared[0]} belongs to the projection {version.projection}; use another name")
    row = {"projection": projection, "version": number, "complete": 0, "live": 0, "tables_": json.dumps(tables)}
    insert_new(connection, "quorumlog_projections", row)


def _complete(connection: Connection, version: Version) -> None:
    complete = "UPDATE quorumlog_projections SET complete = 1 WHERE projection = :projection AND version = :number"
    execute(connection, complete, {"projection": version.projection, "number": version.number})


def _versions(connection: Connection, projection: str | None) -> list[Version]:
    if not _has_versions_table(connection):
        return []
    condition = "" if projection is None else "WHERE projection = :projection"
    statement = (
        f"SELECT projection, version, complete, live, tables_ FROM quorumlog_projections {condition} ORDER BY projection, version"
    )
    rows = execute(connection, statement, {"projection": projection} if condition else {}).fetchall()
    return [Version(name, number, bool(done), bool(live), tuple(json.loads(tables))) for name, number, done, live, tables in rows]


def _has_versions_table(connection: Connection) -> bool:
    """Return whether the table of the versions exists, which the first projection of a database creates."""
    if kind_of(connection) == "mysql" and connection.dialect.default_schema_name is None:
        raise ProjectionError("the URL names no database; expected is mysql://user:password@host:port/name")
    return inspect(connection).has_table("quorumlog_projections")


def _find(connection: Connection, projection: str, number: int) -> Version:
    existing = _versions(connection, projection)
    for version in existing:
        if version.number == number:
            return version
    numbers = ", ".join(str(candidate.number) for candidate in existing) or "none"
    raise ProjectionError(f"{projection} has no version {number}; there are: {numbers}")


def _show(connection: Connection, version: Version) -> None:
    """Point all database views of a projection to the tables of this version, in one step."""
    check_names(connection, version.tables)
    existing = {*version.tables} & {*inspect(connection).get_view_names()}
    match kind_of(connection):
        case "mysql":  # no transactions for definitions, but several renames are one step
            renames = []
            for name in version.tables:
                view, following, former = (_quoted(connection, f"{name}{suffix}") for suffix in ("", "__next", "__former"))
                connection.exec_driver_sql(f"CREATE OR REPLACE VIEW {following} AS {_select(connection, name, version)}")
                connection.exec_driver_sql(f"DROP VIEW IF EXISTS {former}")
                renames += [f"{view} TO {former}"] if name in existing else []
                renames += [f"{following} TO {view}"]
            connection.exec_driver_sql(f"RENAME TABLE {', '.join(renames)}")
            for name in existing:
                connection.exec_driver_sql(f"DROP VIEW {_quoted(connection, f'{name}__former')}")
        case kind:
            for name in version.tables:
                _replace(connection, name, version, keeps_rights=kind == "postgresql" and name in existing)


def _replace(connection: Connection, name: str, version: Version, *, keeps_rights: bool) -> None:
    """Point one database view to a version's table.

    With `keeps_rights`, first try CREATE OR REPLACE, with which PostgreSQL keeps the view's permissions. That works if the
    columns stay and new ones follow them.
    """
    view = _quoted(connection, name)
    select = _select(connection, name, version)
    if keeps_rights:
        connection.exec_driver_sql(f"SET LOCAL lock_timeout = '{LOCK_WAIT}'")
        try:
            with connection.begin_nested():
                connection.exec_driver_sql(f"CREATE OR REPLACE VIEW {view} AS {select}")
            return
        except DBAPIError as error:
            if LOCK_NOT_AVAILABLE in (getattr(error.orig, "sqlstate", None), getattr(error.orig, "pgcode", None)):
                raise InUse(f"a transaction uses {name} for longer than {LOCK_WAIT}; switch when it has ended") from error
    connection.exec_driver_sql(f"DROP VIEW IF EXISTS {view}")
    connection.exec_driver_sql(f"CREATE VIEW {view} AS {select}")


def _select(connection: Connection, name: str, version: Version) -> str:
    return f"SELECT * FROM {_quoted(connection, table_name(name, version.number))}"


def _quoted(connection: Connection, name: str) -> str:
    return connection.dialect.identifier_preparer.quote(name)
