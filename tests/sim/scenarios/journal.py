"""Plans in which most writes go through the journal."""

import random
from dataclasses import replace

from tests.sim.plan import FLEETING, JOURNAL_FULL, JOURNAL_ROT, JOURNAL_TORN, RARE, Plan, draw_fault
from tests.sim.run import draw_plan


def plan_of(seed: int) -> Plan:
    """Return a random plan with many journal faults.

    Segments are large, because a round with a new segment bypasses the journal.
    """
    plan, rng = draw_plan(seed), random.Random(f"{seed} journal")
    settings = plan.options.settings | {"journal_bytes": rng.choice((1 << 16, 1 << 18)), "segment_bytes": 1 << 14}
    settings |= {"session_timeout_ms": 600, "heartbeat_interval_ms": 100}
    faults = [fault for fault in plan.faults if fault.kind in (*FLEETING, *RARE)]
    faults += [draw_fault(rng, kind, plan.heal_at_s) for kind in (JOURNAL_ROT, JOURNAL_FULL, *[JOURNAL_TORN] * 3)]
    faults = [replace(fault, lasts_s=min(fault.lasts_s, 1.0)) for fault in faults]
    cuts = [draw_fault(rng, "isolate", plan.heal_at_s) for _ in range(2)]  # a deposed leader truncates without a restart
    faults += [replace(cut, victim="leader", lasts_s=1.5) for cut in cuts]
    faults.sort(key=lambda fault: fault.at_s)
    return replace(plan, options=replace(plan.options, settings=settings), faults=tuple(faults))
