"""Tests of the partition notations `orders-3` and `orders:3`. Scripts need the colon where a topic could be meant."""

import pytest

from quorumlog.cli import options
from quorumlog.testing import Cluster
from tests.cli.share_group import run

pytestmark = pytest.mark.slow


@pytest.mark.extended
def test_both_spellings_name_a_partition_unless_a_topic_has_the_name():
    with Cluster(nodes=1) as cluster:
        cluster.create_topic("order-lines", partitions=3)
        cluster.create_topic("order-lines-2", partitions=1)

        def meant(name):
            (row,) = run(cluster, "topics", "elect", name, "--yes", "--output", "json")
            return row["partition"]

        assert meant("order-lines:1") == "order-lines-1"
        assert (meant("order-lines-2"), meant("order-lines:2")) == ("order-lines-2-0", "order-lines-2")
        for name in ("order-lines-2", "order-lines:2"):
            report = run(cluster, "cluster", "explain", name, "--output", "json")
            assert report["partition"] == "order-lines:2" and report["causes"][0].startswith("order-lines-2 is whole")
        assert "is not one partition" in run(cluster, "cluster", "explain", "order-lines", status=2)
        refusal = run(cluster, "topics", "delete-records", "order-lines-1", "--before", "end", "--yes", status=1)
        assert "write order-lines:1" in refusal


def test_a_script_for_a_missing_topic_never_hits_a_partition_of_another(monkeypatch):
    changes = (
        "groups reset g --to latest --topic {}",
        "groups delete-offsets g --topic {}",
        "topics reassign {} --to 1",
        "topics elect {} --unclean",
        "delays cancel {} id",
    )
    with Cluster(nodes=1) as cluster:
        cluster.create_topic("logs", partitions=2)
        for words in (*changes, "delays list {}"):
            assert "write logs:1" in run(cluster, *words.format("logs-1").split(), status=1)
        monkeypatch.setattr(options, "_has_terminal", lambda: True)
        for words in changes:
            assert "write logs:1" in run(cluster, *words.format("logs-1").split(), "--yes", status=1)
        assert "1 partition of logs" in run(cluster, "topics", "reassign", "logs-1", "--to", "1", "--dry-run")
