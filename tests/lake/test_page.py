"""Tests that the examples in docs/features/capture.md and its reference print the documented output."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.blocks import blocks

PAGES = ("docs/features/capture.md", "docs/reference/capture.md")


@pytest.mark.extended
@pytest.mark.slow
def test_the_page_gives_the_results_that_it_shows(cluster, tmp_path):
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    variables = os.environ | {"PATH": path, "QUORUMLOG_BOOTSTRAP_SERVER": cluster.bootstrap_servers}
    options = {"cwd": tmp_path, "env": variables, "text": True, "timeout": 100}
    parts = [
        part for page in PAGES for part in zip(*(blocks(page, language) for language in ("sh", "python", "text")), strict=True)
    ]
    assert len(parts) == 3
    for commands, program, shown in parts:
        subprocess.run(["bash", "-ec", commands], check=True, **options)
        assert subprocess.check_output([sys.executable, "-c", program], **options).strip() == shown.strip()
