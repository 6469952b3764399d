"""A soak test of `once`: disrupts consumers, nodes and the database, then checks that each record took effect once.

python -m tests.cluster.once_soak --seconds 300 --seed 7

Half of the consumers use confluent-kafka, and half of them aiokafka.
"""

import argparse
import asyncio
import random
import signal
import subprocess
import sys
import time
from collections import Counter
from typing import Any

from confluent_kafka import Producer
from sqlalchemy import Engine, create_engine, text
from sqlalchemy.ext.asyncio import create_async_engine

from quorumlog.clients import once
from quorumlog.testing import LocalCluster
from tests.cluster.leaders import leaders_of
from tests.support.databases import postgres_server
from tests.support.events import create_topic

TOPIC, GROUP, PARTITIONS, CONSUMERS = "orders", "billing", 6, 4
FAULTS = ("kill a consumer", "kill a consumer", "pause a consumer", "pause a consumer", "crash the database", "kill a leader")
SESSION_MS, PAUSE_S, FINISH_S = 6_000, 9.0, 120.0
TABLE = "CREATE TABLE effects (part integer, record bigint, amount bigint)"
INSERT = text("INSERT INTO effects VALUES (:part, :record, :amount)")


def consume(bootstrap: str, url: str) -> None:
    """Run a `once.Consumer` that inserts a row into the table `effects` for each record."""

    def handle(connection: Any, records: Any) -> None:
        connection.execute(
            INSERT, [{"part": record.partition(), "record": record.offset(), "amount": int(record.value())} for record in records]
        )

    settings = {"bootstrap.servers": bootstrap, "session.timeout.ms": SESSION_MS}
    with once.Consumer(GROUP, [TOPIC], create_engine(url), settings) as consumer:
        consumer.run(handle)


async def consume_async(bootstrap: str, url: str) -> None:
    async def handle(connection: Any, records: Any) -> None:
        await connection.execute(
            INSERT, [{"part": record.partition, "record": record.offset, "amount": int(record.value)} for record in records]
        )

    settings = {"bootstrap_servers": bootstrap, "session_timeout_ms": SESSION_MS}
    async with once.AsyncConsumer(GROUP, [TOPIC], create_async_engine(url), settings) as consumer:
        await consumer.run(handle)


class Service:
    """A set of consumer processes that are restarted when they exit, as under a service manager."""

    def __init__(self, *words: str) -> None:
        self._words = words
        self._processes = [self._start_consumer(number) for number in range(CONSUMERS)]
        self.ended = 0

    def _start_consumer(self, number: int) -> subprocess.Popen[bytes]:
        kind = ("sync", "async")[number % 2]
        return subprocess.Popen([sys.executable, "-m", "tests.cluster.once_soak", "--consume", kind, *self._words])

    def keep_running(self) -> None:
        for number, process in enumerate(self._processes):
            if process.poll() is not None:
                self.ended += 1
                self._processes[number] = self._start_consumer(number)

    def send(self, number: int, what: signal.Signals) -> None:
        self._processes[number].send_signal(what)

    def end(self) -> None:
        for process in self._processes:
            process.kill()
            process.wait(30)


def soak(seconds: float, seed: int) -> bool:
    """Produce records under random faults, and return whether each took effect in the database exactly once."""
    rng, faults = random.Random(seed), Counter[str]()
    produced: Counter[int] = Counter()
    with postgres_server() as postgres, LocalCluster(nodes=3) as cluster:
        url = postgres.url.replace("postgresql:", "postgresql+psycopg:")
        engine = create_engine(url, pool_pre_ping=True)
        with engine.begin() as connection:
            connection.exec_driver_sql(TABLE)
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=PARTITIONS, config={"min.insync.replicas": "2"})
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "enable.idempotence": True})
        service = Service(cluster.bootstrap_servers, url)
        end, next_fault = time.monotonic() + seconds, time.monotonic() + 5
        while time.monotonic() < end:
            for _ in range(200):
                amount = rng.randrange(1000)
                producer.produce(TOPIC, str(amount).encode(), partition=rng.randrange(PARTITIONS))
                produced[amount] += 1
            producer.poll(0.1)
            service.keep_running()
            if time.monotonic() > next_fault:
                fault, victim = rng.choice(FAULTS), rng.randrange(CONSUMERS)
                faults[fault] += 1
                match fault:
                    case "kill a consumer":
                        service.send(victim, signal.SIGKILL)
                    case "pause a consumer":
                        service.send(victim, signal.SIGSTOP)
                        time.sleep(PAUSE_S)
                        service.send(victim, signal.SIGCONT)
                    case "crash the database":
                        postgres.crash()
                        postgres.start()
                    case "kill a leader":
                        leader = leaders_of(cluster.bootstrap_servers, TOPIC)[0]
                        cluster.kill(leader)
                        time.sleep(2)
                        cluster.start(leader)
                next_fault = time.monotonic() + rng.uniform(0.5, 6)
        assert producer.flush(60) == 0
        total = sum(produced.values())
        deadline = time.monotonic() + FINISH_S
        while count(engine) < total and time.monotonic() < deadline:
            service.keep_running()
            time.sleep(0.5)
        time.sleep(2)  # for effects that must not come
        service.end()
        return report(engine, produced, faults, service.ended)


def count(engine: Engine) -> int:
    with engine.begin() as connection:
        return int(connection.exec_driver_sql("SELECT count(*) FROM effects").scalar_one())


def report(engine: Engine, produced: Counter[int], faults: Counter[str], ended: int) -> bool:
    with engine.begin() as connection:
        rows = connection.exec_driver_sql("SELECT amount, count(*) FROM effects GROUP BY 1").all()
        effects = Counter({row[0]: row[1] for row in rows})
        twice = connection.exec_driver_sql("SELECT count(*) - count(DISTINCT (part, record)) FROM effects").scalar_one()
        offsets = once.offsets_of(connection, GROUP)
    print(
        f"{produced.total()} records, {effects.total()} effects, {twice} twice, "
        f"sums {'equal' if effects == produced else 'DIFFER'}"
    )
    print(f"{dict(faults)}; {ended} consumers started again; offsets {offsets}")
    return effects == produced and twice == 0


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=120)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--consume", nargs=3, metavar=("KIND", "BOOTSTRAP", "URL"), help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.consume:
        kind, *where = arguments.consume
        if kind == "sync":
            consume(*where)
        else:
            asyncio.run(consume_async(*where))
    else:
        sys.exit(0 if soak(arguments.seconds, arguments.seed) else 1)
