"""A change data capture (CDC) workload for fault tests, and a checker of its events.

Each update increments the row's version. So a row's events have the versions 1, 2, 3 and so on until its deletion, unless an
event is lost, repeated, reordered or from a rolled-back transaction. Replaying all events must reproduce the tables.
"""

import contextlib
import json
import random
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, Self

from bson import json_util
from confluent_kafka import Consumer, TopicPartition

from tests.cluster.stocks import KEYS, PASSING, WEIGHTS, Rows, Step, Stock

TIMEOUT_S = 300.0
NAME = "warehouse"
UNAVAILABLE = "__debezium_unavailable_value"


class Warehouse:
    """A CDC workload: worker threads change database tables, and capture processes publish the changes.

    Workers and captures stop at the end of the `with` block.
    """

    def __init__(self, stock: Stock, bootstrap: str, directory: Path, *, rows: int) -> None:
        self.stock, self._bootstrap, self._rows = stock, bootstrap, rows
        self._is_closed = threading.Event()
        self._workers: list[threading.Thread] = []
        self.captures: list[subprocess.Popen[bytes]] = []
        self.config = directory / "warehouse.toml"
        self.config.write_text(f'name = "{NAME}"\ndatabase = "{stock.url}"\ntables = ["{stock.schema}.*"]\npartitions = 3\n')
        stock.fill(rows)

    # Changes.

    def open(self, transactions: int, workers: int = 3) -> None:
        """Start worker threads that each run `transactions` transactions, or fewer if `close` is called first."""
        self._workers = [threading.Thread(target=self._work, args=(transactions, seed), daemon=True) for seed in range(workers)]
        for worker in self._workers:
            worker.start()

    def _work(self, transactions: int, seed: int) -> None:
        """Run random transactions, and reconnect after database errors. An interrupted one may or may not have committed."""
        rng = random.Random(seed)
        while transactions and not self._is_closed.is_set():
            with contextlib.suppress(*PASSING), self.stock.session() as transact:
                while transactions and not self._is_closed.is_set():
                    changes = rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=rng.choice([1, 1, 2, 5, 30]))
                    transact(
                        [Step(change, rng.randint(1, self._rows), rng.choice("abcdef")) for change in changes], rng.random() < 0.9
                    )
                    transactions -= 1
            time.sleep(0.1)

    def close(self) -> None:
        self._is_closed.set()

    def rows(self, table: str) -> Rows:
        return {tuple(row[name] for name in KEYS[table]): row for row in self.stock.rows(table)}

    # Captures.

    def _command(self, *words: str) -> list[str]:
        common = ["--config", str(self.config), "--bootstrap-server", self._bootstrap]
        return [sys.executable, "-m", "quorumlog.cli.main", "cdc", "run", *common, *words]

    def start_capture(self) -> None:
        self.captures.append(subprocess.Popen(self._command()))

    def kill_captures(self) -> None:
        for capture in self.captures:
            capture.kill()
            capture.wait(TIMEOUT_S)
        self.captures.clear()

    @contextlib.contextmanager
    def paused_captures(self) -> Iterator[None]:
        """Pause all capture processes for the block, and release their database lock so that another can take over."""
        for capture in self.captures:
            capture.send_signal(signal.SIGSTOP)
        self.stock.end_turn()
        try:
            yield
        finally:
            for capture in self.captures:
                capture.send_signal(signal.SIGCONT)

    def finish(self) -> None:
        """Wait for the workers, stop the captures with SIGTERM, and run one more capture to publish the remaining changes."""
        for worker in self._workers:
            worker.join(TIMEOUT_S)
            assert not worker.is_alive()
        for capture in self.captures:
            capture.terminate()
        for capture in self.captures:
            capture.wait(TIMEOUT_S)
        subprocess.run(self._command("--until-end"), check=True, timeout=TIMEOUT_S)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self._is_closed.set()
        self.kill_captures()


class Replay:
    """A table rebuilt from its change events, with a list of the events that were out of sequence."""

    def __init__(self, table: str) -> None:
        self._table = table
        self.rows: Rows = {}
        self.problems: list[str] = []
        self.events = 0
        self._known: set[tuple[Any, ...]] = set()

    def apply(self, value: dict[str, Any]) -> None:
        self.events += 1
        op, row = value["op"], value["after"] or value["before"]
        if isinstance(row, str):  # a document
            row = json_util.loads(row)
        key = tuple(row[name] for name in KEYS[self._table])
        before = self.rows.pop(key, None)
        if (before is None) is (op in "ud") or (op == "r" and key in self._known):
            self.problems.append(f"{op} of {key} after {before}")
        self._known.add(key)
        if op == "d":
            return
        if op == "u" and before and row["version"] != before["version"] + 1:
            self.problems.append(f"version {row['version']} of {key} after {before['version']}")
        if before and row.get("note") == UNAVAILABLE:
            row["note"] = before["note"]
        self.rows[key] = row


def replay(bootstrap: str, schema: str, table: str) -> Replay:
    topic = f"{NAME}.{schema}.{table}"
    replayed = Replay(table)
    settings = {"group.id": "replay", "enable.partition.eof": True, "isolation.level": "read_committed"}
    with closing(Consumer({"bootstrap.servers": bootstrap, **settings})) as consumer:
        partitions = consumer.list_topics(topic, timeout=TIMEOUT_S).topics[topic].partitions
        consumer.assign([TopicPartition(topic, number, 0) for number in partitions])
        unfinished = len(partitions)
        while unfinished:
            message = consumer.poll(TIMEOUT_S)
            assert message is not None
            if message.error():
                unfinished -= 1
            elif value := message.value():
                replayed.apply(json.loads(value))
    return replayed


def differences(warehouse: Warehouse, bootstrap: str) -> list[str]:
    """Replay each table's change events, and return messages for invalid events and rows that differ from the database."""
    wrong = []
    for table in KEYS:
        replayed, rows = replay(bootstrap, warehouse.stock.schema, table), warehouse.rows(table)
        print(f"{table}: {replayed.events} events, {len(rows)} rows")
        wrong += [f"{table}: {problem}" for problem in replayed.problems]
        for key in replayed.rows.keys() | rows.keys():
            if replayed.rows.get(key) != rows.get(key):
                wrong.append(f"{table}: {rows.get(key)}, but the events lead to {replayed.rows.get(key)}")
    return wrong
