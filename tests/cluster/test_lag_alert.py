"""Tests of the consumer lag alert, with a real Prometheus that scrapes three nodes."""

import json
import subprocess
import time
from contextlib import closing, contextmanager
from urllib.error import URLError
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest
import yaml
from confluent_kafka import Consumer, Producer

from quorumlog.testing import LocalCluster
from tests.node.telemetry.alert_rules import RULES
from tests.support.ports import free_port
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.needs("promtool")]

FIRING = 'ALERTS{alertname="GroupLags", alertstate="firing", group="billing"}'


@contextmanager
def prometheus(cluster, directory, port):
    """Run Prometheus with quorumlog's alert rules and short delays, and yield a function that evaluates a query."""
    rules = {"groups": [{"name": "quorumlog", "rules": [rule | {"for": "1s"} for rule in RULES]}]}
    job = {"job_name": "quorumlog", "static_configs": [{"targets": [node.http for node in cluster.nodes]}]}
    intervals = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    (directory / "alerts.yml").write_text(yaml.safe_dump(rules))
    config = {"global": intervals, "rule_files": ["alerts.yml"], "scrape_configs": [job]}
    (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
    address = f"127.0.0.1:{port}"

    def query(expression):
        try:
            with urlopen(f"http://{address}/api/v1/query?{urlencode({'query': expression})}", timeout=30) as response:
                return [float(series["value"][1]) for series in json.load(response)["data"]["result"]]
        except URLError:  # it is starting
            return None

    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={address}"]
    with subprocess.Popen(["prometheus", *options], cwd=directory) as process:
        try:
            yield query
        finally:
            process.kill()


def send(cluster, *, age_s):
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    for partition in range(3):
        producer.produce("orders", b"order", partition=partition, timestamp=int(time.time() - age_s) * 1000)
    assert producer.flush(30) == 0


def consume(cluster):
    settings = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": "billing", "auto.offset.reset": "earliest"}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe(["orders"])
        assert [one.value() for one in consumer.consume(3, 60)] == [b"order"] * 3


def test_the_alert_fires_for_a_stopped_consumer_and_ends_when_it_resumes(tmp_path):
    with LocalCluster(nodes=3) as cluster, prometheus(cluster, tmp_path, free_port()) as query:

        def expect(*, lag, alerts):
            wait_until(
                lambda: (query("quorumlog_group_lag_records"), query(FIRING)) == ([lag], alerts), f"a lag of {lag}", timeout_s=60
            )

        cluster.create_topic("orders", partitions=3)
        send(cluster, age_s=0)
        consume(cluster)
        expect(lag=0, alerts=[])
        send(cluster, age_s=3_600)
        expect(lag=3, alerts=[1])
        consume(cluster)
        expect(lag=0, alerts=[])
