"""Tests of killing a node during a compaction: the compacting process exits too, and the log stays intact."""

from pathlib import Path

import psutil
import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from quorumlog.admin import Admin
from quorumlog.admin.configs import Resource
from quorumlog.testing import LocalCluster
from tests.support.events import create_topic, place_of
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

TOPIC, RECORDS, KEYS = "prices", 6_000, 50
RATE = "log.cleaner.io.max.bytes.per.second"


@pytest.mark.timeout(300)  # the compacting process gets only what others leave of the processor
def test_kill_9_during_a_compaction_loses_no_data(tmp_path: Path) -> None:
    """A node that is killed during a throttled compaction compacts after its restart, and keeps each key's last value."""
    settings = {"segment_bytes": 65_536, "log_cleaner_backoff_ms": 100}
    with LocalCluster(nodes=1, directory=tmp_path / "cluster", settings=settings) as cluster:
        _set_rate(cluster, "30000")
        policy = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.1", "min.insync.replicas": "1"}
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=1, replicas=1, config=policy)
        last = _fill(cluster.bootstrap_servers)
        data = cluster.nodes[0].data_dir
        wait_until(lambda: bool(list(data.glob("logs/*/*.cleaned"))), timeout_s=90)
        (child,) = psutil.Process(cluster.pid(1)).children()
        cluster.kill(1)
        wait_until(lambda: _has_ended(child), timeout_s=90)
        logged = len(cluster.log(1))  # a compaction of the first segments may have finished before the kill
        cluster.start(1)
        _set_rate(cluster, "1e12")
        wait_until(lambda: f"{TOPIC}-0: compacted up to" in cluster.log(1)[logged:], timeout_s=90)
        found, count = _read(cluster.bootstrap_servers)
        assert found == last
        assert count < RECORDS / 2
        wait_until(lambda: not list(data.glob("logs/*/*.cleaned")), timeout_s=90)  # a further compaction may be running


def _has_ended(process: psutil.Process) -> bool:
    try:
        return bool(process.status() == psutil.STATUS_ZOMBIE)
    except psutil.NoSuchProcess:
        return True


def _fill(bootstrap: str) -> dict[bytes, bytes]:
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 2, "batch.size": 4096})
    last = {}
    for number in range(RECORDS):
        key, value = b"key-%d" % (number % KEYS), b"%0100d" % number
        producer.produce(TOPIC, value, key, partition=0)
        last[key] = value
    assert producer.flush(30) == 0
    return last


def _read(bootstrap: str) -> tuple[dict[bytes, bytes], int]:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False, "log_level": 2})
    place = TopicPartition(TOPIC, 0, OFFSET_BEGINNING)
    consumer.assign([place])
    latest: dict[bytes, bytes] = {}
    count, offset = 0, -1
    while offset < RECORDS - 1:
        for message in consumer.consume(1_000, 1.0):
            assert message.error() is None
            key, value = message.key(), message.value()
            assert key is not None
            assert value is not None
            latest[key] = value
            count, offset = count + 1, place_of(message)[1]
    consumer.close()
    return latest, count


def _set_rate(cluster: LocalCluster, rate: str) -> None:
    with Admin(cluster.bootstrap_servers) as admin:
        admin.configs.alter(Resource.broker(1), {RATE: rate})
