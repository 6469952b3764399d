"""Tests that a live tail follows new partitions, and says when records cannot arrive."""

import json
from itertools import islice

import pytest

from quorumlog.admin import Admin
from quorumlog.testing import Cluster
from tests.web.producing import produce

pytestmark = pytest.mark.slow
LINES_MAX = 400  # a tail sends up to four a second


def test_a_tail_follows_a_new_partition_and_reports_an_outage(serve, monkeypatch):
    monkeypatch.setattr("quorumlog.web.console.api.records.tailing.CHECK_S", 0)
    monkeypatch.setattr("quorumlog.web.console.viewers.TIMEOUT_S", 1)
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        topic = cluster.create_topic(partitions=1)
        with serve(cluster.bootstrap_servers).http.stream("POST", "records/tail", json={"topic": topic}) as response:
            lines = map(json.loads, islice(response.iter_lines(), LINES_MAX))
            produce(cluster, topic, [{"value": "old"}])
            assert next(line for line in lines if line["records"])["problem"] is None
            admin.topics.add_partitions(topic, 2)
            produce(cluster, topic, [{"value": "new", "partition": 1}])
            assert [record["value"]["text"] for record in next(line for line in lines if line["records"])["records"]] == ["new"]
            cluster.kill(1)
            assert "no node answers" in next(line for line in lines if line["problem"])["problem"]
