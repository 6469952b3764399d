"""A soak test of views: kills nodes and view processes while a compacted topic is written, and checks the views.

python -m tests.cluster.view_soak --seconds 120 --seed 7
"""

import argparse
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

from confluent_kafka import KafkaError, Message, Producer

from quorumlog.clients.projections import View
from quorumlog.testing import LocalCluster
from tests.cluster.leaders import leaders_of
from tests.support.events import create_topic

TOPIC, PARTITIONS, KEYS = "prices", 3, 2_000
SETTINGS = {"segment_bytes": 65_536, "log_cleaner_backoff_ms": 100}
POLICY = {
    "cleanup.policy": "compact",
    "min.cleanable.dirty.ratio": "0.01",
    "min.insync.replicas": "2",
    "delete.retention.ms": "20000",  # so that views on disk miss tombstones
}
FAULTS = ("kill a leader", "restart the view", "restart the view", "leave the view away")


class Prices:
    """A producer of random updates and tombstones that tracks the expected latest value of each key."""

    def __init__(self, bootstrap: str, rng: random.Random) -> None:
        self._producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 2})
        self._rng, self._count = rng, 0
        self.expected: dict[str, bytes] = {}
        self.ends: dict[int, int] = {}

    def write(self, count: int) -> None:
        for _ in range(count):
            self._count += 1
            key = str(self._rng.randrange(KEYS))
            value = None if self._rng.random() < 0.3 else b"%0100d" % self._count
            self._producer.produce(TOPIC, value, key, on_delivery=self._on_delivery)
            if value is None:
                self.expected.pop(key, None)
            else:
                self.expected[key] = value
        assert self._producer.flush(60) == 0

    def _on_delivery(self, error: KafkaError | None, message: Message) -> None:
        assert error is None, error
        self.ends[int(message.partition() or 0)] = int(message.offset() or 0)

    def differences(self, view: View[bytes]) -> int:
        """Wait until the view has read all records, and return the number of keys whose value is wrong."""
        for partition, offset in self.ends.items():
            view.wait_for(partition, offset, timeout_s=60)
        actual = dict(view)
        return sum(actual.get(key) != self.expected.get(key) for key in actual.keys() | self.expected.keys())


def follow(bootstrap: str, path: str) -> None:
    """Keep an on-disk view of the topic up to date until the process is killed."""
    with View(TOPIC, {"bootstrap.servers": bootstrap, "log_level": 2}, path=path):
        signal.pause()


def soak(seconds: float, seed: int, path: Path) -> bool:
    """Write a topic under random faults, and return whether the views matched the written data at every check."""
    rng, faults, wrong, compared = random.Random(seed), Counter[str](), 0, 0
    with LocalCluster(nodes=3, settings=SETTINGS) as cluster:
        bootstrap = cluster.bootstrap_servers
        settings = {"bootstrap.servers": bootstrap, "log_level": 2}
        create_topic(bootstrap, TOPIC, partitions=PARTITIONS, config=POLICY)
        prices = Prices(bootstrap, rng)
        command = [sys.executable, "-m", "tests.cluster.view_soak", "--follow", bootstrap, str(path)]
        with View(TOPIC, settings) as in_memory:
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                with subprocess.Popen(command) as process:
                    for _ in range(rng.randrange(1, 20)):
                        prices.write(500)
                    fault = rng.choice(FAULTS)
                    faults[fault] += 1
                    if fault == "kill a leader":
                        leader = leaders_of(bootstrap, TOPIC)[0]
                        cluster.kill(leader)
                        prices.write(500)
                        cluster.start(leader)
                    process.kill()
                if fault == "leave the view away":
                    for _ in range(25):
                        prices.write(100)
                        time.sleep(1)
                with View(TOPIC, settings, path=path) as on_disk:
                    for view in (in_memory, on_disk):
                        compared += 1
                        wrong += prices.differences(view)
        print(f"{compared} comparisons of {len(prices.expected)} keys, {wrong} differences; {dict(faults)}")
        print(f"compactions: {sum(cluster.log(node).count(': compacted up to') for node in (1, 2, 3))}")
    return wrong == 0


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=120)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--follow", nargs=2, metavar=("BOOTSTRAP", "PATH"), help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.follow:
        follow(*arguments.follow)
    else:
        with tempfile.TemporaryDirectory() as directory:
            sys.exit(0 if soak(arguments.seconds, arguments.seed, Path(directory) / "prices.db") else 1)
