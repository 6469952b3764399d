"""Tests that a background thread closes the last descriptor of a large deleted file, and that none leaks."""

import os
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from quorumlog.host.disk import RealDisk
from quorumlog.host.reclaimer import HELD_MAX, LARGE_BYTES


class CloseCounter:
    """A spy on `os.close` that counts the large deleted files closed by the test's thread and by other threads.

    The other threads block until `gate` is set.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.here = self.elsewhere = 0
        self.gate = threading.Event()
        self._thread, self._close = threading.current_thread(), os.close
        monkeypatch.setattr(os, "close", self._on_close)

    def _on_close(self, fd: int) -> None:
        with suppress(OSError):
            status = os.fstat(fd)
            if status.st_nlink == 0 and status.st_size >= LARGE_BYTES - 1:
                if threading.current_thread() is self._thread:
                    self.here += 1
                else:
                    assert self.gate.wait(30)
                    self.elsewhere += 1
        self._close(fd)


@pytest.fixture
def closes(monkeypatch: pytest.MonkeyPatch) -> CloseCounter:
    return CloseCounter(monkeypatch)


@pytest.fixture
def disk(tmp_path: Path, closes: CloseCounter) -> Iterator[RealDisk]:
    disk = RealDisk(tmp_path)
    yield disk
    closes.gate.set()
    disk.close()


def make_sparse_file(path: Path, size: int) -> None:
    path.parent.mkdir(exist_ok=True)
    with path.open("wb") as file:
        file.truncate(size)  # a hole


def finish(disk: RealDisk, closes: CloseCounter) -> tuple[int, int]:
    closes.gate.set()
    disk.close()
    return closes.here, closes.elsewhere


def test_the_name_is_gone_before_the_space_is_free(disk: RealDisk, closes: CloseCounter, tmp_path: Path) -> None:
    make_sparse_file(tmp_path / "log/large", LARGE_BYTES)
    make_sparse_file(tmp_path / "log/small", LARGE_BYTES - 1)
    make_sparse_file(tmp_path / "large", LARGE_BYTES)
    for path in ("log", "large", "missing"):
        disk.delete(path)
    assert (disk.list(""), closes.elsewhere) == (["lock"], 0)
    assert finish(disk, closes) == (0, 2)


def test_a_file_deleted_while_open_is_closed_in_the_background(disk: RealDisk, closes: CloseCounter, tmp_path: Path) -> None:
    """A large file that is deleted while open, like a segment during a flush, is closed in a background thread."""
    make_sparse_file(tmp_path / "large", LARGE_BYTES)
    file = disk.open("large")
    disk.delete("large")
    file.close()
    assert finish(disk, closes) == (0, 2)


def test_a_file_that_outlives_its_disk_is_closed_at_once(disk: RealDisk, closes: CloseCounter, tmp_path: Path) -> None:
    make_sparse_file(tmp_path / "large", LARGE_BYTES)
    file = disk.open("large")
    disk.delete("large")
    finish(disk, closes)
    file.close()
    assert (closes.here, closes.elsewhere) == (1, 1)


def test_the_number_of_descriptors_waiting_to_be_closed_is_bounded(disk: RealDisk, closes: CloseCounter, tmp_path: Path) -> None:
    for number in range(HELD_MAX + 5):
        make_sparse_file(tmp_path / f"log/{number}", LARGE_BYTES)
    disk.delete("log")
    assert not disk.exists("log")
    assert finish(disk, closes) == (0, HELD_MAX)
