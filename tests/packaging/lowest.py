"""The script behind `make lowest`, which tests the lower version bounds in pyproject.toml.

It installs the working tree into an empty environment, with each dependency of the package and of its users' extras in the lowest
allowed version. There it runs the README's test, and lowest_trial.py.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from packaging.requirements import Requirement

from tests.docs.blocks import ROOT, blocks

EXTRAS = ("cdc", "celery", "image", "lake", "outbox", "projections", "report", "testing")
COMMANDS_TEST = "test_a_command_prints_its_expected_output"
TIMEOUT_S = 600


def lowest_versions() -> list[str]:
    """Return pip constraints that pin each dependency to its lowest allowed version."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    lines = [*project["dependencies"], *(line for extra in EXTRAS for line in project["optional-dependencies"][extra])]
    constraints = set()
    for requirement in map(Requirement, lines):
        [bound] = [specifier.version for specifier in requirement.specifier if specifier.operator in (">=", "==")]
        constraints.add(f"{requirement.name}=={bound}")
    return sorted(constraints)


def main() -> int:
    with tempfile.TemporaryDirectory(prefix="quorumlog-lowest-") as name:
        directory = Path(name)
        for folder in [ROOT / "deploy", *(marker.parent for marker in ROOT.glob("*/py.typed"))]:
            shutil.copytree(folder, directory / "source" / folder.name, ignore=shutil.ignore_patterns("__pycache__"))
        for file in ("pyproject.toml", "setup.py", "README.md", "LICENSE"):
            shutil.copy(ROOT / file, directory / "source")
        (directory / "lowest.txt").write_text("\n".join(lowest_versions()))
        (directory / "test_readme.py").write_text(*[block for block in blocks("README.md", "python") if "(quorumlog)" in block])
        shutil.copy(Path(__file__).with_name("lowest_trial.py"), directory / "test_trial.py")
        install = ["uv", "pip", "install", "--python", "venv"] if shutil.which("uv") else ["venv/bin/pip", "install"]
        without_compiler = os.environ | {"CC": "false"}  # no other job installs the package in that way

        def run(*command: str) -> int:
            return subprocess.run(command, cwd=directory, env=without_compiler, check=False, timeout=TIMEOUT_S).returncode

        def run_tests(selection: str) -> int:
            return run(
                "venv/bin/pytest", "-q", "--disable-warnings", "--tb=short", "-k", selection, "test_readme.py", "test_trial.py"
            )

        packages = ["--constraint", "lowest.txt", f"./source[{','.join(EXTRAS)}]", "aiokafka"]
        if status := run(sys.executable, "-m", "venv", "venv") or run(*install, "--quiet", *packages):
            return status
        with ThreadPoolExecutor() as pool:  # the commands must run in order, which leaves a core for the other tests
            return int(any(pool.map(run_tests, (COMMANDS_TEST, f"not {COMMANDS_TEST}"))))


if __name__ == "__main__":
    sys.exit(main())
