"""Remembers with which inputs each job has passed, so that `--resume` can skip it."""

import hashlib
import os
import subprocess
import sys
from datetime import datetime
from fnmatch import fnmatchcase
from importlib.metadata import distributions
from pathlib import Path

from tools.jobs.catalogue import ROOT, Job

GIT_TIMEOUT_S = 60
# The groups of files that a job can name in `ignores`.
IGNORABLE = {"pages": ("docs/*", "*.md", "mkdocs.yml"), "test-files": ("tests/*/test_*.py",)}
# The beginnings of the environment variables that select tests or change what they check. `make` reads its own from there, too.
VARIABLES = ("BASE_IMAGE", "MINUTES", "ONLY", "PYTEST_ADDOPTS", "QUORUMLOG_", "SEED", "TARGET")


def digest_inputs(job: Job) -> str | None:
    """Return a hash of a job's inputs, or None if git cannot list the files.

    The inputs are its commands, the interpreter and its packages, VARIABLES, and all files that neither git nor the job ignores.
    """
    try:
        listing = _git("ls-files", "-z", "--cached", "--others", "--exclude-standard")
        committed = _git("rev-parse", "HEAD^{tree}") if job.committed else b""
    except OSError, subprocess.SubprocessError:
        return None
    ignored = [pattern for group in job.ignores for pattern in IGNORABLE[group]]
    files = [
        (name, _describe_content(ROOT / name))
        for name in sorted(os.fsdecode(listing).split("\0")[:-1])
        if os.path.lexists(ROOT / name) and not any(fnmatchcase(name, pattern) for pattern in ignored)
    ]
    packages = sorted({f"{package.name} {package.version}" for package in distributions()})
    variables = sorted((name, value) for name, value in os.environ.items() if name.startswith(VARIABLES))
    inputs = (job.run, job.needs, sys.version, packages, variables, files, committed)
    return hashlib.sha256(ascii(inputs).encode()).hexdigest() if files else None


def _git(*arguments: str) -> bytes:
    return subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, timeout=GIT_TIMEOUT_S, check=True).stdout


def _describe_content(path: Path) -> str:
    if path.is_symlink():
        return os.readlink(path)
    content = path.read_bytes() if path.is_file() else b""
    return f"{hashlib.sha256(content).hexdigest()} executable={os.access(path, os.X_OK)}"


class Passes:
    """A directory with one file for each job whose last run has passed. The file has the hash of that run's inputs."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def time_of(self, job: Job, digest: str | None) -> datetime | None:
        """Return when the job has passed with these inputs, or None if its last run has not."""
        file = self._directory / job.name
        if file.exists() and file.read_text(errors="replace") == digest:
            return datetime.fromtimestamp(file.stat().st_mtime)
        return None

    def add(self, job: Job, digest: str) -> None:
        self._directory.mkdir(parents=True, exist_ok=True)
        (self._directory / job.name).write_text(digest)

    def forget(self, job: Job) -> None:
        (self._directory / job.name).unlink(missing_ok=True)
