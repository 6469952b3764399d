"""A shop that keeps its orders in PostgreSQL and publishes them through an outbox, while everything around it is killed.

Each customer has a counter. A transaction increments it, and adds an event with the new value. Therefore the events of a customer
are 1, 2, 3 and so on if none is lost, repeated, out of order or from a transaction that was rolled back.
"""

import contextlib
import os
import random
import signal
import subprocess
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing
from typing import Self

import psycopg
from confluent_kafka import Consumer, TopicPartition

from quorumlog.connect import outbox
from quorumlog.connect.outbox.database import DatabaseError, OutboxDatabase
from tests.support.databases import PostgresServer
from tests.support.waiting import wait_until

TIMEOUT_S = 60.0


class Shop:
    """Use it with `with`: no seller and no relay outlives the block."""

    def __init__(
        self, postgres: PostgresServer, bootstrap: str, topic: str, *, customers: int = 50, in_transaction: int = 2
    ) -> None:
        """`in_transaction` is how many customers order in one transaction, at most."""
        self._postgres, self._bootstrap, self._topic = postgres, bootstrap, topic
        self._customers, self._in_transaction = range(1, customers + 1), in_transaction
        self._is_closed = threading.Event()
        self._sellers: list[threading.Thread] = []
        self._relays: list[subprocess.Popen[bytes]] = []
        self._database = OutboxDatabase(postgres.url, "outbox", "observer")
        self._database.create_tables()
        with psycopg.connect(postgres.url) as connection:
            connection.execute("CREATE TABLE customer (id int PRIMARY KEY, orders int NOT NULL)")
            connection.execute("INSERT INTO customer SELECT id, 0 FROM generate_series(1, %s) id", (customers,))

    # Orders.

    def _sell(self, transactions: int, seed: int) -> None:
        """One after the other. If the database crashes, the last one may have happened or not."""
        rng = random.Random(seed)
        while transactions and not self._is_closed.is_set():
            try:
                with closing(psycopg.connect(self._postgres.url)) as connection:
                    while transactions and not self._is_closed.is_set():
                        self._order(connection, rng.sample(self._customers, rng.randint(1, self._in_transaction)))
                        if rng.random() < 0.1:
                            connection.rollback()
                        else:
                            connection.commit()
                        transactions -= 1
            except psycopg.OperationalError:
                time.sleep(0.1)

    def _order(self, connection: "psycopg.Connection[tuple[int]]", customers: list[int]) -> None:
        update = "UPDATE customer SET orders = orders + 1 WHERE id = %s RETURNING orders"
        for customer in sorted(customers):  # one order for all: no deadlocks
            changed = connection.execute(update, (customer,))
            [number] = changed.fetchone() or (0,)
            outbox.add(connection, self._topic, customer, str(number))

    def open(self, transactions: int, sellers: int = 3) -> None:
        """Each seller makes so many transactions, unless the shop closes earlier."""
        self._sellers = [threading.Thread(target=self._sell, args=(transactions, seed), daemon=True) for seed in range(sellers)]
        for seller in self._sellers:
            seller.start()

    def wait(self) -> None:
        """Until the last order is made, and its event is published."""
        for seller in self._sellers:
            seller.join(TIMEOUT_S)
            assert not seller.is_alive()
        self.wait_for("waiting", 0)

    def close(self) -> None:
        self._is_closed.set()

    # Relays.

    def start_relay(self, *options: str) -> None:
        words = ["outbox", "run", self._postgres.url, "--bootstrap-server", self._bootstrap, *options]
        self._relays.append(subprocess.Popen([sys.executable, "-m", "quorumlog.cli.main", *words]))

    def kill_relay(self) -> None:
        """The one that works."""
        os.kill(self._working_relay(), signal.SIGKILL)

    @contextlib.contextmanager
    def paused_relay(self) -> Iterator[None]:
        pid = self._working_relay()
        os.kill(pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(pid, signal.SIGCONT)

    def _working_relay(self) -> int:
        """Its process id. One that has ended does not work, though its name is still in the table."""

        def working_relay() -> int | None:
            pid = int(self.wait_for("relay").split(":")[1])
            return pid if any(relay.pid == pid and relay.poll() is None for relay in self._relays) else None

        return wait_until(working_relay, "a relay works", timeout_s=TIMEOUT_S)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()
        for relay in self._relays:
            relay.kill()
            relay.wait(TIMEOUT_S)
        self._database.close()

    def wait_for(self, field: str, value: object = None) -> str:
        """The field of the outbox's status, as soon as it is this value, or any other than None."""

        def matching_status():
            status = self._database.status()
            matches = status[field] is not None if value is None else status[field] == value
            return status if matches else None

        status = wait_until(
            matching_status,
            lambda: f"{field}: {self._database.status()}",
            timeout_s=TIMEOUT_S,
            retry_on=DatabaseError,  # of a connection that a crash has ended
        )
        return str(status[field])

    def expected(self) -> dict[str, list[int]]:
        with psycopg.connect(self._postgres.url) as connection:
            rows = connection.execute("SELECT id, orders FROM customer").fetchall()
        return {str(customer): list(range(1, count + 1)) for customer, count in rows if count}


def published(bootstrap: str, topic: str) -> dict[str, list[int]]:
    """The events of each key, in the order of the log. Each is a number."""
    found = defaultdict(list)
    with closing(Consumer({"bootstrap.servers": bootstrap, "group.id": "shop", "enable.partition.eof": True})) as consumer:
        partitions = consumer.list_topics(topic, timeout=TIMEOUT_S).topics[topic].partitions
        consumer.assign([TopicPartition(topic, number, 0) for number in partitions])
        unfinished = len(partitions)
        while unfinished:
            message = consumer.poll(TIMEOUT_S)
            assert message is not None
            if message.error():
                unfinished -= 1
            else:
                found[(message.key() or b"").decode()].append(int(message.value() or b""))
    return dict(found)
