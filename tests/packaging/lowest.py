"""The script behind `make lowest`, which tests the lower version bounds in pyproject.toml.

It installs the working tree into an empty environment, with each dependency of the package and of its users' extras in the lowest
allowed version. There it runs the README's test, and lowest_trial.py.
"""

import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

from packaging.requirements import Requirement

from tests.docs.blocks import ROOT, blocks

EXTRAS = ("cdc", "celery", "lake", "outbox", "projections", "report", "testing")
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
        for file in ("pyproject.toml", "README.md", "LICENSE"):
            shutil.copy(ROOT / file, directory / "source")
        (directory / "lowest.txt").write_text("\n".join(lowest_versions()))
        (directory / "test_readme.py").write_text(*[block for block in blocks("README.md", "python") if "(quorumlog)" in block])
        shutil.copy(Path(__file__).with_name("lowest_trial.py"), directory / "test_trial.py")
        install = ["uv", "pip", "install", "--python", "venv"] if shutil.which("uv") else ["venv/bin/pip", "install"]
        for command in (
            [sys.executable, "-m", "venv", "venv"],
            [*install, "--quiet", "--constraint", "lowest.txt", f"./source[{','.join(EXTRAS)}]", "aiokafka"],
            ["venv/bin/pytest", "-q", "--disable-warnings", "--tb=short", "test_readme.py", "test_trial.py"],
        ):
            if status := subprocess.run(command, cwd=directory, check=False, timeout=TIMEOUT_S).returncode:
                return status
    return 0


if __name__ == "__main__":
    sys.exit(main())
