"""A topic as an Iceberg table.

Each commit adds a snapshot, also without rows, and the catalogue refuses it if the table has another snapshot than its writer has
seen. The writer tries again if that snapshot has not changed the state, as after Spark's DELETE.

No catalogue commits two tables at once. Rejected records are therefore staged in a file that the commit names. Its writer, or the
next one, appends them to the second table, which stores the number of the last commit that it has.
"""

import functools
import json
import re
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
from pyiceberg import exceptions
from pyiceberg.catalog import Catalog, CatalogType, load_catalog

from quorumlog.admin.errors import AdminError

from .errors import CommitConflict, LakeError, StoreFailure
from .iceberg_files import URL, StoreFiles, location_of
from .iceberg_state import properties_of, state_of, summary_of
from .iceberg_writer import PROPERTIES, IcebergWriter
from .layout import PLAIN, PORTABLE
from .migration import renames
from .state import REJECTED, Maintenance, SinkCheckpoint, table_name
from .store import LakeStore, parquet_bytes

CATALOGUE, CATALOGUE_FILE = "quorumlog", "catalog.db"
OWNER, APPLIED, ENDS = "quorumlog.capture.owner", "quorumlog.capture.commit", "quorumlog.capture.ends"
LOGIN = re.compile(r"(?<=://)[^/\s]*@")
TIMEOUT_S = 60  # for a lock of SQLite
CALL_S = 360.0  # longer than the upload of a file may take


def _with_timeout[**P, T](method: Callable[P, T]) -> Callable[P, T]:
    """Decorate a function to run in a thread, and to raise StoreFailure after CALL_S.

    pyiceberg's requests have no timeout. An abandoned call may still commit, like any request without a response.
    """

    @functools.wraps(method)
    def called(*arguments: P.args, **named: P.kwargs) -> T:
        result = Future[T]()

        def work() -> None:
            try:
                result.set_result(method(*arguments, **named))
            except BaseException as error:
                result.set_exception(error)

        (thread := threading.Thread(target=work, name="Iceberg", daemon=True)).start()
        thread.join(CALL_S)
        if not result.done():
            raise StoreFailure(f"Iceberg's catalog or its store does not respond within {CALL_S:g} s")
        return result.result()

    return called


class IcebergLake:
    """A destination of Iceberg tables in one namespace of a catalog.

    Without `uri`, the catalog is a SQLite file in the directory, which is created only with `may_create`.
    """

    layout = PORTABLE

    @_with_timeout
    def __init__(self, url: str, store: LakeStore, uri: str | None, namespace: str, *, may_create: bool) -> None:
        if not re.fullmatch(r"[A-Za-z0-9_]+", namespace):
            raise LakeError(f"a namespace must consist of letters, digits and _, but is {namespace!r}")
        if re.search(r"[?#%]", store.url):
            raise LakeError(f"Iceberg names its files by URLs, so {store.url} must not contain ?, # or %")
        self._store = store
        self._namespace = namespace
        name, properties = _catalog_settings(uri or _own_catalogue(store, may_create=may_create))
        properties |= {"py-io-impl": f"{StoreFiles.__module__}.{StoreFiles.__name__}", URL: url}
        properties["snapshot-loading-mode"] = "all"  # files of snapshots that REST leaves out would look like orphans
        with _translated_errors():
            try:
                self._catalogue = load_catalog(name, **properties)
            except Exception:  # two processes may create the tables of a SQL catalogue at the same time
                self._catalogue = load_catalog(name, **properties)

    def table(self, topic: str) -> IcebergTable:
        return IcebergTable(self._catalogue, self._store, self._namespace, topic)

    @_with_timeout
    def topics(self) -> list[str]:
        with _translated_errors():
            if not self._catalogue.namespace_exists(self._namespace):
                return []
            tables = map(self._catalogue.load_table, self._catalogue.list_tables(self._namespace))
            return sorted(state.topic for table in tables if (state := state_of(table)))


class IcebergTable:
    """The pair of Iceberg tables for a topic's rows and its rejected records. Implements `SinkTable`."""

    _rows: IcebergWriter  # both from `recover` on
    _rejected: IcebergWriter

    def __init__(self, catalogue: Catalog, store: LakeStore, namespace: str, topic: str) -> None:
        self._catalogue = catalogue
        self._store = store
        self._namespace = namespace
        self._name = table_name(topic)
        self._staged = f"{namespace}/{self._name}.staged"
        self._state: SinkCheckpoint | None = None  # that the next commit follows

    @_with_timeout
    def read(self) -> SinkCheckpoint | None:
        with _translated_errors():
            try:
                return state_of(self._catalogue.load_table((self._namespace, self._name)))
            except exceptions.NoSuchTableError, exceptions.NoSuchNamespaceError:
                return None

    @_with_timeout
    def recover(self) -> SinkCheckpoint | None:
        with _translated_errors():
            self._rows = self._open(self._name, PORTABLE.rows_schema(None), "capture")
            self._state = state_of(self._rows.table)
            layout = self._state.layout if self._state else PORTABLE
            self._rejected = self._open(
                self._name + REJECTED, layout.rejected_schema(), str(self._rows.table.metadata.table_uuid)
            )
            if self._state:
                self._publish_rejected(self._state)
                self._delete_staged(self._state)
            return self._state

    @_with_timeout
    def commit(self, state: SinkCheckpoint, rows: pa.Table, rejected: pa.Table) -> None:
        old = self._state
        table = self._rows.table
        if (old.number if old else 0) != state.number - 1:
            raise CommitConflict
        if len(rejected):
            key = f"{self._staged}/{state.number:012}-{self._rows.snapshots.new_name('rejected')}"
            self._store.put(key, parquet_bytes(rejected))
            state = replace(state, staged={"rejected": key})

        def properties() -> dict[str, str] | None:
            return properties_of(state, table) if state_of(table) == old else None

        is_migration = state.layout.is_portable and not (old and old.layout.is_portable)
        with _translated_errors():
            if not self._rows.append(rows, properties, summary_of(state), renames(state.kind) if is_migration else {}):
                raise CommitConflict
            self._state = state
            self._publish_rejected(state)

    def scan(self, columns: Sequence[str]) -> Iterator[pa.RecordBatch]:
        def read() -> Iterator[pa.RecordBatch]:
            with _translated_errors():
                table = self._catalogue.load_table((self._namespace, self._name))
                if state_of(table) != self._state:
                    raise CommitConflict
                yield from table.scan(selected_fields=tuple(columns)).to_arrow_batch_reader()

        batches = read()
        next_batch = _with_timeout(lambda: next(batches, None))
        while (batch := next_batch()) is not None:
            yield batch

    def write_views(self, files: dict[str, bytes]) -> None:
        """Store the view files beside the table. Below its location, other programs would delete them as orphans."""
        self._store.update(f"{self._namespace}/{self._name}.views", files)

    def maintain(self, maintenance: Maintenance) -> None:
        """Maintain both tables, and replace their writers after a failure.

        An abandoned call may still run. It keeps its old snapshot, so the catalog refuses it after the next commit.
        """
        try:
            _maintain((self._rows, self._rejected), maintenance)
        except StoreFailure:
            self._rows, self._rejected = self._rows.detached(), self._rejected.detached()
            raise

    def _publish_rejected(self, state: SinkCheckpoint) -> None:
        """Append the commit's staged rejected records to their table, unless it has them already.

        First migrates that table to the layout of the main table if necessary.
        """
        table = self._rejected.table
        is_behind = state.layout.is_portable and PLAIN.partition in table.schema().column_names
        if is_behind and not self._rejected.append(PORTABLE.rejected_schema().empty_table(), dict, {}, renames(None)):
            raise CommitConflict
        key = state.staged.get("rejected")
        if key is None:
            return
        data = self._store.get(key)  # before the table is read: the file is deleted after it was appended
        self._rejected.snapshots.reload()
        if int(table.properties.get(APPLIED, 0)) < state.number:
            if data is not None:
                self._append_rejected(pq.read_table(pa.BufferReader(data)), state.number)
            elif APPLIED in table.properties:  # otherwise the table was dropped after it had got these records
                raise LakeError(
                    f"{self._store.url}/{key} is missing: it has the rejected records of the last commit. To continue without "
                    f"them, set the property {APPLIED} of the table {'.'.join(table.name())} to {state.number}"
                )
        self._store.delete(key)

    def _append_rejected(self, records: pa.Table, number: int) -> None:
        """Append the rejected records of commit `number`, without those that the table already has.

        After a rollback, records are rejected a second time. The offsets in ENDS show when that is possible.
        """
        table = self._rejected.table
        partition = records.column_names[0]
        ends = json.loads(table.properties.get(ENDS, "{}"))
        spans = records.group_by(partition).aggregate([("_offset", "min"), ("_offset", "max")]).to_pylist()
        if any(span["_offset_min"] < ends.get(str(span[partition]), 0) for span in spans):
            records = self._rejected.missing(records, [partition, "_offset", "_timestamp_ms"])
        ends |= {str(span[partition]): max(span["_offset_max"] + 1, ends.get(str(span[partition]), 0)) for span in spans}

        def properties() -> dict[str, str] | None:
            return {APPLIED: str(number), ENDS: json.dumps(ends)} if int(table.properties.get(APPLIED, 0)) < number else None

        if not self._rejected.append(records, properties, {}, {}) and properties():
            raise CommitConflict

    def _delete_staged(self, state: SinkCheckpoint) -> None:
        """Delete the staged files of attempts at the last commit or earlier ones, which can no longer succeed."""
        own = (name for name in self._store.names(self._staged) if self._rows.table.metadata.table_uuid.hex in name)
        self._store.delete_all(f"{self._staged}/{name}" for name in own if name[:12] <= f"{state.number:012}")

    def _open(self, name: str, schema: pa.Schema, owner: str) -> IcebergWriter:
        """Return a writer for the table, which is created if it is missing. Raises LakeError if it has another owner."""
        identifier = (self._namespace, name)
        if not self._catalogue.table_exists(identifier):
            try:
                self._catalogue.create_namespace_if_not_exists(self._namespace)
            except Exception:  # a SQL catalogue passes on the error of its database if another process was first
                if not self._catalogue.namespace_exists(self._namespace):
                    raise
            with suppress(exceptions.TableAlreadyExistsError):
                location = f"{location_of(self._store)}/{self._namespace}/{name}"
                self._catalogue.create_table(identifier, schema, location, properties=PROPERTIES | {OWNER: owner})
        table = self._catalogue.load_table(identifier)
        if table.properties.get(OWNER) != owner:
            raise LakeError(f"the table {'.'.join(identifier)} was not created by this sink: drop it, or use another --namespace")
        return IcebergWriter(table, self._store)


@_with_timeout
def _maintain(writers: tuple[IcebergWriter, ...], maintenance: Maintenance) -> None:
    with _translated_errors():
        for writer in writers:
            writer.maintain(maintenance)


def _catalog_settings(catalogue: str) -> tuple[str, dict[str, str]]:
    """Return pyiceberg's catalog name and properties for a URL, a type such as `glue`, or a configured name."""
    scheme, is_url, _ = catalogue.partition("://")
    if is_url:
        return CATALOGUE, {"uri": catalogue, "type": {"http": "rest", "https": "rest", "thrift": "hive"}.get(scheme, "sql")}
    if catalogue == CatalogType.IN_MEMORY.value:
        raise LakeError("a catalog in memory would lose its tables and their offsets when the sink exits")
    return (
        (CATALOGUE, {"type": catalogue}) if catalogue in [catalog_type.value for catalog_type in CatalogType] else (catalogue, {})
    )


def _own_catalogue(store: LakeStore, *, may_create: bool) -> str:
    """Return the URL of the SQLite catalog in the store's directory."""
    if "://" in store.url:
        raise LakeError("Iceberg tables in an object store need a catalog: name one with --catalog")
    path = Path(store.url, CATALOGUE_FILE)
    if may_create:
        path.parent.mkdir(0o700, parents=True, exist_ok=True)
    elif not path.exists():
        raise LakeError(f"{store.url} has no Iceberg catalog")
    return f"sqlite:///{path}?timeout={TIMEOUT_S}"


@contextmanager
def _translated_errors() -> Iterator[None]:
    """Convert the errors of pyiceberg and its dependencies into StoreFailure or LakeError."""
    try:
        yield
    except AdminError, CommitConflict, AssertionError:
        raise
    except NotImplementedError:
        raise LakeError("pyiceberg cannot write tables in this type of catalog") from None
    except Exception as error:  # pyiceberg passes on the errors of SQLAlchemy, of its drivers and of requests
        text = LOGIN.sub("", str(error).partition("\n")[0])
        raise StoreFailure(f"Iceberg has failed: {type(error).__name__}: {text}") from error
