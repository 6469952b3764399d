"""Tests of torn, corrupt, full and removed journals, combined with other random faults.

python -m tests.sim.test_journal 1..500     more seeds than the test runs, and how often each situation occurred
"""

from collections import Counter

import pytest

from tests.fakes.disk import PAGE_BYTES, SECTOR_BYTES
from tests.sim.drawn import finish, run_seeds
from tests.sim.machine import Machine
from tests.sim.plan import Plan
from tests.sim.scenarios.journal import plan_of
from tests.sim.world import SimulatedCluster

SEEDS_MAX = 20
LOGGED = {"the journal is damaged": "damaged journals", "ENOSPC": "full disks"}
SITUATIONS = {"replayed writes", "revocations", "new starts", "full rings", "torn blocks", *LOGGED.values()}


class JournalCountingCluster(SimulatedCluster):
    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        self.seen = Counter(runs=1)

    def note(self, event: str) -> None:
        super().note(event)
        self.seen.update(situation for words, situation in LOGGED.items() if words in event)

    def ensure_up(self, machine: Machine) -> None:
        if not machine.is_up and machine.disk.exists("journal"):
            ring = machine.disk._files["journal"].live
            for at in range(0, len(ring), PAGE_BYTES):
                self.seen["torn blocks"] += len(set(ring[at + SECTOR_BYTES - 1 : at + PAGE_BYTES : SECTOR_BYTES])) > 1
        super().ensure_up(machine)


def run(seed: int) -> Counter[str]:
    """Simulate the seed, check the invariants, and count journal events such as replays and torn blocks."""
    world = JournalCountingCluster(plan_of(seed))
    finish(world)
    return sum((machine.journal.seen for machine in world.machines.values()), world.seen)


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_each_situation_occurs_within_a_few_seeds() -> None:
    missing = set(SITUATIONS)
    for seed in range(1, SEEDS_MAX):
        if not (missing := missing - run(seed).keys()):
            break
    assert not missing


if __name__ == "__main__":
    run_seeds(run)
