"""Checks that Kafka's tools print the same for a tiered topic on quorumlog and on Apache Kafka (`make weekly`).

python -m tests.tiering.on_kafka
"""

import subprocess
import sys
import tempfile
import time
from dataclasses import replace
from pathlib import Path

from confluent_kafka import Producer

from quorumlog.admin import Admin, TopicPartition
from quorumlog.testing import LocalCluster
from tests.clients import cache
from tests.clients.kafka_peer import LOGGING, QUICK, QUICK_JVM, KafkaCluster
from tests.support.events import create_topic
from tests.support.waiting import wait_until

TOPIC, PLAIN, ROUNDS, RECORDS = "tiered", 50, 12, 10
BEGAN_MS = int(time.time() * 1000) - 600_000
TIMEOUT_S = 240
EARLIEST_LOCAL = -4
CONFIG = {"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.ms": "1000", "segment.ms": "1000"}
KAFKA = {
    "remote.log.storage.system.enable": "true",
    "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
    "remote.log.metadata.manager.listener.name": "PLAINTEXT",
    "rlmm.config.remote.log.metadata.topic.replication.factor": "1",
    "rlmm.config.remote.log.metadata.topic.min.isr": "1",
    "rlmm.config.remote.log.metadata.topic.num.partitions": "1",
    "remote.log.manager.task.interval.ms": "500",
    "log.retention.check.interval.ms": "500",
    "log.initial.task.delay.ms": "0",
}
OURS = {"remote_upload_interval_ms": 500, "remote_check_interval_ms": 200, "retention_check_interval_ms": 500}
# Without max-timestamp: Kafka searches only its local segments for it, and prints nothing here.
TIMES = ("earliest", "latest", "earliest-local", "latest-tiered", *(str(BEGAN_MS + n) for n in (-500, -37, 5, 37, 10**9)))


def fill(servers: str) -> None:
    """Fill a tiered topic with plain, committed and aborted records, and wait until none is left on the local disk."""
    create_topic(servers, TOPIC, partitions=1, replicas=1, config=CONFIG)
    plain = Producer({"bootstrap.servers": servers, "batch.num.messages": 7})
    for index in range(PLAIN):
        plain.produce(TOPIC, b"plain %d" % index, b"key", timestamp=BEGAN_MS - 2 * (PLAIN - index))
    plain.flush(TIMEOUT_S)
    producer = Producer({"bootstrap.servers": servers, "transactional.id": "filler"})
    producer.init_transactions(TIMEOUT_S)
    for number in range(ROUNDS):
        producer.begin_transaction()
        for index in range(number * RECORDS, (number + 1) * RECORDS):
            producer.produce(TOPIC, b"value %d" % index, b"key %d" % index, timestamp=BEGAN_MS + index)
        producer.flush(TIMEOUT_S)
        (producer.abort_transaction if number % 3 == 1 else producer.commit_transaction)(TIMEOUT_S)
    place = TopicPartition(TOPIC, 0)
    with Admin(servers, timeout_s=60) as admin:

        def local_start() -> int:
            return admin.topics.offsets([place], EARLIEST_LOCAL)[place]

        end = PLAIN + ROUNDS * (RECORDS + 1)
        wait_until(
            lambda: local_start() == end,
            lambda: f"the local log begins at {end}, not at {local_start()}",
            timeout_s=TIMEOUT_S,
            pause_s=0.5,
        )


def observe(servers: str) -> dict[str, list[str]]:
    fill(servers)
    seen = {f"kafka-get-offsets --time {when}": tool(servers, "GetOffsetShell", "--time", when) for when in TIMES}
    shown = [word for name in ("offset", "key", "timestamp") for word in ("--formatter-property", f"print.{name}=true")]
    for isolation, offset, count in (
        ("read_uncommitted", "earliest", 170),
        ("read_committed", "earliest", 130),
        ("read_committed", "65", 70),
    ):
        words = ("--isolation-level", isolation, "--partition", "0", "--offset", offset, "--max-messages", str(count))
        lines = tool(servers, "consumer.ConsoleConsumer", *words, "--timeout-ms", "60000", *shown)
        assert len(lines) == count, lines
        seen[f"kafka-console-consumer, {isolation}, from {offset}"] = lines
    return seen


def tool(servers: str, name: str, *words: str) -> list[str]:
    java = [cache.java(), *QUICK_JVM, *LOGGING, "-cp", cache.classpath(), f"org.apache.kafka.tools.{name}"]
    command = [*java, "--bootstrap-server", servers, "--topic", TOPIC, *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=True).stdout.splitlines()


def main() -> int:
    with tempfile.TemporaryDirectory() as directory:
        with LocalCluster(nodes=1, settings={**OURS, "remote_storage_url": f"{directory}/ours"}) as cluster:
            ours = observe(cluster.bootstrap_servers)
        setup = replace(QUICK, jars=(Path(__file__).with_name("peer"),))
        with KafkaCluster(1, {**KAFKA, "rsm.config.dir": directory}, setup=setup) as kafka:
            theirs = observe(kafka.bootstrap_servers)
    for name, expected in theirs.items():
        verdict = f"the same: {expected if len(expected) < 2 else f'{len(expected)} records'}"
        print(f"{name}: {verdict if ours[name] == expected else f'DIFFERENT: Kafka {expected}, quorumlog {ours[name]}'}")
    return int(ours != theirs)


if __name__ == "__main__":
    sys.exit(main())
