"""Fills the topic `jobs`, reads it as the share group `workers`, and runs commands on its cluster."""

import json
from contextlib import closing

from click.testing import CliRunner
from confluent_kafka import Producer, ShareConsumer

from quorumlog.cli.main import quorumlog
from tests.support.waiting import wait_until

SETTINGS = {"share.auto.offset.reset": "earliest", "share.ordering": "key", "errors.deadletterqueue.topic.name": "dlq.jobs"}


def run(cluster, *words, status=0):
    result = CliRunner().invoke(quorumlog, [*map(str, words), "-b", cluster.bootstrap_servers])
    assert result.exit_code == status, result.output
    return json.loads(result.stdout) if "json" in words else result.output


def fill(cluster):
    cluster.create_topic("jobs", partitions=1)
    cluster.create_topic("dlq.jobs", partitions=1, configs={"errors.deadletterqueue.group.enable": "true"})
    cluster.configure_group("workers", SETTINGS)
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "linger.ms": 100})
    for number, key in enumerate(("bad", "slow\x1b", "slow\x1b", "good")):
        producer.produce("jobs", f"job {number}", key, headers={"own": "header"})
    assert producer.flush(30) == 0


def worker(cluster):
    settings = {"group.id": "workers", "share.acknowledgement.mode": "explicit", "fetch.wait.max.ms": 20}
    consumer = ShareConsumer({"bootstrap.servers": cluster.bootstrap_servers, **settings})
    consumer.subscribe(["jobs"])
    return closing(consumer)


def receive(consumer):
    return wait_until(lambda: {message.offset(): message for message in consumer.poll(0.1)}, "a record", timeout_s=30, pause_s=0)
