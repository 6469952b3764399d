"""Tests that the helpers that read segment files tolerate a node deleting the files at the same time."""

import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cluster.segments import log_bytes, segment_files, segment_sizes


@pytest.fixture
def replica(tmp_path: Path) -> Path:
    directory = tmp_path / "logs" / "events-0-id"
    directory.mkdir(parents=True)
    (directory / "0.log").write_bytes(b"old")
    (directory / "1.log").write_bytes(b"newer")
    return directory


def test_a_directory_is_deleted_before_it_is_listed(tmp_path: Path, replica: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`segment_files` tolerates a directory that is deleted during the listing."""
    scandir = os.scandir

    def delete_and_list(path: Any) -> Any:
        if str(path).rstrip("/") == str(replica):
            monkeypatch.undo()
            shutil.rmtree(replica)
        return scandir(path)

    monkeypatch.setattr(os, "scandir", delete_and_list)
    found = segment_files(tmp_path, "events", 0)
    assert found == sorted(replica.glob("*.log"))  # none, unless this Python's glob has its own reference to scandir


@pytest.mark.parametrize(("read", "expected"), [(log_bytes, b"newer"), (segment_sizes, [5])])
def test_a_segment_is_deleted_after_it_was_listed(
    tmp_path: Path, replica: Path, monkeypatch: pytest.MonkeyPatch, read: Callable[[Path, str, int], object], expected: object
) -> None:
    """If a segment is deleted between listing and reading, the helpers return the remaining segments."""
    glob = Path.glob

    def list_and_delete(directory: Path, pattern: str) -> Iterator[Path]:
        yield from glob(directory, pattern)
        (replica / "0.log").unlink(missing_ok=True)

    monkeypatch.setattr(Path, "glob", list_and_delete)
    assert read(tmp_path, "events", 0) == expected
