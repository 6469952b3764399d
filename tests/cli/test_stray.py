"""Tests of `quorumlog stray list` and `stray delete`, for the logs that a node has set aside in its data directory."""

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


def make_logs(data_dir, *paths):
    for path in paths:
        (data_dir / path).mkdir(parents=True)
        (data_dir / path / "00000000000000000000.log").write_bytes(bytes(1024))


def test_stray_logs_are_deleted_by_topic_or_all_and_only_with_consent(run, tmp_path):
    topic_id = UUID(int=7).hex
    orders = [f"stray/orders-0-{topic_id}", f"stray/orders-1-{topic_id}.5.2"]
    others = [f"stray/orders-eu-0-{topic_id}.5.2.tail"]
    not_strays = [f"logs/orders-2-{topic_id}", "stray/incomplete"]
    make_logs(tmp_path, *orders, *others, *not_strays)

    def present():
        return {path.parent.relative_to(tmp_path).as_posix() for path in tmp_path.rglob("*.log")}

    preview = run("stray", "delete", tmp_path, "orders", "--dry-run")
    assert "would delete 2 stray logs with 2.0 KiB" in preview.output and "orders-eu" not in preview.output
    assert run("stray", "delete", tmp_path, "orders").exit_code == 1
    mistyped = run("stray", "delete", tmp_path, "orders", "ordres", "--yes")
    assert mistyped.exit_code == 1 and "no stray log of 'ordres'" in mistyped.output
    assert present() == {*orders, *others, *not_strays}

    assert "deleted 2 stray logs" in run("stray", "delete", tmp_path, "orders", "--yes").output
    assert present() == {*others, *not_strays}
    assert run("stray", "delete", tmp_path, "--yes").exit_code == 0
    assert present() == {*not_strays}
    assert "no stray logs" in run("stray", "delete", tmp_path, "--yes").output
