"""Tests of `RotatedFile`, a log file that is renamed when it reaches its size limit."""

from pathlib import Path

import pytest

from quorumlog.host.rotated_file import RotatedFile


def test_old_files_are_renamed_and_the_oldest_deleted(tmp_path: Path) -> None:
    """Rotation never splits a line, and loses only the lines of the oldest file, which it deletes."""
    path = tmp_path / "audit.log"
    file = RotatedFile(str(path), bytes_max=10, old_files=2)
    for number in range(8):
        file.append(b"line%d" % number)
    contents = {one.name: one.read_bytes() for one in tmp_path.iterdir()}
    assert contents == {"audit.log": b"line6line7", "audit.log.1": b"line4line5", "audit.log.2": b"line2line3"}


def test_a_file_that_cannot_be_written_is_seen_at_once(tmp_path: Path) -> None:
    """An unwritable path fails in the constructor, so that a node cannot start without its audit log."""
    with pytest.raises(OSError, match="nowhere"):
        RotatedFile(str(tmp_path / "nowhere" / "audit.log"), bytes_max=10, old_files=2)


@pytest.mark.parametrize("mode", [0o600, 0o640])
def test_old_and_new_files_have_the_mode(tmp_path: Path, mode: int) -> None:
    for name in ("audit.log", "audit.log.1"):
        (tmp_path / name).write_text("old\n")
        (tmp_path / name).chmod(0o644)
    RotatedFile(str(tmp_path / "audit.log"), bytes_max=5, old_files=2, mode=mode).append(b"new\n")
    assert [path.stat().st_mode & 0o777 for path in tmp_path.iterdir()] == [mode] * 3
