"""Tests that transactional writers record an accurate history when their clients commit, abort, fail or are fenced."""

import random
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from quorumlog.chaos.load import transactors
from quorumlog.chaos.load.ledger import Ledger
from quorumlog.chaos.load.producing import REFUSED, Answer, OnAnswer
from quorumlog.chaos.load.transacting import Unusable
from quorumlog.chaos.load.transactors import Transactor
from quorumlog.checker.history import HistoryWriter, Operation, Outcome, Poll, Send, read_history
from tests.support.waiting import wait_until

from .fake_log import FakeConsumer, FakeLog


class FakeTransactionalId:
    """A fake transactional id that belongs to the newest client, whose commits cycle through the outcomes in `commits`."""

    def __init__(self, *commits: Outcome) -> None:
        self._commits = commits or (Outcome.OK,)
        self.instances: list[FakeClient] = []
        self.refuses = 0
        """The number of upcoming calls of `connect` that will raise Unusable."""

    def connect(self) -> FakeClient:
        if self.refuses > 0:
            self.refuses -= 1
            raise Unusable("nobody answers")
        self.instances.append(FakeClient(self))
        return self.instances[-1]

    def outcome_of(self, client: FakeClient) -> Outcome:
        if self.instances[-1] is not client:
            return Outcome.UNKNOWN
        return self._commits[sum(one.commits for one in self.instances) % len(self._commits)]


class FakeClient:
    def __init__(self, owner: FakeTransactionalId) -> None:
        self._owner = owner
        self.commits = self.aborts = self.begun = self.left = 0
        self.fails_records = False

    def begin(self) -> None:
        self.begun += 1

    def send(self, partition: int, value: bytes, answered: OnAnswer) -> None:
        answered(REFUSED if self.fails_records else Answer(Outcome.OK, partition, 100))

    def flush(self) -> None:
        pass

    def commit(self) -> Outcome:
        outcome = self._owner.outcome_of(self)
        self.commits += 1
        return outcome

    def abort(self) -> bool:
        self.aborts += 1
        return True

    def leave(self) -> None:
        self.left += 1


def history_of(
    owner: FakeTransactionalId,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    ends: str,
    *,
    count: int = 12,
    log: FakeLog | None = None,
    failure: str = "",
) -> list[Operation]:
    """Run a writer for at least `count` transactions that all end as `ends` says, and return their operations."""
    monkeypatch.setattr(transactors, "ENDS", (ends,))
    monkeypatch.setattr(transactors, "PAUSE_S", 0.001)
    path = tmp_path / "history"
    with HistoryWriter(path) as history:
        record = Ledger(history)
        read_with: Callable[[], FakeConsumer] = (log or FakeLog()).connect
        writer = Transactor(
            "writer",
            record,
            owner.connect,
            read_with,
            topic="orders",
            partitions=2,
            transactions_per_s=1_000,
            rng=random.Random(5),
        )
        writer.start()
        wait_until(lambda: sum(one.begun for one in owner.instances) >= count, timeout_s=30, pause_s=0.001)
        writer.finish(time.monotonic() + 10)
        writer.join(30)
        assert not writer.is_alive()
        assert failure in str(writer.failure) if failure else writer.failure is None
    return [operation for operation in read_history(path) if operation.kind == "txn"]


def outcomes(operations: list[Operation]) -> set[Outcome]:
    return {operation.outcome for operation in operations}


def test_committed_transactions_are_recorded_with_their_offsets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Committed transactions are recorded with unique values, their offsets and the commit time, and reuse one client."""
    owner = FakeTransactionalId()
    operations = history_of(owner, tmp_path, monkeypatch, "commit")
    sends = [step for operation in operations for step in operation.steps if isinstance(step, Send)]
    assert outcomes(operations) == {Outcome.OK}
    assert len({send.value for send in sends}) == len(sends)
    assert {send.offset for send in sends} == {100}
    assert {send.key for send in sends} == {"orders-0", "orders-1"}
    assert all(operation.ending is not None for operation in operations)
    assert len(owner.instances) == 1


def test_an_aborted_transaction_is_recorded_as_failed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An aborted transaction is recorded as failed, without a commit time, and its client is reused."""
    owner = FakeTransactionalId()
    operations = history_of(owner, tmp_path, monkeypatch, "abort")
    assert outcomes(operations) == {Outcome.FAIL}
    assert all(operation.ending is None for operation in operations)
    assert (len(owner.instances), owner.instances[0].commits) == (1, 0)


def test_an_abandoned_transaction_fails_and_a_new_client_continues(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An abandoned transaction is recorded as failed, and a new client always follows so that none stays open."""
    owner = FakeTransactionalId()
    operations = history_of(owner, tmp_path, monkeypatch, "leave")
    assert outcomes(operations) == {Outcome.FAIL}
    assert len(owner.instances) == len(operations) + 1
    assert all(instance.left == 1 and instance.commits == instance.aborts == 0 for instance in owner.instances)


def test_a_transaction_fenced_before_its_commit_is_recorded_as_failed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A fenced client still requests its commit, the transaction is recorded as failed, and the new client continues."""
    owner = FakeTransactionalId()
    operations = history_of(owner, tmp_path, monkeypatch, "usurp")
    assert outcomes(operations) == {Outcome.FAIL}
    assert all(instance.commits == 1 for instance in owner.instances[:-1])


def test_a_successful_commit_of_a_fenced_producer_never_passes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If a fenced producer's commit succeeds, the transaction is recorded as failed, and the writer reports an error.

    The checker then sees its records as aborted reads. The error covers the case that they are never read.
    """
    owner = FakeTransactionalId()
    monkeypatch.setattr(owner, "outcome_of", lambda _client: Outcome.OK)
    assert outcomes(history_of(owner, tmp_path, monkeypatch, "usurp", failure="fenced producer")) == {Outcome.FAIL}


def test_no_commit_is_requested_if_the_fencing_client_could_not_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the client that should fence a writer cannot start, the writer does not commit, since it may or may not be fenced."""
    owner = FakeTransactionalId()
    connect = owner.connect

    def connect_now_and_then() -> FakeClient:
        if owner.instances and not owner.instances[-1].left:
            raise Unusable("nobody answers")
        return connect()

    monkeypatch.setattr(owner, "connect", connect_now_and_then)
    operations = history_of(owner, tmp_path, monkeypatch, "usurp")
    assert outcomes(operations) == {Outcome.FAIL}
    assert all(instance.commits == 0 for instance in owner.instances)


def test_an_unknown_commit_outcome_causes_a_new_client(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """After a commit with an unknown outcome, the writer creates a new client, which fences the old one."""
    owner = FakeTransactionalId(Outcome.OK, Outcome.UNKNOWN)
    operations = history_of(owner, tmp_path, monkeypatch, "commit")
    assert outcomes(operations) == {Outcome.OK, Outcome.UNKNOWN}
    unknown = sum(operation.outcome is Outcome.UNKNOWN for operation in operations)
    assert len(owner.instances) - unknown in (0, 1)


def test_a_transaction_with_a_failed_record_is_aborted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The writer aborts a transaction in which a record has failed, and keeps using the same client."""
    owner = FakeTransactionalId(Outcome.OK, Outcome.FAIL)
    operations = history_of(owner, tmp_path, monkeypatch, "commit")
    failed = sum(operation.outcome is Outcome.FAIL for operation in operations)
    assert failed > 0
    assert (len(owner.instances), owner.instances[0].aborts) == (1, failed)


def test_the_writer_retries_until_it_can_connect(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    owner = FakeTransactionalId()
    owner.refuses = 5
    assert outcomes(history_of(owner, tmp_path, monkeypatch, "commit")) == {Outcome.OK}


def test_polls_within_a_transaction_are_recorded_as_its_steps(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each transaction records its polls, which continue from the previous position even if the consumer was replaced."""
    log = FakeLog()
    log.grow(60)
    log.failing = 2
    operations = history_of(FakeTransactionalId(), tmp_path, monkeypatch, "commit", count=80, log=log)
    polls = [step for operation in operations for step in operation.steps if isinstance(step, Poll)]
    read = [record for poll in polls if poll.key == "orders-1" for record in poll.records]
    assert read == [(offset, f"p1-{offset}") for offset in range(60)]
    assert log.connections == 3
