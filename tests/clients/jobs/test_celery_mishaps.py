"""Tests of the Celery transport with deleted topics, tenant limits, and cluster outages."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from celery import Celery
from celery.app.trace import build_tracer
from kombu import Connection, Exchange, Queue, exceptions

from quorumlog.admin.errors import Unavailable
from quorumlog.clients.celery.errors import as_kombu_errors
from quorumlog.testing import Cluster

from .receiving import receive


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1, settings={"authorization": "acl", "super_users": "User:ANONYMOUS"}) as running:
        yield running


def test_only_a_running_task_waits_for_the_end_of_an_outage():
    @as_kombu_errors
    def send():
        if failures:
            raise failures.pop()
        return "sent"

    failures = [Unavailable("no node answers")] * 3
    with pytest.raises(exceptions.ConnectionError):
        send()
    with Celery(set_as_current=False) as app:
        task = app.task(name="step", shared=False)(send)
        assert build_tracer("step", task, app=app)("id", (), {}, {}).retval == "sent"


@pytest.mark.extended
@pytest.mark.slow
def test_deleted_topics_return_also_for_a_tenant_without_compaction(cluster, admin, name):
    admin.tenants.create(name, prefix=f"{name}.", limits={"retention.ms.max": "1d"})
    queues = [Queue("tasks", Exchange("work"), "key"), Queue("listener", Exchange("news", "fanout"), auto_delete=True)]
    for turn in range(2):
        with Connection(f"quorumlog://{cluster.bootstrap_servers}/{name}") as connection:
            for queue in queues:
                connection.Producer().publish(turn, exchange=queue.exchange, routing_key="key", declare=[queue])
                assert receive(connection, queue, no_ack=True)[0].payload == turn
        for topic in admin.topics.all():
            if topic.startswith(f"{name}."):
                admin.topics.delete(topic)


def test_the_options_of_an_operator_win_against_a_worker_that_starts_at_the_same_time(admin, name):
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda options: admin.queues.create(name, **options), [{"attempts": 3}, {"has_delays": True}]))
    assert (admin.queues.describe(name).attempts, admin.delays.are_enabled(name)) == (3, True)
