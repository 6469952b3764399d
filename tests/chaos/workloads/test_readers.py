"""A reader's history is true whatever its client does, and its last read covers everything or says what is missing."""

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
    def __init__(self, path: Path, *, wanders: bool = False) -> None:
        self._path = path
        self.log = FakeLog()
        self._history = HistoryWriter(path)
        self._ledger = Ledger(self._history)
        self.reader = Reader(
            "reader", self._ledger, self.log.connect, topic="orders", partitions=2, wanders=wanders, rng=random.Random(3)
        )

    def read_until(self, condition: Callable[[], bool], change: Callable[[], None], *, finish_s: float = 10.0) -> list[Operation]:
        """The history of a reader that reads until the condition is true, sees the change, and then reads everything again."""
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
    """First as it comes, then from the beginning to the end, which one empty poll proves."""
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


def test_a_client_that_fails_is_replaced_where_it_stood(tmp_path: Path) -> None:
    """Nothing is skipped or read twice, and the checker is not told of a move, so that it would notice."""
    stage = ReaderHarness(tmp_path / "history")
    stage.log.grow(50)
    stage.log.failing = 3
    operations = stage.read_until(lambda: stage.read_count == 100, nothing)
    assert stage.log.connections >= 4
    before_last = operations[: [operation.kind for operation in operations].index("seek")]
    assert values_in(before_last, "orders-0") == [(offset, f"p0-{offset}") for offset in range(50)]


def test_wandering_goes_back_and_says_so(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Records are read again only behind a seek that names their key."""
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


def test_a_reader_whose_client_failed_just_before_it_wandered_goes_on(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It has no client to move then: the next one begins where it wanted to go."""
    monkeypatch.setattr(readers, "WANDER_S", (0.0, 0.0))
    stage = ReaderHarness(tmp_path / "history", wanders=True)
    stage.log.grow(50)
    stage.log.failing = 20
    stage.read_until(lambda: stage.log.failing == 0, nothing)
    assert stage.reader.failure is None


def test_an_end_that_cannot_be_reached_is_told(tmp_path: Path) -> None:
    stage = ReaderHarness(tmp_path / "history")
    stage.log.grow(10)
    stage.log.ends_told = {0: 10, 1: 12}

    def read_again() -> None:
        stage.reader.finish(float("inf"))
        wait_until(lambda: stage.read_count == 40)

    operations = stage.read_until(lambda: stage.read_count == 20, read_again, finish_s=0.0)
    assert stage.reader.missing == {"orders-1": 2}
    assert operations[-1].steps != ()


def test_an_end_that_fell_is_told(tmp_path: Path) -> None:
    """The checker could not know: all that is lost was read before."""
    stage = ReaderHarness(tmp_path / "history")
    stage.log.grow(10)
    stage.read_until(lambda: stage.read_count == 20, stage.log.lose_one)
    assert stage.reader.fallen == {"orders-0": "ends at offset 9, was read to 10"}


def test_a_cluster_that_does_not_tell_its_ends(tmp_path: Path) -> None:
    stage = ReaderHarness(tmp_path / "history")
    stage.log.ends_told = {}
    stage.read_until(lambda: True, nothing, finish_s=0.1)
    assert isinstance(stage.reader.failure, TimeoutError)


@pytest.mark.parametrize("key", [None, b"key"])
def test_damaged_records_get_another_name(key: bytes | None) -> None:
    """Whichever byte is another, of the name, of the body or of the key."""
    value = seal("p1-7", key, b"some body")
    assert name_in(key, value) == "p1-7"
    for position in range(len(value)):
        changed = bytearray(value)
        changed[position] ^= 1
        assert name_in(key, bytes(changed)).startswith("damaged:")
    assert name_in(b"other", value).startswith("damaged:")
    assert name_in(key, None).startswith("damaged:")
