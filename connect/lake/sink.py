"""The loop of a capture: read, commit by size or time, and begin again at the stored offsets after each problem."""

import re
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from functools import partial
from uuid import UUID

import pyarrow as pa
from confluent_kafka import Message

from quorumlog.admin import Admin, AdminError, NotFound, PartialFailure, TopicPartition, Unavailable
from quorumlog.admin.metadata import Topic
from quorumlog.admin.records import clients
from quorumlog.admin.records.continuity import Gap, RecordsDeleted, RecordsLost, explain, same_topic
from quorumlog.admin.records.history import NO_EPOCH, StoredPosition
from quorumlog.admin.records.positions import Span
from quorumlog.admin.records.reading import GAPLESS, Batching, Polled, Reader
from quorumlog.admin.retry import pause_after
from quorumlog.admin.wording import counted
from quorumlog.connect.stopping import Stop

from .batch import PendingRows, PreparedRecords
from .declared import find_type_conflict
from .decoding import FieldDecoder
from .deletions import ComparisonStopped, DeletionWatch, KeyComparison, TopicEnds
from .errors import CommitConflict, LakeError, StoreFailure
from .fingerprints import Fingerprint, fingerprint_of, lacks_history
from .fitting import SIBLINGS, Split, siblings
from .kinds import Kind, is_numeric, leaves
from .read_ahead import read_ahead
from .resuming import check_records, lost_text, resume_positions, topic_of
from .state import REJECTED, DeletionCheck, Lake, Maintenance, SinkCheckpoint, SinkTable
from .views import MIXED_FORMATS, mixes_formats, view_files

CHECK_S = 5.0  # between two checks of the topics' metadata
STALL_TIMEOUT_S = 60.0  # limit for a stall, and for failures with `until_current`; longer than a failover
COMPARING_FRACTION = 0.1  # of its time, a sink that keeps running spends at most so much on comparing the keys of a table
BATCHING = Batching(4_000, 4 << 20, wait_s=0.1, lingers=True)  # each poll becomes a record batch of Arrow
SETTINGS = {
    "queued.max.messages.kbytes": 8 << 10,
    "fetch.max.bytes": 4 << 20,
    "fetch.queue.backoff.ms": 5,
    "fetch.wait.max.ms": 500,
}


@dataclass(frozen=True, slots=True)
class Options:
    """The settings of a capture: when it commits and stops, its declared columns, and its table maintenance."""

    commit_bytes: int = 64 << 20
    commit_s: float = 60.0
    columns: Kind = None
    until_current: bool = False
    skip_deleted: bool = False
    stop_at_mismatch: bool = False
    maintenance: Maintenance = field(default_factory=Maintenance)
    split_columns: bool = False


@dataclass(slots=True)
class SinkProgress:
    """The counters and the current problem of a running capture.

    `rows` and `rejected` are what this process has committed. `read` and `left` count offsets.
    """

    rows: int = 0
    rejected: int = 0
    commits: int = 0
    read: int = 0
    left: int = 0
    problem: str = ""


@dataclass(slots=True)
class _Work:
    """The capture of one topic: its table, its last committed state, and the rows and positions read since then."""

    table: SinkTable
    state: SinkCheckpoint
    positions: list[StoredPosition]
    batch: PendingRows
    deletions: DeletionWatch | None = None  # None during a move
    next_comparison_at: float = 0.0
    firsts: dict[int, Fingerprint] = field(default_factory=dict)  # of the first and the last poll of each partition
    lasts: dict[int, Fingerprint] = field(default_factory=dict)

    def advance(self, number: int, offset: int, last: Message | None) -> None:
        """Move partition `number` to `offset`, and fingerprint its `last` record if it has no topic id or leader epoch."""
        self.positions[number] = self.positions[number].advanced(offset, last)
        if last is not None and lacks_history(self.positions[number]):
            self.lasts[number] = fingerprint_of(last)
            self.firsts.setdefault(number, self.lasts[number])

    def fingerprints(self) -> dict[int, Fingerprint]:
        """Return the fingerprints to store with the next commit.

        A partition's fingerprint is kept until it has a later record with a topic id and a leader epoch.
        """
        pairs = enumerate(zip(self.state.offsets, self.positions, strict=False))
        passed = {number for number, (offset, position) in pairs if position.offset > offset and not lacks_history(position)}
        return {
            number: fingerprint for number, fingerprint in self.state.fingerprints.items() if number not in passed
        } | self.lasts

    @property
    def offsets(self) -> list[int]:
        return [position.offset for position in self.positions]


class _TopicChanged(Exception):
    """The signal that a topic was deleted or has another id. Its uncommitted rows are dropped, and `_resume` handles the rest."""


class Sink:
    """One run of a capture, which copies the records of topics into the tables of a lake exactly once.

    `show` is called often, and `notify` with remarks for the operator.
    """

    def __init__(
        self,
        admin: Admin,
        lake: Lake,
        decoder: FieldDecoder,
        options: Options,
        stop: Stop,
        show: Callable[[SinkProgress], None] = lambda _progress: None,
        notify: Callable[[str], None] = lambda _text: None,
    ) -> None:
        self._admin = admin
        self._lake = lake
        self._decoder = decoder
        self._options = options
        self._stop = stop
        self._show = show
        self._notify = notify
        self._progress = SinkProgress()
        self._ends: dict[str, TopicEnds] = {}  # with until_current, those of the start
        self._failures = 0
        self._has_begun = False
        self._undecoded: set[str] = set()  # topics whose undecoded keys were reported
        # The states around each commit whose outcome is unknown, and its first reason for a rejection.
        self._attempts: dict[str, tuple[SinkCheckpoint, SinkCheckpoint, str]] = {}

    def run(self, topics: Sequence[str]) -> SinkProgress:
        """Capture the topics until stopped or, with `until_current`, up to the end offsets that they had at the start.

        Raises AdminError.
        """
        for topic in topics:
            if topic.endswith(REJECTED):
                raise LakeError(
                    f"topic {topic!r} cannot be written: names that end with {REJECTED} are those of rejected records"
                )
            self._admin.topics.describe(topic)
        failing_since = 0.0
        while True:
            try:
                if self._follow({topic: self._resume(topic) for topic in topics}):
                    return self._progress
            except _TopicChanged:
                continue
            except CommitConflict:
                self._notify("another writer has committed first; the sink continues at the stored offsets")
            except AdminError as error:
                failing_since = failing_since if self._failures else time.monotonic()
                is_late = self._options.until_current and time.monotonic() - failing_since > STALL_TIMEOUT_S
                if not (self._has_begun and _may_pass(error)) or is_late or self._stop.is_set():
                    raise
                self._failures += 1
                self._progress.problem = str(error)
                self._show(self._progress)
                self._stop.wait(pause_after(self._failures, first_s=0.5, max_s=15))

    def move(self, name: str, offsets: Mapping[int, int], *, validate_only: bool = False) -> dict[int, int]:
        """Store new offsets at which partitions continue, and return their former offsets. Raises AdminError.

        A table has one topic id, so all partitions that do not continue must be moved at once.
        """
        table = self._lake.table(name)
        state = table.read()
        if state is None:
            raise LakeError(f"topic {name!r} has no table in this destination")
        topic = topic_of(self._admin, name, state)
        positions = state.positions()
        ends = {partition.partition: log.end for partition, log in self._admin.topics.watermarks(topic.places()).items()}
        for number, offset in offsets.items():
            if not 0 <= number < len(positions):
                raise LakeError(f"the table has no offset for {name}-{number}")
            if not 0 <= offset <= (end := ends.get(number, 0)):
                raise LakeError(f"{name}-{number} has no offset {offset}; it ends at {end}")
            positions[number] = StoredPosition(offset)
        if len(offsets) < len(positions):
            state.check_offsets()
        kept_fingerprints = {number: fingerprint for number, fingerprint in state.fingerprints.items() if number not in offsets}
        work = _Work(
            table,
            replace(state, fingerprints=kept_fingerprints),
            resume_positions(self._admin, topic, positions),
            self._batch(state),
        )
        try:
            if not validate_only:
                if table.recover() != state:
                    raise CommitConflict
                self._commit(work)
        except CommitConflict, _TopicChanged:
            raise LakeError(
                f"the topic {name!r} or its table has changed meanwhile: check `quorumlog lake status DESTINATION`"
            ) from None
        return {number: state.offsets[number] for number in offsets}

    def _resume(self, name: str) -> _Work:
        """Recover a topic's table, check that the topic continues at the stored offsets, and return the work in progress."""
        table = self._lake.table(name)
        stored = table.recover()
        now_ms = int(time.time() * 1000)
        topic = self._admin.topics.describe(name) if stored is None else topic_of(self._admin, name, stored)
        logs = [log for _, log in sorted(self._admin.topics.watermarks(topic.places(), committed=True).items())]
        state = stored or SinkCheckpoint(name, str(topic.id), layout=self._lake.layout)
        self._count(state)
        state.check_offsets()
        stored_positions = stored.positions() if stored else [StoredPosition(log.start) for log in logs]
        positions = resume_positions(self._admin, topic, stored_positions)
        check_records(self._admin, name, state.fingerprints)
        for number, (start, _) in enumerate(logs):
            offset = positions[number].offset
            if offset < start:
                newer = table.read()
                if newer is not None and newer.number > state.number:
                    raise CommitConflict
                deleted = RecordsDeleted(TopicPartition(name, number), range(offset, start))
                if not self._options.skip_deleted:
                    raise LakeError(deleted.with_remedies("--skip-deleted"))
                self._notify(str(deleted))
                state = replace(state, skipped=state.skipped + start - offset)
                positions[number] = positions[number].advanced(start)
        if name not in self._ends or not self._options.until_current:
            self._ends[name] = TopicEnds([log.end for log in logs], now_ms)
        if path := find_type_conflict(state.layout.storable(state.kind), state.layout.storable(self._options.columns)):
            raise LakeError(f"the field {path!r} of {name} has a column of another type, and --column cannot change it")
        if state.layout != self._lake.layout and not self._has_begun:
            self._notify(f"{name}: Spark refuses the column names of this table; see `quorumlog lake migrate DESTINATION`")
        self._write_views(table, state)
        checked = stored.checked if stored else DeletionCheck(now_ms, sum(log.start for log in logs))
        deletions = DeletionWatch(self._admin, checked, self._ends[name], self._notify)
        deletions.remember_settings(name)
        work = _Work(table, state, positions, self._batch(state), deletions)
        if (
            stored is None
            or stored.topic_id != str(topic.id)
            or any(map(_must_be_stored, stored_positions, positions, strict=False))
        ):
            self._commit(work)  # from now on, records that are deleted or lost are noticed
        return work

    def _batch(self, state: SinkCheckpoint) -> PendingRows:
        return PendingRows(state.kind, self._decoder, state.layout, self._options.columns, state.declared)

    def _follow(self, works: dict[str, _Work]) -> bool:
        """Read and commit records; return True when the run ends, or False if the topics must be resumed again."""
        self._has_begun = True
        with (
            Reader(self._admin.servers, SETTINGS, needed=GAPLESS, batching=BATCHING) as reader,
            closing(read_ahead(reader.poll, partial(_prepared, works))) as polls,
        ):
            reader.assign(_spans(works))
            committed_at = checked_at = advanced_at = time.monotonic()
            self._progress.left = self._left(works)
            while not (self._stop.is_set() or (self._options.until_current and not self._progress.left)):
                before = _total(works)
                polled, prepared = next(polls)
                self._add(works, polled, prepared)
                now = time.monotonic()
                read = _total(works) - before
                self._progress.read += read
                self._progress.left = self._left(works)
                self._show(self._progress)
                advanced_at = now if read or not self._progress.left else advanced_at
                is_stalled = now - advanced_at > STALL_TIMEOUT_S
                is_full = sum(work.batch.size for work in works.values()) >= self._options.commit_bytes
                has_changed = False
                if now - checked_at >= CHECK_S:
                    checked_at = now
                    has_changed = self._look_at(works)
                if is_full or has_changed or is_stalled or polled.gaps or now - committed_at >= self._options.commit_s:
                    self._commit_all(works)
                    committed_at = time.monotonic()
                    advanced_at += committed_at - now
                for gap in polled.gaps.values():
                    self._explain(gap, works[gap.partition.topic])
                if is_stalled:
                    reason = clients.complaint(self._admin.servers) or "a partition may have no leader"
                    raise Unavailable(f"no records arrive for {STALL_TIMEOUT_S:g} s: {reason}")
                if has_changed or polled.gaps:
                    return False
            self._commit_all(works)
            return True

    def _add(self, works: dict[str, _Work], polled: Polled, prepared: dict[str, PreparedRecords]) -> None:
        """Add the records of a poll to the batches of their topics, and advance the positions. Raises LakeError."""
        stops = {}
        for name, topic_records in prepared.items():
            if not self._options.stop_at_mismatch:
                works[name].batch.add(topic_records)
            elif mismatch := works[name].batch.add_until_mismatch(topic_records):
                records, (index, reason) = topic_records.messages, mismatch
                for record in records[:index]:
                    works[name].advance(record.partition() or 0, (record.offset() or 0) + 1, record)
                stops[name] = f"{name}-{records[index].partition()}, offset {records[index].offset()}: {reason}"
        for partition, position in polled.positions.items():
            if partition.topic not in stops:
                works[partition.topic].advance(partition.partition, position.offset, polled.lasts.get(partition))
        if stops:
            self._commit_all(works)
            raise LakeError(f"{'; '.join(stops.values())}. Without --stop-at-mismatch, the sink rejects the record and continues")

    def _left(self, works: dict[str, _Work]) -> int:
        """Return the number of unread offsets before the known ends of all partitions."""
        pairs = (pair for name, work in works.items() for pair in zip(self._ends[name].offsets, work.offsets, strict=False))
        return sum(max(0, end - offset) for end, offset in pairs)

    def _look_at(self, works: dict[str, _Work]) -> bool:
        """Refresh the topics' end offsets, and return whether a topic has new partitions. Raises _TopicChanged."""
        for name, work in works.items():
            now_ms = int(time.time() * 1000)
            topic = self._same_topic(work)
            if len(topic.partitions) > len(work.positions):
                return True
            if not self._options.until_current and len(partitions := list(topic.leaders())) == len(topic.partitions):
                logs = self._admin.topics.watermarks(partitions, committed=True)
                self._ends[name] = TopicEnds([logs[partition].end for partition in partitions], now_ms)
        if not self._progress.left:
            self._failures = 0
            self._progress.problem = ""
        return False

    def _explain(self, gap: Gap, work: _Work) -> None:
        """Raise the error that explains a gap in the offsets. Returns if the records were deleted, which `_resume` handles."""
        name, number = gap.partition
        if gap.is_unknown:
            raise Unavailable(f"a node does not know {name}-{number}")
        (log,) = self._admin.topics.watermarks([gap.partition]).values()
        if isinstance(explain(gap.partition, gap.offset, start=log.start, end=log.end), RecordsLost):
            resume_positions(self._admin, self._same_topic(work), work.positions)  # its error knows where the new records begin
            raise LakeError(lost_text(name, number, gap.offset, log.end))

    def _same_topic(self, work: _Work) -> Topic:
        """Return the topic's current metadata. Raises _TopicChanged if it was deleted or recreated."""
        try:
            return same_topic(self._admin, work.state.topic, UUID(work.positions[0].topic_id))
        except NotFound:
            raise _TopicChanged from None

    def _commit_all(self, works: dict[str, _Work]) -> None:
        """Commit and maintain each table whose offsets have advanced, and add the deletions that a table has missed.

        A conflict in one table does not keep the others from their commits.
        """
        conflict = None
        for work in works.values():
            try:
                if work.offsets != work.state.offsets:
                    self._commit(work)
                    self._maintain(work)
                self._add_missed_deletions(work)
            except CommitConflict as error:
                conflict = error
        for name, failure in self._decoder.key_failures.items():
            if name not in self._undecoded:
                self._undecoded.add(name)
                self._notify(f"{name}: keys that may name a schema are stored only as bytes while the registry fails: {failure}")
        self._decoder.forget_unknown()
        if conflict:
            raise conflict

    def _add_missed_deletions(self, work: _Work) -> None:
        """Compare a table without pending rows with its topic if that is due, and commit the tombstones that it lacks."""
        assert work.deletions is not None
        name = work.state.topic
        work.deletions.on_read(work.state, self._ends[name])
        begun_at = time.monotonic()
        if not work.deletions.is_comparison_due or begun_at < work.next_comparison_at:
            return
        try:
            tombstones = KeyComparison(self._admin, work.table, work.state, self._stop, self._notify).missed_tombstones()
        except ComparisonStopped:
            if self._options.until_current:
                raise LakeError(f"stopped before {name} was checked for missed deletions; the next run does that") from None
            return
        resume_positions(self._admin, self._same_topic(work), work.positions)  # records that were lost meanwhile are not deleted
        work.deletions.on_complete(replace(work.state, rows=work.state.rows + len(tombstones)), self._ends[name])
        self._commit(work, tombstones)
        self._notify(f"{name}: {counted(len(tombstones), 'missed deletion')} added to the table")
        if not self._options.until_current:
            work.next_comparison_at = begun_at + (time.monotonic() - begun_at) / COMPARING_FRACTION

    def _commit(self, work: _Work, tombstones: Sequence[Mapping[str, object]] = ()) -> None:
        """Verify that the topic is still the same, then commit its pending rows with their offsets, and start a new batch."""
        old, (rows, rejected) = work.state, work.batch.tables()
        if work.batch.split and not self._options.split_columns:
            raise LakeError(_split_text(old, work.batch.split))
        if tombstones:
            rows = pa.concat_tables([rows, pa.Table.from_pylist(tombstones, rows.schema)])
        self._same_topic(work)  # after the records were read: the consumer knows a topic only by its name
        check_records(self._admin, old.topic, work.firsts | old.fingerprints)
        state = replace(
            old.with_positions(work.positions),
            number=old.number + 1,
            kind=work.batch.kind,
            declared=work.batch.declared,
            rows=old.rows + len(rows),
            rejected=old.rejected + len(rejected),
            committed_ms=int(time.time() * 1000),
            staged={},
            fingerprints=work.fingerprints(),
            is_in_doubt=False,
        )
        if work.deletions:
            work.deletions.on_read(state, self._ends[old.topic])
            state = replace(state, checked=work.deletions.checked)
        self._attempts[old.topic] = old, state, rejected["_reason"][0].as_py() if len(rejected) else ""
        work.table.commit(state, rows, rejected)
        work.state, work.batch, work.firsts, work.lasts = state, self._batch(state), {}, {}
        self._count(state)
        if state.kind != old.kind:
            self._write_views(work.table, state)
        self._failures = 0
        self._progress.problem = ""

    def _write_views(self, table: SinkTable, state: SinkCheckpoint) -> None:
        table.write_views(view_files(state))
        if mixes_formats(state.kind):
            self._notify(f"{state.topic}: queries of the current state fail, because {MIXED_FORMATS}")

    def _count(self, stored: SinkCheckpoint) -> None:
        """Add the last attempted commit to the progress if it produced the `stored` state, even if its response was lost."""
        old, new, reason = self._attempts.pop(stored.topic, (stored, None, ""))
        if new != replace(stored, staged={}):
            return
        self._progress.rows += stored.rows - old.rows
        self._progress.rejected += (rejected := stored.rejected - old.rejected)
        self._progress.commits += 1
        if rejected:
            self._notify(f"{old.topic}: {rejected} records were rejected; the table that ends with {REJECTED} says why")
            self._notify(f"{old.topic}: the first reason: {reason}")
        for path, ending in sorted(siblings(stored.kind) - siblings(old.kind)):
            self._notify(f"{old.topic}: values of {path!r} that do not fit its column are in a new one that ends with _{ending}")

    def _maintain(self, work: _Work) -> None:
        try:
            work.table.maintain(self._options.maintenance)
        except StoreFailure as error:
            self._notify(f"{work.state.topic}: the maintenance has failed, and is repeated after the next commit: {error}")


def _split_text(state: SinkCheckpoint, split: Split) -> str:
    """Return the cause and the remedies for values of a field that need a sibling column."""
    path, column, suffix = split
    are_numbers = isinstance(column, str) and is_numeric(column) and suffix in ("decimal", "double")
    option = f"--column {path}={SIBLINGS[suffix] if are_numbers else 'json'}"
    is_committed = any(re.match(rf"{re.escape(path)}($|[.\[])", leaf) for leaf, _ in leaves(state.kind))
    remedy = f"Write the topic to a new destination with {option!r}" if is_committed else f"Pass {option!r}"
    return (
        f"{state.topic}: the field {path!r} has values that do not fit its column, so the sink has stopped before them, "
        f"with {counted(state.rows, 'row')} in the table. "
        f"{remedy}. Or pass --split-columns: they then go to a second column, which your queries must also read"
    )


def _must_be_stored(old: StoredPosition, new: StoredPosition) -> bool:
    """Return whether a resumed position must be stored at once: it has its first epoch, or an earlier offset."""
    return old.epoch == NO_EPOCH != new.epoch or new.offset < old.offset


def _spans(works: dict[str, _Work]) -> dict[TopicPartition, Span]:
    return {
        TopicPartition(name, number): position.rest()
        for name, work in works.items()
        for number, position in enumerate(work.positions)
    }


def _prepared(works: dict[str, _Work], polled: Polled) -> dict[str, PreparedRecords]:
    """Group the records of a poll by topic, and prepare each group for its batch."""
    by_topic = {name: polled.records if len(works) == 1 else [] for name in works}
    for record in polled.records if len(works) > 1 else ():
        by_topic[record.topic() or ""].append(record)
    return {name: works[name].batch.prepare(records) for name, records in by_topic.items() if records}


def _total(works: dict[str, _Work]) -> int:
    """Return the sum of the current offsets of all partitions."""
    return sum(sum(work.offsets) for work in works.values())


def _may_pass(error: AdminError) -> bool:
    """Return whether the error is retriable; for a partial failure, whether all its errors are."""
    return all(cause.is_retriable for cause in error.errors.values()) if isinstance(error, PartialFailure) else error.is_retriable
