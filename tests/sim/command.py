"""Runs the simulator's command in another process, and reads its verdict."""

import json
import subprocess
import sys
from typing import Any

COMMAND_TIMEOUT_S = 300


def simulate(*arguments: str) -> dict[str, Any]:
    """Run `python -m tests.sim` with the arguments, and return its JSON report, even if seeds failed."""
    done = subprocess.run(
        [sys.executable, "-m", "tests.sim", *arguments, "--output", "json"],
        capture_output=True,
        text=True,
        timeout=COMMAND_TIMEOUT_S,
        check=False,
    )
    assert done.stdout
    verdict: dict[str, Any] = json.loads(done.stdout)
    assert (done.returncode == 0) == (not verdict["failed"])
    return verdict


def failures(verdict: dict[str, Any]) -> list[str]:
    return [f"seed {failed['seed']}: {failed['failure']}" for failed in verdict["failed"]]
