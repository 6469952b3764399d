"""Tests of how the Celery transport sends: timeouts, retries, batches and events."""

import json
from concurrent.futures import ThreadPoolExecutor
from uuid import uuid4

import pytest
from celery import Celery, signals
from kombu import exceptions

from quorumlog.admin.appending import RecordAppender
from quorumlog.admin.batching import BatchingSender, Submission
from quorumlog.admin.connection import Connection
from quorumlog.admin.errors import Refused
from quorumlog.admin.first_writer import is_first_writer
from quorumlog.testing import Cluster

from .receiving import deadline

pytestmark = pytest.mark.slow


@pytest.fixture
def app(cluster, name):
    with Celery(broker=f"quorumlog://{cluster.bootstrap_servers}/{name}", set_as_current=False) as application:
        application.send_task("first")
        yield application


@pytest.fixture
def requests(monkeypatch):
    """The names of the requests that this process sends."""
    names, send = [], Connection.send
    monkeypatch.setattr(
        Connection, "send", lambda self, request, *rest: names.append(request.api.name) or send(self, request, *rest)
    )
    return names


def test_retries_after_timeouts_store_one_task(app, cluster, name):
    fault = cluster.fail("Produce", "REQUEST_TIMED_OUT", takes_effect=True, times=None, topic=f"{name}.celery")
    failures = []

    def on_failure(error, _interval):
        failures.append(error)
        if len(failures) == 3:
            fault.cancel()

    app.send_task("payment", timeout=0.2, retry_policy={"max_retries": 100, "errback": on_failure})
    assert (len(failures) >= 3, fault.count > 0, len(cluster.records(f"{name}.celery"))) == (True, True, 2)


def test_two_calls_with_the_same_task_id_store_two_tasks(app, cluster, name):
    for _ in range(2):
        app.send_task("payment", task_id="same")
    assert len(cluster.records(f"{name}.celery")) == 3


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize(
    ("settings", "options"),
    [
        ({}, {"timeout": 0.2}),
        ({}, {"confirm_timeout": 0.2}),
        ({"connect_timeout": 0.2}, {}),
        ({"connect_timeout": 0.2}, {"queue": "new"}),
        ({"transport_options": {"socket_timeout": 0.2}}, {}),
    ],
)
def test_each_timeout_ends_the_wait_for_a_silent_cluster(app, cluster, settings, options):
    with app.connection_for_write(**{"connect_timeout": 3600, **settings}) as connection:
        connection.ensure_connection()
        cluster.pause(1)
        try:
            with pytest.raises(exceptions.OperationalError, match="in time"):
                app.send_task("mail", connection=connection, retry=False, **options)
        finally:
            cluster.resume(1)


def test_the_retry_policy_also_applies_to_a_sender_that_has_no_connection_yet(app, cluster, name):
    def on_failure(error, _interval):
        if isinstance(error, exceptions.OperationalError):
            cluster.resume(1)

    with app.connection_for_write(connect_timeout=0.2) as connection:
        cluster.pause(1)
        try:
            app.send_task("mail", connection=connection, retry_policy={"max_retries": 100, "errback": on_failure})
        finally:
            cluster.resume(1)
    assert len(cluster.records(f"{name}.celery")) == 2


def test_a_timeout_that_is_no_number_is_refused(app):
    with pytest.raises(exceptions.ChannelError, match=r"socket_connect_timeout .* is 'soon'"):
        app.connection_for_write(transport_options={"socket_connect_timeout": "soon"}).connect()


def test_the_first_task_of_a_process_needs_few_requests(app, requests):
    with Celery(broker=app.conf.broker_url.replace("127.0.0.1", "localhost"), set_as_current=False) as other:
        other.send_task("mail")
    assert requests[-1] == "PRODUCE"
    assert len(requests) <= 12, requests


def test_concurrent_senders_share_batches(app, cluster, name):
    fault = cluster.delay("Produce", seconds=0.1, times=None, topic=f"{name}.celery")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(app.send_task, ["mail"] * 32))
    assert len(cluster.records(f"{name}.celery")) == 33
    assert fault.count <= 16


def test_a_refused_record_does_not_fail_the_others_of_its_batch(cluster, admin, name):
    cluster.create_topic(name, configs={"max.message.bytes": 1000})
    cluster.delay("Produce", seconds=0.1, topic=name)
    sender = BatchingSender(RecordAppender(admin))
    first, large, last = submissions = [Submission(name, value, ()) for value in (b"first", bytes(2000), b"last")]
    for submission in submissions:
        sender.submit(submission, deadline())
    with pytest.raises(Refused, match="MESSAGE_TOO_LARGE"):
        sender.wait(large)
    sender.wait(first)
    sender.wait(last)
    assert [record.value for record in cluster.records(name)] == [b"first", b"last"]


def test_events_share_batches_outlast_errors_and_are_flushed_at_a_shutdown():
    with Cluster(nodes=1) as cluster, Celery(broker=f"quorumlog://{cluster.bootstrap_servers}", set_as_current=False) as app:
        cluster.fail("Produce", "REQUEST_TIMED_OUT", takes_effect=True, times=2)
        slow = cluster.delay("Produce", seconds=0.05, times=None)
        with app.events.default_dispatcher() as dispatcher:
            for number in range(300):
                dispatcher.send("task-noted", number=number)
        signals.worker_process_shutdown.send(sender=None, pid=0, exitcode=0)
        records = cluster.records("kombu.exchange.celeryev")
        assert [json.loads(record.value)["number"] for record in records] == list(range(300))
        assert slow.count < 100


def test_the_first_writer_of_a_key_wins_also_in_a_retry(cluster, admin, name):
    cluster.create_topic(name, configs={"quorumlog.dedup.window.ms": 60_000})
    key = uuid4().bytes
    writers = (b"a", b"b", b"a", b"b")
    assert [is_first_writer(admin, name, key=key, writer=writer) for writer in writers] == [True, False, True, False]
