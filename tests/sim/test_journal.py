"""Every node has a journal, which is torn, damaged, full, or removed by a downgrade, among the other faults.

python -m tests.sim.test_journal 1..500     more seeds than the test runs, and how often each situation occurred
"""

import random
from collections import Counter
from dataclasses import replace

import pytest

from quorumlog.metadata.levels import JOURNAL
from tests.fakes.disk import PAGE_BYTES, SECTOR_BYTES
from tests.sim.drawn import finish, run_seeds
from tests.sim.machine import Machine
from tests.sim.plan import CHANGE_LEVEL, FLEETING, JOURNAL_FULL, JOURNAL_ROT, JOURNAL_TORN, RARE, Fault, Plan, draw_fault
from tests.sim.run import draw_plan
from tests.sim.world import World

SEEDS_MAX = 20
TO_THE_OLDEST = 0.0
LOGGED = {"the journal is damaged": "damaged journals", "ENOSPC": "full disks"}
SITUATIONS = {"replayed writes", "revocations", "new starts", "full rings", "torn blocks", "downgrades", *LOGGED.values()}


def plan_of(seed: int) -> Plan:
    """Segments are large, because a round with a new segment bypasses the journal. Odd seeds end with a downgrade."""
    plan, rng = draw_plan(seed), random.Random(f"{seed} journal")
    settings = plan.options.settings | {"journal_bytes": rng.choice((1 << 16, 1 << 18)), "segment_bytes": 1 << 14}
    settings |= {"session_timeout_ms": 600, "heartbeat_interval_ms": 100}
    faults = [fault for fault in plan.faults if fault.kind in (*FLEETING, *RARE)]
    faults += [draw_fault(rng, kind, plan.heal_at_s) for kind in (JOURNAL_ROT, JOURNAL_FULL, *[JOURNAL_TORN] * 3)]
    faults = [replace(fault, lasts_s=min(fault.lasts_s, 1.0)) for fault in faults]
    cuts = [draw_fault(rng, "isolate", plan.heal_at_s) for _ in range(2)]  # a deposed leader truncates without a restart
    faults += [replace(cut, victim="leader", lasts_s=1.5) for cut in cuts]
    if seed % 2:
        faults.append(Fault(plan.heal_at_s - rng.uniform(0.2, 1.5), CHANGE_LEVEL, "any", 0.1, TO_THE_OLDEST))
    faults.sort(key=lambda fault: fault.at_s)
    return replace(plan, options=replace(plan.options, settings=settings), faults=tuple(faults))


class CountingWorld(World):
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
    """What occurred in the run. Every invariant has held."""
    world = CountingWorld(plan_of(seed))
    finish(world)
    world.seen["downgrades"] += world.watch.model.newest.level < JOURNAL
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
