"""A topic as an Iceberg table.

The state is a property of the table, so it outlives expired snapshots. Each commit adds a snapshot, also without rows, and the
catalogue refuses it if the table has another snapshot than its writer has seen.

No catalogue commits two tables at once. Rejected records are therefore staged in a file that the commit names. Its writer, or the
next one, appends them to the second table, which stores the number of the last commit that it has.
"""

import functools
import re
import threading
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import ParamSpec, TypeVar

import pyarrow as pa
import pyarrow.parquet as pq
from pyiceberg import exceptions
from pyiceberg.catalog import Catalog, load_catalog
from pyiceberg.io.pyarrow import parquet_file_to_data_file
from pyiceberg.table import Table, Transaction

from quorumlog.admin.errors import AdminError

from .batch import OF_RECORD, OF_REJECTED
from .errors import Conflict, LakeError, StoreFailure
from .iceberg_files import URL, StoreFiles, location_of
from .state import REJECTED, State, read_state
from .store import Store, parquet_bytes

CATALOGUE, CATALOGUE_FILE = "quorumlog", "catalog.db"
STATE, OWNER, APPLIED = "quorumlog.capture.state", "quorumlog.capture.owner", "quorumlog.capture.commit"
RETRIES = "commit.retry.num-retries"  # pyiceberg would append the same rows again after a conflict
PROPERTIES = {
    RETRIES: "0",
    "commit.manifest-merge.enabled": "true",
    "write.metadata.delete-after-commit.enabled": "true",
}
LOGIN = re.compile(r"(?<=://)[^/\s]*@")
TIMEOUT_S = 60  # for a lock of SQLite
CALL_S = 360.0  # longer than the upload of a file may take
P = ParamSpec("P")
T = TypeVar("T")


def _limited(method: Callable[P, T]) -> Callable[P, T]:
    """pyiceberg's requests have no timeout. A call that is given up may still commit, as any request without a response."""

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
            raise StoreFailure(f"Iceberg's catalogue or its store does not respond within {CALL_S:g} s")
        return result.result()

    return called


class IcebergLake:
    """Without `uri`, the catalogue is a file of SQLite in the directory. Only `may_create` makes one."""

    @_limited
    def __init__(self, url: str, store: Store, uri: str | None, namespace: str, *, may_create: bool) -> None:
        if not re.fullmatch(r"[A-Za-z0-9_]+", namespace):
            raise LakeError(f"a namespace consists of letters, digits and _, unlike {namespace!r}")
        if re.search(r"[?#%]", store.url):
            raise LakeError(f"Iceberg names its files by URLs, so {store.url} must not contain ?, # or %")
        self._store, self._namespace = store, namespace
        uri = uri or _own_catalogue(store, may_create=may_create)
        properties = {"uri": uri, "py-io-impl": f"{StoreFiles.__module__}.{StoreFiles.__name__}", URL: url}
        properties["type"] = "rest" if uri.startswith(("http://", "https://")) else "sql"
        with _translated():
            try:
                self._catalogue = load_catalog(CATALOGUE, **properties)
            except Exception:  # two processes may create the tables of a SQL catalogue at the same time
                self._catalogue = load_catalog(CATALOGUE, **properties)

    def table(self, topic: str) -> "IcebergTable":
        return IcebergTable(self._catalogue, self._store, self._namespace, topic)

    @_limited
    def topics(self) -> list[str]:
        with _translated():
            if not self._catalogue.namespace_exists(self._namespace):
                return []
            tables = map(self._catalogue.load_table, self._catalogue.list_tables(self._namespace))
            return sorted(state.topic for table in tables if (state := _state_of(table)))


class IcebergTable:
    """Implements `Table`."""

    def __init__(self, catalogue: Catalog, store: Store, namespace: str, topic: str) -> None:
        self._catalogue, self._store, self._namespace = catalogue, store, namespace
        self._name = table_name(topic)
        self._table: Table | None = None  # as of the commit that the next one follows

    @_limited
    def read(self) -> State | None:
        with _translated():
            try:
                return _state_of(self._catalogue.load_table((self._namespace, self._name)))
            except (exceptions.NoSuchTableError, exceptions.NoSuchNamespaceError):
                return None

    @_limited
    def recover(self) -> State | None:
        with _translated():
            self._table = self._open(self._name, OF_RECORD, "capture")
            self._open_rejected()
            if (state := _state_of(self._table)) is not None:
                self._publish_rejected(state)
            return state

    @_limited
    def commit(self, state: State, rows: pa.Table, rejected: pa.Table) -> None:
        assert self._table is not None, "a commit before `recover`"
        if len(rejected):
            key = f"{self._namespace}/{self._name}.staged/{state.number:012}-{uuid.uuid4().hex}.rejected"
            self._store.put(key, parquet_bytes(rejected))
            state = replace(state, staged={"rejected": key})
        with _translated():
            stored = _state_of(self._table)
            # The response to a commit may show a newer table than this commit has made.
            if (stored.number if stored else 0) != state.number - 1 or not _append(self._table, rows, {STATE: state.text()}):
                newest = self.read()  # a request that was sent twice is refused, although it is in effect
                if state.staged and newest and newest.number >= state.number and newest.staged != state.staged:
                    self._store.delete(state.staged["rejected"])
                raise Conflict
            self._publish_rejected(state)

    def _publish_rejected(self, state: State) -> None:
        if (key := state.staged.get("rejected")) is None:
            return
        data = self._store.get(key)  # before the table is read: the file is deleted after it was appended
        table = self._open_rejected()
        if int(table.properties.get(APPLIED, 0)) < state.number:
            if data is None:
                if table.current_snapshot() is None and APPLIED not in table.properties:
                    return  # the table was dropped after it had got these records
                raise LakeError(
                    f"{self._store.url}/{key} is missing: it has the rejected records of the last commit. To continue without "
                    f"them, set the property {APPLIED} of the table {'.'.join(table.name())} to {state.number}"
                )
            if not _append(table, pq.read_table(pa.BufferReader(data)), {APPLIED: str(state.number)}):
                raise Conflict
        self._store.delete(key)

    def _open_rejected(self) -> Table:
        assert self._table is not None
        return self._open(self._name + REJECTED, OF_REJECTED, str(self._table.metadata.table_uuid))

    def _open(self, name: str, schema: pa.Schema, owner: str) -> Table:
        """Creates the table if it is missing."""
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
            raise LakeError(f"the table {'.'.join(identifier)} was not made by this capture: drop it, or use another --namespace")
        return table


def table_name(topic: str) -> str:
    return re.sub(r"[.-]", "_", topic).lower()


def _append(table: Table, rows: pa.Table, properties: dict[str, str]) -> bool:
    """False if another writer was first."""
    if table.properties.get(RETRIES) != "0":
        name = ".".join(table.name())
        raise LakeError(f"set the property {RETRIES} of the table {name} to 0: a repeated commit could write records twice")
    try:
        with table.transaction() as transaction:
            with transaction.update_schema() as update:
                update.union_by_name(rows.schema)
            _add_rows(transaction, table, rows)
            transaction.set_properties(properties)
    except exceptions.CommitFailedException:
        return False
    return True


def _add_rows(transaction: Transaction, table: Table, rows: pa.Table) -> None:
    """The append of pyiceberg would store a null as an empty list or map if their items are objects."""
    metadata = transaction.table_metadata
    if not metadata.spec().is_unpartitioned():
        raise LakeError(f"the table {'.'.join(table.name())} is partitioned, and a capture cannot write to such a table")
    with transaction.update_snapshot().merge_append() as snapshot:
        if len(rows):
            with_ids = rows.to_struct_array().cast(pa.struct(metadata.schema().as_arrow()))
            location = f"{metadata.location}/data/{snapshot.commit_uuid}.parquet"
            with table.io.new_output(location).create() as file:
                file.write(parquet_bytes(pa.Table.from_struct_array(with_ids)))
            try:
                added = parquet_file_to_data_file(table.io, metadata, location)
            except (OverflowError, UnicodeEncodeError):  # pyiceberg cannot compute the bounds of some values
                without_bounds = metadata.model_copy(update={"properties": {"write.metadata.metrics.default": "counts"}})
                added = parquet_file_to_data_file(table.io, without_bounds, location)
            snapshot.append_data_file(added)


def _state_of(table: Table) -> State | None:
    text = table.properties.get(STATE)
    return None if text is None else read_state(text, f"the table {'.'.join(table.name())}")


def _own_catalogue(store: Store, *, may_create: bool) -> str:
    if "://" in store.url:
        raise LakeError("Iceberg tables in an object store need a catalogue: name one with --catalog")
    path = Path(store.url, CATALOGUE_FILE)
    if may_create:
        path.parent.mkdir(0o700, parents=True, exist_ok=True)
    elif not path.exists():
        raise LakeError(f"{store.url} has no Iceberg catalogue")
    return f"sqlite:///{path}?timeout={TIMEOUT_S}"


@contextmanager
def _translated() -> Iterator[None]:
    try:
        yield
    except (AdminError, Conflict, AssertionError):
        raise
    except Exception as error:  # pyiceberg passes on the errors of SQLAlchemy, of its drivers and of requests
        text = LOGIN.sub("", str(error).partition("\n")[0])
        raise StoreFailure(f"Iceberg has failed: {type(error).__name__}: {text}") from error
