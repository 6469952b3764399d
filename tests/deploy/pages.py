"""A helper that runs the shell blocks of `docs/operations/` and `docs/guides/production.md`."""

import os
import re
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BIN = Path(sys.executable).parent
BLOCK = re.compile(r"^```sh\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def run_block(
    page: str,
    directory: Path,
    environment: Mapping[str, str] | None = None,
    *,
    index: int = 0,
    programs: Path = BIN,
    changes: Mapping[str, str] | None = None,
) -> str:
    """Run one shell block of a documentation page in `directory`, and return its output. Raises CalledProcessError.

    The folder `programs` comes first in the PATH. `changes` replaces texts in the block, such as host names.
    """
    script = BLOCK.findall((ROOT / "docs" / "operations" / page).read_text(encoding="utf-8"))[index]
    for old, new in (changes or {}).items():
        script = script.replace(old, new)
    known = os.environ | {"PATH": f"{programs}:{BIN}:{os.environ['PATH']}"} | dict(environment or {})
    command = ["bash", "-euc", script]
    return subprocess.run(command, cwd=directory, env=known, timeout=60, check=True, capture_output=True, text=True).stdout
