"""Tests that a command with an end fails if a signal stops it earlier, and that a command without an end succeeds."""

import signal
import sqlite3
from contextlib import closing
from unittest import mock

import psycopg
import pytest

from quorumlog.cli.stopping import StopRequested
from quorumlog.connect import outbox
from quorumlog.testing import Cluster
from tests.support.databases import postgres_server
from tests.support.losing import send

PROGRESS = "quorumlog.cli.running.StatusReporter.show"
each_signal = pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM], ids=["SIGINT", "SIGTERM"])


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as found:
        found.create_topic("orders", partitions=1)
        found.create_topic("events", partitions=1)
        send(found, "orders", b"a", b"b")
        yield found


@pytest.fixture
def stopped(run, cluster):
    """A function that runs a command, and sends it a signal at its first call of the function `at`."""

    def call(*words, at, number=signal.SIGTERM):
        def on_call(*_arguments, **_options):
            if function.call_count == 1:
                assert signal.getsignal(number) != signal.SIG_DFL, "the signal would kill the command"
                signal.raise_signal(number)

        before = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it
        try:
            with mock.patch(at, side_effect=on_call) as function:
                result = run(*words, "-b", cluster.bootstrap_servers)
        finally:
            signal.signal(signal.SIGINT, before)
        assert function.called, result.output
        return result

    return call


def assert_incomplete(result):
    assert (result.exit_code, "Error: stopped before" in result.stderr) == (1, True), (result.output, result.exception)


@pytest.mark.sampled(every=2)
@each_signal
def test_outbox(run, stopped, cluster, tmp_path, number):
    url = f"sqlite:///{tmp_path}/shop.db"
    run("outbox", "create-table", url)
    with closing(sqlite3.connect(tmp_path / "shop.db")) as connection, connection:
        outbox.add(connection, "events", "key", "value")
    words = ("outbox", "run", url, "--allow-duplicates")
    assert_incomplete(stopped(*words, "--until-end", at=PROGRESS, number=number))
    assert stopped(*words, at=PROGRESS, number=number).exit_code == 0
    result = run(*words, "--until-end", "-b", cluster.bootstrap_servers)
    assert (result.exit_code, result.stdout) == (0, "1 event published\n")


@pytest.mark.needs("postgres")
def test_capture(run, stopped, cluster, tmp_path):
    with postgres_server() as server:
        with psycopg.connect(server.url) as connection:
            connection.execute("CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1)")
        path = tmp_path / "shop.toml"
        path.write_text(f'name = "shop"\ndatabase = "{server.url}"\ntables = ["public.a"]')
        words = ("cdc", "run", "--config", path)
        assert_incomplete(stopped(*words, "--until-end", at=PROGRESS))
        assert stopped(*words, at=PROGRESS).exit_code == 0
        assert run(*words, "--until-end", "-b", cluster.bootstrap_servers).exit_code == 0


def test_lake(stopped, tmp_path):
    words = ("lake", "run", tmp_path / "lake", "--topic", "orders")
    result = stopped(*words, "--until-end", at="quorumlog.connect.lake.sink.Sink._write_views")
    assert (result.exit_code, "stopped with 2 records left" in result.stderr) == (1, True), result.output


@pytest.mark.sampled(every=3)
@each_signal
@pytest.mark.parametrize(
    ("words", "at"),
    [
        ("consume orders --until-end", "quorumlog.cli.consume._Printer.show_all"),
        ("consume orders --until-end --group audit", "quorumlog.cli.consume._Printer.show_all"),
        ("consume orders --until 1", "quorumlog.cli.consume._Printer.show_all"),
        ("consume orders --max 5", "quorumlog.cli.consume._Printer.show_all"),
        ("consume orders --timeout 5", "quorumlog.cli.consume._Printer.show_all"),
        ("tail orders", "quorumlog.cli.tail.last_records"),
        ("cluster events", "quorumlog.cli.cluster.commands.say"),
    ],
)
def test_a_listing_with_an_end(stopped, words, at, number):
    before = signal.getsignal(signal.SIGTERM)
    assert_incomplete(stopped(*words.split(), at=at, number=number))
    assert signal.getsignal(signal.SIGTERM) == before


@pytest.mark.parametrize(
    ("words", "at"),
    [
        ("consume orders", "quorumlog.cli.consume._Printer.show_all"),
        ("tail orders --follow", "quorumlog.cli.tail.last_records"),
        ("cluster events --follow", "quorumlog.cli.cluster.commands.say"),
    ],
)
def test_a_listing_without_an_end(stopped, words, at):
    assert stopped(*words.split(), at=at, number=signal.SIGINT).exit_code == 0


@pytest.mark.parametrize(("words", "status"), [(["--detach"], 1), ([], 0)])
def test_the_start_of_a_local_cluster(run, tmp_path, words, status):
    with mock.patch("quorumlog.cli.machine.local_start._start_nodes", side_effect=StopRequested):
        result = run("local", "up", "--dir", tmp_path / "cluster", *words)
    assert (result.exit_code, "stopped before" in result.stderr) == (status, bool(status)), result.output
