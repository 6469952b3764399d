"""Tests of change capture for MongoDB. Debian has no server, so they replay MongoDB 8.3.7's replies from mongo_tapes/.

With QUORUMLOG_TEST_MONGODB=real they run on the `mongod` in the PATH. With `record`, they also write the tapes again.
"""

import os
import time
from collections.abc import Iterator
from contextlib import closing, nullcontext
from dataclasses import replace
from datetime import datetime
from functools import partial
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from uuid import UUID

import pytest
from bson import encode, json_util
from bson.raw_bson import RawBSONDocument
from pymongo.database import Database
from pymongo.errors import NotPrimaryError

from quorumlog.connect.cdc import change_capture as capture_module
from quorumlog.connect.cdc.config import config_of
from quorumlog.connect.cdc.errors import CaptureError, DatabaseWentBack, LostChangesError
from quorumlog.connect.cdc.mongodb import connection, lease
from quorumlog.connect.cdc.mongodb.source import MongoSource, check_server
from quorumlog.connect.cdc.streaming import StreamRun
from quorumlog.connect.errors import TransientClusterError, TransientDatabaseError
from tests.connect.cdc_events import FOLDER, MemoryPublisher, assert_same_as_debezium, capture, values_of
from tests.connect.mongo_tape import SEND, Tape, checked
from tests.support.databases import MongoServer, mongo_server

MODE = os.environ.get("QUORUMLOG_TEST_MONGODB")
TAPES = Path(__file__).parent / "mongo_tapes"
IMAGES = {"changeStreamPreAndPostImages": {"enabled": True}}


class Shop:
    """An initially empty MongoDB database, real or replayed, with a capture that publishes to memory."""

    def __init__(self, server: MongoServer | None) -> None:
        self._server, self.memory = server, MemoryPublisher()
        self.url = server.url if server else "mongodb://127.0.0.1:1"

    def run(self, database: str = "captured", /, **command: Any) -> None:
        """Run a command on the real MongoDB server. Do nothing in a replay, whose recording includes the effects."""
        if self._server:
            with self._server.connect() as client:
                assert "writeErrors" not in SEND(client[database], {**command, "writeConcern": {"w": "majority"}})

    def increment(self, **query: object) -> None:
        self.run(update="a", updates=[{"q": query, "u": {"$inc": {"version": 1}}, "multi": True}])

    def capture(self, tables: str = "captured.*", **settings: object) -> None:
        while not capture(self.url, self.memory, [tables], **settings):
            pass

    def events(self) -> list[tuple[str, Any]]:
        return [(event["op"], json_util.loads(event["after"] or "null")) for event in values_of(self.memory)]

    def source(self) -> closing[MongoSource]:
        return closing(MongoSource(config_of({"name": "shop", "database": self.url, "tables": ["captured.*"]})))


@pytest.fixture(scope="module")
def server() -> Iterator[MongoServer | None]:
    with mongo_server() if MODE else nullcontext() as found:
        yield found


@pytest.fixture
def shop(server: MongoServer | None, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    path = TAPES / f"{request.node.name.removeprefix('test_')}.jsonl"
    tape, owners = Tape(None if server else path), count()
    respond = tape.record if server else tape.replay
    monkeypatch.setattr(Database, "command", property(lambda database: partial(respond, database)))
    # The commands must depend neither on chance nor on the speed of the machine.
    monkeypatch.setattr(lease, "uuid4", lambda: UUID(int=next(owners)))
    monkeypatch.setattr(capture_module, "time", SimpleNamespace(monotonic=lambda: 0.0, time=time.time, time_ns=time.time_ns))
    shop = Shop(server)
    shop.run(dropDatabase=1)
    yield shop
    if MODE == "record":
        path.write_text("".join(f"{line}\n" for line in tape.lines))


def test_events_are_those_of_debezium(shop: Shop) -> None:
    for name in ("documents.jsonl", "changes.jsonl"):
        for line in (FOLDER / "mongodb" / name).read_text().splitlines():
            shop.run(**json_util.loads(line))
        shop.capture(format="json-with-schema")
    assert_same_as_debezium(shop.memory, (FOLDER / "mongodb/events.jsonl").read_text())


def test_an_interrupted_copy_continues(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    """An interrupted copy resumes in the collection's own order, with a collation and ids of mixed types."""
    monkeypatch.setattr(capture_module, "COPIED_MAX", 100)
    first, second = [*range(98), "a", "B"], ["c", "D", {"x": 1}]
    shop.run(create="a", collation={"locale": "en"}, **IMAGES)
    shop.run(insert="a", documents=[{"_id": one} for one in [*second, *first]])
    shop.memory.commits_left = 2
    with pytest.raises(TransientClusterError):
        shop.capture()
    shop.increment(_id={"$in": [5, "a", "B", *second]})
    shop.memory.commits_left = 100
    shop.capture()
    assert shop.events() == [
        *(("r", {"_id": one}) for one in first),
        *(("r", {"_id": one, "version": 1}) for one in second),
        *(("u", {"_id": one, "version": 1}) for one in (5, "a", "B")),
    ]


def test_a_stream_continues_within_one_write(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(capture_module, "CHANGES_MAX", 2)
    shop.run(create="a")
    shop.capture()
    shop.run(insert="a", documents=[{"_id": number} for number in range(5)])
    shop.memory.commits_left = 1
    with pytest.raises(TransientClusterError):
        shop.capture()
    shop.memory.commits_left = 100
    shop.capture()
    assert shop.events() == [("c", {"_id": number}) for number in range(5)]


def test_without_images_an_update_has_the_latest_document(shop: Shop) -> None:
    shop.run(insert="a", documents=[{"_id": 1}])
    shop.capture()
    shop.increment()
    shop.increment()
    shop.capture()
    assert shop.events()[1:] == [("u", {"_id": 1, "version": 2})] * 2
    assert values_of(shop.memory)[1]["updateDescription"]["updatedFields"] == '{"version": 1}'


def test_dropped_renamed_and_new_collections_are_captured(shop: Shop) -> None:
    shop.run(insert="a", documents=[{"_id": 1}])
    shop.capture()
    shop.run(drop="a")
    shop.run(insert="a", documents=[{"_id": 2}])
    shop.run(insert="b", documents=[{"_id": 3}])
    shop.run("admin", renameCollection="captured.b", to="captured.a", dropTarget=True)
    shop.capture()
    shop.run(insert="c", documents=[{"_id": 4}])
    shop.capture("captured.c")
    assert [f"{op}{after['_id'] if after else ''}" for op, after in shop.events()] == ["r1", "t", "c2", "t", "r3", "r4"]


def test_rare_ids_and_fields(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    """The ids 1 and 1.0 get the same key, a `$ref` object keeps its fields, and a stream resumes after a huge float id."""
    monkeypatch.setattr(capture_module, "CHANGES_MAX", 1)
    shop.run(insert="a", documents=[{"_id": 1.0, "link": {"label": "x", "$id": 2, "$ref": "b", "$db": None}}])
    shop.capture()
    shop.run(insert="a", documents=[{"_id": 2.0**70}])
    shop.run(update="a", updates=[{"q": {"_id": 1}, "u": {"_id": 1}}])
    shop.memory.commits_left = 1
    with pytest.raises(TransientClusterError):
        shop.capture()
    shop.memory.commits_left = 100
    shop.capture()
    assert [record.key for record in shop.memory.records] == [b'{"id":"1"}', b'{"id":"1.1805916207174113e+21"}', b'{"id":"1"}']
    assert values_of(shop.memory)[0]["after"] == '{"_id": 1.0,"link": {"label": "x","$id": 2,"$ref": "b","$db": null}}'


def test_an_earlier_capture_keeps_its_keys(shop: Shop) -> None:
    shop.run(create="a")
    shop.capture()
    shop.memory.position = replace(shop.memory.position, catalog="")
    shop.run(insert="a", documents=[{"_id": 1.0}])
    shop.run(update="a", updates=[{"q": {"_id": 1}, "u": {"_id": 1}}])
    shop.capture(tombstones=False)
    assert [record.key for record in shop.memory.records] == [b'{"id":"1.0"}', b'{"id":"1.0"}', b'{"id":"1"}']
    assert [op for op, _ in shop.events()] == ["c", "d", "c"]


def test_the_check_recommends_images(shop: Shop) -> None:
    shop.run(create="a", **IMAGES)
    shop.run(create="b")
    with shop.source() as source:
        found = source.check()
    assert [(one.table, one.verdict) for one in found] == [("captured.a", "ok"), ("captured.b", "warning")]
    assert 'collMod: "b"' in found[1].sql


def test_the_check_needs_no_earlier_capture(shop: Shop) -> None:
    shop.run("quorumlog", dropDatabase=1)
    shop.run(create="a", **IMAGES)
    with shop.source() as source:
        assert [(one.table, one.verdict) for one in source.check()] == [("captured.a", "ok")]


def test_a_running_capture_finds_new_collections(shop: Shop) -> None:
    shop.run(create="a")
    shop.capture()
    streaming = StreamRun(shop.memory.position, None, None, tombstones=True, truncates=True)
    with shop.source() as source, closing(source.stream(streaming)):
        shop.run(insert="b", documents=[{"_id": 7}])
        source.keep_lock_alive()
    assert streaming.needs_copy
    shop.capture()
    assert shop.events() == [("r", {"_id": 7})]


def test_a_missing_permission_names_the_roles(monkeypatch: pytest.MonkeyPatch) -> None:
    reply = {"ok": 0, "code": 13, "errmsg": "not authorized on admin to execute command { hello: 1 }"}
    monkeypatch.setattr(Database, "command", lambda *_, **__: checked(reply))
    with Shop(None).source() as source, pytest.raises(CaptureError, match=r'^not authorized on admin; .* "readAnyDatabase"'):
        source.tables()


def test_a_lost_position_is_refused(shop: Shop) -> None:
    """A capture fails with LostChangesError if the oplog lacks its resume token, as after a restore from a backup."""
    shop.run(create="a")
    shop.capture()
    shop.run(insert="a", documents=[{"_id": "x"}, {"_id": "z"}])
    shop.memory.commits_left = 1
    with pytest.MonkeyPatch.context() as patch, pytest.raises(TransientClusterError):
        patch.setattr(capture_module, "CHANGES_MAX", 1)
        shop.capture()
    assert shop.memory.position
    before, _, after = shop.memory.position.token.rpartition(b"x".hex())
    shop.memory = MemoryPublisher(replace(shop.memory.position, token=before + b"w".hex() + after))
    with pytest.raises(LostChangesError, match="the oplog does not have the position"):
        shop.capture()
    shop.run("quorumlog", dropDatabase=1)
    with pytest.raises(LostChangesError, match="another replica set"):
        shop.capture()


def test_a_restore_is_noticed_although_the_oplog_has_passed_the_position(shop: Shop) -> None:
    """A restore also brings back the capture's own document, and no later write of the capture hides that."""
    shop.run(create="a")
    shop.capture()
    saved = shop.memory.position.last_commit.lsn
    shop.run(insert="a", documents=[{"_id": 1}])
    shop.capture()
    shop.run("quorumlog", update="captures", updates=[{"q": {"_id": "shop.published"}, "u": {"lsn": saved}}])
    position = shop.memory.position
    with shop.source() as source:
        with pytest.raises(DatabaseWentBack, match="restored to an earlier state"):
            source.with_landmarks(position.advanced_to(position.lsn + 10))
        assert source.status(position).state == "lost"
    with pytest.raises(DatabaseWentBack, match="restored to an earlier state"):
        shop.capture()


def test_a_position_without_a_landmark_continues(shop: Shop) -> None:
    shop.run(create="a")
    shop.capture()
    shop.memory.position = replace(shop.memory.position, last_commit=None)
    shop.run("quorumlog", delete="captures", deletes=[{"q": {}, "limit": 0}])
    shop.run(insert="a", documents=[{"_id": 1}])
    shop.capture()
    assert shop.events() == [("c", {"_id": 1})]
    assert shop.memory.position.last_commit


def test_only_one_process_holds_the_capture_lock(shop: Shop) -> None:
    shop.run(create="a")
    shop.capture()
    position = shop.memory.position
    with shop.source() as first, shop.source() as second:
        assert second.status(position).state == "not streaming"
        assert (first.try_lock(), second.try_lock(), second.status(position).state) == (True, False, "running")
        shop.run("quorumlog", update="captures", updates=[{"q": {"_id": "shop"}, "u": {"$set": {"until": datetime(2000, 1, 1)}}}])
        assert second.try_lock()
        with pytest.raises(TransientDatabaseError, match="another process has taken over"):
            first.keep_lock_alive()


@pytest.mark.parametrize(
    ("hello", "message"),
    [({"msg": "isdbgrid"}, "sharded"), ({}, "--replSet"), ({"setName": "a", "maxWireVersion": 17}, "MongoDB 7.0")],
)
def test_other_servers_are_refused(hello: dict[str, object], message: str) -> None:
    with pytest.raises(CaptureError, match=message):
        check_server(hello)


def test_a_shutdown_is_reported_without_the_raw_reply() -> None:
    error = NotPrimaryError("interrupted at shutdown", RawBSONDocument(encode({"ok": 0, "code": 11600})))
    assert "RawBSONDocument" in str(error)
    with pytest.raises(TransientDatabaseError, match=r"^interrupted at shutdown$"), connection._errors():
        raise error
