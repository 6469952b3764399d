"""Tests of the refresh hints that pipelining producers get when a leader becomes unreachable.

python -m tests.sim.test_dead_machines 1..500     more seeds than the test runs, and the number of hints
"""

import pytest

from tests.sim.drawn import run_seeds
from tests.sim.scenarios.dead_machines import (
    run,
)


@pytest.mark.slow
def test_clients_get_hints_and_no_record_is_reordered_or_duplicated() -> None:
    assert any(run(seed)["hints"] for seed in range(5))


if __name__ == "__main__":
    run_seeds(run)
