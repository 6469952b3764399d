"""Tests of creating, pausing and purging queues, of their defaults, and of detecting hung workers."""

from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from confluent_kafka import AcknowledgeType, Producer

from quorumlog.admin import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.queues import hung_workers
from quorumlog.admin.shares import Lock
from quorumlog.testing import Cluster
from tests.cli.queueing import finish, send, worker
from tests.cli.share_group import receive, run
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1, settings={"group_share_min_record_lock_duration_ms": 1_000}) as running:
        yield running


@pytest.fixture(scope="module")
def admin(cluster):
    with Admin(cluster.bootstrap_servers) as connected:
        yield connected


def test_a_job_and_then_a_worker_can_precede_their_queue(cluster, admin):
    send(cluster, "early", "first", partition=0)
    with worker(cluster, "early") as consumer:
        wait_until(
            lambda: not consumer.poll(0.1) and admin.shares.starts(["early"])["early"], "the worker's position", timeout_s=30
        )
        send(cluster, "early", "second", partition=0)
        assert [job.value() for job in finish(consumer, AcknowledgeType.ACCEPT)] == [b"second"]
        with ThreadPoolExecutor() as pool:
            assert set(pool.map(admin.queues.create, ["early"] * 3)) == {"dlq.early"}
        assert [job.value() for job in finish(consumer, AcknowledgeType.ACCEPT)] == [b"first"]
    assert admin.queues.pending("early") == 0
    assert admin.configs.of_topic("early") == admin.configs.of_topic(cluster.create_queue())


@pytest.mark.extended
def test_a_repeated_creation_keeps_what_an_operator_has_changed(cluster, admin, caplog):
    name = cluster.create_queue(attempts=3)
    admin.configs.alter(Resource.group(name), {"share.delivery.count.limit": 4})
    for topic in (name, f"dlq.{name}"):
        admin.configs.alter(Resource.topic(topic), {"retention.ms": -1})
    admin.queues.pause(name)
    run(cluster, "queues", "create", name)
    assert "keeps its" not in caplog.text
    admin.queues.create(name, attempts=3, has_delays=True)
    assert "share.delivery.count.limit is 4, not 3" in caplog.text
    queue = admin.queues.describe(name)
    assert (queue.attempts, queue.is_paused) == (4, True)
    assert {"retention.ms": "-1", "quorumlog.delay.enable": "true"}.items() <= admin.configs.of_topic(name).items()


@pytest.mark.extended
def test_the_default_attempts_outlast_ten_minutes(cluster, admin):
    name = cluster.create_queue()
    settings = admin.shares.settings([name])[name]
    first_ms, most_ms, attempts = (
        int(settings[f"share.{key}"]) for key in ("backoff.ms", "backoff.max.ms", "delivery.count.limit")
    )
    assert sum(min(first_ms << retry, most_ms) for retry in range(attempts - 1)) > 600_000


def test_a_queue_is_paused_and_purged_while_a_job_runs(cluster, admin):
    name = cluster.create_queue(has_delays=True, backoff_ms=600_000)
    send(cluster, name, "fails", "runs", "waits")
    send(cluster, name, "delayed", "delayed", key="k", headers={"deliver-after-ms": "600000", "deliver-id": "later"})
    with worker(cluster, name) as consumer:
        finish(consumer, AcknowledgeType.RELEASE)
        running = receive(consumer)[1]
        run(cluster, "queues", "pause", name)
        assert "paused" in run(cluster, "queues", "describe", name)
        assert "would discard 4 jobs" in run(cluster, "queues", "purge", name, "--dry-run")
        assert run(cluster, "queues", "purge", name, "--yes", "--output", "json")["jobs"] == 4
        assert (admin.queues.pending(name), admin.queues.describe(name).running) == (0, 1)
        consumer.acknowledge(running, AcknowledgeType.ACCEPT)
        send(cluster, name, "new")
        assert not consumer.poll(0.3)
        run(cluster, "queues", "resume", name)
        assert [job.value() for job in finish(consumer, AcknowledgeType.ACCEPT)] == [b"new"]
    queue = admin.queues.describe(name)
    assert (queue.accepted, queue.dead, queue.deleted) == (2, 0, 0)


@pytest.mark.extended
def test_a_worker_is_reported_from_its_job_timeout_until_it_polls_again(cluster, admin):
    name = cluster.create_queue(job_timeout_ms=1_000, backoff_ms=600_000)
    send(cluster, name, "hangs")
    with worker(cluster, name) as consumer:
        job = receive(consumer)[0]
        wait_until(lambda: admin.queues.describe(name).backing_off, "the job timeout", timeout_s=30)
        admin.queues.pause(name)
        assert "seems to hang" in run(cluster, "queues", "describe", name)
        explanation = " ".join(run(cluster, "groups", "explain", name).split())
        assert "1 worker has exceeded the job timeout" in explanation and f"queues resume {name}" in explanation
        assert f"workers hang after their job timeout: {name}" in run(cluster, "cluster", "health")
        consumer.acknowledge(job, AcknowledgeType.ACCEPT)
        wait_until(lambda: not consumer.poll(0.1) and not admin.queues.describe(name).hung_workers, "the recovery", timeout_s=30)


@pytest.mark.extended
@pytest.mark.parametrize(("jobs_per_worker", "age_s", "hung"), [(1, 59, []), (1, 61, ["a"]), (5, 119, []), (5, 121, ["a"])])
def test_a_lock_that_outlasts_the_timeouts_of_its_jobs_is_reported(jobs_per_worker, age_s, hung):
    settings = {
        "share.assignor": "all",
        "share.member.max.record.locks": jobs_per_worker,
        "share.record.lock.duration.ms": 60_000,
    }
    partition = SimpleNamespace(hung_members=[], locks=[Lock(offset, "a", age_s) for offset in range(2)])
    assert hung_workers([partition], settings) == hung


def test_the_count_of_a_large_backlog_is_shown_as_an_upper_bound(cluster, admin):
    name = cluster.create_queue()
    send(cluster, name, "first")
    assert (admin.queues.describe(name).waiting, admin.queues.describe(name).is_estimate) == (1, False)
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "batch.size": 20_000})
    for _ in range(1_000):
        producer.produce(name, bytes(1_000))
    assert producer.flush(30) == 0
    assert admin.queues.describe(name).is_estimate
    assert "up to 1,001" in run(cluster, "queues", "describe", name)
    assert "discarded up to 1001 jobs" in run(cluster, "queues", "purge", name, "--yes")
