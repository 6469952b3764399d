"""Keeps the rows in compacted topics complete, although PostgreSQL does not log a large value that an update leaves unchanged.

The event then has a placeholder, and compaction would remove the earlier event with the value. REPLICA IDENTITY FULL prevents
that. `cdc check` demands it of each table that can have such a value. A running capture stops only before a real placeholder, so
tables with short texts keep working.
"""

from collections.abc import Sequence

from quorumlog.connect.cdc.compaction import CompactedTopics
from quorumlog.connect.cdc.config import Config
from quorumlog.connect.cdc.events import RowChange
from quorumlog.connect.cdc.findings import with_allowances
from quorumlog.connect.cdc.postgres.catalog import GENERATED_VERSION, PostgresCatalog, SourceTable
from quorumlog.connect.cdc.source import TableFinding
from quorumlog.connect.wal.pgoutput import UNCHANGED

REASON = "its topic is compacted, and would lose a large value that an update leaves unchanged"


def has_placeholder(change: RowChange) -> bool:
    """Return whether the new row lacks a value that the old row does not have either."""
    if change.new is None or UNCHANGED not in change.new:
        return False
    old = change.old or [None] * len(change.new)
    return any(value is UNCHANGED and old_value is None for old_value, value in zip(old, change.new, strict=True))


def large_value_findings(
    catalog: PostgresCatalog, tables: Sequence[SourceTable], config: Config, compacted: CompactedTopics
) -> list[TableFinding]:
    """Return a finding for each of these tables whose compacted topic can lose values. Raises TransientClusterError."""
    at_risk = {table.full_name: table for table in tables if _can_omit_values(table)}
    findings = [_finding(catalog, at_risk[name]) for name in compacted.among(at_risk)]
    return with_allowances(findings, list(at_risk), config)


def _can_omit_values(table: SourceTable) -> bool:
    """Return whether the log can lack a value of an updated row. It always has those of the key."""
    has_large_column = any(column.can_be_large and column.name not in table.key for column in table.columns)
    return has_large_column and any(leaf.has_toast and leaf.identity != "f" for leaf in table.leaves)


def _finding(catalog: PostgresCatalog, table: SourceTable) -> TableFinding:
    primary = table.root.primary_key
    if primary is None or tuple(primary.columns) != table.key:
        return TableFinding(table.full_name, "refused", f"{REASON}; make its key the primary key, then set REPLICA IDENTITY FULL")
    generated = set(table.root.generated.values())
    if catalog.version >= GENERATED_VERSION and generated - ({"s"} if catalog.can_have_generated else set()):
        return TableFinding(table.full_name, "refused", f"{REASON}; a generated column rules out REPLICA IDENTITY FULL")
    relations = [relation for relation in (table.root, *table.leaves) if relation.kind != "f" and relation.identity != "f"]
    names = dict.fromkeys(relation.sql_name for relation in relations)
    sql = " ".join(f"ALTER TABLE {name} REPLICA IDENTITY FULL;" for name in names)
    return TableFinding(table.full_name, "refused", REASON, sql)
