"""Tests that a queue drops retries of a job, and never a different job with the same event id."""

import httpx2
import pytest

from quorumlog.admin import Admin, InvalidInput
from quorumlog.admin.configs import Resource
from quorumlog.metadata.configs.removed import BY_CONTENT
from quorumlog.testing import Cluster
from tests.cli.queueing import send
from tests.cli.share_group import run

pytestmark = pytest.mark.slow
WINDOW = "quorumlog.dedup.window.ms"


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
        assert stored_jobs(restored, "jobs") == ["mail", "invoice"]
        assert stored_jobs(restored, "empty") == ["mail", "invoice"]


def test_a_window_compares_the_content_whoever_has_set_it():
    settings = {"authorization": "acl", "super_users": "User:ANONYMOUS"}
    with Cluster(nodes=1, settings=settings) as cluster, Admin(cluster.bootstrap_servers) as admin:
        for name in ("before", "topic"):
            admin.topics.create(name, partitions=1, configs={WINDOW: 60_000})
        admin.tenants.create("shop", defaults={WINDOW: "60000"})
        for name in ("before", "after", "shop.jobs"):
            admin.queues.create(name)
        admin.configs.alter(Resource.topic("after"), {WINDOW: 2 * 86_400_000})
        for name in ("before", "after", "shop.jobs", "topic"):
            assert stored_jobs(cluster, name) == ["mail", "invoice"], name


def test_a_program_of_the_last_release_can_ask_for_the_comparison_but_not_switch_it_off(quorumlog):
    with Admin(quorumlog.bootstrap_servers) as admin:
        admin.topics.create("old-jobs", partitions=1, configs={WINDOW: 60_000, BY_CONTENT: True})
        admin.configs.alter(Resource.topic("old-jobs"), {BY_CONTENT: True})
        with pytest.raises(InvalidInput, match="topics have no setting"):
            admin.configs.alter(Resource.topic("old-jobs"), {BY_CONTENT: False})


@pytest.mark.extended
def test_an_idempotency_key_identifies_a_job_whatever_its_headers_are(quorumlog, quorumlog_gateway):
    queue = quorumlog.create_queue()
    with httpx2.Client(base_url=quorumlog_gateway, headers={"Idempotency-Key": "17"}, trust_env=False, timeout=60) as client:
        statuses = [
            client.post(f"/topics/{queue}/records?header=attempt={attempt}", content=job).status_code
            for attempt, job in enumerate(("mail", "mail", "invoice"))
        ]
    assert (statuses, [job.value for job in quorumlog.records(queue)]) == ([200, 200, 422], [b"mail"])
