"""Tables of a database that a function fills from topics.

    totals = Table("order_totals", MetaData(), Column("customer", String(50), primary_key=True), Column("total", Integer))

    def fill(connection, tables, records):
        for record in records:
            ...  # change tables["order_totals"]

    projection = Projection("totals", version=2, topics=["orders"], tables=[totals], fill=fill)
    projection.run(engine, {"bootstrap.servers": "localhost:9092"})

Readers use the table `order_totals`. They see version 1 until version 2 has reached the ends of its topics.
"""

import contextlib
import logging
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from confluent_kafka import KafkaException, Message
from sqlalchemy import Connection, Constraint, Engine, Index, MetaData, Table
from sqlalchemy.exc import DBAPIError

from quorumlog.admin.records.continuity import TopicReplaced
from quorumlog.admin.retry import persist
from quorumlog.admin.rewinds import PROJECTION_NOTE
from quorumlog.clients.once import Consumer, create_tables, offsets_of
from quorumlog.clients.once.base import RETRY_S, Stop
from quorumlog.clients.projections import versions
from quorumlog.clients.projections.topics import TopicInspector
from quorumlog.clients.projections.versions import ProjectionError

RECORDS_MAX = 5000
CHECK_S = 1.0
BEHIND_MAX_S = 5.0  # a version is complete if it has everything that was produced before then
CREATE_S = 10.0  # for so long, a failure may be caused by another process that creates the same tables
NAME_MAX = 200
log = logging.getLogger(__name__)

Fill = Callable[[Connection, Mapping[str, Table], Sequence[Message]], object]
TopicAndPartition = tuple[str, int]


@dataclass(frozen=True, slots=True)
class Progress:
    """The progress of building a projection's version: processed and total offsets, and whether the build is finished."""

    done: int  # offsets that are processed. Offsets without a record count, too.
    total: int
    is_live: bool


class Projection:
    """One version of a set of database tables that a function fills from topics.

    Change `version` when you change `fill` or the columns.
    """

    def __init__(
        self, name: str, *, version: int, topics: Sequence[str], tables: Sequence[Table], fill: Fill, allow_partial: bool = False
    ) -> None:
        """Define the projection, without accessing the database.

        With `allow_partial`, a new version may be built although the topics have deleted records that the live one has read.

        Raises ProjectionError for an invalid name or version, and for tables that name a schema or have foreign keys. A foreign
        key would refer to another version.
        """
        if not 0 < len(name) <= NAME_MAX or version < 1 or not tables:
            raise ProjectionError(f"a projection needs a name of up to {NAME_MAX} characters, a version from 1, and tables")
        if in_schemas := [table.fullname for table in tables if table.schema]:
            raise ProjectionError(f"table {in_schemas[0]} names a schema; select it in the connection instead")
        if with_keys := [table.name for table in tables if table.foreign_keys]:
            raise ProjectionError(f"table {with_keys[0]} has a foreign key; projections cannot have them")
        self.name = name
        self.version = version
        self.topics = tuple(topics)
        self.tables = {table.name: _with_version(table, version) for table in tables}
        self.allow_partial = allow_partial
        self._fill = fill

    @property
    def consumer(self) -> str:
        """The consumer group, and the name under which the offsets are stored."""
        return versions.consumer_of(self.name, self.version)

    def run(
        self,
        engine: Engine,
        settings: Mapping[str, Any],
        *,
        stop: Stop | None = None,
        until_live: bool = False,
        records_max: int = RECORDS_MAX,
        on_progress: Callable[[Progress], object] | None = None,
    ) -> None:
        """Create the tables, fill them, and let readers use them as soon as they are complete. Then continue until `stop` is set.

        Several processes can run the same version, and share the partitions. `settings` are confluent-kafka's.

        until_live    return when readers use this version, or have used it
        records_max   the most records in one transaction. More are faster if `fill` sums up a key's records before it writes.
        on_progress   called every second until then. `progress_bar` shows it.
        """
        self.create(engine)
        build = _Build(self, engine, settings)
        if not build.is_over:
            build.begin(stop)
        check_at = 0.0
        with _ProjectionConsumer(self.consumer, self.topics, engine, settings, records_max=records_max) as consumer:
            while stop is None or not stop.is_set():
                consumer.step(lambda connection, records: self._fill(connection, self.tables, records), timeout_s=CHECK_S)
                if not build.is_over and consumer.has_joined and time.monotonic() >= check_at:
                    progress = build.check(time.monotonic())
                    check_at = time.monotonic() + CHECK_S
                    if on_progress:
                        on_progress(progress)
                if build.is_over and until_live:
                    return

    def create(self, engine: Engine) -> None:
        """Create the tables of this version. Does nothing if they exist.

        Raises ProjectionError if the database has a table with the name that readers use.
        """

        def create() -> None:
            with engine.begin() as connection:
                create_tables(connection)
                versions.check_names(connection, self.tables)
                connection.exec_driver_sql(versions.TABLE)
                versions.add(connection, self.name, self.version, list(self.tables))
                for table in self.tables.values():
                    table.create(connection, checkfirst=True)

        persist(create, CREATE_S, lambda error: isinstance(error, DBAPIError))


class _ProjectionConsumer(Consumer):
    """A consumer whose reported offsets say that they belong to a projection."""

    _note = PROJECTION_NOTE

    @property
    def has_joined(self) -> bool:
        """Whether it has got an assignment, and so has compared the stored positions with the cluster's topics."""
        return self._rebalances > 0


class _Build:
    """A monitor that detects when a projection's version has caught up with its topics, and switches readers to it."""

    def __init__(self, projection: Projection, engine: Engine, settings: Mapping[str, Any]) -> None:
        self._projection = projection
        self._engine = engine
        self._topics = [TopicInspector(topic, settings) for topic in projection.topics]
        self._topic_ids: dict[str, str] = {}  # at the beginning
        self._samples: list[tuple[float, dict[TopicAndPartition, int]]] = []
        self._progress = Progress(0, 0, is_live=False)
        self._succeeded_at = time.monotonic()
        existing = versions.versions_of(engine, projection.name)
        self.is_over = any(version.is_complete and version.number == projection.version for version in existing)

    def begin(self, stop: Stop | None) -> None:
        """Store where a new version begins. Raises ProjectionError if it would lack records that the live version has read."""
        projection = self._projection

        def begin() -> None:
            self._topic_ids = {client.topic: client.topic_id() for client in self._topics}
            starts = {client.topic: client.starts() for client in self._topics}
            versions.begin(self._engine, projection.name, projection.version, starts, allow_partial=projection.allow_partial)

        persist(begin, RETRY_S, lambda error: isinstance(error, KafkaException | DBAPIError) and not (stop and stop.is_set()))

    def check(self, now: float) -> Progress:
        """Return the build's progress, and finish the version if it has caught up.

        Errors of the cluster or the database are raised only after they have lasted a minute.
        """
        try:
            self._progress = self._check(now)
            self._succeeded_at = now
        except versions.InUse as error:
            self._succeeded_at = now
            log.warning("%s: %s", self._projection.name, error)
        except (KafkaException, DBAPIError) as error:  # or another process switches at the same time; then the next check sees it
            if now > self._succeeded_at + RETRY_S:
                raise
            log.warning("%s: version %s is checked again: %s", self._projection.name, self._projection.version, error)
        return self._progress

    def _check(self, now: float) -> Progress:
        ends = {(client.topic, partition): end for client in self._topics for partition, end in client.ends().offsets.items()}
        self._samples = [sample for sample in self._samples if sample[0] > now - BEHIND_MAX_S] + [(now, ends)]
        with self._engine.begin() as connection:
            positions = offsets_of(connection, self._projection.consumer)
        if any(has_reached(positions, sampled) for _, sampled in self._samples):
            self._require_same_topics()
            versions.finish(self._engine, self._projection.name, self._projection.version)
            self.is_over = True
        done = sum(min(positions.get(tp, 0), end) for tp, end in ends.items())
        return Progress(done, sum(ends.values()), self.is_over)

    def _require_same_topics(self) -> None:
        """Raise ProjectionError if a topic was created again. The positions in the old one may have reached its ends."""
        for client in self._topics:
            if client.topic_id() != self._topic_ids[client.topic]:
                remedy = f"Drop version {self._projection.version} of {self._projection.name}, and build it again"
                raise ProjectionError(TopicReplaced(client.topic).with_remedy(remedy, {}))


def has_reached(positions: Mapping[TopicAndPartition, int], ends: Mapping[TopicAndPartition, int]) -> bool:
    """Return whether every partition is processed up to its end offset in `ends`."""
    return all(positions.get(partition, 0) >= end for partition, end in ends.items())


def _with_version(table: Table, version: int) -> Table:
    """Return a copy of the table with the version in its name, and in the names of its indexes and constraints.

    Those must be unique in a schema, too.
    """
    copy = table.to_metadata(MetaData(), name=versions.table_name(table.name, version))
    named: list[Index | Constraint] = [*copy.indexes, *copy.constraints]
    for element in named:
        if isinstance(element.name, str):
            element.name = versions.table_name(element.name, version)
    return copy


@contextlib.contextmanager
def progress_bar(description: str) -> Iterator[Callable[[Progress], None]]:
    """Show a progress bar with the remaining time on stderr, and yield the callback to pass as `on_progress`."""
    from rich.console import Console
    from rich.progress import BarColumn, MofNCompleteColumn, TextColumn, TimeRemainingColumn
    from rich.progress import Progress as Bar

    columns = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn(), TimeRemainingColumn())
    with Bar(*columns, console=Console(stderr=True)) as bar:
        task = bar.add_task(description, total=None)
        yield lambda progress: bar.update(task, completed=progress.done, total=progress.total)
