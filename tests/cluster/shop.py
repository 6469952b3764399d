"""An outbox workload for fault tests: a shop that stores orders in PostgreSQL and publishes an event for each.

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
    """An outbox workload: seller threads write orders to PostgreSQL, and relay processes publish the events.

    Sellers and relays stop at the end of the `with` block.
    """

    def __init__(
        self, postgres: PostgresServer, bootstrap: str, topic: str, *, customers: int = 50, in_transaction: int = 2
    ) -> None:
        """Create the outbox and customer tables. `in_transaction` is the most customers that order in one transaction."""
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
        """Run random order transactions in sequence, and roll back about a tenth of them.

        If the database crashes, the current transaction may or may not have committed.
        """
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

    def _order(self, connection: psycopg.Connection[tuple[int]], customers: list[int]) -> None:
        update = "UPDATE customer SET orders = orders + 1 WHERE id = %s RETURNING orders"
        for customer in sorted(customers):  # a fixed lock order prevents deadlocks
            changed = connection.execute(update, (customer,))
            [number] = changed.fetchone() or (0,)
            outbox.add(connection, self._topic, customer, str(number))

    def open(self, transactions: int, sellers: int = 3) -> None:
        """Start seller threads that each run `transactions` transactions, or fewer if the shop is closed first."""
        self._sellers = [threading.Thread(target=self._sell, args=(transactions, seed), daemon=True) for seed in range(sellers)]
        for seller in self._sellers:
            seller.start()

    def wait(self) -> None:
        """Wait until all sellers have finished, and all their events are published."""
        for seller in self._sellers:
            seller.join(TIMEOUT_S)
            assert not seller.is_alive()
        self.wait_for("waiting", 0)

    def close(self) -> None:
        self._is_closed.set()

    # Relays.

    def start_relay(self, *options: str) -> None:
        arguments = ["outbox", "run", self._postgres.url, "--bootstrap-server", self._bootstrap, *options]
        self._relays.append(subprocess.Popen([sys.executable, "-m", "quorumlog.cli.main", *arguments]))

    def kill_relay(self) -> None:
        """Kill the active outbox relay with SIGKILL."""
        os.kill(self._active_relay_pid(), signal.SIGKILL)

    @contextlib.contextmanager
    def paused_relay(self) -> Iterator[None]:
        pid = self._active_relay_pid()
        os.kill(pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(pid, signal.SIGCONT)

    def _active_relay_pid(self) -> int:
        """Wait for a running relay to be active, and return its process id. The table may still name a dead relay."""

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
        """Wait until a field of the outbox's status equals `value` (by default, until it is set), and return the field."""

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
    """Read the topic to its end, and return each key's values as integers in log order."""
    events = defaultdict(list)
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
                events[(message.key() or b"").decode()].append(int(message.value() or b""))
    return dict(events)
