"""The fixed set of workloads behind docs/benchmarks.md, and the order in which they run."""

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass, field, replace
from functools import cache, partial
from itertools import groupby
from typing import Any

from tools.bench.contestants import Contestant
from tools.bench.figures import OURS
from tools.bench.run import Run
from tools.bench.targets import KAFKA
from tools.bench.workloads import (
    QUICK,
    Workload,
    batches,
    consuming,
    encryption,
    failover,
    holds,
    idle,
    kit,
    latency,
    many,
    ordinary,
    start,
    throughput,
)


@dataclass(frozen=True, slots=True)
class Turn:
    """What one system runs. `sizes` replace those of the run's scale."""

    measure: Workload
    sizes: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Step:
    """A workload, with the turn of each system that runs it."""

    workload: str
    turns: Mapping[str, Turn]
    rounds: int = 3
    shares_cluster: bool = False  # with the neighbouring steps that do, so that one warm-up serves them all


def _on_warm_cluster(workload: str, measure: Workload, **sizes: float) -> Step:
    return Step(workload, {OURS: Turn(measure, sizes), KAFKA: Turn(measure, sizes | JVM)}, shares_cluster=True)


def _on_ordinary_cluster(workload: str, measure: Workload, systems: Sequence[str] = (OURS, KAFKA)) -> Step:
    return Step(workload, dict.fromkeys(systems, Turn(measure)), shares_cluster=True)


# Kafka does not sync, so it omits the steps about the cost of syncs.
ORDINARY = (
    _on_ordinary_cluster("ordinary", ordinary.measure),
    _on_ordinary_cluster("idling", ordinary.measure_idling),
    _on_ordinary_cluster("neighbour", ordinary.measure_neighbour, [OURS]),
    _on_ordinary_cluster("sustained", ordinary.measure_sustained),
    _on_ordinary_cluster("ordinary-java", ordinary.measure_java),
    # These need new clusters. The 300 partitions would cost CPU time, and so would their deletion, which Kafka delays.
    Step("batches", dict.fromkeys((OURS, KAFKA), Turn(batches.measure_small))),
    Step("production", dict.fromkeys((OURS, KAFKA), Turn(ordinary.measure_production))),
    Step("writes", {OURS: Turn(batches.measure_writes)}),
    Step("lone", {OURS: Turn(batches.measure_lone)}),
)
JVM = {"warm_up_s": 60.0}  # it compiles for so long
# Kafka needs a minute for each fault and two minutes for the restarts with data, so it runs less of these.
BASIC = (
    _on_warm_cluster("throughput", throughput.measure),
    _on_warm_cluster("consuming", partial(consuming.measure, from_disk=False)),
    _on_warm_cluster("latency", latency.measure, seconds=4.0),
    Step("distance", {OURS: Turn(latency.measure_distant), KAFKA: Turn(latency.measure_distant, JVM)}),
    Step(
        "encryption",
        {OURS: Turn(encryption.measure, {"warm_up_s": 2.0}), KAFKA: Turn(encryption.measure_encrypted, JVM)},
        rounds=1,
    ),
    Step(
        "failover",
        {
            OURS: Turn(failover.measure_kills, {"faults": 7}),
            KAFKA: Turn(partial(failover.measure_kills, of_controller=False), {"faults": 3, "faults_s": 120.0}),
        },
        rounds=1,
    ),
    Step("many", {OURS: Turn(many.measure_small_batches, {"warm_up_s": 1.0})}),
    Step("idle", {OURS: Turn(idle.measure, {"warm_up_s": 2.0, "seconds": 4.0})}),
    Step("holds", {OURS: Turn(holds.measure)}),
    Step("kit", {OURS: Turn(kit.measure)}),
    Step("start", {OURS: Turn(start.measure), KAFKA: Turn(start.measure_empty)}),
)
DEAD_MACHINE = (Step("dead-machine", dict.fromkeys((OURS, KAFKA), Turn(failover.measure_dead_machine)), rounds=1),)
PARTS = {"ordinary": ORDINARY, "basic": BASIC, "dead-machine": DEAD_MACHINE}  # each is a run of its own
WORKLOADS = [step.workload for steps in PARTS.values() for step in steps]
# What `--only` accepts. The first part has the name of its first workload, which therefore needs a second name.
SELECTIONS = (
    {workload: [workload] for workload in WORKLOADS}
    | {part: [step.workload for step in steps] for part, steps in PARTS.items()}
    | {"ordinary-librdkafka": ["ordinary"]}
)


def follow(
    run: Run, steps: Sequence[Step], limit_s: float, save: Callable[[], None], clock: Callable[[], float] = time.monotonic
) -> None:
    """Run the first round of all steps, then the second, and so on. `save` is called after each turn.

    A later round of a step is left out if it would end after the limit, so that a slow machine gets fewer values, but all rows.
    """
    began, took_s = clock(), dict[str, float]()
    groups = [list(group) for _, group in groupby(steps, lambda step: step.shares_cluster or step.workload)]
    for round_ in range(1, run.scale.rounds + 1):
        for group in (group for group in groups if round_ <= group[0].rounds):
            name, group_began = ", ".join(step.workload for step in group), clock()
            if round_ > 1 and group_began - began + took_s[name] > limit_s:
                run.say(f"{name}, round {round_}: left out, because it would exceed the time limit")
                continue
            for contestant in run.contestants:
                _take_turns(run, group, contestant, round_, save)
            took_s[name] = max(took_s.get(name, 0.0), clock() - group_began)
            run.say(f"  {clock() - group_began:.0f} s; {(clock() - began) / 60:.1f} minutes so far")


def _take_turns(run: Run, group: Sequence[Step], contestant: Contestant, round_: int, save: Callable[[], None]) -> None:
    """After a turn that did not finish, the next one gets a new cluster: the old one may be broken or have a backlog."""
    waiting = [(step.workload, step.turns[contestant.name]) for step in group if contestant.name in step.turns]
    while waiting:
        with ExitStack() as running:
            current = _with_one_cluster(contestant, running) if group[0].shares_cluster else contestant
            is_finished = True
            while waiting and is_finished:
                workload, turn = waiting.pop(0)
                scale = run.scale if run.scale == QUICK else replace(run.scale, **turn.sizes)
                is_finished = run.turn(workload, current, round_, turn.measure, scale)
                save()
            try:
                running.close()
            except Exception as error:
                run.failures.append(f"{workload}, round {round_}: the end of {contestant.name}: {type(error).__name__}: {error}")


def _with_one_cluster(contestant: Contestant, running: ExitStack) -> Contestant:
    """Its cluster starts when the first workload needs it, and ends with `running`."""
    cluster = cache(lambda: running.enter_context(contestant.fresh()))
    return replace(contestant, fresh=lambda: nullcontext(cluster()))
