"""Tests of the rolling restart loop in `docs/operations/upgrades.md`."""

from pathlib import Path

import pytest

from tests.deploy.pages import run_block

PROGRAM = """#!/bin/sh
# In the place of quorumlog and ssh: notes its words, and fails with those that the test names.
echo "$*" >> "$CALLS"
[ "$*" != "$FAILS" ]
"""
CALLS = [
    call
    for node in (1, 2, 3)
    for call in (
        f"cluster safe-to-stop {node} --wait 300",
        f"node{node}.example sudo systemctl restart quorumlog",
        "cluster health --wait 300 --nodes 3",
    )
]


@pytest.mark.parametrize(("fails", "called"), [("", CALLS), (CALLS[3], CALLS[:4]), (CALLS[2], CALLS[:3])])
def test_the_loop_stops_when_a_command_fails(tmp_path: Path, fails: str, called: list[str]) -> None:
    """The rolling restart stops at the first failed `safe-to-stop` or health check, and restarts no further node."""
    for name in ("quorumlog", "ssh"):
        (tmp_path / name).write_text(PROGRAM)
        (tmp_path / name).chmod(0o755)
    calls = tmp_path / "calls"
    run_block("upgrades.md", tmp_path, {"CALLS": str(calls), "FAILS": fails}, programs=tmp_path)
    assert calls.read_text().splitlines() == called
