"""A soak test of the outbox: kills relays, the database and nodes, then compares the topic with the database.

python -m tests.cluster.outbox_soak --seconds 300 --seed 7
"""

import argparse
import random
import sys
import time
from collections import Counter

from quorumlog.testing import LocalCluster
from tests.cluster.leaders import leaders_of
from tests.cluster.shop import Shop, published
from tests.support.databases import PostgresServer, postgres_server
from tests.support.events import create_topic

TOPIC = "orders"
FAULTS = ("kill a relay", "kill a relay", "pause a relay", "crash the database", "kill a leader")
PAUSE_S = 7.0  # long enough for another relay to take over


def inject(fault: str, shop: Shop, postgres: PostgresServer, cluster: LocalCluster, options: list[str]) -> None:
    match fault:
        case "kill a relay":
            shop.kill_relay()
            shop.start_relay(*options)
        case "pause a relay":
            with shop.paused_relay():
                time.sleep(PAUSE_S)
        case "crash the database":
            postgres.crash()
            postgres.start()
            shop.start_relay(*options)  # those that were just starting have ended
        case "kill a leader":
            leader = leaders_of(cluster.bootstrap_servers, TOPIC)[0]
            cluster.kill(leader)
            time.sleep(2)
            cluster.start(leader)


def soak(seconds: float, seed: int, options: list[str]) -> bool:
    """Run an outbox under random faults, and return whether every event was published once and in order.

    `options` are command-line options of the relays.
    """
    rng, faults = random.Random(seed), Counter[str]()
    with postgres_server() as postgres, LocalCluster(nodes=3) as cluster:
        config = {"min.insync.replicas": "2", "quorumlog.dedup.window.ms": "3600000"}
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=6, config=config)
        with Shop(postgres, cluster.bootstrap_servers, TOPIC, customers=20_000, in_transaction=60) as shop:
            shop.open(sys.maxsize)
            shop.start_relay(*options)
            shop.start_relay(*options)
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                time.sleep(rng.uniform(1, 8))
                fault = rng.choice(FAULTS)
                inject(fault, shop, postgres, cluster, options)
                faults[fault] += 1
            shop.close()
            shop.wait()
            expected, actual = shop.expected(), published(cluster.bootstrap_servers, TOPIC)
    counts = [sum(map(len, events.values())) for events in (expected, actual)]
    wrong = [key for key in expected.keys() | actual.keys() if expected.get(key) != actual.get(key)]
    print(f"{counts[0]} events stored, {counts[1]} published, {len(wrong)} keys differ; {dict(faults)}")
    for key in wrong[:3]:
        print(f"key {key}: {len(expected.get(key, ()))} stored, published {actual.get(key)}")
    return not wrong


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=120)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--replication", action="store_true", help="the relays follow the log")
    arguments = parser.parse_args()
    sys.exit(0 if soak(arguments.seconds, arguments.seed, ["--replication"] if arguments.replication else []) else 1)
