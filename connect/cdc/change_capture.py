"""Runs a change capture: copies the tables of a database, then follows its stream of changes.

`Capture.run` makes one attempt after another until it is stopped. Each attempt takes the lock that admits one process
per capture name, loads the last position, copies the tables that are not copied yet, and follows the stream.

The handover from the snapshot to the stream, for a table with the keys 1 and 2:

    LSN   database                    capture
    100                               stores the position 100, where the stream will begin
    110   commits an update of row 1
    120                               takes a snapshot, which sees that update
    130   commits an update of row 2
                                      publishes both rows as of 120, and stores `CopiedRange(lsn=120, last=None)` with them
                                      starts the stream at 100
                                      skips the update at 110: the copy contains it, because 110 < 120
                                      publishes the update at 130

So each change is published once: in the copy or by the stream. `position` shows a copy that was interrupted.
"""

import itertools
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from typing import Any, NamedTuple, Protocol
from weakref import WeakKeyDictionary

from quorumlog.admin.retry import pause_after
from quorumlog.connect.cdc.compaction import CompactedTopics
from quorumlog.connect.cdc.config import Config, matches
from quorumlog.connect.cdc.envelope import topic_of, topics_of
from quorumlog.connect.cdc.errors import CaptureError, DatabaseWentBack, LostChangesError, SnapshotError, removed_rows_warning
from quorumlog.connect.cdc.events import Address, CapturedTable, ChangeEvent, EventOrigin
from quorumlog.connect.cdc.exactness import ExactnessCheck
from quorumlog.connect.cdc.position import CapturePosition, Key
from quorumlog.connect.cdc.publisher import BATCH_BYTES, PATIENT_TRANSACTION_MS, BatchTooLarge, EventPublisher
from quorumlog.connect.cdc.source import CaptureSource, DatabaseSnapshot, ListedTable, LogStream, Rows, SourceObserver
from quorumlog.connect.cdc.streaming import StreamRun
from quorumlog.connect.cdc.writers import EventEncoder, format_of
from quorumlog.connect.errors import TransientClusterError, TransientDatabaseError, TransientError
from quorumlog.connect.stopping import Stop
from quorumlog.connect.urls import UrlError, parse_url
from quorumlog.connect.wal.pgoutput import Row

LOCK_RETRY_S = 2.0  # between two attempts to take the lock
PAUSE_S, PAUSE_MAX_S = 0.5, 10.0  # after a problem; doubled each time
WATCH_S = 5.0  # between two checks of the lock, and between two positions while nothing changes
POLL_S = 0.1  # the longest wait for the next message of the stream
COMMIT_S = 1.0  # commit to the cluster after this time, as soon as the database's current transaction has ended
COPY_COMMIT_S = 5.0  # the same for copied rows
CHANGES_MAX = 20_000  # commit after this many changes, as soon as the database's current transaction has ended
COPIED_MAX = 100_000  # commit after this many copied rows
PARTIAL_CHANGES, PARTIAL_S = 120_000, 20.0  # commit after these even within a transaction of the database

NEW_KEY, OLD_KEY = "__debezium.newkey", "__debezium.oldkey"  # headers, if a row gets another key


class CaptureTarget(Protocol):
    """The transactional destination of a capture's events and positions. `EventPublisher` implements it."""

    def start(self) -> CapturePosition | None: ...
    def is_outdated(self, topic: str) -> bool: ...
    def deleted_topics(self, position: CapturePosition) -> list[str]: ...
    def topics_with_old_rows(self, topics: Collection[str]) -> set[str]: ...
    def check_topics(self) -> None: ...
    def send(self, topic: str, key: bytes | None, value: bytes | None, headers: Sequence[tuple[str, bytes]] = ()) -> None: ...
    def commit(self, position: CapturePosition) -> None: ...


class CaptureStopped(Exception):
    """Raised inside a capture to end it after a stop was requested."""


@dataclass(frozen=True, slots=True)
class CaptureProgress:
    """What a capture has done since its start, and what it does now."""

    state: str = "starting"  # later standby, copying or streaming
    changes: int = 0
    copied: int = 0  # rows
    table: str = ""  # the table that is being copied
    tables_left: int = 0  # tables still to copy, including this one
    table_copied: int = 0  # rows of this table
    table_rows: int = -1  # the database's estimate
    slot_lag_bytes: int = 0  # how much of its log the database keeps for this capture
    behind_s: float = 0.0  # age of the last change when it was published
    problem: str = ""
    notice: str = ""  # the last one: what the capture waits for, leaves out, or copies again
    is_at_end: bool = False  # whether a run with `until_current` has published everything


class Capture:
    """A change capture in one process, which makes a new attempt after each temporary failure."""

    def __init__(
        self, config: Config, settings: Mapping[str, Any], stop: Stop, on_progress: Callable[[CaptureProgress], None]
    ) -> None:
        """Prepare the capture. `settings` are librdkafka's: where the cluster is, and how to authenticate there."""
        self._config = config
        self._settings = dict(settings)
        self._stop = stop
        self._on_progress = on_progress
        self.progress = CaptureProgress()
        self.failure = ""  # the error of the last failed attempt; cleared when another one makes progress
        self._batch_bytes = BATCH_BYTES

    def run(self, *, until_current: bool = False) -> CaptureProgress:
        """Capture changes until `stop` is set, and return the final progress.

        With `until_current`, also end once everything that was committed before the stream began is published. Raises
        CaptureError if the operator must act.
        """
        failures = 0
        was_standby = False
        while not self._stop.is_set():
            try:
                with closing(open_source(self._config, self, CompactedTopics(self._config, self._settings))) as source:
                    if source.try_lock():
                        was_standby = False
                        if self._attempt(source, until_current=until_current):
                            return replace(self.progress, is_at_end=True)
                        continue
                    if was_standby:  # the first time, the connection of our own last attempt may still hold the lock
                        self.on_success()
                    was_standby = True
                    self.report(state="standby")
                    self._stop.wait(LOCK_RETRY_S)
            except CaptureStopped:
                break
            except TransientError as error:
                if isinstance(error, BatchTooLarge):
                    self._batch_bytes = error.batch_bytes
                failures = failures + 1 if self.failure else 1
                self.failure = str(error)
                self.report(problem=self.failure)
                self._stop.wait(pause_after(failures, first_s=PAUSE_S, max_s=PAUSE_MAX_S))
        return self.progress

    def on_success(self) -> None:
        """Clear the reported failure, because something was published or nothing is left to publish."""
        if self.failure:
            self.failure = ""
            self.report(problem="")

    def on_notice(self, text: str) -> None:
        self.report(notice=text)

    def on_wait(self) -> None:
        """Raise CaptureStopped if a stop was requested, to end a long wait of the source."""
        if self._stop.is_set():
            raise CaptureStopped

    def report(self, **changes: Any) -> None:
        """Update these fields of `progress`, and pass it to the progress callback."""
        self.progress = replace(self.progress, **changes)
        self._on_progress(self.progress)

    def _attempt(self, source: CaptureSource, *, until_current: bool) -> bool:
        """Run one attempt with a new publisher. Return True if it has caught up, False if a table must be copied first."""
        tables = source.tables()
        publisher = EventPublisher(
            self._settings,
            self._config,
            topics=sorted({topic_of(self._config.name, table.full_name) for table in tables}),
            batch_bytes=self._batch_bytes,
            allows_long_transactions=any(
                not table.has_key for table in tables
            ),  # a table without a key is copied in one transaction
            is_stopping=self._stop.is_set,
        )
        attempt = CaptureAttempt(self, source, publisher, self._config, self._stop)
        try:
            with closing(publisher):
                try:
                    return attempt.run(tables, until_current=until_current)
                finally:
                    self._settings = publisher.settings  # the next attempt must not depend on the given nodes
        except LostChangesError as error:
            if attempt.has_started or isinstance(error, DatabaseWentBack):  # `status` repeats only the checks of the start
                self._store_loss(error)
            raise

    def _store_loss(self, lost: LostChangesError) -> None:
        """Add the error to the stored position, as its loss or its obstacle. Only a stop ends the attempts to do so."""
        reason = lost.reason
        for failures in itertools.count(1):
            try:
                with closing(EventPublisher(self._settings, self._config, is_stopping=self._stop.is_set)) as publisher:
                    stored = publisher.start()
                    if stored and not stored.loss:
                        is_final = isinstance(lost, DatabaseWentBack)
                        publisher.commit(replace(stored, loss=reason) if is_final else replace(stored, obstacle=reason))
                return
            except TransientClusterError as error:
                self.report(problem=f"{reason}; the cluster has not stored this yet: {error}")
                self._stop.wait(pause_after(failures, first_s=PAUSE_S, max_s=PAUSE_MAX_S))
                if self._stop.is_set():
                    return


def open_source(
    config: Config, observer: SourceObserver | None = None, compacted: CompactedTopics | None = None
) -> CaptureSource:
    """Connect to the database in the configuration, and return the `CaptureSource` for its kind.

    Imports only the driver that the URL needs. Raises ImportError, TransientDatabaseError and CaptureError. Without `compacted`,
    the source assumes that all topics have the configuration's `topic_settings`.
    """
    try:
        url = parse_url(config.database)
    except UrlError as error:
        raise CaptureError(f"database: {error}") from error
    config = replace(config, database=url.text)
    match url.kind:
        case "postgresql":
            from quorumlog.connect.cdc.postgres.source import PostgresSource

            return PostgresSource(config, observer, compacted)
        case "mysql" | "mariadb":
            from quorumlog.connect.cdc.mysql.source import MySqlSource

            return MySqlSource(config, observer)
        case "mongodb":
            from quorumlog.connect.cdc.mongodb.source import MongoSource

            return MongoSource(config, observer)
        case _:
            raise CaptureError(
                f"database begins with {url.kind}://; allowed are postgresql, mysql, mariadb, mongodb and mongodb+srv"
            )


class _TableWriter(NamedTuple):
    topic: str
    encoder: EventEncoder
    exactness: ExactnessCheck | None  # None for one of `inexact_tables`


class CaptureAttempt:
    """One attempt of a capture: it copies tables and follows the stream until a failure, or until a new copy is needed."""

    def __init__(self, capture: Capture, source: CaptureSource, publisher: CaptureTarget, config: Config, stop: Stop) -> None:
        self._capture = capture
        self._source = source
        self._publisher = publisher
        self._config = config
        self._stop = stop
        self._format = format_of(config)
        self._writers: WeakKeyDictionary[CapturedTable, _TableWriter] = WeakKeyDictionary()
        self._names: set[str] = set()  # of the captured tables, also of those that only the stream still has
        self._watched_at = 0.0
        self.position = CapturePosition(0)  # the position last committed to the cluster, or the one to start from
        self.has_started = False  # the source has accepted the position

    def run(self, tables: Sequence[ListedTable], *, until_current: bool) -> bool:
        """Copy the tables that are not copied yet, and then follow the stream.

        Return False if a table needs another copy, and True if `until_current` is set and the capture has caught up.
        """
        self._names = {table.full_name for table in tables}
        stored = self._publisher.start()
        if stored and stored.loss:
            raise DatabaseWentBack(stored.loss)
        if len(topics_of(self._config.name, sorted(self._names), captured=stored.tables if stored else ())) < len(self._names):
            self._capture.on_notice("warning: tables share a topic; `quorumlog cdc check --config FILE` names them")
        stored = stored and self._without_deleted_topics(stored)
        outdated = [name for name in self._names if self._publisher.is_outdated(topic_of(self._config.name, name))]
        started = self._source.start(stored, lambda position: self._publisher.commit(position.with_stale(outdated)))
        self.position = replace(started.with_stale(outdated), obstacle="")
        self.has_started = True
        try:
            self._copy([table for table in tables if not self.position.is_copied(table.full_name)])
        except SnapshotError:
            return False
        return self._follow(until_current=until_current)

    def _without_deleted_topics(self, stored: CapturePosition) -> CapturePosition:
        """Schedule a new copy of each table whose topic was deleted, and return the position that is then stored."""
        deleted = set(self._publisher.deleted_topics(stored))
        names = sorted(name for name in self._names if topic_of(self._config.name, name) in deleted)
        if not names:
            return stored
        position = stored.with_deleted_topics(names)
        self._publisher.commit(position)
        for name in names:
            self._capture.on_notice(f"{name} is copied again: topic {topic_of(self._config.name, name)} was deleted")
        return position

    def _warn_of_removed_rows(self, table: str, reason: str = "it was truncated, dropped or replaced") -> None:
        topic = topic_of(self._config.name, table)
        self._capture.on_notice(removed_rows_warning(reason, table=table, topic=topic, truncates=self._config.truncates))

    def _store(self, position: CapturePosition) -> CapturePosition:
        """Commit the sent events with the position and its landmarks, and return what was stored."""
        position = self._source.with_landmarks(position)
        self._publisher.commit(position)
        return position

    def _watch(self) -> None:
        """Keep the lock alive, check the topics, and report the size of the retained log, at most every `WATCH_S`.

        Raises CaptureStopped after a stop.
        """
        if self._stop.is_set():
            raise CaptureStopped
        if time.monotonic() - self._watched_at < WATCH_S:
            return
        self._watched_at = time.monotonic()
        self._source.keep_lock_alive()
        self._publisher.check_topics()
        lag_bytes = self._source.lag_bytes() or 0
        is_late = lag_bytes > self._config.slot_lag_alarm_bytes
        problem = f"the database keeps {lag_bytes / 2**20:.0f} MiB of its log for this capture" if is_late else ""
        self._capture.report(slot_lag_bytes=lag_bytes, problem=self._capture.failure or problem)

    # The copy.

    def _copy(self, tables: Sequence[ListedTable]) -> None:
        """Publish the rows of these tables from one snapshot. An interrupted copy continues after its last key."""
        if not tables:
            return
        self._capture.report(state="copying", tables_left=len(tables))
        new_names = [table.full_name for table in tables if table.full_name not in self.position.tables]
        with_old_rows = self._publisher.topics_with_old_rows({topic_of(self._config.name, name) for name in new_names})
        for name in new_names:
            if topic_of(self._config.name, name) in with_old_rows:
                self._warn_of_removed_rows(name, "it is copied to a topic that has records")
        with closing(self._source.snapshot()) as snapshot:
            if snapshot.lsn < self.position.lsn:
                raise TransientDatabaseError("queries do not see all published changes yet")
            for number, table in enumerate(tables):
                self._capture.report(
                    table=table.full_name, tables_left=len(tables) - number, table_rows=table.rows, table_copied=0
                )
                described, rows = snapshot.read(table.full_name, self.position.last_key(table.full_name))
                with closing(rows):
                    self._copy_table(snapshot, described, rows)
        self._capture.report(table="", tables_left=0, table_rows=-1, table_copied=0)

    def _copy_table(self, snapshot: DatabaseSnapshot, table: CapturedTable, rows: Rows) -> None:
        """Publish one table's rows as read events, with intermediate commits if the table has a key."""
        origin = EventOrigin(time.time_ns() // 1000, {}, is_copy=True)
        count = 0
        started_at = time.monotonic()
        if table.full_name in self.position.stale and table.full_name not in self.position.tables and self._config.truncates:
            self._send(table, ChangeEvent("t", ()), origin, snapshot.address)
        row: Row = ()
        while True:
            try:
                row = next(rows)
            except StopIteration:
                break
            except SnapshotError:
                if count and table.key_columns:
                    self._commit_copied(table, snapshot, table.key_of(row), count)
                raise
            self._send(table, ChangeEvent("r", table.key_of(row), None, row), origin, snapshot.address)
            count += 1
            # Without a key, an interrupted copy could not continue. So it is published as a whole, or not at all.
            if table.key_columns and count % 100 == 0 and (count >= COPIED_MAX or time.monotonic() - started_at > COPY_COMMIT_S):
                self._commit_copied(table, snapshot, table.key_of(row), count)
                count = 0
                started_at = time.monotonic()
            elif count % 1000 == 0:
                if not table.key_columns and 1000 * (time.monotonic() - started_at) > PATIENT_TRANSACTION_MS:
                    raise CaptureError(f"{table.full_name} is too large to be copied in one transaction; give it a primary key")
                self._watch()
        self._commit_copied(table, snapshot, None, count)

    def _commit_copied(self, table: CapturedTable, snapshot: DatabaseSnapshot, last: Key | None, count: int) -> None:
        """Commit the rows copied up to the key `last` (None: the whole table), and report the progress."""
        self.position = self._store(self.position.with_copied(table.full_name, snapshot.lsn, last))
        self._capture.on_success()
        progress = self._capture.progress
        self._capture.report(copied=progress.copied + count, table_copied=progress.table_copied + count)
        self._watch()

    def _send(self, table: CapturedTable, event: ChangeEvent, origin: EventOrigin, address: Address) -> None:
        """Encode an event, and send it to the table's topic."""
        if table.full_name in self.position.without_topic:
            return
        cached = self._writers.get(table)
        if cached is None:
            if table.full_name not in self._names:
                self._names.add(table.full_name)
                topics_of(self._config.name, sorted(self._names), captured=self._names - {table.full_name})
            cached = self._writers[table] = _TableWriter(
                self._source.server.topic(table),
                self._source.writer(table, self._format),
                None if matches(self._config.inexact_tables, table.full_name) else ExactnessCheck(table),
            )
        topic, writer, exactness = cached
        if exactness and event.after:
            exactness.check(event.after)
        headers = [
            (name, writer.header(key)) for name, key in ((NEW_KEY, event.new_key), (OLD_KEY, event.old_key)) if key is not None
        ]
        key = writer.key(event.key) if event.key else None
        self._publisher.send(topic, key, writer.value(event, origin, address) if event.op else None, headers)

    # The stream.

    def _follow(self, *, until_current: bool) -> bool:
        """Publish the stream of changes. Return False if a table needs a copy, True when `until_current` has caught up."""
        end = self._source.log_end() if until_current or self._capture.failure else None
        streaming = StreamRun(
            self.position,
            self._source.is_key_at_most,
            self._send,
            tombstones=self._config.tombstones,
            truncates=self._config.truncates,
            on_kept_rows=self._warn_of_removed_rows,
        )
        with closing(self._source.stream(streaming)) as stream:
            self._capture.report(state="streaming")
            while not streaming.needs_copy:
                self._read(stream, streaming, is_hasty=until_current)
                if end is not None and streaming.position.lsn >= end and not streaming.position.to_refresh():
                    self._commit(stream, streaming)
                    self._capture.on_success()
                    if until_current:
                        break
                    end = None
            self._commit(stream, streaming)
            return not streaming.needs_copy

    def _read(self, stream: LogStream, streaming: StreamRun, *, is_hasty: bool) -> None:
        """Publish changes for about a second, or until the stream is idle, and commit them.

        With `is_hasty`, the position is committed at once even if there were no changes.
        """
        sent = streaming.changes
        started_at = time.monotonic()
        while True:
            is_idle = not stream.advance(0.0 if streaming.changes > sent else POLL_S)
            changes = streaming.changes - sent
            if streaming.is_in_transaction:
                if changes >= PARTIAL_CHANGES or (changes and time.monotonic() - started_at > PARTIAL_S):
                    self._store(streaming.partial_position())
                    self._count(streaming, changes)
                    sent = streaming.changes
                    started_at = time.monotonic()
                    self._watch()
                elif is_idle or not changes:  # a long transaction may change only other tables
                    self._watch()
            elif is_idle or streaming.needs_copy or changes >= CHANGES_MAX or time.monotonic() - started_at > COMMIT_S:
                break
        if changes:
            self._commit(stream, streaming)
            self._count(streaming, changes)
        elif is_hasty or time.monotonic() - self._watched_at >= WATCH_S:
            self._commit(stream, streaming)
        self._watch()

    def _count(self, streaming: StreamRun, changes: int) -> None:
        """Add published changes to the progress, with the age of the last one."""
        self._capture.on_success()
        behind_s = time.time() - streaming.commit_us / 1_000_000 if streaming.commit_us else 0.0
        self._capture.report(changes=self._capture.progress.changes + changes, behind_s=max(0.0, behind_s))

    def _commit(self, stream: LogStream, streaming: StreamRun) -> None:
        """Commit the stream's position to the cluster, and then confirm it to the database.

        The order matters: the database may discard only what is in the cluster.
        """
        if streaming.position != self.position:
            self.position = streaming.position = self._store(streaming.position)
        stream.confirm(self.position.lsn)
