"""`quorumlog cdc check` for MySQL and MariaDB. It only reads."""

import re
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from typing import Any

from quorumlog.connect.cdc.config import Config
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.findings import collect_refusals, name_findings, with_allowances, with_ok_findings
from quorumlog.connect.cdc.mysql.catalog import MySqlCatalog
from quorumlog.connect.cdc.mysql.columns import Definition
from quorumlog.connect.cdc.mysql.connection import SILENCE_S, MySqlConnection, quoted
from quorumlog.connect.cdc.mysql.dump import Dump
from quorumlog.connect.cdc.mysql.losses import server_losses, table_losses
from quorumlog.connect.cdc.mysql.settings import READ_ONLY, check_filters, wrong_settings
from quorumlog.connect.cdc.source import TableFinding
from quorumlog.connect.errors import TransientDatabaseError

MAY_LOCK = re.compile(r"GRANT .*\b(ALL PRIVILEGES|LOCK TABLES)\b.* ON \S+\.\* TO ")
MAY_FLUSH = re.compile(r"GRANT .*\b(ALL PRIVILEGES|RELOAD|FLUSH_TABLES)\b.* ON \*\.\* TO ")


def findings(connection: MySqlConnection, catalog: MySqlCatalog, config: Config) -> list[TableFinding]:
    """Check the server's settings, the user's privileges and each table, and return the findings."""
    user = quoted(*connection.value("CURRENT_USER()").rsplit("@", 1)).replace("`.`", "`@`")
    settings = dict(connection.run("SHOW GLOBAL VARIABLES"))
    results = list(_settings(settings, is_mariadb=connection.is_mariadb))
    logged = "", ""
    if settings["log_bin"] == "ON" and settings.get("gtid_mode", "ON") == "ON":
        with collect_refusals(results, "", f"GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {user};"):
            _, _, only, ignored = connection.log_status()
            logged = only, ignored
            with closing(Dump(config.database, connection.committed())) as dump:
                dump.read(SILENCE_S)
    if not connection.is_mariadb:
        results += _locks([grant for (grant,) in connection.run("SHOW GRANTS")], user)
    losses = list(server_losses(settings, has_filters=any(logged)))
    columns: dict[str, list[str]] = {}
    names = []
    tables: dict[tuple[str, str], Any] = {}
    for pattern in config.tables:
        with collect_refusals(results, pattern):
            tables |= {row[:2]: row for row in catalog.selected([pattern])}
            results += _hidden_tables(connection, pattern, user)
    for database, name, kind, engine, _ in tables.values():
        names.append(full_name := f"{database}.{name}")
        results += _storage(full_name, quoted(database, name), kind, engine)
        with collect_refusals(results, full_name):
            check_filters([database], only=logged[0], ignored=logged[1])
        definitions, key = list[Definition](), list[str]()
        with collect_refusals(results, full_name):
            definitions, key = catalog.describe(database, name)
            columns[full_name] = [column.name for column in definitions]
        with collect_refusals(results, full_name, f"GRANT SELECT ON {quoted(database, name)} TO {user};"):
            connection.run(f"SELECT * FROM {quoted(database, name)} LIMIT 0")
            losses += table_losses(connection, (database, name), definitions, key, settings)
    results += with_allowances(losses, names, config)
    return with_ok_findings(names, [*results, *name_findings(config, names, columns)])


def _settings(settings: dict[str, str], *, is_mariadb: bool) -> Iterator[TableFinding]:
    try:
        wrong = wrong_settings(settings, is_mariadb=is_mariadb)
    except CaptureError as error:
        yield TableFinding("", "refused", str(error))
        return
    for name, value in wrong.items():
        reason = f"{name} is {settings[name]!r}; set {name}={value!r} in the server's configuration file"
        sql = "" if name in READ_ONLY else f"SET GLOBAL {name} = '{value}';"
        yield TableFinding("", "refused", reason if sql else f"{reason}, and restart it", sql)


def _locks(grants: Sequence[str], user: str) -> Iterator[TableFinding]:
    """Yield a finding if the user's grants lack LOCK TABLES, which a copy needs on MySQL."""
    if any(map(MAY_LOCK.match, grants)):
        return
    sql = f"GRANT LOCK TABLES ON *.* TO {user};"
    if any(map(MAY_FLUSH.match, grants)):
        yield TableFinding(
            "", "warning", "without the privilege LOCK TABLES, each copy begins with a lock of the whole server", sql
        )
    else:
        yield TableFinding("", "refused", "a copy needs the privilege LOCK TABLES", sql)


def _hidden_tables(connection: MySqlConnection, pattern: str, user: str) -> Iterator[TableFinding]:
    """Yield a warning if a wildcard may miss tables that the user cannot see.

    The server says that a table does not exist only to a user who may read all tables of its database.
    """
    if "*" not in pattern:
        return
    database = pattern.partition(".")[0]
    try:
        with suppress(TransientDatabaseError):
            connection.run(f"SELECT 1 FROM {quoted(database, 'no such table')}")
    except CaptureError:
        reason = f"tables of {pattern} on which the user has no privilege are left out without notice"
        yield TableFinding("", "warning", reason, f"GRANT SELECT ON {'*' if '*' in database else quoted(database)}.* TO {user};")


def _storage(full_name: str, table: str, kind: str, engine: str) -> Iterator[TableFinding]:
    if kind != "BASE TABLE":
        reason = "system versioning is not supported; removing it deletes the table's history"
        yield TableFinding(full_name, "refused", reason, f"ALTER TABLE {table} DROP SYSTEM VERSIONING;")
    if engine != "InnoDB":
        yield TableFinding(full_name, "refused", f"its engine is {engine}, not InnoDB", f"ALTER TABLE {table} ENGINE = InnoDB;")
