"""`quorumlog cdc verify`: checks that replaying each table's events gives its rows. `comparison` describes the method."""

import sqlite3
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass

from quorumlog.admin import Admin
from quorumlog.admin.records.clients import settings_for
from quorumlog.connect.cdc import CLIENT_ID
from quorumlog.connect.cdc.comparison import Fields, RowDifference, TableComparison
from quorumlog.connect.cdc.config import Config, selected
from quorumlog.connect.cdc.envelope import topic_of, topics_of
from quorumlog.connect.cdc.errors import CaptureError, SnapshotError
from quorumlog.connect.cdc.events import CapturedTable, ChangeEvent, EventOrigin
from quorumlog.connect.cdc.json_format import JsonFormat
from quorumlog.connect.cdc.position import CapturePosition
from quorumlog.connect.cdc.publisher import last_position
from quorumlog.connect.cdc.reading import Decode, TableEvents, fields_of, from_json
from quorumlog.connect.cdc.source import CaptureSource, ListedTable
from quorumlog.connect.cdc.writers import EventFormat
from quorumlog.connect.wal.pgoutput import UNCHANGED, Row

ATTEMPTS_MAX = 3  # for a table whose suspects change before they can be compared
EXAMPLES_MAX = 10
POLL_S = 0.3
STILL_S = 60.0  # a running capture counts as stuck after this time without progress
RUNNING = ("starting", "copying", "running")
ADDRESS = {"sequence": None}

OnProgress = Callable[[str, int], None]  # what happens, and how many rows and events were read since the start


@dataclass(frozen=True, slots=True)
class TableVerification:
    """The result of comparing one table with its topic, with the number of rows for each kind of difference."""

    table: str
    topic: str
    verdict: str  # equal, different, or not compared
    rows: int = 0  # of the table
    missing: int = 0  # in the topic
    extra: int = 0
    different: int = 0
    changing: int = 0
    unreadable: int = 0  # records
    examples: tuple[RowDifference, ...] = ()
    remark: str = ""


class CaptureVerifier:
    """Compares the captured tables with their topics.

    It only reads the database, the topics and the registry. Methods raise CaptureError and TransientError.
    """

    def __init__(self, config: Config, admin: Admin, source: CaptureSource, on_progress: OnProgress) -> None:
        self._config = config
        self._admin = admin
        self._source = source
        self._on_progress = on_progress
        self._settings = settings_for(admin.servers, CLIENT_ID)
        self._format, self._decode = _codec(config)
        self._done = 0  # rows and events read so far

    def verify(self, patterns: Sequence[str] = ()) -> Iterator[TableVerification]:
        """Compare each captured table with its topic, and yield the results. `patterns` limits this to the matching tables."""
        tables = self._source.tables()
        names = [table.full_name for table in tables]
        topics_of(self._config.name, names)
        wanted = set(selected(patterns, names, f"capture {self._config.name}") if patterns else names)
        for table in (listed for listed in tables if listed.full_name in wanted):
            for _ in range(ATTEMPTS_MAX):
                result = self._verify(table)
                if not result.changing or result.verdict == "different":
                    break
            yield result

    def _verify(self, listed: ListedTable) -> TableVerification:
        name = listed.full_name
        topic = topic_of(self._config.name, listed.full_name)
        position = last_position(self._settings, self._config.name)
        if position is None or not position.is_copied(name):
            return TableVerification(name, topic, "not compared", remark="the capture has not copied it yet")
        try:
            return self._compare(listed, topic, position, TableEvents(self._admin, topic, self._decode))
        except SnapshotError:
            return TableVerification(
                name, topic, "not compared", remark="another session has waited for the table's lock; try again"
            )
        except sqlite3.Error as error:
            raise CaptureError(f"cannot keep the rows of {name} in a temporary file (see TMPDIR): {error}") from error

    def _compare(self, listed: ListedTable, topic: str, position: CapturePosition, reader: TableEvents) -> TableVerification:
        name = listed.full_name
        ends = reader.ends()
        table, rows = self._source.scan(name, position)
        encoded = _Rows(self._source, table, self._format, self._decode)
        with closing(rows), closing(TableComparison(encoded.fields, encoded.unavailable)) as comparison:
            count = 0
            of_all = f" of about {listed.rows}" if listed.rows > 0 else ""
            for count, row in enumerate(rows, 1):
                comparison.add_row(encoded.key(row), encoded.row(row))
                self._count(lambda: f"{name}: {count}{of_all} rows read")  # noqa: B023
            events = 0

            def on_record() -> None:
                nonlocal events
                events += 1
                self._count(lambda: f"{name}: {events} of at most {sum(ends.values())} events read")

            for entry in reader.read(ends, on_record):
                comparison.apply(entry)
            state = "current"
            if comparison.mark_suspects():
                state = self._wait_for_capture(name)
                ends = reader.ends()
                for entry in reader.read(ends, on_record):
                    comparison.apply(entry)
            return _result(name, topic, count, comparison, reader, state)

    def _count(self, describe: Callable[[], str]) -> None:
        """Count one row or event, and report the progress after each thousand."""
        self._done += 1
        if self._done % 1000 == 0:
            self._on_progress(describe(), self._done)

    def _wait_for_capture(self, name: str) -> str:
        """Wait until the capture has published what is committed now. Return `current`, or else `stopped` or `stuck`."""
        position = last_position(self._settings, self._config.name)
        if self._source.status(position).state not in RUNNING:
            return "stopped"
        self._on_progress(f"{name}: waiting until the capture has published the latest changes", 0)
        end = self._source.log_end()
        moved_at = time.monotonic()
        while position is None or position.lsn < end or not position.is_copied(name) or name in position.stale:
            if time.monotonic() - moved_at > STILL_S:
                return "stuck"
            time.sleep(POLL_S)
            before = position
            position = last_position(self._settings, self._config.name)
            moved_at = moved_at if position == before else time.monotonic()
        return "current"


class _Rows:
    """Converts a table's rows to the fields that a consumer would decode from their events."""

    def __init__(self, source: CaptureSource, table: CapturedTable, encoding: EventFormat, decode: Decode) -> None:
        self._table = table
        self._writer = source.writer(table, encoding)
        self._decode = decode
        source_fields = source.server.source(table)
        lacking = [field for field in source.server.fields if not field["optional"] and source_fields[field["field"]] is None]
        self._origin = EventOrigin(0, {field["field"]: "" if field["type"] == "string" else 0 for field in lacking})
        placeholders = self.row(("", "{}", None) if source.server.connector == "mongodb" else [UNCHANGED] * len(table.columns))
        self.fields = list(placeholders)
        indexes = [index for index, column in enumerate(table.columns) if column.kind.unavailable is not None]
        self.unavailable = {self.fields[index]: placeholders[self.fields[index]] for index in indexes}

    def key(self, row: Row) -> Fields | None:
        return dict(self._decode(self._writer.key(self._table.key_of(row)), None, "")) if self._table.key_columns else None

    def row(self, row: Row) -> Fields:
        return (
            fields_of(self._decode(self._writer.value(ChangeEvent("r", (), None, row), self._origin, ADDRESS), None, "")["after"])
            or {}
        )


def _codec(config: Config) -> tuple[EventFormat, Decode]:
    """Return the format that encodes rows for the comparison, and the function that decodes events."""
    if config.format != "avro":
        return JsonFormat(has_schema=False), from_json
    from quorumlog.connect.cdc.avro_format import AvroFormat  # both need fastavro
    from quorumlog.connect.cdc.avro_reading import AvroEvents

    reader = AvroEvents(config.schema_registry)
    return AvroFormat(reader), reader.decode


def _result(table: str, topic: str, rows: int, comparison: TableComparison, reader: TableEvents, state: str) -> TableVerification:
    """Summarize a comparison as a `TableVerification`. `state` is that of the capture: `current`, `stopped` or `stuck`."""
    counts = Counter[str]()
    examples = list[RowDifference]()
    for difference in comparison.differences():
        counts[difference.problem] += difference.count
        if len(examples) < EXAMPLES_MAX and difference.problem != "changing":
            examples.append(difference)
    remarks = []
    if counts and state != "current":
        why = "is not running" if state == "stopped" else f"has made no progress for {STILL_S:g} s"
        remarks.append(f"the capture {why}, so it may not have published the latest changes")
    if counts["changing"]:
        remarks.append("some rows were changed again before they could be compared")
    if counts["missing"] and reader.has_lost_records():
        remarks.append("the first records of the topic are deleted; with cleanup.policy=compact it keeps each row")
    if reader.unreadable:
        remarks.append(f"a record is no event: {reader.first_unreadable}")
    is_different = reader.unreadable or (examples and state != "stuck")
    verdict = "different" if is_different else "not compared" if counts else "equal"
    missing, extra, different, changing = (counts[problem] for problem in ("missing", "extra", "different", "changing"))
    return TableVerification(
        table, topic, verdict, rows, missing, extra, different, changing, reader.unreadable, tuple(examples), "; ".join(remarks)
    )
