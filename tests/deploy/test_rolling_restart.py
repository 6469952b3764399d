"""Tests of the rolling restart loops in `docs/operations/upgrades.md`."""

from pathlib import Path

import pytest

from tests.deploy.pages import run_block

PROGRAM = """#!/bin/sh
# In the place of quorumlog and ssh: notes its words, and fails with those that the test names.
echo "$*" >> "$CALLS"
[ "$*" != "$FAILS" ]
"""
OF_NODES = [
    call
    for node in (1, 2, 3)
    for call in (
        f"cluster safe-to-stop {node} --wait 300",
        f"node{node}.example sudo systemctl restart quorumlog",
        "cluster health --wait 300 --nodes 3",
    )
]
OF_HOSTS = [
    call
    for host in ("host1.example", "host2.example", "host3.example")
    for call in (
        f"cluster safe-to-stop --host {host} --wait 300",
        f"{host} sudo systemctl restart quorumlog",
        "cluster health --wait 300 --nodes 48",
    )
]


@pytest.mark.parametrize(("index", "expected"), [(0, OF_NODES), (1, OF_HOSTS)], ids=["nodes", "hosts"])
@pytest.mark.parametrize("count", [9, 4, 3])
def test_the_loop_stops_when_a_command_fails(tmp_path: Path, index: int, expected: list[str], count: int) -> None:
    """The rolling restart stops at the first failed `safe-to-stop` or health check, and restarts no further node."""
    for name in ("quorumlog", "ssh"):
        (tmp_path / name).write_text(PROGRAM)
        (tmp_path / name).chmod(0o755)
    calls = tmp_path / "calls"
    fails = expected[count - 1] if count < len(expected) else ""
    run_block("upgrades.md", tmp_path, {"CALLS": str(calls), "FAILS": fails}, index=index, programs=tmp_path)
    assert calls.read_text().splitlines() == expected[:count]
