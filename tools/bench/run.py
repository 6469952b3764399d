"""A run: every workload, round by round, each contestant in turn (A B A B), so that what the machine does hits all of them alike.

Only one contestant is up at a time: each block starts an empty cluster, warms it up, measures, and takes it down with its data.
"""

import os
import traceback
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

import click

from tools.bench.contestants import Contestant, Site
from tools.bench.crew import BehindError
from tools.bench.figures import GAVE_UP, OURS, Figures
from tools.bench.load.records import REAL_EVENTS, real_lines
from tools.bench.machine import load_average
from tools.bench.workloads import (
    Bench,
    Scale,
    Workload,
    batches,
    consuming,
    encryption,
    failover,
    growth,
    holds,
    idle,
    jobs,
    kit,
    latency,
    many,
    ordinary,
    publishing,
    shares,
    start,
    throughput,
    topic_features,
    transactions,
    wide_requests,
)

WORKLOADS: dict[str, Workload] = {
    "ordinary": ordinary.measure,
    "ordinary-java": ordinary.measure_java,
    "production": ordinary.measure_production,
    "sustained": ordinary.measure_sustained,
    "idling": ordinary.measure_idling,
    "neighbour": ordinary.measure_neighbour,
    "batches": batches.measure_small,
    "lone": batches.measure_lone,
    "writes": batches.measure_writes,
    "throughput": throughput.measure,
    "encryption": encryption.measure,
    "latency": latency.measure,
    "distance": latency.measure_distant,
    "transactions": transactions.measure,
    "features": topic_features.measure,
    "requests": wide_requests.measure,
    "consuming": consuming.measure,
    "shares": shares.measure,
    "jobs": jobs.measure,
    "many": many.measure,
    "failover": failover.measure,
    "dead-machine": failover.measure_dead_machine,
    "moves": failover.measure_moves,
    "start": start.measure,
    "growth": growth.measure,
    "idle": idle.measure,
    "holds": holds.measure,
    "kit": kit.measure,
    "publish": publishing.publish,
    "crash": publishing.crash,
    "restart": publishing.restart,
}
ANY_PROTOCOL = ("publish", "crash", "restart")
OF_FAULTS = ("failover", "dead-machine", "moves", "crash")
BUSY = 0.5  # load average per core
ONLY_OURS = ("idle", "holds", "kit")
LONG = {"shares", "jobs", "many", "start", "growth", "restart", "features", "requests"}


def rounds_of(workload: str, rounds: int) -> int:
    """Some workloads repeat within a turn, and what takes minutes gets a round less."""
    if workload in (*OF_FAULTS, "encryption"):
        return 1
    return max(rounds - 1, 1) if workload in LONG else rounds


@dataclass(slots=True)
class Run:
    """The systems, the sizes, and the results so far. `lines` is the file of real order lines; `say` reports progress."""

    site: Site
    scale: Scale
    contestants: Sequence[Contestant]
    lines: str | None
    say: Callable[[str], None]
    figures: Figures = field(default_factory=Figures)
    failures: list[str] = field(default_factory=list)
    load_before: float = field(default_factory=load_average)

    def measure(self, workloads: Sequence[str]) -> None:
        for workload in workloads:
            for round_ in range(1, rounds_of(workload, self.scale.rounds) + 1):
                for contestant in self.contestants:
                    if contestant.name.startswith(OURS) or workload not in ONLY_OURS:
                        self.turn(workload, contestant, round_, WORKLOADS[workload], self.scale)

    def turn(self, workload: str, contestant: Contestant, round_: int, measure: Workload, scale: Scale) -> bool:
        """Measure one contestant once, and return whether it finished. A failure is reported, and does not end the run."""
        self.say(f"{workload}, round {round_}: {contestant.name}")
        bench = Bench(self.site, scale, self.lines, self.say)
        try:
            self.figures.add(workload, contestant.name, round_, measure(contestant, bench))
        except BehindError as error:
            self.figures.add(workload, contestant.name, round_, [GAVE_UP])
            self.say(f"  {contestant.name} does not keep up: {error}")
            if contestant.name == OURS:  # the records may also be lost
                self.failures.append(f"{workload}, round {round_}: {OURS} does not keep up: {error}")
        except Exception as error:
            self.failures.append(f"{workload}, round {round_}: {contestant.name}: {type(error).__name__}: {error}")
            self.say("".join(traceback.format_exception(error)))
        else:
            return True
        finally:
            os.sync()  # what one contestant left to the kernel to write is not the next one's burden
        return False


def new_run(site: Site, scale: Scale, contestants: Sequence[Contestant]) -> Run:
    """Warns of each condition that changes the meaning of the results."""
    run = Run(site, scale, contestants, real_lines(), lambda line: click.echo(line, err=True))
    if run.lines is None:
        run.say(f"{REAL_EVENTS} is not set: the real order lines are left out, and generated ones take their place")
    elif not os.path.isfile(run.lines):
        raise click.ClickException(f"{REAL_EVENTS} names {run.lines}, which is no file")
    if run.load_before > BUSY * (os.cpu_count() or 1):
        run.say(f"the machine is busy (load average {run.load_before:.1f}): the results will be unreliable")
    return run
