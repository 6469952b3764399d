"""Tests of change capture on a real PostgreSQL: events match Debezium's, and restarts lose or repeat nothing."""

import json
from collections.abc import Iterator
from contextlib import closing

import psycopg
import pytest

from quorumlog.connect.cdc import change_capture as capture_module
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.postgres.database import CaptureDatabase
from quorumlog.connect.errors import TransientClusterError
from tests.connect import cdc_events
from tests.connect.cdc_events import FOLDER, MemoryPublisher, assert_same_as_debezium
from tests.connect.postgres_oracle import empty_database
from tests.support.databases import PostgresServer
from tests.support.waiting import wait_until


@pytest.fixture
def url(postgres: PostgresServer) -> Iterator[str]:
    """The URL of a new, empty PostgreSQL database."""
    with empty_database(postgres) as found:
        yield found


def capture(url: str, memory: MemoryPublisher, tables: list[str], **settings: object) -> None:
    """Run a capture, and wait until its replication slots are inactive, so that they can be reused or dropped."""
    try:
        cdc_events.capture(url, memory, tables, **settings)
    finally:
        with psycopg.connect(url, autocommit=True) as connection:
            active_slots = "SELECT 1 FROM pg_replication_slots WHERE active AND database = 'captured'"
            wait_until(lambda: not connection.execute(active_slots).fetchall(), pause_s=0.01)


def test_events_are_those_of_debezium(url: str) -> None:
    """A PostgreSQL capture publishes the same events as Debezium, for all types and kinds of change."""
    memory = MemoryPublisher()
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute((FOLDER / "postgres/tables.sql").read_text())
        capture(url, memory, ["public.*"], format="json-with-schema", inexact_tables=["*"])
        for statement in (FOLDER / "postgres/changes.sql").read_text().splitlines()[1:]:
            connection.execute(statement)
        capture(url, memory, ["public.*"], format="json-with-schema", inexact_tables=["*"])
    assert_same_as_debezium(memory, (FOLDER / "postgres/events.jsonl").read_text())


WORDS = """
CREATE TABLE words (word text COLLATE "en-x-icu" PRIMARY KEY, version int NOT NULL);
INSERT INTO words SELECT md5(id::text), 0 FROM generate_series(1, 400) id;
UPDATE words SET word = upper(word) WHERE right(word, 1) < '8'"""


def test_an_interrupted_copy_continues(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """An interrupted copy resumes in the database's key order, and changes made meanwhile are published exactly once."""
    monkeypatch.setattr(capture_module, "COPIED_MAX", 100)
    memory = MemoryPublisher()
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(WORDS)
        for version in range(1, 3):
            memory.commits_left = 3
            with pytest.raises(TransientClusterError):
                capture(url, memory, ["public.words"])
            connection.execute("UPDATE words SET version = %s", (version,))
            connection.execute("UPDATE words SET word = word || 'x' WHERE left(word, 1) = %s", (str(version),))
        memory.commits_left = 100
        capture(url, memory, ["public.words"])
        expected: dict[str, int] = dict(connection.execute("SELECT word, version FROM words").fetchall())
    rows: dict[str, int] = {}
    copied = set()
    for record in memory.records:
        if record.value:
            event = json.loads(record.value)
            row = event["after"] or event["before"]
            before = rows.pop(row["word"], None)
            assert (before is None) is (event["op"] in "rc"), event
            assert before is None or event["op"] == "d" or row["version"] == before + 1, event
            if event["after"]:
                rows[row["word"]] = row["version"]
            copied |= {row["word"]} if event["op"] == "r" else set()
    assert rows == expected
    assert len(copied) >= 400


@pytest.mark.extended
def test_a_table_that_is_emptied_between_the_parts_of_its_copy(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A table that is truncated during an interrupted copy is copied again before later transactions are published."""
    monkeypatch.setattr(capture_module, "COPIED_MAX", 100)
    memory = MemoryPublisher(commits_left=2)
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute("CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a SELECT generate_series(1, 200)")
        with pytest.raises(TransientClusterError):
            capture(url, memory, ["public.a"])
        connection.execute("TRUNCATE a; INSERT INTO a VALUES (1)")
        connection.execute("INSERT INTO a VALUES (2)")
    memory = MemoryPublisher(memory.position)
    capture(url, memory, ["public.a"])  # ends at the TRUNCATE
    capture(url, memory, ["public.a"])
    assert [json.loads(record.value or b"")["op"] for record in memory.records] == ["t", "r", "r"]


def ids(memory: MemoryPublisher, table: str) -> list[int | str]:
    events = [json.loads(record.value or b"null") for record in memory.records if record.topic == f"shop.public.{table}"]
    return [event["after"]["id"] if event["after"] else event["op"] for event in events]


def test_new_and_recreated_tables_are_copied(url: str) -> None:
    """A capture copies new and recreated tables, and reports a keyless table, a missing table and a missing slot."""
    memory = MemoryPublisher()
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute("CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1)")
        capture(url, memory, ["public.*"])
        connection.execute("CREATE TABLE b (id int PRIMARY KEY) PARTITION BY RANGE (id)")
        connection.execute("CREATE TABLE b_0 PARTITION OF b FOR VALUES FROM (0) TO (10); INSERT INTO b VALUES (3)")
        connection.execute("DROP TABLE a; CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (2)")
        capture(url, memory, ["public.*"])
        connection.execute("INSERT INTO b VALUES (4)")
        capture(url, memory, ["public.*"])
        assert (ids(memory, "a"), ids(memory, "b"), ids(memory, "b_0")) == ([1, "t", 2], [3, 4], [])

        connection.execute("CREATE TABLE c (id int)")
        with pytest.raises(CaptureError, match=r"ALTER TABLE public\.c REPLICA IDENTITY FULL"):
            capture(url, memory, ["public.*"])
        with pytest.raises(CaptureError, match=r"has no table public\.d"):
            capture(url, memory, ["public.d"])
        connection.execute("SELECT pg_drop_replication_slot('quorumlog_shop')")
        with pytest.raises(CaptureError, match=r"does not exist, so changes after .* `quorumlog cdc delete --config FILE`"):
            capture(url, memory, ["public.a"])


@pytest.mark.extended
def test_idle_tables_do_not_pin_the_log(url: str) -> None:
    """The replication slot advances while only uncaptured tables change, but never beyond the stored position."""
    memory = MemoryPublisher()
    with psycopg.connect(url, autocommit=True) as connection, closing(CaptureDatabase(url, "shop")) as database:
        connection.execute("CREATE TABLE idle (id int PRIMARY KEY); CREATE TABLE busy (id int)")
        capture(url, memory, ["public.idle"])
        connection.execute("INSERT INTO busy SELECT generate_series(1, 10000)")
        before = database.find_slot()
        capture(url, memory, ["public.idle"])
        after = database.find_slot()
    assert before and after and memory.position
    assert before.confirmed + 100_000 < after.confirmed <= memory.position.lsn
    assert memory.records == []
