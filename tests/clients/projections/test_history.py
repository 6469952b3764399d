"""Tests that an on-disk view continues only if its topic still has the records that the view has read."""

import json
import logging
import sqlite3
from contextlib import closing

import pytest

from quorumlog.clients.projections import View
from quorumlog.testing import Cluster
from tests.support.losing import LossyTopic, fail_over, send, transact

ONLY_FOR_LIBRDKAFKA = {"ssl.crl.location": "unused"}


def keys_of(cluster, path, **more):
    with View("prices", {"bootstrap.servers": cluster.bootstrap_servers, **more}, path=path) as view:
        return sorted(view)


@pytest.mark.slow
def test_a_view_is_reloaded_after_a_truncation(tmp_path):
    def both():
        return [keys_of(cluster, tmp_path / "a"), keys_of(cluster, tmp_path / "b", **ONLY_FOR_LIBRDKAFKA)]

    with Cluster(nodes=3) as cluster:
        topic = LossyTopic(cluster, "prices")
        transact(cluster, "prices", "kept")
        topic.stop_follower()
        transact(cluster, "prices", "lost")
        assert both() == [["kept", "lost"]] * 2
        topic.lose()
        send(cluster, "prices", "x", "y", "z")
        assert both() == [["kept", "x", "y", "z"]] * 2


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("more", [{}, ONLY_FOR_LIBRDKAFKA])
def test_a_file_of_the_released_version_continues(tmp_path, caplog, more):
    caplog.set_level(logging.INFO, "quorumlog.clients")
    with Cluster(nodes=1) as cluster:
        send(cluster, cluster.create_topic("prices"), "a")
        keys_of(cluster, path := tmp_path / "prices.db")
        with closing(sqlite3.connect(path)) as file, file:
            about = json.loads(file.execute("SELECT about FROM state").fetchone()[0])
            of_6a475b0d = {name: about[name] for name in ("topic", "topic_id", "positions", "complete_ms")}
            file.execute("UPDATE state SET about = ?", [json.dumps(of_6a475b0d)])
        assert about["positions"] == {"0": 1}
        transact(cluster, "prices", "b")
        assert [keys_of(cluster, path, **more) for _ in range(2)] == [["a", "b"]] * 2
    assert "built anew" not in caplog.text
    assert ("only librdkafka" in caplog.text) == bool(more)


@pytest.mark.extended
def test_a_view_continues_on_a_mirror_that_has_all_its_records(tmp_path, caplog):
    caplog.set_level(logging.INFO, "quorumlog.clients")
    with Cluster(nodes=1) as old, Cluster(nodes=1) as new:
        send(old, old.create_topic("prices"), "a")
        keys_of(old, tmp_path / "behind")
        fail_over(new, old, "prices")
        send(old, "prices", "lost", "too")
        keys_of(old, tmp_path / "ahead")
        send(new, "prices", "x", "y")
        assert [keys_of(new, tmp_path / "behind") for _ in range(2)] == [["a", "x", "y"]] * 2
        assert "built anew" not in caplog.text
        assert keys_of(new, tmp_path / "ahead") == ["a", "x", "y"]
