"""Tests that a workload sender records an accurate history whether its client succeeds, fails or never responds."""

import random
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from quorumlog.chaos.load import senders
from quorumlog.chaos.load.ledger import Ledger, Marks, Sent
from quorumlog.chaos.load.producing import Answer, OnAnswer, outcome_of
from quorumlog.chaos.load.senders import Sender
from quorumlog.chaos.load.values import name_in
from quorumlog.checker.history import HistoryWriter, Operation, Outcome, Send, read_history
from tests.support.waiting import wait_until

from .pieces import Piece

Script = Callable[[int], Answer | None]
"""A function that takes a record's number, and returns the fake client's result for it, or None for no response."""


class FakeProducer:
    """A fake producer that delivers each record's scripted result during `poll`."""

    def __init__(self, script: Script) -> None:
        self._script = script
        self._handed: list[OnAnswer] = []
        self._answered = 0
        self.values: list[bytes] = []
        self.is_closed = False

    def send(self, partition: int | None, key: bytes | None, value: bytes, answered: OnAnswer) -> None:
        self.values.append(value)
        self._handed.append(answered)

    def poll(self, timeout_s: float) -> None:
        time.sleep(min(timeout_s, 0.001))
        while self._answered < len(self._handed):
            answer = self._script(self._answered)
            self._answered += 1
            if answer is not None:
                self._handed[self._answered - 1](answer)

    def close(self, timeout_s: float) -> None:
        self.is_closed = True


class SenderHarness:
    """A harness that runs a `Sender` with two processes, and gives it one fake producer per script.

    Connecting fails once the scripts are used up.
    """

    def __init__(self, path: Path, *scripts: Script) -> None:
        self._path = path
        self._history = HistoryWriter(path)
        self.record = Ledger(self._history, timed=["orders-3"])
        self.clients: list[FakeProducer] = []
        self._scripts = iter(scripts)
        self.sender = Sender(
            "sender",
            self.record,
            self._connect,
            topic="orders",
            pieces=[pieces(), pieces()],
            records_per_s=20_000,
            rng=random.Random(1),
        )

    def _connect(self) -> FakeProducer:
        try:
            self.clients.append(FakeProducer(next(self._scripts)))
        except StopIteration:
            raise ConnectionError("nobody is there") from None
        return self.clients[-1]

    def run_until(self, condition: Callable[[], bool], *, finish_s: float = 10.0) -> list[Operation]:
        """Run the sender until `condition` is true, stop it, and return its history."""
        self.sender.start()
        wait_until(condition, timeout_s=30, pause_s=0.001)
        self.sender.finish(time.monotonic() + finish_s)
        self.sender.join(30)
        self._history.close()
        assert not self.sender.is_alive()
        assert self.sender.failure is None
        assert all(client.is_closed for client in self.clients)
        return read_history(self._path)


def pieces() -> Iterator[Piece]:
    while True:
        yield Piece(0, None, b"body", is_placed=True)


def stored(number: int) -> Answer:
    return Answer(Outcome.OK, 0, number)


def sends_of(operations: list[Operation]) -> list[tuple[Outcome, Send]]:
    return [(operation.outcome, step) for operation in operations for step in operation.steps if isinstance(step, Send)]


def test_each_record_is_recorded_with_its_own_outcome(tmp_path: Path) -> None:
    """The history has each record's own outcome, even if the outcomes within a batch differ."""
    answers = [Answer(Outcome.OK, 0, 5), Answer(Outcome.UNKNOWN), Answer(Outcome.FAIL)]
    stage = SenderHarness(tmp_path / "history", lambda number: answers[number % 3])
    operations = stage.run_until(lambda: stage.record.counts.sent > 100)
    found = {step.value: outcome for outcome, step in sends_of(operations)}
    names = [name_in(None, value) for value in stage.clients[0].values]
    assert found == {name: answers[number % 3].outcome for number, name in enumerate(names)}
    counts = stage.record.counts
    assert counts.sent == counts.acknowledged + counts.unknown + counts.failed == len(names)
    assert all(operation.completed is not None for operation in operations)


def test_the_history_uses_the_partition_from_the_response(tmp_path: Path) -> None:
    stage = SenderHarness(tmp_path / "history", lambda number: Answer(Outcome.OK, 3, number))
    operations = stage.run_until(lambda: stage.record.counts.acknowledged > 0)
    assert {step.key for _, step in sends_of(operations)} == {"orders-3"}
    assert stage.record.acks.keys() == ["orders-3"]


def test_acknowledgment_times_are_kept_only_for_timed_partitions(tmp_path: Path) -> None:
    """Acknowledgment times are recorded only for partitions that are marked as timed.

    If a process waits for several partitions at once, a gap in one of them proves nothing.
    """
    stage = SenderHarness(tmp_path / "history", stored)
    stage.run_until(lambda: stage.record.counts.acknowledged > 0)
    assert stage.record.acks.keys() == []


@pytest.mark.parametrize("answer", [Answer(Outcome.UNKNOWN, is_fatal=True), Answer(Outcome.FAIL)])
def test_a_client_that_keeps_failing_is_replaced(tmp_path: Path, answer: Answer) -> None:
    """The sender continues with a new client after a fatal error, or after several batches that all failed."""
    stage = SenderHarness(tmp_path / "history", lambda _: answer, stored)
    stage.run_until(lambda: stage.record.counts.acknowledged > 0)
    assert len(stage.clients) == 2
    assert stage.sender.unanswered == 0


def test_a_silent_client_is_given_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If a client never responds, its records get an unknown outcome, and a new client with new process ids takes over."""
    monkeypatch.setattr(senders, "OVERDUE_S", 0.05)
    stage = SenderHarness(tmp_path / "history", lambda _: None, stored)
    operations = stage.run_until(lambda: stage.record.counts.acknowledged > 0)
    silent = [operation for operation in operations if operation.completed is None]
    assert {operation.outcome for operation in silent} == {Outcome.UNKNOWN}
    assert sum(len(operation.steps) for operation in silent) == stage.record.counts.unknown > 0
    assert stage.sender.unanswered == 0, "those that were under way at the end, and there were none"
    heard = {operation.process for operation in operations if operation.completed is not None}
    assert heard.isdisjoint({operation.process for operation in silent})


def test_finish_does_not_wait_for_missing_responses_beyond_its_deadline(tmp_path: Path) -> None:
    """If the sender stops with a partly acknowledged batch, the history keeps the known outcomes, and the rest are unknown."""
    stage = SenderHarness(tmp_path / "history", lambda number: stored(number) if number == 0 else None)
    operations = stage.run_until(lambda: bool(stage.clients and len(stage.clients[0].values) > 2), finish_s=0.0)
    assert [outcome for outcome, _ in sends_of(operations)].count(Outcome.OK) == 1
    assert stage.record.counts.unknown == stage.sender.unanswered > 0


def test_a_client_that_blocks_gets_smaller_batches(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The sender ends a batch early if sends block, because each record could otherwise wait for a metadata timeout."""
    monkeypatch.setattr(senders, "HANDOVER_S", 0.0)
    stage = SenderHarness(tmp_path / "history", stored)
    operations = stage.run_until(lambda: stage.record.counts.acknowledged > 10)
    assert {len(operation.steps) for operation in operations} == {1}
    assert stage.record.counts.sent == len(stage.clients[0].values)


def test_a_sender_that_cannot_connect_still_finishes(tmp_path: Path) -> None:
    """A sender that cannot connect sends nothing, and still stops when requested."""
    stage = SenderHarness(tmp_path / "history")
    assert stage.run_until(lambda: True) == []


@pytest.mark.parametrize(
    ("code", "idempotent", "outcome"),
    [
        (19, False, Outcome.FAIL),  # NOT_ENOUGH_REPLICAS
        (19, True, Outcome.UNKNOWN),  # an attempt before it may have stored the record
        (20, False, Outcome.UNKNOWN),  # NOT_ENOUGH_REPLICAS_AFTER_APPEND
        (6, False, Outcome.UNKNOWN),  # NOT_LEADER_OR_FOLLOWER
        (7, False, Outcome.UNKNOWN),  # REQUEST_TIMED_OUT
        (-192, False, Outcome.UNKNOWN),  # librdkafka's _MSG_TIMED_OUT
    ],
)
def test_only_a_refusal_before_the_append_is_a_failure(code: int, idempotent: bool, outcome: Outcome) -> None:
    assert outcome_of(code, idempotent=idempotent) is outcome


def test_silence_is_the_longest_gap_between_acknowledgments() -> None:
    """`Marks.silence` returns the longest gap between acknowledgments in an interval, including gaps at its edges."""
    marks = Marks()
    for now in (1.0, 1.01, 3.0, 7.0):
        marks.add("orders-0", now)
    assert marks.times("orders-0") == [1.0, 3.0, 7.0]
    assert marks.silence("orders-0", 0.0, 8.0) == 4.0
    assert marks.silence("orders-0", 0.0, 6.5) == 3.5
    assert marks.silence("orders-0", 3.5, 4.0) == 0.5
    assert marks.silence("orders-1", 0.0, 2.0) == 2.0


def test_a_batch_is_split_into_operations_by_outcome(tmp_path: Path) -> None:
    """Consecutive records with the same outcome are written to the history as one operation."""
    outcomes = [Outcome.OK, Outcome.OK, Outcome.UNKNOWN, Outcome.OK]
    with HistoryWriter(tmp_path / "history") as history:
        Ledger(history).sent(4, 1.0, 2.0, [Sent(Send("orders-0", f"v{index}"), one) for index, one in enumerate(outcomes)])
    told = [(operation.outcome, len(operation.steps)) for operation in read_history(tmp_path / "history")]
    assert told == [(Outcome.OK, 2), (Outcome.UNKNOWN, 1), (Outcome.OK, 1)]
