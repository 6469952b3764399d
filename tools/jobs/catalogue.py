"""Reads the jobs from .ci/jobs.toml, which explains their fields."""

import tomllib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CATALOGUE = ROOT / ".ci" / "jobs.toml"
LONG_SUITES = ("nightly", "weekly")


@dataclass(frozen=True, slots=True)
class Job:
    name: str
    about: str
    run: str
    minutes: float
    needs: Sequence[str] = ()
    folders: Sequence[str] = ()
    ignores: Sequence[str] = ()
    committed: bool = False


def read_jobs(*suites: str) -> dict[str, Job]:
    """Return the jobs of these suites by name, in the order in which they run."""
    catalogue = tomllib.loads(CATALOGUE.read_text(encoding="utf-8"))
    return {name: Job(name, **fields) for suite in suites for name, fields in catalogue.get(suite, {}).items()}
