"""Keeps the shapes of the tables in the position, and decides when a table is copied again."""

import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from quorumlog.connect.cdc.compaction import CompactedTopics
from quorumlog.connect.cdc.config import Config, matches
from quorumlog.connect.cdc.envelope import topic_of
from quorumlog.connect.cdc.errors import CaptureError, removed_rows_warning
from quorumlog.connect.cdc.events import CapturedColumn
from quorumlog.connect.cdc.position import CapturePosition
from quorumlog.connect.cdc.postgres.catalog import CatalogRelation, PostgresCatalog, PostgresType, SourceTable
from quorumlog.connect.cdc.postgres.database import CaptureDatabase
from quorumlog.connect.cdc.postgres.large_values import large_value_findings
from quorumlog.connect.cdc.postgres.nulls import PostgresTable
from quorumlog.connect.cdc.postgres.shapes import (
    RowProbes,
    ShapeDifference,
    StoredCatalog,
    TableShape,
    TopicDamage,
    compare,
    shape_of,
    shape_to_store,
)
from quorumlog.connect.cdc.postgres.values import kind_of
from quorumlog.connect.cdc.postgres.verdicts import CaptureProblem, ProblemEffect, problems_of, refusals
from quorumlog.connect.cdc.source import TableFinding

TOLERABLE = (
    ProblemEffect.BLOCKS_WRITES,
    ProblemEffect.LOSES_CHANGES,
)  # a position without shapes has run in spite of these, and continues
READING_DIVISOR = 30  # reading the catalog takes at most 1/30 of the time, so it is rarer with many tables


class Tracker:
    """Compares the tables' stored shapes with the catalog, and schedules new copies.

    It belongs to one attempt of a capture. `catalog` is the last one that was read.
    """

    def __init__(self, database: CaptureDatabase, config: Config, compacted: CompactedTopics) -> None:
        self._database = database
        self._config = config
        self._compacted = compacted
        self.truncated: dict[str, int] = {}  # the transaction of each table's last published TRUNCATE
        self._sent_notices: set[str] = set()
        self._read_after = 0.0
        self.catalog = self.read()
        self.known = StoredCatalog(self.catalog.xmin_horizon)

    def read(self) -> PostgresCatalog:
        """Read the catalog again, store it in `catalog`, and return it."""
        started_at = time.monotonic()
        self.catalog = self._database.catalog(self._config.tables)
        self._read_after = started_at + READING_DIVISOR * (time.monotonic() - started_at)
        return self.catalog

    def problems(self) -> list[CaptureProblem]:
        """Return the problems in the last catalog, with tolerated ones reduced to warnings."""
        problems = problems_of(self.catalog, self._config, self._database.publication)
        tolerated = self.known.tolerated
        return [
            replace(problem, effect=ProblemEffect.WARNING) if [problem.table, problem.effect.name] in tolerated else problem
            for problem in problems
        ]

    def large_value_findings(self) -> list[TableFinding]:
        """Return the findings about compacted topics that can lose values. Raises TransientClusterError."""
        return large_value_findings(self.catalog, self.catalog.tables, self._config, self._compacted)

    def notify_once(self, text: str) -> None:
        """Send a notice to the operator, unless this tracker has sent it before."""
        if text not in self._sent_notices:
            self._sent_notices.add(text)
            self._database.waits.notice(text)

    def position_with_shapes(self, position: CapturePosition) -> CapturePosition:
        """Return the position with the current shapes encoded in it."""
        return replace(position, catalog=self.known.encode())

    # Tables of events.

    def table_of(self, table: SourceTable, types: Mapping[int, PostgresType]) -> PostgresTable:
        """Build the `CapturedTable` with which the copied rows of a catalog table are encoded."""
        columns = [
            CapturedColumn(column.name, kind_of(types, column.type_id, column.modifier), column.is_required)
            for column in table.columns
        ]
        return PostgresTable(table.schema, table.name, self.with_optional_kept(table.full_name, columns), table.key)

    def with_optional_kept(self, name: str, columns: Sequence[CapturedColumn]) -> list[CapturedColumn]:
        """Return the columns, with those that were optional before still optional (Avro only).

        A registry refuses an Avro schema in which an optional field has become required.
        """
        self.keep_optional(name, [column.name for column in columns if not column.is_required])
        optional = self.known.optional.get(name, ())
        return [replace(column, is_required=False) if column.name in optional else column for column in columns]

    def keep_optional(self, name: str, columns: Collection[str]) -> None:
        """Record that these columns of the table must stay optional, if the format is Avro."""
        if self._config.format == "avro":
            self.known.optional[name] = sorted({*self.known.optional.get(name, ()), *columns})

    # The start.

    def load(self, stored: CapturePosition) -> CapturePosition:
        """Load the shapes from a stored position, and return it without the tables that are no longer captured.

        A position without shapes gets the current ones.
        """
        tolerable = [[problem.table, problem.effect.name] for problem in self.problems() if problem.effect in TOLERABLE]
        if stored.catalog:
            self.known = StoredCatalog.decode(stored.catalog)
            self.known.tolerated = [entry for entry in self.known.tolerated if entry in tolerable]
        else:
            self.known.tolerated = [[name, effect] for name, effect in tolerable if not name or name in stored.tables]
            for table in self.catalog.tables:
                if table.full_name in stored.tables:
                    self._record(table)
                    if table.key_index and table.key_index.has_include:
                        self.mark_suspect(table.full_name, "the keys of its events have the columns of INCLUDE")
        gone = [name for name in stored.tables if not (stored.is_copied(name) or self.catalog.find(name))]
        return self.position_with_shapes(
            self._forget(stored, [*gone, *(name for name in stored.tables if not matches(self._config.tables, name))])
        )

    def prepare_copies(self, position: CapturePosition) -> CapturePosition:
        """Record the shapes of the tables to copy, and return the position with them.

        An interrupted copy of a changed table begins again.
        """
        for table in self.catalog.tables:
            name = table.full_name
            if name in position.tables and not position.is_copied(name):
                position = self._review_table(position, table)
            if name not in position.tables:
                self._record(table)
        return self.position_with_shapes(position)

    def _record(self, table: SourceTable) -> None:
        self.known.shapes[table.full_name] = shape_of(table, self.catalog.types)
        self.keep_optional(table.full_name, [column.name for column in table.columns if not column.is_required])

    def mark_suspect(self, name: str, reason: str) -> None:
        """Record that the table's topic is suspect, so that the next review copies the table again."""
        if shape := self.known.shapes.get(name):
            self.known.shapes[name] = replace(shape, doubt=shape.doubt or reason)

    def _forget(self, position: CapturePosition, names: Collection[str]) -> CapturePosition:
        """Remove the shapes and copies of these tables. If one of them is copied again, its topic is emptied first."""
        for name in names:
            self.known.shapes.pop(name, None)
        return position.without_copies(names).with_stale(names)

    # While the capture runs.

    def poll(self) -> bool:
        """Read the catalog again if that is due, and return whether it was read."""
        return time.monotonic() >= self._read_after and bool(self.read())

    def before_placeholder(self, position: CapturePosition, name: str) -> CapturePosition:
        """Return the position with which an event that lacks a large value may be published.

        Raises CaptureError if the topic is compacted, and the table can cause more such events. After the table is corrected,
        the log still has the earlier ones, so its rows are published again.
        """
        if matches(self._config.incomplete_tables, name) or not self._compacted.among([name]):
            return position
        table = self.catalog.find(name)
        if findings := large_value_findings(self.catalog, [table] if table else [], self._config, self._compacted):
            raise CaptureError(str(findings[0]))
        if table is None or name not in self.known.shapes or position.stale.get(name) == ():
            return position
        self.notify_once(f"{name} is copied again: its topic is compacted, and the log lacks a large value")
        return self.position_with_shapes(self.refresh(position, name))

    def is_refused(self) -> bool:
        """Return whether the capture must stop: its publication is gone, or a problem affects a captured table."""
        refused = refusals(self.problems(), lambda _: False)
        return self.catalog.publication is None or any(
            not problem.table or problem.table in self.known.shapes for problem in refused
        )

    def is_changed(self, position: CapturePosition) -> bool:
        """Return whether a table is new or gone, or differs from its shape, so that a review is needed."""
        current = {table.full_name: shape_of(table, self.catalog.types) for table in self.catalog.tables}
        return bool(self._new_tables(position)) or any(
            name not in current or name not in self.known.shapes or self._shape_without_history(name) != current[name]
            for name in position.tables
        )

    def _shape_without_history(self, name: str) -> TableShape:
        """Return the table's stored shape without dropped columns and stale partitions, to compare it with the catalog."""
        return replace(self.known.shapes[name], former=[], stale_partitions=[])

    def _new_tables(self, position: CapturePosition) -> list[str]:
        """Return the new tables that need a copy.

        A refused one is included, and so stops the capture, only if its topic has events.
        """
        names = [table.full_name for table in self.catalog.tables if table.full_name not in position.tables]
        refused = {problem.table: problem for problem in refusals(self.problems(), lambda _: True)} if names else {}
        for name in names:
            if name in refused and name not in position.stale:
                self.notify_once(f"not captured: {refused[name].finding()}")
        return [name for name in names if name not in refused or name in position.stale]

    def review(self, position: CapturePosition) -> tuple[CapturePosition, bool]:
        """Compare all shapes with a fresh catalog, and schedule the repairs.

        Return the new position, and whether the capture must start again.
        """
        before = set(position.tables)
        tables = {table.full_name: table for table in self.read().tables}
        if self.is_refused():
            return position, True
        for name in sorted(before):
            if name in tables and name in self.known.shapes:
                position = self._review_table(position, tables[name])
            else:
                self._database.waits.notice(f"{name} was dropped or renamed; its topic stays as it is")
                position = self._forget(position, [name])
        self.known.xmin_horizon = self.catalog.xmin_horizon
        return self.position_with_shapes(position), before != set(position.tables) or bool(self._new_tables(position))

    def _review_table(self, position: CapturePosition, table: SourceTable) -> CapturePosition:
        name = table.full_name
        old = self.known.shapes[table.full_name]

        def has_kept_rows(partition: CatalogRelation) -> bool:
            return partition.xmin == self.truncated.get(name) or bool(
                self._database.has_rows(partition, before=self.known.xmin_horizon)
            )

        evidence = RowProbes(has_kept_rows, is_empty=lambda partition: self._database.has_rows(partition) is False)
        difference = compare(old, table, self.catalog.types, evidence)
        self.known.shapes[name] = shape_to_store(old, shape_of(table, self.catalog.types), difference)
        return self._repair(position, table, difference) if difference.damage else position

    def _repair(self, position: CapturePosition, table: SourceTable, difference: ShapeDifference) -> CapturePosition:
        """Schedule a refresh or a new copy of a changed table, or only warn if the settings forbid that."""
        name = table.full_name
        config = self._config
        notice = self._database.waits.notice
        is_optional = difference.damage < TopicDamage.OTHER_TABLE
        if is_optional and not (config.recopy and (config.truncates or table.key)):
            setting = "truncates" if config.recopy else "recopy"
            notice(f"warning: {name}: {difference.reason}; its topic may differ from it, because {setting} is false")
            return position
        notice(f"{name} is copied again: {difference.reason}")
        if difference.damage >= TopicDamage.REMOVED_ROWS and not config.truncates:
            notice(removed_rows_warning(difference.reason, table=name, topic=topic_of(config.name, name), truncates=False))
        can_refresh = difference.damage < TopicDamage.REMOVED_ROWS or (is_optional and not config.truncates)
        if not (can_refresh and table.key and position.is_copied(name)):
            return self._forget(position, [name])
        return self.refresh(position, name, difference.partitions)

    def refresh(self, position: CapturePosition, name: str, partitions: Sequence[int] = ()) -> CapturePosition:
        """Return the position with the rows of the table, or of these partitions, scheduled to be published again."""
        shape = self.known.shapes[name]
        is_whole = not partitions or bool(position.tables[name]) or (name in position.stale and not shape.stale_partitions)
        self.known.shapes[name] = replace(shape, stale_partitions=[] if is_whole else [*shape.stale_partitions, *partitions])
        return position.with_stale([name])
