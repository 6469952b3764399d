"""Tests of saving simulation plans, and regression runs of all saved plans."""

from pathlib import Path

import pytest

from tests.sim import kept
from tests.sim.run import DRAWINGS

from .command import failures, simulate

PARTS = 4  # on a slow and busy machine, all plans together exceed the timeout of one command


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("workload", sorted(DRAWINGS))
@pytest.mark.slow
def test_a_saved_plan_loads_unchanged(workload: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A saved plan loads unchanged, although its file omits default values."""
    monkeypatch.setattr(kept, "PLANS", tmp_path)
    for seed in range(5):
        plan = DRAWINGS[workload](seed)
        kept.keep(plan, "some", why="a test")
        assert kept.load("some") == plan


@pytest.mark.slow
@pytest.mark.timeout(320)
@pytest.mark.parametrize("part", range(PARTS))
def test_saved_regression_plans_pass(part: int) -> None:
    """All regression plans in `tests/sim/plans` pass when run with `python -m tests.sim again`."""
    names = kept.names()[part::PARTS]
    verdict = simulate("again", *names)
    assert failures(verdict) == []
    assert verdict["runs"] == len(names)
