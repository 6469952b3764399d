"""The runners ("judges") that detect mutants. Each runs one case, and returns the failure or None.

Most simulate a full cluster. `trio`, `raft` and `raft-voters` fuzz one component each. They cover states that a cluster reaches
rarely, or never with real sizes: Raft entries split over several messages, or followers a thousand entries behind. `model` visits
all states of a small scope. With `--judge`, these show which bugs need a full cluster.
"""

import gc
import signal
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from types import FrameType
from typing import Any

from tests.sim.kept import run_kept
from tests.sim.plan import WIPE
from tests.sim.run import DRAWINGS, draw_plan, run_seed

from .catalogue import find

Case = int | str  # a seed, or the name of a saved plan or of a scope of the model check
Judge = Callable[[Any], str | None]


def simulated(workload: str, seed: int) -> str | None:
    """Simulate a cluster with the workload and seed, and return the failure or None."""
    return run_seed(seed, workload).failure


def saved_plan(name: str) -> str | None:
    """Simulate a plan of tests/sim/plans, and return the failure or None."""
    return run_kept(name).failure


def wiped_disks(seed: int) -> str | None:
    """Simulate the seed only if its plan wipes a disk (one in ten does), and return the failure or None."""
    return simulated("records", seed) if any(fault.kind == WIPE for fault in draw_plan(seed).faults) else None


def balance(seed: int) -> str | None:
    """Simulate automatic replica balancing across racks, and return the failure or None."""
    from tests.sim.scenarios.balance import plan_of
    from tests.sim.world import SimulatedCluster

    return _failure_of(SimulatedCluster(plan_of(seed)).run)


def schemas(seed: int) -> str | None:
    """Simulate a cluster with schema registry clients, and return the failure or None."""
    from tests.sim.scenarios.schemas import RegistryWorld

    return _failure_of(RegistryWorld(draw_plan(seed)).run)


def recreated_topics(seed: int) -> str | None:
    """Simulate groups that commit in a topic which is created again and again, and return the failure or None."""
    from tests.sim.scenarios.recreated_topics import world_of

    return _failure_of(world_of(seed).run)


def years(seed: int) -> str | None:
    """Simulate a run that ends with 400 days without clients, and return the failure or None."""
    from tests.sim.scenarios.years import world_of

    return _failure_of(world_of(seed).run)


def levels(seed: int) -> str | None:
    """Simulate a rolling upgrade, and return the failure or None."""
    from tests.sim.scenarios.levels import world_of

    return _failure_of(world_of(seed).run)


def old_data(seed: int) -> str | None:
    """Simulate the upgrade of an old level after a stop of all nodes, and return the failure or None."""
    from tests.sim.scenarios.levels import world_with_old_data

    return _failure_of(world_with_old_data(seed).run)


def requests(seed: int) -> str | None:
    """Simulate conflicting admin requests at all nodes, and return the failure or None."""
    from tests.sim.scenarios.admin_requests import world_of

    return _failure_of(world_of(seed).run)


def journal(seed: int) -> str | None:
    """Simulate a cluster with many journal faults, and return the failure or None."""
    from tests.sim.scenarios.journal import plan_of
    from tests.sim.world import SimulatedCluster

    return _failure_of(SimulatedCluster(plan_of(seed)).run)


def dead_machines(seed: int) -> str | None:
    """Simulate leaders that fail silently while producers pipeline batches, and return the failure or None."""
    from tests.sim.scenarios.dead_machines import run

    return _failure_of(lambda: run(seed))


def broken_links(seed: int) -> str | None:
    """Simulate one of the examples of links that stay broken, and return the failure or None."""
    from tests.sim.scenarios.broken_links import EXAMPLES, BrokenCluster

    return _failure_of(BrokenCluster(seed, list(EXAMPLES.values())[seed % len(EXAMPLES)]).run)


def trio(seed: int) -> str | None:
    """Fuzz three replicas of one partition, and return the failure or None."""
    from tests.partitions.trio import run

    return _failure_of(lambda: run(seed, steps=500, min_insync_replicas=1 + seed % 2))


def raft(seed: int) -> str | None:
    """Fuzz the Raft quorum alone, and return the failure or None."""
    from tests.raft import fuzz

    return _failure_of(lambda: fuzz.run_seed(seed, nodes=3 if seed % 3 else 5, duplicate=True, crash_points=True))


def raft_voters(seed: int) -> str | None:
    """Fuzz the Raft quorum while voters are added and removed, and return the failure or None."""
    from tests.raft import fuzz

    return _failure_of(lambda: fuzz.run_seed(seed, learners=2, duplicate=True, crash_points=True))


def model(scope: str) -> str | None:
    """Search a scope of the model check, and return the violated property or None."""
    from tests.model.scopes import SCOPES
    from tests.model.search import check

    return check(SCOPES[scope]).violated


JUDGES: dict[str, Judge] = {
    **{"sim" if workload == "records" else workload: partial(simulated, workload) for workload in DRAWINGS},
    "plan": saved_plan,
    "wiped-disks": wiped_disks,
    "balance": balance,
    "schemas": schemas,
    "recreated-topics": recreated_topics,
    "years": years,
    "levels": levels,
    "old-data": old_data,
    "requests": requests,
    "journal": journal,
    "dead-machines": dead_machines,
    "broken-links": broken_links,
    "trio": trio,
    "raft": raft,
    "raft-voters": raft_voters,
    "model": model,
}


class Stuck(KeyboardInterrupt):
    """Raised when a case exceeds its real-time limit. It is a KeyboardInterrupt so that event loops do not catch it."""


def run_planted(judge: str, mutant: str | None, case: Case, seconds_max: float) -> str | None:
    """Run one case with the named mutant planted, if any, and return the failure or None.

    Raises Moved if the mutant cannot be planted.
    """
    gc.unfreeze()  # a world freezes itself when it starts; otherwise the process would keep all earlier ones
    gc.collect()  # now, so that their finalizers cannot disturb the case
    with find(mutant).planted() if mutant else nullcontext(), _time_limit(seconds_max):
        try:
            return _run_case(judge, case)
        except Stuck:
            return f"stuck: no end within {seconds_max:.0f} s of real time"


def _run_case(judge: str, case: Case) -> str | None:
    return JUDGES[judge](case)


def _failure_of(run: Callable[[], object]) -> str | None:
    try:
        run()
    except Exception as error:
        return f"{type(error).__name__}: {error}"
    return None


@contextmanager
def _time_limit(seconds: float) -> Iterator[None]:
    """Raise Stuck in `_run_case` after `seconds`, and again each second in case the bug catches it.

    Freeing a large simulation can take more than a second, and nothing would catch the error after the case has ended.
    """

    def on_alarm(_: int, interrupted: FrameType | None) -> None:
        if any(frame.f_code is _run_case.__code__ for frame, _ in traceback.walk_stack(interrupted)):
            raise Stuck

    before = signal.signal(signal.SIGALRM, on_alarm)
    timer_before = signal.setitimer(signal.ITIMER_REAL, seconds, 1.0)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)
        signal.setitimer(signal.ITIMER_REAL, *timer_before)
