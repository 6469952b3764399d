"""Tests of share groups through the `groups`, `dlq` and `backup` commands, and through the test kit."""

import time

import pytest
from confluent_kafka import AcknowledgeType, Producer

from quorumlog.testing import Cluster
from tests.cli.share_group import fill, receive, run, worker

pytestmark = pytest.mark.slow


def test_an_operator_finds_the_blocking_key_and_replays_the_letter(tmp_path):
    with Cluster() as cluster, Cluster(nodes=1) as restored:
        fill(cluster)
        with worker(cluster) as consumer:
            jobs = receive(consumer)
            consumer.acknowledge(jobs[0], AcknowledgeType.REJECT)
            consumer.acknowledge(jobs[3])
            consumer.commit_sync(30)
            while run(cluster, "groups", "list", "--output", "json")[0]["lag"] != 2:  # until the letter is written
                time.sleep(0.05)
            described = run(cluster, "groups", "describe", "workers", "--output", "json")
            (partition,) = described["deliveries"]
            assert (described["type"], described["partitions"][0]["committed"], len(described["members"])) == ("share", 1, 1)
            assert (partition["in_flight"], partition["waiting_for_key"], partition["oldest_lock"]["offset"]) == (1, 1, 1)
            assert "oldest_lock" in run(cluster, "groups", "describe", "workers").lower().replace(" ", "_")
            assert "Key 'slow\\x1b' blocks 1 record of jobs-0: its offset 1 is held" in run(
                cluster, "groups", "explain", "workers"
            )
            assert "is in use" in run(cluster, "groups", "reset", "workers", "--all-topics", "--to", "0", status=1)
            assert [member.group for member in cluster.group_members()] == ["workers"]
            assert cluster.expire_locks("workers") == 1
            consumer.acknowledge(jobs[1])
            assert [error.args[0].name() for error in consumer.commit_sync(30).values()] == ["INVALID_RECORD_STATE"]
            assert receive(consumer)[1].delivery_count() == 2

        run(cluster, "backup", "create", tmp_path / "backup")
        assert "not restored" not in run(restored, "backup", "restore", tmp_path / "backup").replace(
            "not restored without --rules", ""
        )
        with worker(restored) as consumer:
            assert sorted(receive(consumer)) == [1, 3]
        assert "dlq.jobs" in run(restored, "configs", "describe", "group", "workers")

        assert run(cluster, "dlq", "list", "--output", "json")[0]["cause"] == "Rejected"
        assert "1 record of jobs to group workers" in run(cluster, "dlq", "replay", "dlq.jobs", "--dry-run")
        assert "1 record replayed" in run(cluster, "dlq", "replay", "dlq.jobs", "--to-source")
        (again,) = cluster.records("jobs")[4:]
        assert (again.key, again.value, dict(again.headers)) == (b"bad", b"job 0", {"own": b"header"})

        run(cluster, "groups", "reset", "workers", "--all-topics", "--to", "+2", "--execute")
        run(cluster, "groups", "reset", "others", "--share", "--topic", "jobs", "--to", "earliest", "--execute")
        assert [(one["group"], one["type"]) for one in run(cluster, "groups", "list", "--output", "json")] == [
            ("others", "share"),
            ("workers", "share"),
        ]
        assert run(cluster, "groups", "describe", "workers", "--output", "json")["partitions"][0]["committed"] == 3
        run(cluster, "groups", "delete-offsets", "workers", "--topic", "jobs")
        assert run(cluster, "groups", "describe", "workers", "--output", "json")["partitions"] == []
        run(cluster, "groups", "delete", "workers", "--yes")


@pytest.mark.extended
def test_a_letter_that_was_written_twice_counts_once_and_one_without_its_record_is_not_replayed():
    with Cluster(nodes=1) as cluster:
        cluster.create_topic("jobs", partitions=1)
        cluster.create_topic("dlq.jobs", partitions=1)
        context = {"topic": "jobs", "partition": "0", "offset": "7", "id": "same", "message": "The record has expired."}
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
        for _ in range(2):
            producer.produce("dlq.jobs", headers={f"__dlq.errors.{name}": value for name, value in context.items()})
        assert producer.flush(30) == 0
        assert [(one["letters"], one["cause"]) for one in run(cluster, "dlq", "list", "--output", "json")] == [(1, "Expired")]
        assert "jobs-0:7 does not exist any more" in run(cluster, "dlq", "replay", "dlq.jobs", "--to-source", status=1)
        assert cluster.records("jobs") == []
