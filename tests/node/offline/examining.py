"""Examines a data directory with the doctor command, and lists its segments."""

import json
from pathlib import Path
from typing import Any

from click.testing import CliRunner

from quorumlog.node.__main__ import main as node_program


def run_doctor(data_dir: Path, *options: str) -> dict[str, Any]:
    """Run `quorumlog doctor`, check that its exit status matches its findings, and return its JSON report."""
    result = CliRunner().invoke(node_program, ["doctor", str(data_dir), "--output", "json", *options])
    verdict: dict[str, Any] = json.loads(result.output)
    assert result.exit_code == any(finding["severity"] == "error" for finding in verdict["findings"])
    return verdict


def segments(data_dir: Path) -> list[Path]:
    return sorted(data_dir.glob("logs/*/*.log"))
