"""Tests of invalid outbox events: `outbox.add` rejects them, and a relay holds back only their keys."""

import sqlite3
import threading
import uuid
from contextlib import closing

import pytest
from sqlalchemy import create_engine

from quorumlog.connect import outbox
from quorumlog.connect.outbox.database import OutboxDatabase
from quorumlog.connect.outbox.polling import PolledRows
from quorumlog.connect.outbox.publisher import OutboxPublisher
from quorumlog.connect.outbox.relay import Published
from quorumlog.connect.outbox.running import run

COMMON = [{"headers": """'{"a": "\\udcfc"}'"""}, {"headers": """'{"a\\u0000b": ""}'"""}, {"headers": """'{"a": 1e999}'"""}]
COMMON.append({"aggregatetype": "'no topic'"})
FLAWS = {
    "postgresql": COMMON,
    "mysql": [*COMMON[1:], {"aggregateid": "X'eda080'"}, {"type": "X'eda080'"}],
    "sqlite": [*COMMON, {"aggregateid": "CAST(X'fc' AS text)"}, {"aggregateid": "X'fd'"}, {"created_ms": "'now'"}],
}


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"headers": {"file": "men\udcfc"}}, "header 'file' is not valid Unicode"),
        ({"headers": {"a\0": ""}}, "null character"),
        ({"key": "\ud800"}, "aggregateid is not valid Unicode"),
        ({"event": {"total": [float("nan")]}}, "not JSON compliant"),
    ],
)
def test_add_refuses_events_that_cannot_become_records(arguments, message):
    with closing(sqlite3.connect(":memory:")) as connection, pytest.raises(ValueError, match=message):
        outbox.add(connection, **{"topic": "orders", "key": "1", "event": {}, **arguments})


@pytest.mark.timeout(60)
def test_an_invalid_row_blocks_only_its_own_key(database_url, monkeypatch):
    sent = []

    def publish(_self, rows):
        sent.extend(row.key for row in rows)
        return Published(tuple(row.seq for row in rows))

    monkeypatch.setattr(OutboxPublisher, "_publish", publish)
    with closing(OutboxDatabase(database_url, f"outbox_{uuid.uuid4().hex[:8]}", "relay")) as database:
        database.create_tables()
        engine, flaws = create_engine(database.url), FLAWS[database.kind]
        with engine.begin() as connection:
            for number, flaw in enumerate(flaws):
                row = {"id": "'1'", "aggregatetype": "'orders'", "aggregateid": f"'bad{number}'", "created_ms": "1", **flaw}
                values = ", ".join(row.values()).replace("\\", "\\\\" if database.kind == "mysql" else "\\")
                connection.exec_driver_sql(f"INSERT INTO {database.table} ({', '.join(row)}) VALUES ({values})")
                outbox.add(connection, "orders", f"good{number}", {}, table=database.table)
            outbox.add(connection, "orders", "bad0", {}, table=database.table)
        engine.dispose()
        publisher = OutboxPublisher({}, allow_duplicates=False, is_stopping=bool)
        progress = run(PolledRows(database), publisher, threading.Event(), lambda _progress: None, until_empty=True)
        assert sent == [f"good{number}" for number in range(len(flaws))]
        assert (progress.held, database.status()["waiting"]) == (len(flaws), len(flaws) + 1)
        assert "key 'bad0' in topic 'orders' wait: row 1: " in progress.problem
