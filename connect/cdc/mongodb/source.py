"""The `CaptureSource` for a replica set of MongoDB."""

import json
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import replace

from bson import ObjectId

from quorumlog.connect.cdc.config import Config, selected
from quorumlog.connect.cdc.discovery import Discovery
from quorumlog.connect.cdc.errors import CaptureError, LostChangesError
from quorumlog.connect.cdc.events import Address, CapturedTable
from quorumlog.connect.cdc.findings import collect_refusals, name_findings, with_ok_findings
from quorumlog.connect.cdc.mongodb import lease
from quorumlog.connect.cdc.mongodb.connection import Document, MongoConnection, lsn_of, results, time_of
from quorumlog.connect.cdc.mongodb.documents import IDS_BY_VALUE, DocumentWriter, id_of, row_of, server_of, table_of
from quorumlog.connect.cdc.mongodb.progress import ProgressDocument
from quorumlog.connect.cdc.mongodb.stream import ChangeCursor, ChangeStream
from quorumlog.connect.cdc.position import CapturePosition, Key, Landmark
from quorumlog.connect.cdc.source import (
    CaptureStatus,
    ListedTable,
    Rows,
    SourceObserver,
    Store,
    TableFinding,
    drop_uncaptured_tables,
)
from quorumlog.connect.cdc.streaming import StreamRun
from quorumlog.connect.cdc.writers import EventFormat
from quorumlog.connect.errors import TransientDatabaseError

WIRE_VERSION_MIN = 21  # MongoDB 7.0
IMAGES = "changeStreamPreAndPostImages"
INTERNAL = ("admin", "config", "local", lease.DATABASE)


class MongoSource:
    def __init__(self, config: Config, observer: SourceObserver | None = None) -> None:
        self._config = config
        self._patterns = config.tables
        self._by_value = True
        self._connection = MongoConnection(config.database)
        self._lease = lease.Lease(self._connection, config.name)
        self._progress = ProgressDocument(self._connection, config.name)
        self._collations: dict[str, Document | None] = {}  # of the captured collections
        self._discovery = Discovery(config.tables, observer)
        self.server = server_of(config.name)

    def check(self) -> list[TableFinding]:
        findings: list[TableFinding] = []
        collections = {}
        names = []
        with collect_refusals(findings, ""):
            check_server(self._connection.run("admin", {"hello": 1}))
            collections = dict(self._collections())
            with closing(ChangeCursor(self._connection, CapturePosition(self.log_end()))) as cursor:
                cursor.read(0.0)
            self._lease.check()
        for pattern in self._patterns if collections or not findings else ():
            with collect_refusals(findings, pattern):
                names += [name for name in selected([pattern], sorted(collections), "the replica set") if name not in names]
        for table in map(table_of, names):
            with collect_refusals(findings, table.full_name):
                self._connection.run(table.schema, {"count": table.name})
            if not collections[table.full_name].get(IMAGES, {}).get("enabled"):
                command = f"{{collMod: {json.dumps(table.name)}, {IMAGES}: {{enabled: true}}}}"
                reason = f"without {IMAGES}, an update has the document as it is when the capture reads it"
                findings.append(
                    TableFinding(
                        table.full_name, "warning", reason, f"db.getSiblingDB({json.dumps(table.schema)}).runCommand({command});"
                    )
                )
        return with_ok_findings(names, [*findings, *name_findings(self._config, names, {})])

    def try_lock(self) -> bool:
        return self._lease.take()

    def tables(self) -> list[ListedTable]:
        check_server(self._connection.run("admin", {"hello": 1}))
        collections = dict(self._collections())
        self._collations = {
            name: collections[name].get("collation") for name in selected(self._patterns, sorted(collections), "the replica set")
        }
        return [
            ListedTable(table.full_name, has_key=True, rows=int(self._connection.run(table.schema, {"count": table.name})["n"]))
            for table in map(table_of, self._collations)
        ]

    def _collections(self) -> Iterator[tuple[str, Document]]:
        """Yield the full name and the options of each user collection. Views and time series have no change streams."""
        databases = self._connection.run("admin", {"listDatabases": 1, "nameOnly": True})["databases"]
        for database in (entry["name"] for entry in databases if entry["name"] not in INTERNAL):
            for collection in results(self._connection, database, {"listCollections": 1, "filter": {"type": "collection"}}):
                if not collection["name"].startswith("system."):
                    yield f"{database}.{collection['name']}", collection["options"]

    def start(self, stored: CapturePosition | None, store: Store) -> CapturePosition:
        if stored is None:
            position = CapturePosition(self.log_end(), log_id=self._log_id(), catalog=IDS_BY_VALUE)
        else:
            position = drop_uncaptured_tables(stored, self._patterns, self._collations)
        self._by_value = position.catalog == IDS_BY_VALUE
        self._check_log(position)
        position = self.with_landmarks(position)
        if position != stored:
            store(position)
        return position

    def with_landmarks(self, position: CapturePosition) -> CapturePosition:
        """Write to the database how far the position has published, and return it with that address as its landmark."""
        lsn = position.published_lsn + 1  # an event's position is just before its time
        expected = position.last_commit.lsn if position.last_commit else 0
        if lsn <= expected:
            return position
        self._progress.advance(expected=expected, lsn=lsn)
        return replace(position, last_commit=Landmark(lsn))

    def _check_log(self, position: CapturePosition) -> None:
        """Raise LostChangesError if the oplog cannot be read from the position. This runs before a copy, which may take hours."""
        if position.log_id != self._log_id():
            raise LostChangesError(f"the position is that of another replica set, or database {lease.DATABASE} was dropped")
        if position.last_commit:
            self._progress.check(position.last_commit.lsn)
        with closing(ChangeCursor(self._connection, position)) as cursor:
            cursor.read(0.0)

    def _log_id(self) -> str:
        """Return the UUID of the collection of leases, which identifies the replica set.

        A new replica set would accept any earlier time as a position.
        """
        command = {"listCollections": 1, "filter": {"name": lease.COLLECTION}}
        return next((collection["info"]["uuid"].hex() for collection in results(self._connection, lease.DATABASE, command)), "")

    def snapshot(self) -> MongoSnapshot:
        return MongoSnapshot(self._connection, self.log_end() + 1, by_value=self._by_value)

    def scan(self, full_name: str, stored: CapturePosition) -> tuple[CapturedTable, Rows]:
        """Return a collection and its current documents.

        They are not read at one cluster time, because a snapshot lasts only for minutes. The index on `_id` has each document
        once.
        """
        table = table_of(full_name)
        by_value = stored.catalog == IDS_BY_VALUE
        command = {"find": table.name, "sort": {"_id": 1}, "readConcern": {"level": "majority"}}
        return table, (
            row_of(document["_id"], document, by_value=by_value) for document in results(self._connection, table.schema, command)
        )

    def writer(self, table: CapturedTable, encoding: EventFormat) -> DocumentWriter:
        return DocumentWriter(self.server, table, encoding)

    def log_end(self) -> int:
        """Return the cluster time of the last write that a majority has, as an address."""
        command = {"find": lease.COLLECTION, "limit": 1, "singleBatch": True, "readConcern": {"level": "snapshot"}}
        reply = self._connection.run(lease.DATABASE, command)
        return lsn_of(reply["cursor"].get("atClusterTime") or reply["operationTime"])  # before the first lease, it has no time

    def stream(self, streaming: StreamRun) -> ChangeStream:
        self._discovery.streaming = streaming
        return ChangeStream(self._connection, streaming)

    def is_key_at_most(self, table: CapturedTable, key: Key, last: Key) -> bool:
        left = id_of(key)
        right = id_of(last)
        if type(left) is type(right) and isinstance(left, int | ObjectId):
            return bool(left <= right)
        pipeline = [{"$documents": [{}]}, {"$project": {"is_up_to": {"$lte": [{"$literal": left}, {"$literal": right}]}}}]
        collation = self._collations.get(table.full_name) or {"locale": "simple"}
        command = {"aggregate": 1, "pipeline": pipeline, "collation": collation, "cursor": {}}
        return bool(next(results(self._connection, table.schema, command))["is_up_to"])

    def keep_lock_alive(self) -> None:
        if not self._lease.take():
            raise TransientDatabaseError("another process has taken over")
        self._discovery.search(lambda: (name for name, _ in self._collections()), self.check)

    def lag_bytes(self) -> None:
        return None

    def status(self, stored: CapturePosition | None) -> CaptureStatus:
        if stored is None:
            return CaptureStatus("not started", None)
        text = str(time_of(stored.lsn))
        try:
            self._check_log(stored)
        except LostChangesError:
            return CaptureStatus("lost", text)
        is_copied = all(map(stored.is_copied, self._collations))
        return CaptureStatus("not streaming" if not self._lease.is_taken() else "running" if is_copied else "copying", text)

    def drop(self) -> list[str]:
        if not self.try_lock():
            raise TransientDatabaseError(
                f"capture {self.server.name} is running, or was killed in the last {lease.LEASE_MS // 1000} s"
            )
        self._progress.remove()
        return []

    def close(self) -> None:
        with closing(self._connection), suppress(TransientDatabaseError):  # the lease also ends by itself
            self._lease.release()


class MongoSnapshot:
    """The `DatabaseSnapshot` for MongoDB, which reads at the cluster time just before `lsn`.

    The server keeps a snapshot for five minutes. Then a read fails, and the copy continues as after any interruption.
    """

    def __init__(self, connection: MongoConnection, lsn: int, *, by_value: bool) -> None:
        self._connection = connection
        self.lsn = lsn
        self._by_value = by_value
        self.address: Address = {"ord": -1}

    def read(self, full_name: str, after: Key | None) -> tuple[CapturedTable, Rows]:
        table = table_of(full_name)
        command = {
            "find": table.name,
            "filter": {"$expr": {"$gt": ["$_id", {"$literal": id_of(after)}]}} if after else {},  # also ids of other types
            "sort": {"_id": 1},
            "readConcern": {"level": "snapshot", "atClusterTime": time_of(self.lsn - 1)},
        }
        documents = results(self._connection, table.schema, command)
        return table, (row_of(document["_id"], document, by_value=self._by_value) for document in documents)

    def close(self) -> None:
        """Do nothing: an unfinished cursor ends with the source's session."""


def check_server(hello: Document) -> None:
    """Raise CaptureError unless the reply to `hello` is from a replica set of MongoDB 7.0 or later."""
    if hello.get("msg") == "isdbgrid":
        raise CaptureError("the database is a sharded cluster; only replica sets are supported")
    if "setName" not in hello:
        raise CaptureError(
            "the database is not a replica set, so it has no oplog; start it with --replSet, and run rs.initiate()"
        )
    if hello["maxWireVersion"] < WIRE_VERSION_MIN:
        raise CaptureError(f"the database has wire version {hello['maxWireVersion']}; needed is {WIRE_VERSION_MIN} (MongoDB 7.0)")
