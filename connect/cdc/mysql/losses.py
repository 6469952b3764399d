"""Finds the settings and the keys with which a topic would lack changes of its table. `cdc check` and each start refuse them."""

import re
from collections.abc import Iterator, Mapping, Sequence

from quorumlog.connect.cdc.mysql.columns import Definition
from quorumlog.connect.cdc.mysql.connection import MySqlConnection, quoted
from quorumlog.connect.cdc.source import TableFinding

CASCADE = re.compile(r"^  CONSTRAINT (`(?:[^`]|``)*`) FOREIGN KEY .* ON (?:DELETE|UPDATE) (?:CASCADE|SET NULL)", re.MULTILINE)


def server_losses(settings: Mapping[str, str], *, has_filters: bool) -> Iterator[TableFinding]:
    """Yield a refusal for each setting of the server with which the binary log can lack changes."""
    if settings["sync_binlog"] != "1":
        reason = f"sync_binlog is {settings['sync_binlog']}, so a power cut can lose transactions from the binary log"
        yield TableFinding("", "refused", reason, "SET GLOBAL sync_binlog = 1;")
    if has_filters:
        reason = "with binlog_do_db or binlog_ignore_db, the log lacks TRUNCATE and other DDL of sessions in other databases"
        yield TableFinding("", "refused", reason)


def table_losses(
    connection: MySqlConnection,
    name: tuple[str, str],
    columns: Sequence[Definition],
    key: Sequence[str],
    settings: Mapping[str, str],
) -> Iterator[TableFinding]:
    """Yield a refusal for each foreign key whose cascades are not logged, and for a key that two rows can share in events.

    It parses SHOW CREATE TABLE, because MariaDB's information_schema hides foreign keys from a user who may only read.
    """
    full_name = ".".join(name)
    for column in columns:
        if column.name in key and column.type == "enum" and "" in column.labels:
            reason = f"the key column {column.name} has the label '', which events cannot distinguish from an invalid value"
            yield TableFinding(full_name, "refused", reason)
    if settings.get("innodb_native_foreign_keys") == "OFF":  # MySQL 9.6 and later log these changes
        return
    for constraint in CASCADE.findall(connection.run(f"SHOW CREATE TABLE {quoted(*name)}")[0][1]):
        reason = f"foreign key {constraint} changes rows without logging them, so these changes cause no events"
        yield TableFinding(full_name, "refused", reason)
