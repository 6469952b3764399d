"""The disk and the store in memory answer as the simulator's do, which tests/host compares with the real ones."""

import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumlog.host.ports import StorageError, WriteBatch
from quorumlog.local.memory.storage import Medium, MemoryDisk, MemoryStore
from tests.fakes.disk import SimDisk
from tests.fakes.store import SimStore
from tests.host.storage_operations import KEYS, OPERATIONS, STEPS, perform


@settings(max_examples=40, derandomize=True)
@given(st.lists(STEPS, max_size=20))
def test_the_disk_has_a_twin(steps: list[tuple[str, str, Any]]) -> None:
    disk, twin = MemoryDisk(Medium()), SimDisk(random.Random(0))
    for step in steps:
        assert perform(disk, step) == perform(twin, step), step


@settings(max_examples=40, derandomize=True)
@given(st.lists(OPERATIONS, max_size=20), KEYS, KEYS)
def test_the_store_has_a_twin(operations: list[tuple[str, bytes, bytes]], low: bytes, high: bytes) -> None:
    answers = []
    for store in (MemoryStore(Medium()), SimStore(random.Random(0))):
        store.write(WriteBatch(operations))
        answers.append((list(store.scan(b"", b"\xff" * 3)), list(store.scan(low, high)), store.get(low), store.floor(high, low)))
    assert answers[0] == answers[1]


def test_a_process_that_has_ended_changes_nothing() -> None:
    """Its tasks still unwind, while the next process may have opened the medium."""
    medium = Medium()
    disk = MemoryDisk(medium)
    file = disk.open("log")
    file.append([b"kept"])
    disk.close()
    with pytest.raises(StorageError):
        file.append([b"late"])
    with pytest.raises(StorageError):
        disk.delete("log")
    assert MemoryDisk(medium).read_file("log") == b"kept"
