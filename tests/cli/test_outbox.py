"""Tests of `quorumlog outbox`, with SQLite and librdkafka's mock brokers."""

import json
import sqlite3
import urllib.request
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Producer

from quorumlog.connect import outbox
from quorumlog.connect.outbox import publisher
from quorumlog.local.layout import ReservedPorts
from tests.cli.conftest import Run


@pytest.fixture
def database(run: Run, tmp_path: Path) -> Path:
    path = tmp_path / "shop.db"
    assert run("outbox", "create-table", f"sqlite:///{path}").exit_code == 0
    return path


def store(database: Path, topic: str, count: int) -> None:
    with closing(sqlite3.connect(database)) as connection, connection:
        for number in range(count):
            outbox.add(connection, topic, number % 3, {"number": number}, event_id=f"{topic}-{number}", event_type="counted")


def test_events_are_published_and_removed(run: Run, mock_cluster: str, database: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`outbox run` publishes events with their ids and types, in order per key, and `outbox status` counts those waiting."""
    monkeypatch.setattr(publisher, "REQUEST_TIMEOUT_S", 0.5)  # the mock does not respond to requests for settings
    Producer({"bootstrap.servers": mock_cluster}).list_topics("counts", timeout=10)  # the mock creates what is requested
    store(database, "counts", 30)
    url = f"sqlite:///{database}"
    assert json.loads(run("outbox", "status", url, "--output", "json").output)["waiting"] == 30
    where = ("--bootstrap-server", mock_cluster, "--output", "json")
    metrics = f"127.0.0.1:{ReservedPorts(1).base_port}"
    result = run("outbox", "run", url, "--until-end", "--allow-duplicates", "--metrics", metrics, *where)
    assert result.exit_code == 0, result.output
    assert json.loads(result.stdout) == {"published": 30, "held": 0, "problem": None}
    assert result.stderr == "this relay publishes\n"

    with urllib.request.urlopen(f"http://{metrics}/metrics", timeout=10) as response:
        assert b"quorumlog_outbox_published_total 30.0" in response.read()

    found = [json.loads(line) for line in run("consume", "counts", "--until-end", *where).stdout.splitlines()]
    for key in range(3):
        mine = [record for record in found if record["key"] == str(key)]
        assert [json.loads(record["value"])["number"] for record in mine] == list(range(key, 30, 3))
        headers = {header["key"]: header["value"] for header in mine[0]["headers"]}
        assert headers == {"event-id": f"counts-{key}", "event-type": "counted"}
    status = json.loads(run("outbox", "status", url, "--output", "json").output)
    assert status == {"waiting": 0, "oldest_s": None, "relay": None, "seen_s_ago": None, "published": 30, "problem": None}


def test_wrong_use_is_explained(run: Run, mock_cluster: str, tmp_path: Path) -> None:
    missing = run("outbox", "run", f"sqlite:///{tmp_path}/empty.db", "--bootstrap-server", mock_cluster)
    assert (missing.exit_code, "`quorumlog outbox create-table`" in missing.output) == (1, True)
    assert "expected the URL" in run("outbox", "status", "shop.db").output
    assert run("outbox", "create-table").exit_code == 2
    assert "not the name of a table" in run("outbox", "create-table", "--print", "mysql", "--table", "a b").output


def test_the_printed_sql_creates_a_usable_outbox_table(run: Run) -> None:
    """`outbox create-table --print` needs no database, and prints SQL that creates a usable outbox table."""
    printed = run("outbox", "create-table", "--print", "sqlite", "--table", "events").output
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.executescript(printed)
        assert outbox.add(connection, "orders", "1", "", table="events")
