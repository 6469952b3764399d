"""Tests the gate of a Celery worker and its bootstep, with stand-ins for the consumer and the pool."""

from unittest.mock import MagicMock
from uuid import uuid4

import pytest
from celery.exceptions import ImproperlyConfigured, WorkerShutdown
from celery.worker import state
from kombu import exceptions

from quorumlog.admin import InvalidInput
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.sharing.locked import LockedRecord, Record, RecordPosition
from quorumlog.clients.celery import claims, gate, step
from quorumlog.clients.celery.claims import SETTINGS, Claims
from tests.admin.secured_cluster import secured
from tests.support.waiting import wait_until

__all__ = ["secured"]


class Worker:
    """A worker with one slot, whose pool only collects its tasks."""

    def __init__(self):
        self.passed = []
        self.consumer = MagicMock(on_task_request=self.passed.append, hub=None, prefetch_multiplier=1)
        self.consumer.pool.configure_mock(is_green=False, num_processes=1)
        self.consumer.controller.max_concurrency = 1
        self.consumer.loop.side_effect = WorkerShutdown
        self.transport = self.consumer.connection.transport
        self.transport.failure.return_value = None
        self.step = step.GateStep(self.consumer)
        self.step.create(self.consumer)
        self.step.start(self.consumer)

    def tick(self):
        self.consumer.timer.call_repeatedly.call_args.args[1]()
        while self.transport.advance_worker():
            pass

    def receive(self, *, is_confirmed=True, claims=None):
        request = MagicMock(id=str(uuid4()), time_start=None)
        request.task.acks_late = request.revoked.return_value = False
        channel = request.message.channel
        channel.broker.claims = claims
        channel.is_lock_in_doubt.return_value = False
        channel.locked_record.return_value = LockedRecord(RecordPosition(0, 0), 1, Record(), topic_id=uuid4())
        channel.acknowledge_with_answer = lambda tag, on_answer: on_answer(is_confirmed)
        self.consumer.on_task_request(request)
        self.tick()
        return request

    def lose_lock_for_a_tick(self):
        self.transport.failure.return_value = exceptions.ConnectionError("lost")
        self.tick()
        self.transport.failure.return_value = None


@pytest.fixture
def worker(monkeypatch):
    monkeypatch.setattr(step, "add_worker_app", lambda app: None)
    yield Worker()
    state.reset_state()


def begin(request):
    request.time_start = 1.0
    state.task_accepted(request)


def test_a_failure_that_ends_during_a_transit_makes_the_worker_reconnect(worker):
    first = worker.receive()
    worker.lose_lock_for_a_tick()
    worker.tick()
    begin(first)
    with pytest.raises(exceptions.ConnectionError, match="lost"):
        worker.tick()
    state.task_ready(first)
    worker.step.stop(worker.consumer)
    worker.step.start(worker.consumer)
    second = worker.receive()
    assert worker.passed == [first, second]


def test_a_warm_shutdown_forgets_a_failure(worker):
    request = worker.receive()
    worker.lose_lock_for_a_tick()
    begin(request)
    with pytest.raises(WorkerShutdown):
        worker.consumer.loop()
    worker.tick()


def test_a_reconnection_is_postponed_while_the_pool_does_not_begin_a_task(worker, monkeypatch):
    worker.consumer.pool.num_processes = 2
    monkeypatch.setattr(step, "TRANSIT_MAX_S", -1.0)
    overdue = worker.receive()
    worker.transport.failure.return_value = exceptions.ConnectionError("lost")
    worker.tick()
    other = worker.receive()
    assert worker.passed == [overdue, other]
    begin(other)
    worker.tick()
    begin(overdue)
    with pytest.raises(exceptions.ConnectionError, match="lost"):
        worker.tick()


@pytest.mark.parametrize("is_green", [True, False])
def test_a_blocked_green_pool_is_named(worker, monkeypatch, caplog, is_green):
    worker.consumer.pool.is_green = is_green
    worker.tick()
    assert not caplog.text
    monkeypatch.setattr(step, "BLOCKED_WARNING_S", -1.0)
    worker.tick()
    assert ("a task that never yields" in caplog.text) == is_green


def test_a_running_task_keeps_its_slot_without_its_reservation(worker):
    first = worker.receive()
    begin(first)
    state.reserved_requests.clear()  # as Celery 5.5 does when it reconnects
    second = worker.receive()
    assert worker.passed == [first]
    state.task_ready(first)
    worker.tick()
    assert worker.passed == [first, second]


@pytest.mark.sampled(every=2)
@pytest.mark.process
@pytest.mark.parametrize("granted", [[], [Operation.CREATE, Operation.DESCRIBE_CONFIGS, Operation.WRITE]])
def test_a_worker_that_may_not_claim_does_not_start(worker, secured, name, granted):
    topic = f"{name}.kombu.claims"
    secured.root.topics.create(topic, partitions=1, configs=SETTINGS)
    for operation in granted:
        secured.root.acls.create(
            [Acl(ResourceType.TOPIC, PatternType.LITERAL, topic, "User:alice", "*", operation, Permission.ALLOW)]
        )
    pair = secured.authority.pair("alice")
    with secured.admin("SSL", {"ssl.certificate.location": str(pair.certificate), "ssl.key.location": str(pair.key)}) as alice:
        worker.consumer.task_consumer.channel.broker.claims = Claims(alice, topic)
        worker.step.create(worker.consumer)
        worker.consumer.app.tasks = {"early": MagicMock(acks_late=False)}
        with pytest.raises(ImproperlyConfigured, match=f"CREATE, DESCRIBE_CONFIGS, READ and WRITE on topic '{topic}'"):
            worker.step.start(worker.consumer)
        worker.consumer.app.tasks = {"late": MagicMock(acks_late=True)}
        worker.step.start(worker.consumer)


def test_a_task_in_doubt_waits_until_it_can_be_claimed(worker, monkeypatch, caplog):
    monkeypatch.setattr(claims, "REFUSED_RETRY_S", 0.0)
    monkeypatch.setattr(
        claims, "is_first_writer", MagicMock(side_effect=[InvalidInput("refused"), InvalidInput("refused"), True])
    )
    request = worker.receive(is_confirmed=False, claims=Claims(MagicMock(), "kombu.claims"))
    wait_until(lambda: worker.tick() or worker.passed == [request])
    assert caplog.text.count("until it can be claimed") == 2


def test_a_task_in_doubt_waits_for_a_thread(worker, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(gate, "start_thread", lambda *_: None)
        request = worker.receive(is_confirmed=False, claims=MagicMock())
    assert worker.passed == []
    wait_until(lambda: worker.tick() or worker.passed == [request])


def test_a_warm_shutdown_waits_for_the_end_of_an_outage(worker, monkeypatch, caplog):
    monkeypatch.setattr(step, "CONFIRM_S", 0.5)
    claims = MagicMock()
    claims.win.side_effect = lambda *_: wait_until(lambda: "stops when the cluster has confirmed" in caplog.text)
    request = worker.receive(is_confirmed=False, claims=claims)
    with pytest.raises(WorkerShutdown):
        worker.consumer.loop()
    assert worker.passed == [request]


def test_a_cold_shutdown_ends_that_wait_and_names_the_task(worker, monkeypatch, caplog):
    claims = MagicMock()
    claims.win.side_effect = lambda _locked, stopped: not stopped.wait(60)
    request = worker.receive(is_confirmed=False, claims=claims)
    monkeypatch.setattr(state, "should_terminate", 0)
    with pytest.raises(WorkerShutdown):
        worker.consumer.loop()
    worker.step.shutdown(worker.consumer)
    assert f"[{request.id}] may be lost" in caplog.text


def test_a_reconnection_waits_for_a_task_that_is_being_claimed(worker):
    worker.consumer.app.conf.worker_cancel_long_running_tasks_on_connection_loss = False
    claims = MagicMock()
    claims.win.side_effect = lambda _locked, stopped: not stopped.wait(60)
    worker.receive(is_confirmed=False, claims=claims)
    worker.lose_lock_for_a_tick()
    worker.step.shutdown(worker.consumer)
    assert worker.passed == []
