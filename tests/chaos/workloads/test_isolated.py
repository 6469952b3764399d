"""Tests that a client process may crash on librdkafka's known assertion, while any other exit fails the run."""

import ctypes
import functools
import os
import random
import signal
import threading
import time

import pytest

from quorumlog.chaos.load import hanging, isolated, transactors
from quorumlog.chaos.load.isolated import ASSERTION, Died, IsolatedTransactions
from quorumlog.chaos.load.ledger import Ledger
from quorumlog.chaos.load.producing import Answer
from quorumlog.chaos.load.transacting import Unusable
from quorumlog.chaos.load.transactors import Transactor
from quorumlog.checker.history import HistoryWriter, Outcome, Queued, read_history
from tests.chaos.workloads import queue_members, share_clients


def fail_assertion(expression):
    """Abort the process with the message of a failed C `assert` on `expression`."""
    ctypes.CDLL(None)["__assert_fail"](expression.encode(), b"rdkafka_txnmgr.c", 1, b"handle_response")


def refuse():
    raise Unusable("fenced")


class Client:
    """A fake transactional client whose method named `method` calls `trouble` instead."""

    def __init__(self, method=None, trouble=None):
        if method is not None:
            setattr(self, method, lambda *_: trouble())

    def begin(self):
        pass

    flush = begin

    def send(self, partition, _value, answered):
        answered(Answer(Outcome.OK, partition, 7))

    def commit(self):
        return Outcome.OK


def isolate(method=None, trouble=None, *arguments):
    return IsolatedTransactions(functools.partial(Client, method, trouble and functools.partial(trouble, *arguments)))


@pytest.fixture(autouse=True)
def counts(monkeypatch):
    monkeypatch.setattr(isolated, "crashed", [])
    monkeypatch.setattr(hanging, "abandoned", [])


@pytest.mark.extended
@pytest.mark.parametrize("method", ["send", "commit"])
def test_after_the_known_assertion_the_outcome_is_unknown_and_a_new_client_continues(method, tmp_path, monkeypatch):
    clients, has_continued = [], threading.Event()

    def connect():
        clients.append(isolate() if clients else isolate(method, fail_assertion, ASSERTION))
        if len(clients) == 2:
            has_continued.set()
        return clients[-1]

    monkeypatch.setattr(transactors, "ENDS", ("commit",))
    with HistoryWriter(tmp_path / "history.jsonl") as history:
        settings = {"topic": "orders", "partitions": 1, "transactions_per_s": 1_000, "rng": random.Random(1)}
        writer = Transactor("writer", Ledger(history), connect, refuse, **settings)
        writer.start()
        assert has_continued.wait(60), writer.failure
        writer.finish(0)
        writer.join(60)
    first, second, *_ = read_history(tmp_path / "history.jsonl")
    assert (first.outcome, second.outcome, second.steps[0].offset) == (Outcome.UNKNOWN, Outcome.OK, 7)
    assert (writer.failure, len(isolated.crashed)) == (None, 1)


@pytest.mark.parametrize(
    ("trouble", "argument", "said"),
    [
        (fail_assertion, "rk->rk_eos.txn_req_cnt == 0", "status -6: .*txn_req_cnt == 0"),
        (signal.raise_signal, signal.SIGKILL, "status -9"),
        (os.chdir, ASSERTION, "(?s)status 1: .*FileNotFoundError"),
    ],
)
def test_any_other_exit_of_the_client_process_is_a_failure(trouble, argument, said):
    with pytest.raises(Died, match=said):
        isolate("commit", trouble, argument).commit()
    assert not isolated.crashed


def test_a_client_that_cannot_start_is_unusable():
    with pytest.raises(Unusable, match="fenced"):
        IsolatedTransactions(refuse)


def test_a_client_that_hangs_with_offsets_is_killed(monkeypatch):
    """A client that hangs in `send_offsets_to_transaction` is killed, because librdkafka ignores that call's timeout."""
    monkeypatch.setattr(isolated, "HANGS_S", 0.0)
    with pytest.raises(Unusable):
        isolate("commit_offsets", signal.pause).commit_offsets([], b"")
    assert hanging.abandoned == ["send_offsets_to_transaction"]


class CrashingShareClient:
    """A fake share consumer that aborts with librdkafka's known assertion in the method named `method`."""

    def __init__(self, method, *_):
        setattr(self, method, lambda *_: fail_assertion(share_clients.ASSERTION))

    def poll(self):
        return [Queued("jobs-0", 0, "job", 1, None)]

    def acknowledge(self, _verdicts):
        return {"jobs-0": Outcome.OK}


@pytest.mark.parametrize(("method", "outcome"), [("acknowledge", Outcome.UNKNOWN), ("close", Outcome.OK)])
def test_a_member_of_a_share_group_survives_the_known_assertion(method, outcome, monkeypatch):
    operations = []

    def write(operation):
        operations.append((operation.kind, operation.outcome))
        member.finish()

    monkeypatch.setattr(queue_members, "ShareClient", functools.partial(CrashingShareClient, method))
    subscription = share_clients.Subscription("unused", "jobs", "workers", is_ordered=False)
    member = queue_members.QueueMember(subscription, write, time.monotonic, process=1, rng=random.Random(1))
    member.run()
    assert operations == [("deliver", Outcome.OK), ("accept", outcome)]
    assert (member.failure, len(isolated.crashed)) == (None, 1)
