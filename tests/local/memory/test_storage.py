"""Tests that the in-memory disk and store behave like the simulator's, which tests/host compares with real ones."""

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
def test_the_memory_disk_behaves_like_the_simulated_disk(steps: list[tuple[str, str, Any]]) -> None:
    disk, twin = MemoryDisk(Medium()), SimDisk(random.Random(0))
    for step in steps:
        assert perform(disk, step) == perform(twin, step), step


@settings(max_examples=40, derandomize=True)
@given(st.lists(OPERATIONS, max_size=20), KEYS, KEYS)
def test_the_memory_store_behaves_like_the_simulated_store(
    operations: list[tuple[str, bytes, bytes]], low: bytes, high: bytes
) -> None:
    answers = []
    for store in (MemoryStore(Medium()), SimStore(random.Random(0))):
        store.write(WriteBatch(operations))
        answers.append((list(store.scan(b"", b"\xff" * 3)), list(store.scan(low, high)), store.get(low), store.floor(high, low)))
    assert answers[0] == answers[1]


def test_a_closed_memory_disk_refuses_changes() -> None:
    """A closed in-memory disk refuses changes, because the tasks of a dead process may still run after a restart."""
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
