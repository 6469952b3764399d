"""Tests that a workload reader records an accurate history despite client errors, and reports an incomplete last read."""

import random
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from quorumlog.chaos.load import readers
from quorumlog.chaos.load.ledger import Ledger
from quorumlog.chaos.load.readers import Reader
from quorumlog.chaos.load.values import name_in, seal
from quorumlog.checker.history import HistoryWriter, Operation, Poll, read_history
from tests.chaos.workloads.fake_log import FakeLog
from tests.support.waiting import wait_until


class ReaderHarness:
    """A harness that runs one workload `Reader` on a fake log, and records its history."""

    def __init__(self, path: Path, *, wanders: bool = False) -> None:
        self._path = path
        self.log = FakeLog()
        self._history = HistoryWriter(path)
        self._ledger = Ledger(self._history)
        self.reader = Reader(
            "reader", self._ledger, self.log.connect, topic="orders", partitions=2, wanders=wanders, rng=random.Random(3)
        )

    def read_until(self, condition: Callable[[], bool], change: Callable[[], None], *, finish_s: float = 10.0) -> list[Operation]:
        """Run the reader until `condition` is true, call `change`, let the reader reread the log, and return its history."""
        self.reader.start()
        wait_until(condition, timeout_s=30, pause_s=0.001)
        change()
        self.reader.finish(time.monotonic() + finish_s)
        self.reader.join(30)
        assert not self.reader.is_alive()
        self._history.close()
        return read_history(self._path)

    @property
    def read_count(self) -> int:
        return self._ledger.counts.read


def values_in(operations: list[Operation], key: str) -> list[tuple[int, str]]:
    return [
        record for operation in operations for step in operation.steps if isinstance(step, Poll) and step.key == key
        for record in step.records
    ]  # fmt: skip


def nothing() -> None:
    pass


def test_everything_is_read_and_then_read_again(tmp_path: Path) -> None:
    """A reader follows the log, then rereads it from the start, and records an empty poll to prove it reached the end."""
    stage = ReaderHarness(tmp_path / "history")
    stage.log.grow(50)
    operations = stage.read_until(lambda: stage.read_count == 100, nothing)
    once = [(offset, f"p1-{offset}") for offset in range(50)]
    assert values_in(operations, "orders-1") == once + once
    kinds = [operation.kind for operation in operations]
    assert kinds[0] == "assign"
    assert kinds.count("seek") == 1
    assert (operations[-1].kind, operations[-1].steps) == ("poll", ())
    assert (stage.reader.missing, stage.reader.fallen, stage.reader.failure) == ({}, {}, None)


def test_a_failed_client_is_replaced_at_the_same_position(tmp_path: Path) -> None:
    """A replacement client continues at the failed client's position, without recording a seek that could hide a skip."""
    stage = ReaderHarness(tmp_path / "history")
    stage.log.grow(50)
    stage.log.failing = 3
    operations = stage.read_until(lambda: stage.read_count == 100, nothing)
    assert stage.log.connections >= 4
    before_last = operations[: [operation.kind for operation in operations].index("seek")]
    assert values_in(before_last, "orders-0") == [(offset, f"p0-{offset}") for offset in range(50)]


def test_a_reader_records_each_backward_seek(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A randomly seeking reader rereads a partition's records only after it has recorded a seek on that partition."""
    monkeypatch.setattr(readers, "WANDER_S", (0.005, 0.02))
    stage = ReaderHarness(tmp_path / "history", wanders=True)
    stage.log.grow(50)
    operations = stage.read_until(lambda: stage.read_count > 1_000, nothing)
    assert stage.log.connections > 3
    positions = {"orders-0": 0, "orders-1": 0}
    for operation in operations:
        for key in operation.keys if operation.kind == "seek" else ():
            positions.pop(key, None)
        for step in operation.steps:
            assert isinstance(step, Poll)
            assert positions.get(step.key, step.records[0][0]) == step.records[0][0]
            positions[step.key] = step.records[-1][0] + 1


def test_a_reader_survives_a_client_failure_just_before_a_seek(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A reader keeps running if a random seek is due while it has no client, because the last one has just failed."""
    monkeypatch.setattr(readers, "WANDER_S", (0.0, 0.0))
    stage = ReaderHarness(tmp_path / "history", wanders=True)
    stage.log.grow(50)
    stage.log.failing = 20
    stage.read_until(lambda: stage.log.failing == 0, nothing)
    assert stage.reader.failure is None


def test_an_unreachable_end_offset_is_reported(tmp_path: Path) -> None:
    stage = ReaderHarness(tmp_path / "history")
    stage.log.grow(10)
    stage.log.ends_told = {0: 10, 1: 12}

    def read_again() -> None:
        stage.reader.finish(float("inf"))
        wait_until(lambda: stage.read_count == 40)

    operations = stage.read_until(lambda: stage.read_count == 20, read_again, finish_s=0.0)
    assert stage.reader.missing == {"orders-1": 2}
    assert operations[-1].steps != ()


def test_an_end_offset_that_decreased_is_reported(tmp_path: Path) -> None:
    """The reader reports a log that ends below what it has already read, which the history checker cannot detect."""
    stage = ReaderHarness(tmp_path / "history")
    stage.log.grow(10)
    stage.read_until(lambda: stage.read_count == 20, stage.log.lose_one)
    assert stage.reader.fallen == {"orders-0": "ends at offset 9, was read to 10"}


def test_the_reader_times_out_if_it_gets_no_end_offsets(tmp_path: Path) -> None:
    stage = ReaderHarness(tmp_path / "history")
    stage.log.ends_told = {}
    stage.read_until(lambda: True, nothing, finish_s=0.1)
    assert isinstance(stage.reader.failure, TimeoutError)


@pytest.mark.parametrize("key", [None, b"key"])
def test_a_changed_record_is_recognised_as_damaged(key: bytes | None) -> None:
    """`name_in` marks a record as damaged if its key or any byte of its value has changed."""
    value = seal("p1-7", key, b"some body")
    assert name_in(key, value) == "p1-7"
    for position in range(len(value)):
        changed = bytearray(value)
        changed[position] ^= 1
        assert name_in(key, bytes(changed)).startswith("damaged:")
    assert name_in(b"other", value).startswith("damaged:")
    assert name_in(key, None).startswith("damaged:")
