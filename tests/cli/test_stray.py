"""Tests of `quorumlog stray list`, which shows the logs that a node has set aside in its data directory."""

import json
import os
from pathlib import Path
from uuid import UUID

from tests.cli.conftest import Run


def test_stray_logs_are_listed_with_size_time_and_reason(run: Run, tmp_path: Path) -> None:
    """`stray list` shows each stray log's size, times and reason, and counts only segment files.

    A log that an older version has set aside has no reason.
    """
    assert "no stray logs" in run("stray", "list", tmp_path).output
    names = [f"{topic}-3-{UUID(int=7).hex}" for topic in ("new", "old")]
    for name in names:
        (tmp_path / "stray" / name).mkdir(parents=True)
        for file, size in (("00000000000000000000.log", 1000), ("00000000000000000009.log", 1048), ("other", 5)):
            (tmp_path / "stray" / name / file).write_bytes(bytes(size))
            os.utime(tmp_path / "stray" / name / file, (5, 5))
    (tmp_path / "stray" / "reasons.json").write_text(json.dumps({names[0]: {"reason": "moved to nodes 2, 3", "at_ms": 9000}}))
    new, old = json.loads(run("stray", "list", tmp_path, "--output", "json").output)
    assert new == {
        "directory": str(tmp_path / "stray" / names[0]),
        "topic": "new",
        "partition": 3,
        "size": 2048,
        "moved_ms": 9000,
        "written_ms": 5000,
        "reason": "moved to nodes 2, 3",
    }
    assert old["topic"] == "old" and old["reason"] is None and old["moved_ms"] > 9000
    table = run("stray", "list", tmp_path).output
    assert "2.0 KiB" in table and "moved to nodes 2, 3" in table
    assert run("stray", "list", tmp_path / "none").exit_code == 2
