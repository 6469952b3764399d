"""The `CaptureSource` for PostgreSQL."""

from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace

from quorumlog.connect.cdc.compaction import CompactedTopics
from quorumlog.connect.cdc.config import Config, matches, selected
from quorumlog.connect.cdc.envelope import SourceDescription
from quorumlog.connect.cdc.errors import CaptureError, DatabaseWentBack, LostChangesError, SnapshotError
from quorumlog.connect.cdc.events import CapturedTable
from quorumlog.connect.cdc.findings import name_findings, with_ok_findings
from quorumlog.connect.cdc.kinds import simple
from quorumlog.connect.cdc.position import CapturePosition, Key, Landmark
from quorumlog.connect.cdc.postgres.catalog import PostgresCatalog
from quorumlog.connect.cdc.postgres.connection import Waits
from quorumlog.connect.cdc.postgres.database import CaptureDatabase, ReplicationSlot
from quorumlog.connect.cdc.postgres.following import SlotStream
from quorumlog.connect.cdc.postgres.landmarks import has_landmarks, write_landmark
from quorumlog.connect.cdc.postgres.nulls import NullableWriter
from quorumlog.connect.cdc.postgres.snapshot import PostgresSnapshot, scan
from quorumlog.connect.cdc.postgres.tracker import Tracker
from quorumlog.connect.cdc.postgres.verdicts import CaptureProblem, ProblemEffect, problems_of, refusals
from quorumlog.connect.cdc.source import CaptureStatus, ListedTable, Rows, SourceObserver, Store, TableFinding
from quorumlog.connect.cdc.streaming import StreamRun
from quorumlog.connect.cdc.writers import EventEncoder, EventFormat
from quorumlog.connect.errors import TransientDatabaseError
from quorumlog.connect.wal.lsn import lsn_text

REFUSALS_MAX = 3  # in an error
STATUS_MS = 10_000  # for the search for landmarks in `status`; a start searches for as long as it takes
FIELDS = (
    *(simple(name, "string") for name in ("schema", "table")),
    *(simple(name, "int64", optional=True) for name in ("txId", "lsn", "xmin")),
)


def server_of(name: str, database: str) -> SourceDescription:
    def names(table: CapturedTable) -> dict[str, str]:
        return {"db": database, "schema": table.schema, "table": table.name}

    return SourceDescription(name, connector="postgresql", package="postgresql", fields=FIELDS, names=names)


class PostgresSource:
    def __init__(self, config: Config, observer: SourceObserver | None = None, compacted: CompactedTopics | None = None) -> None:
        self._config = config
        self._database = CaptureDatabase(config.database, config.name, Waits(observer))
        self._tracker = Tracker(self._database, config, compacted or CompactedTopics(config))
        self._stream: SlotStream | None = None
        self._log_end: int | None = None
        self.server = server_of(config.name, self._database.database)

    def check(self) -> list[TableFinding]:
        catalog = self._tracker.read()
        names = [table.full_name for table in catalog.tables]
        missing = [pattern for pattern in self._config.tables if not any(matches([pattern], name) for name in names)]
        findings = [
            *self._database.findings(),
            *(
                TableFinding(pattern, "refused", "no table has this name; views and partitions do not count")
                for pattern in missing
            ),
            *(problem.finding() for problem in self._tracker.problems()),
            *self._tracker.large_value_findings(),
            *self._name_findings(),
        ]
        return with_ok_findings(names, findings)

    def _name_findings(self) -> list[TableFinding]:
        columns = {table.full_name: [column.name for column in table.columns] for table in self._tracker.catalog.tables}
        return name_findings(self._config, list(columns), columns)

    def try_lock(self) -> bool:
        return self._database.try_lock()

    def tables(self) -> list[ListedTable]:
        """Check the server, and list the tables to capture.

        The tables themselves are checked by `start`, which can also unpublish one whose writes fail.
        """
        self._database.check()
        tables = self._tracker.read().tables
        try:
            selected(self._config.tables, [table.full_name for table in tables], self._database.database)
        except CaptureError as error:
            if not self._database.has_lock:
                raise
            catalog = self._database.catalog(["*"])  # a published table may have been renamed
            problems = problems_of(catalog, self._config, self._database.publication)
            raise CaptureError(f"{error}{self._withdraw(catalog, problems)}") from error
        return [ListedTable(table.full_name, bool(table.key), table.rows) for table in tables]

    def start(self, stored: CapturePosition | None, store: Store) -> CapturePosition:
        """Bring the publication and the slot in line with the stored position, and return the position to start from."""
        database = self._database
        tracker = self._tracker
        if database.is_standby():
            raise TransientDatabaseError("the database is a standby; the capture continues when it is promoted")
        listed = [table.full_name for table in tracker.catalog.tables]
        position = tracker.load(stored) if stored else CapturePosition(0)
        self._check_tables(position, store if stored else None)
        if stored:
            database.allow_failover(self._checked_slot(stored))
            if position != stored:
                store(position)  # from now on, its shapes show which tables were not published
        else:
            database.drop_slot()  # what an earlier start has left
            # A capture that fails later would leave a slot, for which the server keeps its log.
            for finding in (*(candidate for candidate in database.findings() if candidate.sql), *self._name_findings()):
                if finding.verdict == "refused":
                    raise CaptureError(str(finding))
        log_id = str(database.timeline())  # fails if the user may not replicate
        database.publish(tracker.catalog)
        lsn = stored.lsn if stored else database.create_slot()
        if {table.full_name for table in tracker.read().tables if table.membership} != set(listed):
            raise TransientDatabaseError("tables were created, renamed or dropped during the start")
        last_commit = position.last_commit or Landmark(lsn)
        position = tracker.prepare_copies(replace(position, lsn=lsn, log_id=log_id, last_commit=last_commit))
        if position != stored:
            store(position)
        for problem in tracker.problems():
            if problem.effect is ProblemEffect.WARNING:
                tracker.notify_once(f"warning: {problem.finding()}")
        for finding in tracker.large_value_findings():
            tracker.notify_once(f"warning: {finding}")
        return position

    def with_landmarks(self, position: CapturePosition) -> CapturePosition:
        """Return the position with a landmark after its latest copy. The stream adds those of its transactions."""
        if position.copy_lsn <= (position.last_copy.lsn if position.last_copy else 0):
            return position
        return replace(position, last_copy=write_landmark(self._database))

    def _check_tables(self, position: CapturePosition, store: Store | None) -> None:
        """Raise CaptureError if a table cannot be captured.

        A table in which the publication blocks writes is removed from it first.
        """
        refused = refusals(self._tracker.problems(), lambda name: not position.is_copied(name) or name in position.stale)
        if not refused:
            return
        remark = self._withdraw(self._tracker.catalog, refused)
        for problem in refused:
            if problem.effect in (ProblemEffect.LOSES_CHANGES, ProblemEffect.BLOCKS_WRITES):
                for name in [problem.table] if problem.table else position.tables:
                    self._tracker.mark_suspect(name, "it could not be captured for some time")
        if store:
            store(self._tracker.position_with_shapes(position))
        findings = "; ".join(str(problem.finding()) for problem in refused[:REFUSALS_MAX])
        more = (
            f"; `quorumlog cdc check --config FILE` shows {len(refused) - REFUSALS_MAX} more"
            if len(refused) > REFUSALS_MAX
            else ""
        )
        raise CaptureError(findings + more + remark)

    def _withdraw(self, catalog: PostgresCatalog, problems: Sequence[CaptureProblem]) -> str:
        """Unpublish the tables in which the publication blocks writes, and return a remark to append to the error."""
        names = {problem.table for problem in problems if problem.effect is ProblemEffect.BLOCKS_WRITES}
        publication = self._database.publication
        tables = [table.root.sql_name for table in catalog.tables if table.full_name in names and table.membership]
        if not tables or not catalog.publication:
            return ""
        if not catalog.publication.is_owned:
            return f"; writes fail until then, or until `ALTER PUBLICATION {publication} DROP TABLE {', '.join(tables)}`"
        self._database.withdraw(tables)
        return f"; publication {publication} has released {', '.join(tables)}, so writes succeed again"

    def _checked_slot(self, position: CapturePosition) -> ReplicationSlot:
        """Return the slot. Raises LostChangesError if the stream cannot continue at the position."""
        slot = self._database.released_slot()
        if reason := self._why_lost(slot, position):
            raise LostChangesError(f"{reason}, so changes after {lsn_text(position.lsn)} may be lost")
        assert slot
        if reason := self._how_gone_back(position, slot):
            raise DatabaseWentBack(reason)
        return slot

    def _how_gone_back(self, position: CapturePosition, slot: ReplicationSlot | None) -> str:
        """Return how the log differs from the one that was published, or an empty text. The landmarks need a free slot."""
        published = f"in a failover or a restore, and changes up to {lsn_text(position.published_lsn)} are published"
        if position.log_id and (end := self._database.timeline_end(int(position.log_id))) < position.published_lsn:
            return f"the database has lost its log after {lsn_text(end)} {published}"
        if slot and not has_landmarks(self._database, position, slot.confirmed):
            return f"the database has replaced a part of its log after {lsn_text(slot.confirmed)} {published}"
        return ""

    def _why_lost(self, slot: ReplicationSlot | None, position: CapturePosition) -> str:
        """Return why the slot or the publication cannot serve the position, or an empty text if they can."""
        if slot is None or slot.is_lost or slot.confirmed > position.lsn:
            state = "does not exist" if slot is None else "was removed by the server" if slot.is_lost else "was used by others"
            return f"replication slot {self._database.slot} {state}"
        return "" if self._database.has_publication() else f"publication {self._database.publication} does not exist"

    def scan(self, full_name: str, stored: CapturePosition) -> tuple[CapturedTable, Rows]:
        table = self._tracker.catalog.find(full_name)
        assert table, full_name
        return self._tracker.table_of(table, self._tracker.catalog.types), scan(self._database, table)

    def snapshot(self) -> PostgresSnapshot:
        return PostgresSnapshot(self._database, self._tracker.known.shapes, self._tracker.table_of)

    def writer(self, table: CapturedTable, encoding: EventFormat) -> EventEncoder:
        name = table.full_name

        def on_optional(columns: Collection[str]) -> None:
            self._tracker.keep_optional(name, columns)
            if self._stream:
                self._stream.decoder.save()

        return NullableWriter(table, lambda relaxed: encoding.rows(self.server, relaxed), on_optional)

    def log_end(self) -> int:
        self._log_end = self._database.log_end()
        return self._log_end

    def stream(self, streaming: StreamRun) -> SlotStream:
        """Open the slot's stream, and schedule a review of the tables: only after that is the capture current."""
        streaming.position = self._tracker.position_with_shapes(streaming.position)
        self._stream = SlotStream(self._database, self._tracker, streaming, review_at=self._log_end or self.log_end())
        return self._stream

    def is_key_at_most(self, table: CapturedTable, key: Key, last: Key) -> bool:
        """Return whether `key` sorts before or equals `last`.

        If the table has another key now, the result does not matter: the table is copied again.
        """
        current = self._tracker.catalog.find(table.full_name)
        if current and current.key == table.key_columns and len(key) == len(last):
            with suppress(CaptureError):  # a value that the type does not have any more
                return self._database.is_key_at_most(current.key_attributes, key, last)
        assert self._stream
        self._stream.decoder.mark_suspect(table.full_name, "its key has changed")
        return True

    def keep_lock_alive(self) -> None:
        """Check that the connection with the lock is alive, and look for changed tables.

        Raises SnapshotError if a table becomes refused during a copy.
        """
        if not self._tracker.poll():
            self._database.ping()  # the lock ends only with the connection
        elif self._stream:
            self._stream.on_catalog()
        elif self._tracker.is_refused():
            raise SnapshotError

    def lag_bytes(self) -> int | None:
        slot = self._database.find_slot()
        return slot.lag_bytes if slot else None

    def status(self, stored: CapturePosition | None) -> CaptureStatus:
        slot = self._database.find_slot()
        is_running = self._database.is_lock_taken()
        if stored is None:
            return CaptureStatus("starting" if is_running else "not started", None)
        is_streaming = bool(slot and slot.is_active and is_running)
        # A running capture may have confirmed more since its position was read.
        if self._why_lost(replace(slot, confirmed=0) if slot and is_streaming else slot, stored):
            state = "lost"
        elif is_streaming:
            state = "running"
        elif is_running and not all(stored.is_copied(table.full_name) for table in self._tracker.catalog.tables):
            state = "copying"
        else:
            state = "lost" if self._seems_gone_back(stored, None if is_running else slot) else "not streaming"
        return CaptureStatus(state, lsn_text(stored.lsn))

    def _seems_gone_back(self, position: CapturePosition, slot: ReplicationSlot | None) -> bool:
        """Return whether the database has gone back, without the landmarks if the slot cannot be read in time.

        The slot may be in use, or be a standby's synchronized copy, and the user may lack the right to read it.
        """
        self._database.connection.rows(f"SET statement_timeout = {STATUS_MS}")
        try:
            return bool(self._how_gone_back(position, slot))
        except CaptureError, TransientDatabaseError:
            return bool(self._how_gone_back(position, None))
        finally:
            self._database.connection.rows("RESET statement_timeout")

    def drop(self) -> list[str]:
        return self._database.drop()

    def close(self) -> None:
        self._database.close()
