"""Starts PostgreSQL and MariaDB servers for the change capture pipelines, and writes rows to them."""

import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

import sqlalchemy
from sqlalchemy.exc import OperationalError

from tests.clients.cache import LackingError
from tests.streams.pipelines.pipeline import POLL_S, STANDSTILL_S
from tests.streams.pipelines.rows import CUSTOMERS, customer_of, text_of
from tests.support.databases import Server, maria_server, postgres_server
from tests.support.machine import programs_of_postgres
from tests.support.ports import free_port

WRITERS = 3
assert CUSTOMERS % WRITERS == 0, "each customer must have one writer, or its rows have no order"
TRANSACTION_ROWS_MAX = 500
ROLL_BACK_EVERY = 7
OUTBOX_TOPIC = "orders"
TABLES = (
    "CREATE TABLE sales (id int PRIMARY KEY, customer varchar(20), product varchar(20), quantity int, cents bigint, note text)",
    "CREATE TABLE written (id int PRIMARY KEY)",  # the first row of each committed transaction
)
Change = Callable[[sqlalchemy.Connection, range], None]


def add_sales(connection: sqlalchemy.Connection, numbers: range) -> None:
    rows = (
        f"({number}, '{customer_of(number)}', 'P{number % 4000}', {number % 20}, {number * 7}, '{text_of(number)}')"
        for number in numbers
    )
    connection.exec_driver_sql(f"INSERT INTO sales VALUES {','.join(rows)}")


def add_events(connection: sqlalchemy.Connection, numbers: range) -> None:
    columns, now_ms = "id, aggregatetype, aggregateid, type, payload, created_ms", int(time.time() * 1000)
    rows = (
        f"('event-{number}', '{OUTBOX_TOPIC}', '{customer_of(number)}', 'sold', '{text_of(number)}', {now_ms})"
        for number in numbers
    )
    connection.exec_driver_sql(f"INSERT INTO outbox ({columns}) VALUES {','.join(rows)}")


@dataclass(frozen=True, slots=True)
class Database:
    """A running database server with the test tables. Create it with `postgres` or `mariadb`."""

    server: Server
    port: int
    engine: sqlalchemy.Engine

    def execute(self, *statements: str) -> None:
        with self.engine.begin() as connection:
            for statement in statements:
                connection.execute(sqlalchemy.text(statement))

    def kill_for(self, seconds: float) -> None:
        self.server.crash()
        time.sleep(seconds)
        self.server.start()

    def write(self, changes: Sequence[Change], numbers: range) -> None:
        """Apply `changes` exactly once for each row number, in concurrent transactions, retrying after database crashes."""
        with ThreadPoolExecutor(WRITERS) as pool:
            list(pool.map(partial(self._write_in_order, changes), (numbers[index::WRITERS] for index in range(WRITERS))))

    def _write_in_order(self, changes: Sequence[Change], numbers: range) -> None:
        for start in range(0, len(numbers), TRANSACTION_ROWS_MAX):
            some = numbers[start : start + TRANSACTION_ROWS_MAX]
            if some[0] % ROLL_BACK_EVERY == 0:
                self._transact(changes, some, sqlalchemy.Connection.rollback)
            self._transact(changes, some, sqlalchemy.Connection.commit)

    def _transact(self, changes: Sequence[Change], numbers: range, end: Callable[[sqlalchemy.Connection], None]) -> None:
        deadline = time.monotonic() + STANDSTILL_S
        while True:
            try:
                with self.engine.connect() as connection:
                    # An attempt whose connection was lost may have been committed.
                    if not connection.exec_driver_sql(f"SELECT 1 FROM written WHERE id = {numbers[0]}").first():
                        connection.exec_driver_sql(f"INSERT INTO written VALUES ({numbers[0]})")
                        for change in changes:
                            change(connection, numbers)
                        end(connection)
                return
            except OperationalError:  # a crash or a deadlock
                if time.monotonic() > deadline:
                    raise
                time.sleep(POLL_S)


@contextmanager
def postgres() -> Iterator[Database]:
    if programs_of_postgres() is None:
        raise LackingError("there is no PostgreSQL (apt-get install postgresql)")
    port = free_port()
    with postgres_server() as server:
        server.listen(port)
        yield from _with_tables(server, port, "postgresql+psycopg")


@contextmanager
def mariadb() -> Iterator[Database]:
    if shutil.which("mariadbd") is None:
        raise LackingError("there is no MariaDB (apt-get install mariadb-server-core mariadb-client-core)")
    port = free_port()
    with maria_server() as server:
        network = ("--skip-networking=0", "--bind-address=127.0.0.1", f"--port={port}")
        server.restart_with(*network, "--log-bin=binlog", "--binlog-format=ROW", "--server-id=1", "--sync-binlog=1")
        yield from _with_tables(server, port, "mysql+pymysql")


def _with_tables(server: Server, port: int, driver: str) -> Iterator[Database]:
    database = Database(server, port, sqlalchemy.create_engine(sqlalchemy.make_url(server.url).set(drivername=driver)))
    try:
        database.execute(*TABLES)
        yield database
    finally:
        database.engine.dispose()
