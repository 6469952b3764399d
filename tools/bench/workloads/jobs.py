"""A job queue: 20 Python workers with default settings share a burst of jobs of 100 ms, and an idle one waits for single jobs.

Each system gets the settings of a queue that it has. The topic has six partitions on three nodes.
"""

import json
import os
import random
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from threading import Event

from confluent_kafka import AcknowledgeType, Producer, ShareConsumer

from tools.bench.contestants import Contestant
from tools.bench.crew import BehindError
from tools.bench.figures import MS, OURS, TIMES, Figure, percentile
from tools.bench.workloads import Bench
from tools.bench.workloads.shares import new_group
from tools.bench.workloads.topics import KEPT, PARTITIONS, new_topic

WORKERS, JOBS, JOB_S, JOB_BYTES, KEYS = 20, 1_000, 0.1, 1_000, 100
SINGLE_JOBS = 60
SETTLING_S, TIMEOUT_S = 12.0, 150.0  # two heartbeats; more than one worker needs for all jobs
EARLIEST = {"share.auto.offset.reset": "earliest", "share.record.lock.duration.ms": "60000"}
QUEUE = EARLIEST | {"share.assignor": "all", "share.member.max.record.locks": "1"}


class Pool:
    """Workers on threads, and their producer."""

    def __init__(self, bootstrap: str, settings: dict[str, str]) -> None:
        self.topic, self.stopping = new_topic(bootstrap, config=KEPT), Event()
        self.producer = Producer({"bootstrap.servers": bootstrap, "log_level": 2})
        self.started: dict[bytes, float] = {}
        self.received: dict[int, int] = {}  # bytes, by worker
        self._settings = {"bootstrap.servers": bootstrap, "group.id": new_group(bootstrap, settings), "log_level": 3}

    def work(self, number: int) -> None:
        def on_statistics(text: str) -> None:
            self.received[number] = json.loads(text)["rx_bytes"]

        own = {"share.acknowledgement.mode": "explicit", "statistics.interval.ms": 1_000, "stats_cb": on_statistics}
        with closing(ShareConsumer(self._settings | own)) as consumer:
            consumer.subscribe([self.topic])
            while not self.stopping.is_set():
                for job in consumer.poll(0.2):
                    self.started.setdefault(job.value() or b"", time.monotonic())
                    self.stopping.wait(JOB_S)
                    consumer.acknowledge(job, AcknowledgeType.ACCEPT)
                consumer.commit_sync()

    def run(self, keys: list[bytes | None], partition: int = -1) -> float:
        """The seconds from the first `produce` to the start of the last job."""
        count, began = len(self.started) + len(keys), time.monotonic()
        for key in keys:
            self.producer.produce(self.topic, os.urandom(JOB_BYTES), key, partition)
        while len(self.started) < count:
            if time.monotonic() > began + TIMEOUT_S:
                raise BehindError(f"{count - len(self.started)} jobs have not started within {TIMEOUT_S:.0f} s")
            self.producer.poll(0.05)
        return max(self.started.values()) - began


def measure(contestant: Contestant, _bench: Bench) -> Iterator[Figure]:
    settings, rng, ideal_s = QUEUE if contestant.name == OURS else EARLIEST, random.Random(1), JOBS * JOB_S / WORKERS
    with contestant.fresh() as cluster:
        with _working(cluster.bootstrap_servers, settings, 1) as pool:
            waits = []
            for _ in range(SINGLE_JOBS):
                time.sleep(JOB_S + rng.random() / 4)
                waits.append(pool.run([None], rng.randrange(PARTITIONS)))
        for percent in (50, 99):
            yield Figure("one idle worker", f"start of a job, p{percent}", MS, 1e3 * percentile(waits, percent))
        with _working(cluster.bootstrap_servers, settings, WORKERS) as pool:
            yield Figure("burst", "time to the ideal", TIMES, (pool.run([None] * JOBS) + JOB_S) / ideal_s)
        if contestant.name == OURS:
            with _working(cluster.bootstrap_servers, settings | {"share.ordering": "key"}, WORKERS) as pool:
                before = sum(pool.received.values())
                took_s = pool.run([b"%d" % rng.randrange(KEYS) for _ in range(JOBS)]) + JOB_S
                time.sleep(1.5)  # for the last statistics
            received = sum(pool.received.values()) - before
            yield Figure("burst with order by key", "time to the ideal", TIMES, took_s / ideal_s)
            yield Figure("burst with order by key", "received bytes to those of the jobs", TIMES, received / (JOBS * JOB_BYTES))


@contextmanager
def _working(bootstrap: str, settings: dict[str, str], workers: int) -> Iterator[Pool]:
    pool = Pool(bootstrap, settings)
    with ThreadPoolExecutor(workers) as threads:
        ends = [threads.submit(pool.work, number) for number in range(workers)]
        try:
            time.sleep(SETTLING_S)
            for partition in range(PARTITIONS):  # connects the producer, and lets the brokers load the group
                pool.run([None], partition)
            time.sleep(2 * JOB_S)
            yield pool
        finally:
            pool.stopping.set()
            for end in ends:
                end.result()
