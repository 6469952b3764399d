"""Tests of which packages and dependencies go into the container image."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


def test_the_image_has_every_package() -> None:
    """`.dockerignore` allows every package, because only the image build would otherwise notice a missing one."""
    allowed = {line.removeprefix("!") for line in (ROOT / ".dockerignore").read_text().splitlines() if line.startswith("!")}
    packages = {marker.parent.name for marker in ROOT.glob("*/py.typed")}
    assert packages <= allowed, sorted(packages - allowed)


@pytest.mark.parametrize("extras", ["", "outbox,cdc,projections"])
def test_the_image_has_drivers_only_with_extras(extras: str) -> None:
    dockerfile = (ROOT / "Dockerfile").read_text().replace("\\\n", "")
    [arguments] = re.findall(r"^RUN python (.*) > requirements.txt", dockerfile, re.MULTILINE)
    command = f"{shlex.quote(sys.executable)} {arguments}"
    lines = subprocess.check_output(command, shell=True, cwd=ROOT, env={"EXTRAS": extras}, text=True, timeout=60)
    names = re.findall(r"^\w+", lines, re.MULTILINE)
    assert ("uvloop" in names, "psycopg" in names) == (True, bool(extras))
