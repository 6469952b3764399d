"""Plans that failed once: written, read again, and never failing again."""

from pathlib import Path

import pytest

from tests.sim import kept
from tests.sim.run import DRAWINGS

from .command import failures, simulate

PARTS = 4  # on a slow and busy machine, all plans together exceed the timeout of one command


@pytest.mark.parametrize("workload", sorted(DRAWINGS))
@pytest.mark.slow
def test_a_kept_plan_is_read_as_it_was(workload: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """What has its default value is left out of the file, and comes back."""
    monkeypatch.setattr(kept, "PLANS", tmp_path)
    for seed in range(5):
        plan = DRAWINGS[workload](seed)
        kept.keep(plan, "some", why="a test")
        assert kept.load("some") == plan


@pytest.mark.slow
@pytest.mark.timeout(320)
@pytest.mark.parametrize("part", range(PARTS))
def test_what_failed_once_does_not_fail_again(part: int) -> None:
    """`python -m tests.sim again`: all plans of `tests/sim/plans`."""
    names = kept.names()[part::PARTS]
    verdict = simulate("again", *names)
    assert failures(verdict) == []
    assert verdict["runs"] == len(names)
