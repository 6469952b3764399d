"""Who may find a mutant: each judge runs one case, a seed or a unit test, and says what broke, or None.

`sim`, the other workloads, `balance`, `schemas`, `levels`, `requests` and `journal` are the judges that count: they run
whole clusters.

`trio` and `raft` search one part each. They judge what the whole cluster cannot reach with the sizes that a node has (entries of
the quorum that are split over several messages, followers behind a thousand entries), or reaches in hundreds of seeds only. Where
even they hardly do, a unit test creates the situation. On the other bugs (`--judge`) they show which need a whole cluster.
"""

import gc
import io
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, redirect_stdout
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any, NoReturn

import pytest

from tests.sim.plan import WIPE
from tests.sim.run import DRAWINGS, draw_plan, run_seed

from .catalogue import find

TESTS = Path(__file__).parents[2]

Case = int | str  # a seed, or a unit test
Judge = Callable[[Any], str | None]


def simulated(workload: str, seed: int) -> str | None:
    """The whole cluster."""
    return run_seed(seed, workload).failure


def wiped_disks(seed: int) -> str | None:
    """The whole cluster. Only one plan in ten wipes a disk, and the others are not run."""
    return simulated("records", seed) if any(fault.kind == WIPE for fault in draw_plan(seed).faults) else None


def balance(seed: int) -> str | None:
    """The whole cluster, in racks, whose replicas move by themselves."""
    from tests.sim.scenarios.balance import plan_of
    from tests.sim.world import World

    return _raised(World(plan_of(seed)).run)


def schemas(seed: int) -> str | None:
    """The whole cluster with clients of the schema registry."""
    from tests.sim.scenarios.schemas import RegistryWorld

    return _raised(RegistryWorld(draw_plan(seed)).run)


def levels(seed: int) -> str | None:
    """The whole cluster, whose nodes get a new version one by one."""
    from tests.sim.scenarios.levels import world_of

    return _raised(world_of(seed).run)


def requests(seed: int) -> str | None:
    """The whole cluster, with administrators at all nodes who change the same things."""
    from tests.sim.scenarios.admin_requests import world_of

    return _raised(world_of(seed).run)


def journal(seed: int) -> str | None:
    """The whole cluster, with many faults of the journals."""
    from tests.sim.scenarios.journal import plan_of
    from tests.sim.world import World

    return _raised(World(plan_of(seed)).run)


def dead_machines(seed: int) -> str | None:
    """The whole cluster, whose leaders fall silent while producers pipeline batches."""
    from tests.sim.scenarios.dead_machines import run

    return _raised(lambda: run(seed))


def trio(seed: int) -> str | None:
    """Three replicas of one partition."""
    from tests.partitions.trio import run

    return _raised(lambda: run(seed, steps=500, min_insync_replicas=1 + seed % 2))


def raft(seed: int) -> str | None:
    """The quorum alone."""
    from tests.raft import fuzz

    return _raised(lambda: fuzz.run_seed(seed, nodes=3 if seed % 3 else 5, duplicate=True, crash_points=True))


def unit(test: str) -> str | None:
    """One unit test. One that does not exist also fails without the bug, and so finds nothing."""
    # The timer of the plugin that limits times is the one that limits ours.
    options = ["-q", "-p", "no:cacheprovider", "-p", "no:timeout", "--rootdir", str(TESTS.parent)]
    with redirect_stdout(io.StringIO()):
        verdict = pytest.main([*options, "-c", str(TESTS.parent / "pyproject.toml"), str(TESTS / test)])
    return None if verdict is pytest.ExitCode.OK else f"pytest: {verdict.name}"


JUDGES: dict[str, Judge] = {
    **{"sim" if workload == "records" else workload: partial(simulated, workload) for workload in DRAWINGS},
    "wiped-disks": wiped_disks,
    "balance": balance,
    "schemas": schemas,
    "levels": levels,
    "requests": requests,
    "journal": journal,
    "dead-machines": dead_machines,
    "trio": trio,
    "raft": raft,
    "unit": unit,
}


class Stuck(KeyboardInterrupt):
    """Real time ran out. A KeyboardInterrupt, since event loops let nothing else pass."""


def run_planted(judge: str, mutant: str | None, case: Case, seconds_max: float) -> str | None:
    """What the judge finds with the mutant planted, or without any. Raises Moved if it cannot be planted."""
    gc.unfreeze()  # a world freezes itself when it starts; otherwise the process would keep all earlier ones
    gc.collect()  # now, so that their finalizers cannot disturb the case
    with find(mutant).planted() if mutant else nullcontext(), _at_most(seconds_max):
        try:
            return JUDGES[judge](case)
        except Stuck:
            return f"stuck: no end within {seconds_max:.0f} s of real time"


def _raised(run: Callable[[], object]) -> str | None:
    try:
        run()
    except Exception as error:
        return f"{type(error).__name__}: {error}"
    return None


@contextmanager
def _at_most(seconds: float) -> Iterator[None]:
    """Raise Stuck after so long, and again and again, in case the bug catches it."""

    def ring(_: int, __: FrameType | None) -> NoReturn:
        raise Stuck

    before = signal.signal(signal.SIGALRM, ring)
    timer_before = signal.setitimer(signal.ITIMER_REAL, seconds, 1.0)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)
        signal.setitimer(signal.ITIMER_REAL, *timer_before)
