"""Tests of an outbox relay that uses PostgreSQL's logical replication, in simulation and with a real server."""

import math
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from typing import Any

import psycopg
import pytest

from quorumlog.connect import outbox
from quorumlog.connect.outbox import floor, following, waiting_rows
from quorumlog.connect.outbox.database import DatabaseError, OutboxDatabase
from quorumlog.connect.outbox.following import ReplicatedRows
from quorumlog.connect.outbox.relay import Heartbeat, Lease, Paused, Published, ReadRows, Relay, Row, Rows
from quorumlog.connect.outbox.waiting_rows import WaitingRows
from tests.connect.outbox_world import OutboxSimulation, Process
from tests.support.databases import PostgresServer

SEEDS = 200
SLOTS = "FROM pg_replication_slots WHERE starts_with(slot_name, 'quorumlog_outbox_')"
Connection = psycopg.Connection[Any]


@pytest.fixture(autouse=True)
def no_second_chances(monkeypatch: pytest.MonkeyPatch) -> None:
    """A patch that disables the relay's periodic full table reads, which would hide missed rows."""
    monkeypatch.setattr(floor, "WHOLE_READ_S", math.inf)
    monkeypatch.setattr(waiting_rows, "LIST_S", math.inf)


class ReplicatingOutboxSimulation(OutboxSimulation):
    """An outbox simulation in which commits reach the WAL before they are visible, and streams lag or break."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, relays=1 + seed % 3)
        self.wal: list[tuple[int, int]] = []  # rows, with their transactions
        self.unseen: dict[int, Sequence[int]] = {}
        self.streams: dict[str, tuple[WaitingRows, int]] = {}

    def commit(self, transaction: Sequence[int]) -> None:
        if transaction:
            self.unseen[transaction[0]] = transaction
            self.wal += [(seq, transaction[0]) for seq in transaction]

    def writers(self) -> frozenset[str]:
        return super().writers() | {self.events[seq].transaction for seq in self.unseen}

    def perform(self, process: Process, *, has_faults: bool) -> None:
        if self.unseen and self.rng.random() < 0.1 / self.steps:
            super().commit(self.unseen.pop(self.rng.choice(list(self.unseen))))
        if has_faults and self.rng.random() < 0.03:
            self.streams.pop(process.name, None)
        super().perform(process, has_faults=has_faults)

    def is_done(self) -> bool:
        return not self.table and not self.unseen

    def rows_for(self, process: Process, step: ReadRows) -> Rows:
        known, start = self.streams.get(process.name) or (self.new_waiting_rows(), len(self.wal))
        end = self.rng.randint(start, len(self.wal))
        self.streams[process.name] = known, end
        for seq, transaction in self.wal[start:end]:
            known.on_insert(seq, transaction=transaction)
        if known.needs_running:
            known.on_running(self.running(known))
        if known.needs_listing(self.now):
            known.on_listing(sorted(self.table), self.now)
        step = known.narrowed(step)
        rows = self.read(step)[: self.rng.randint(1, self.rows_max)]  # the limit of bytes
        known.on_rows(step, [row.seq for row in rows])
        return Rows(rows, are_first=step.among is None)

    def new_waiting_rows(self) -> WaitingRows:
        return WaitingRows(frozenset(self.unseen))

    def running(self, _known: WaitingRows) -> frozenset[int]:
        return frozenset(self.unseen)


class ListsAtOnce(ReplicatingOutboxSimulation):
    def new_waiting_rows(self) -> WaitingRows:
        return WaitingRows(frozenset())


class ForgetsWhatItCannotSee(ReplicatingOutboxSimulation):
    def running(self, known: WaitingRows) -> frozenset[int]:
        return frozenset() if known.is_complete else super().running(known)


def anomalies_of(world: OutboxSimulation) -> set[str]:
    world.run()
    return world.anomalies() | (set() if world.is_done() else {"not removed"})


@pytest.mark.slow
def test_each_committed_event_is_published_once_and_in_order() -> None:
    for seed in range(SEEDS):
        assert (seed, anomalies_of(ReplicatingOutboxSimulation(seed))) == (seed, set())


@pytest.mark.parametrize("mistake", [ListsAtOnce, ForgetsWhatItCannotSee])
def test_the_simulation_finds_planted_bugs(mistake: type[ReplicatingOutboxSimulation]) -> None:
    assert any(anomalies_of(mistake(seed)) for seed in range(SEEDS))


@pytest.mark.parametrize(("are_first", "after"), [(True, 7), (False, 0)])
def test_only_polling_raises_the_floor(are_first: bool, after: int) -> None:
    """Only a polled read, not a streamed one, raises the row number at which the relay's later reads start.

    A stream can lag and then break, and polling must still find the rows that it has not delivered.
    """
    relay, turn = Relay(), Lease(True, Heartbeat("us", 1), writers=frozenset())
    for result in (turn, Rows((Row(7, "id", "orders", "k", b""),)), Published(()), turn, turn, Rows((), are_first)):
        relay.next(result, 0.0)
    assert relay.next(Paused(), 0.0) == ReadRows(relay.rows_max, after=after)


@pytest.fixture
def connection(postgres: PostgresServer) -> Iterator[Connection]:
    with psycopg.connect(postgres.url, autocommit=True) as connection:
        yield connection


@pytest.fixture
def source(postgres: PostgresServer, monkeypatch: pytest.MonkeyPatch) -> Iterator[ReplicatedRows]:
    monkeypatch.setattr(following, "SLOT_TIMEOUT_MS", 60_000)
    with closing(OutboxDatabase(postgres.url, f"public.Outbox_{uuid.uuid4().hex[:8]}", "relay-1")) as database:
        database.create_tables()
        with closing(ReplicatedRows(database)) as source:
            yield source


def add(connection: Connection, source: ReplicatedRows, *events: bytes) -> None:
    for event in events:
        outbox.add(connection, "orders", "k", event, table=source.database.table)


def read_until(source: ReplicatedRows, is_reached: Callable[[Rows], object]) -> Rows:
    deadline = time.monotonic() + 60
    while not is_reached(found := source.read(ReadRows(1))):
        assert time.monotonic() < deadline, source.problem
        source.wait_for_rows(0.02, threading.Event())
    return found


def next_of_log(source: ReplicatedRows) -> bytes | None:
    [row] = read_until(source, lambda found: found.rows and not found.are_first).rows
    source.remove([row.seq])
    return row.value


@pytest.mark.extended
def test_rows_come_in_the_order_of_their_commits(
    source: ReplicatedRows, connection: Connection, postgres: PostgresServer
) -> None:
    """The relay reads existing rows first and new rows in commit order, skipping rolled-back and deleted ones."""
    add(connection, source, b"earlier")
    assert next_of_log(source) == b"earlier"
    with psycopg.connect(postgres.url) as slow:
        add(slow, source, b"rolled back")
        slow.rollback()
        add(slow, source, b"slow")
        add(connection, source, b"deleted", b"fast")
        connection.execute(f"DELETE FROM {source.database.table} WHERE payload = 'deleted'")
    assert [next_of_log(source), next_of_log(source)] == [b"fast", b"slow"]


def test_the_relay_polls_while_its_stream_is_broken(source: ReplicatedRows, connection: Connection) -> None:
    read_until(source, lambda found: not found.are_first)
    connection.execute(f"SELECT pg_terminate_backend(active_pid) {SLOTS}")
    add(connection, source, b"meanwhile")
    [row] = read_until(source, lambda found: found.are_first).rows
    assert (row.value, "the relay polls" in source.problem) == (b"meanwhile", True)


@pytest.mark.extended
def test_a_long_transaction_delays_only_the_slot(
    source: ReplicatedRows, connection: Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(following, "REOPEN_S", 0.0)
    add(connection, source, b"first")
    with connection.transaction(), monkeypatch.context() as hasty:
        hasty.setattr(following, "SLOT_TIMEOUT_MS", 20)
        add(connection, source, b"long")
        assert [row.value for row in source.read(ReadRows(9)).rows] == [b"first"]
        assert "timeout" in source.problem
    assert [next_of_log(source), next_of_log(source), source.problem] == [b"first", b"long", ""]


@pytest.mark.extended
def test_a_backlog_ends_the_slot(source: ReplicatedRows, connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    """A relay with too many waiting rows drops its replication slot, so that neither its memory nor the WAL grows."""
    monkeypatch.setattr(waiting_rows, "WAITING_MAX", 3)
    read_until(source, lambda found: not found.are_first)
    add(connection, source, b"1", b"2", b"3", b"4")
    read_until(source, lambda _: not connection.execute(f"SELECT 1 {SLOTS}").fetchall())
    assert (len(source.read(ReadRows(9)).rows), source.problem) == (4, "")


@pytest.mark.extended
def test_an_idle_outbox_keeps_no_log(source: ReplicatedRows, connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(following, "CONFIRM_S", 0.0)
    read_until(source, lambda found: not found.are_first)
    connection.execute(f"CREATE TABLE {source.database.table}_other (id int)")
    end = connection.execute("SELECT pg_current_wal_flush_lsn()").fetchone()
    read_until(source, lambda _: connection.execute(f"SELECT 1 {SLOTS} AND confirmed_flush_lsn >= %s", end).fetchall())


@pytest.mark.extended
def test_replication_needs_postgresql_and_a_publication_of_the_outbox(source: ReplicatedRows, connection: Connection) -> None:
    connection.execute(f"ALTER PUBLICATION {source.database.create_publication()} DROP TABLE {source.database.table}")
    with pytest.raises(DatabaseError, match="must have the inserts of"):
        ReplicatedRows(source.database)
    with (
        closing(OutboxDatabase("sqlite://", "outbox", "relay-1")) as other,
        pytest.raises(DatabaseError, match="needs PostgreSQL"),
    ):
        ReplicatedRows(other)
