"""Tests of the runbook entries about consumer groups and share groups."""

import time
from contextlib import closing

import pytest
from confluent_kafka import AcknowledgeType, Consumer

from quorumlog.admin import Admin, TopicPartition
from quorumlog.node.features.lag.feature import READERS_MAX
from quorumlog.testing import LocalCluster
from tests.cli.share_group import receive, worker
from tests.runbook.stage import SCENARIO, commit, values_of
from tests.support.waiting import wait_until

pytestmark = SCENARIO

ORDERS_0 = TopicPartition("orders", 0)
WORKERS = {"GROUP": "workers"}
FOR_DEAD_LETTERS = {"errors.deadletterqueue.group.enable": "true"}


@pytest.fixture
def cluster():
    with LocalCluster(nodes=1, settings={"auto_create_topics": False}) as running:
        yield running


def minutes_ago(minutes):
    return int(time.time() - 60 * minutes) * 1000


def create_workers(cluster, operator):
    """Create the topic `jobs` with a retention of one hour, and a share group that starts at its first record."""
    cluster.create_topic("jobs", partitions=1, configs={"retention.ms": 3_600_000})
    operator.do("groups", "reset", "workers", "--topic", "jobs", "--to", "earliest", "--share", "--create", "--yes")


def finish_jobs(cluster, outcome=AcknowledgeType.ACCEPT):
    """Receive the next jobs with a share consumer, acknowledge them with `outcome`, and return their values."""
    with worker(cluster) as consumer:
        jobs = receive(consumer).values()
        for job in jobs:
            consumer.acknowledge(job, outcome)
        consumer.commit_sync(30)
        return [job.value() for job in jobs]


def test_a_started_consumer_ends_the_lag(follow, cluster):
    with follow("GroupLags", cluster) as operator, Admin(cluster.bootstrap_servers) as admin:
        commit(cluster, cluster.create_topic("orders", partitions=1), b"old", timestamp=minutes_ago(20))
        admin.groups.commit("billing", {ORDERS_0: 0})
        operator.sees_alert()

        operator.run("quorumlog groups explain GROUP", fill={"GROUP": "billing"}, shows="no members")
        operator.sees("quorumlog_group_lag_records == 1")
        with closing(Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "billing"})) as consumer:
            consumer.subscribe(["orders"])
            assert consumer.poll(60).value() == b"old"

        operator.sees("quorumlog_group_lag_records == 0")
        operator.sees_recovery()


def test_all_groups_are_measured_when_unused_ones_are_deleted(follow, cluster):
    with follow("GroupLagUnknown", cluster) as operator, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("orders", partitions=1)
        for number in range(READERS_MAX + 1):
            admin.groups.commit(f"unused-{number}", {ORDERS_0: 0})
        operator.sees_alert()

        operator.sees("quorumlog_group_lag_omitted > 0")
        operator.do("groups", "delete", "unused-0", "--yes")

        operator.sees_recovery()


def test_the_lag_is_known_when_the_leader_returns(follow):
    with (
        LocalCluster(nodes=3) as cluster,
        follow("GroupLagUnknown", cluster) as operator,
        Admin(cluster.bootstrap_servers) as admin,
    ):
        cluster.move(cluster.create_topic("orders", partitions=1, replicas=1), to=[3])
        commit(cluster, "orders", b"first")
        admin.groups.commit("billing", {ORDERS_0: 0})
        cluster.kill(3)
        operator.sees_alert(unhealthy="without a leader: orders-0")

        operator.run("quorumlog cluster health", status=1, shows="is down")
        cluster.start(3)

        operator.sees("quorumlog_group_lag_records == 1")
        operator.sees_recovery()


def test_a_longer_retention_keeps_old_jobs(follow, cluster):
    with follow("JobsNearRetention", cluster) as operator:
        create_workers(cluster, operator)
        commit(cluster, "jobs", b"old", timestamp=minutes_ago(50))
        operator.sees_alert()

        operator.do("configs", "alter", "topic", "jobs", "--set", "retention.ms=1d", "--yes")
        operator.run("quorumlog groups explain GROUP", fill=WORKERS, shows="no members")

        operator.sees_recovery()
        assert finish_jobs(cluster) == [b"old"]


def test_deleted_jobs_are_reported_until_the_group_is_reset(follow, cluster):
    with follow("JobsDeleted", cluster) as operator:
        create_workers(cluster, operator)
        commit(cluster, "jobs", b"lost", b"lost")
        operator.do("topics", "delete-records", "jobs:0", "--before", "end", "--yes")
        operator.sees_alert()
        operator.sees_health("warning: records were deleted before their share group finished them", status=0)

        operator.sees("quorumlog_share_deleted == 2")
        operator.do("configs", "alter", "topic", "jobs", "--set", "retention.ms=1d", "--yes")
        commit(cluster, "jobs", b"sent again")
        assert finish_jobs(cluster) == [b"sent again"]
        operator.sees_alert()
        operator.do("groups", "reset", "workers", "--topic", "jobs", "--to", "latest", "--yes")

        operator.sees_recovery()


def test_dead_letters_are_written_when_their_topic_exists_again(follow, cluster):
    with follow("DeadLettersWait", cluster) as operator:
        create_workers(cluster, operator)
        cluster.create_topic("dlq.jobs", partitions=1, configs=FOR_DEAD_LETTERS)
        cluster.configure_group("workers", {"errors.deadletterqueue.topic.name": "dlq.jobs"})
        cluster.delete_topic("dlq.jobs")
        commit(cluster, "jobs", b"bad")
        finish_jobs(cluster, AcknowledgeType.REJECT)
        operator.sees_alert()

        operator.run("quorumlog groups explain GROUP", fill=WORKERS, shows="dlq.jobs")
        cluster.create_topic("dlq.jobs", partitions=1, configs=FOR_DEAD_LETTERS)

        operator.sees_recovery()
        wait_until(lambda: len(values_of(cluster, "dlq.jobs")) == 1)
