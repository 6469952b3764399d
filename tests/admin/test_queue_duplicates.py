"""Tests that a queue drops retries of a job, but drops a different job with the same event id only if configured to."""

import httpx2
import pytest

from quorumlog.admin import Admin
from quorumlog.admin.configs import Resource
from quorumlog.testing import Cluster
from tests.cli.queueing import send
from tests.cli.share_group import run

pytestmark = pytest.mark.slow
WINDOW, BY_CONTENT = "quorumlog.dedup.window.ms", "quorumlog.dedup.by.content"


def stored_jobs(cluster, queue):
    for job in ("mail", "invoice", "mail"):
        send(cluster, queue, job, headers={"event-id": "order-1"})
    return [record.value.decode() for record in cluster.records(queue)]


def test_a_queue_and_its_restored_backup_drop_only_retries(tmp_path):
    with Cluster(nodes=1) as origin, Cluster(nodes=1) as restored:
        assert stored_jobs(origin, origin.create_queue("jobs")) == ["mail", "invoice"]
        origin.create_queue("empty")
        run(origin, "backup", "create", str(tmp_path / "backup"))
        run(restored, "backup", "restore", str(tmp_path / "backup"))
        assert [job.value for job in restored.records("jobs")] == [b"mail", b"invoice"]
        assert stored_jobs(restored, "empty") == ["mail", "invoice"]


@pytest.mark.extended
def test_a_window_that_the_user_sets_compares_only_event_ids():
    settings = {"authorization": "acl", "super_users": "User:ANONYMOUS"}
    with Cluster(nodes=1, settings=settings) as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("before", configs={WINDOW: 60_000})
        admin.tenants.create("shop", defaults={WINDOW: "60000"})
        for name in ("before", "after", "both", "shop.jobs"):
            admin.queues.create(name)
        admin.configs.alter(Resource.topic("after"), {WINDOW: 86_400_000})
        admin.configs.alter(Resource.topic("both"), {WINDOW: 60_000, BY_CONTENT: True})
        for name in ("before", "after", "shop.jobs"):
            assert stored_jobs(cluster, name) == ["mail"], name
        assert stored_jobs(cluster, "both") == ["mail", "invoice"]


def test_the_queues_of_versions_0_4_and_0_5_keep_their_behaviour(caplog):
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        for name in ("of-4", "of-5"):
            admin.queues.create(name)
        admin.configs.alter(Resource.topic("of-4"), {WINDOW: None, BY_CONTENT: None})
        admin.configs.alter(Resource.topic("of-5"), {BY_CONTENT: None})
        assert stored_jobs(cluster, cluster.create_queue("of-4")) == ["mail", "invoice", "mail"]
        assert stored_jobs(cluster, cluster.create_queue("of-5")) == ["mail"]
        admin.configs.alter(Resource.topic("of-5"), {BY_CONTENT: True})
        assert "invoice" in stored_jobs(cluster, cluster.create_queue("of-5"))
        assert caplog.text.count(f"--set {BY_CONTENT}=true") == 1


@pytest.mark.extended
def test_an_idempotency_key_identifies_a_job_whatever_its_headers_are(quorumlog, quorumlog_gateway):
    queue = quorumlog.create_queue()
    with httpx2.Client(base_url=quorumlog_gateway, headers={"Idempotency-Key": "17"}, trust_env=False, timeout=60) as client:
        statuses = [
            client.post(f"/topics/{queue}/records?header=attempt={attempt}", content=job).status_code
            for attempt, job in enumerate(("mail", "mail", "invoice"))
        ]
    assert (statuses, [job.value for job in quorumlog.records(queue)]) == ([200, 200, 422], [b"mail"])
