"""A script that installs the wheel into an empty environment, as a new user does, and runs a failover test.

python -m tests.packaging.wheels                             with this interpreter
python -m tests.packaging.wheels PYTHON...                   with each of these

pip uses neither its cache nor constraints.txt: a user gets the newest versions that pyproject.toml allows.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.docs.blocks import ROOT, blocks
from tools import release

TIMEOUT_S = 600
# The README's test has nodes in memory.
TEST_OF_PROCESSES = """
import test_readme

def test_with_processes(quorumlog_cluster):
    test_readme.test_an_order_survives_its_leader(quorumlog_cluster)
"""


def try_wheel(wheel: Path, python: str, directory: Path) -> None:
    """Install and test the wheel in a new virtual environment, and print the duration of each step.

    If a step fails, raise Refused with its output.
    """
    (directory / "test_readme.py").write_text(*[block for block in blocks("README.md", "python") if "(quorumlog)" in block])
    (directory / "test_processes.py").write_text(TEST_OF_PROCESSES)
    steps = {
        "empty environment": [python, "-m", "venv", "venv"],
        "pip install [testing]": ["venv/bin/pip", "install", "--no-cache-dir", f"{wheel}[testing]"],
        "the README's test": ["venv/bin/pytest", "test_readme.py"],
        "the command": ["venv/bin/quorumlog", "consume", "--help"],
        "with node processes": ["venv/bin/pytest", "test_processes.py"],
    }
    for name, command in steps.items():
        start, used = time.monotonic(), _children_cpu_s()
        release.run(command, directory, TIMEOUT_S)
        print(f"  {name:22} {time.monotonic() - start:5.1f} s, processor {_children_cpu_s() - used:5.1f} s", flush=True)
    size = sum(path.lstat().st_size for path in (directory / "venv" / "lib").rglob("*") if path.is_file())
    print(f"  passed; the environment has {size / 1e6:.0f} MB")


def _children_cpu_s() -> float:
    times = os.times()
    return times.children_user + times.children_system


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.packaging.wheels", description="Try the wheel of the last commit.")
    parser.add_argument("pythons", nargs="*", default=[sys.executable], help="interpreters: names in PATH, or absolute paths")
    pythons, status = parser.parse_args().pythons, 0
    with tempfile.TemporaryDirectory(prefix="quorumlog-wheels-") as directory:
        release.export(ROOT, Path(directory, "source"))
        wheel = release.build(Path(directory, "source"), Path(directory, "dist"))
        for python in pythons:
            print(python, flush=True)
            try:
                try_wheel(wheel, python, Path(tempfile.mkdtemp(dir=directory)))
            except (release.Refused, FileNotFoundError, subprocess.TimeoutExpired) as error:
                print(f"  FAILED: {error}")
                status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
