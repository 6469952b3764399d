"""Runs a pipeline under faults: rows are written in chunks, and one process is killed during each chunk."""

import itertools
import random
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from tests.clients.peers import Peer
from tests.streams.engines import Workspace
from tests.streams.faults import Killer, shuffled_cycle
from tests.streams.pipelines.pipeline import FIRST, STANDSTILL_S, Build, Pipeline, Progress, committed, running
from tests.streams.pipelines.rows import mistakes_in
from tests.streams.run import Plan, say

NODES = ("coordinator", "controller", "node")
SHARE_S = 6.0  # the time over which a share is written
STEPS = 40  # writes for each share
KILL_BETWEEN = (0.05, 0.4)  # the part of a share that has arrived


@dataclass(slots=True)
class Report:
    facts: list[str] = field(default_factory=list)
    wrong: list[str] = field(default_factory=list)


def trial(peer: Peer, build: Build, rows: int, plan: Plan, directory: Path) -> Report:
    """Run a pipeline while killing processes, and report its errors. Raise LackingError if a program is missing."""
    directory.mkdir(parents=True, exist_ok=True)
    started, report, bootstrap = time.monotonic(), Report(), peer.bootstrap_servers
    killer = Killer(peer, [""], [], random.Random(plan.seed), plan.kills, say(started))
    with build(Workspace(bootstrap, directory)) as pipeline, running(pipeline, bootstrap) as progress:
        try:
            write_with_kills(pipeline, progress, rows, kills_of(pipeline, killer, plan), killer.chance)
            report.wrong += pipeline.check(rows)
        except (TimeoutError, AssertionError) as error:
            report.wrong.append(str(error))
        report.wrong += [f"{process.name} did not end after SIGTERM" for process in pipeline.instances if not process.stop()]
    restarts = sum(instance.died for instance in pipeline.instances)
    report.facts.append(
        f"{rows} rows in {time.monotonic() - started:.0f} s, {len(killer.strikes)} kills, {restarts} other restarts"
    )
    for topic in pipeline.topics:
        mistakes = mistakes_in(committed(bootstrap, topic), rows)
        (report.wrong if mistakes else report.facts).append(f"{topic}: {mistakes}")
    report.wrong += [f"the cluster has logged: {line}" for line in peer.bugs()]
    return report


def kills_of(pipeline: Pipeline, killer: Killer, plan: Plan) -> list[Callable[[], None]]:
    """Return the kill actions of a run: one per SHARE_S and at least one per victim, but at most `plan.kills`."""
    victims = {**{instance.name: instance.kill_for for instance in pipeline.instances}, **pipeline.victims}
    kills: dict[str, Callable[[], None]] = {kind: partial(killer.strike, kind) for kind in NODES}
    kills |= {name: partial(killer.strike_other, name, kill_for) for name, kill_for in victims.items()}
    count = min(plan.kills, max(len(kills), round(plan.seconds / SHARE_S)))
    return [kills[name] for name in itertools.islice(shuffled_cycle(killer.chance, list(kills)), count)]


def write_with_kills(
    pipeline: Pipeline, progress: Progress, rows: int, kills: Sequence[Callable[[], None]], chance: random.Random
) -> None:
    """Write the rows in chunks, and perform one kill while each chunk arrives.

    The last chunk has no kill, so that duplicates from a restarted process arrive before the end.
    """
    progress.wait_for(FIRST)
    with ThreadPoolExecutor(1) as writer:
        for share, kill in itertools.zip_longest(split(range(FIRST, rows), len(kills) + 1), kills):
            writing = writer.submit(write_slowly, pipeline, share)
            try:
                if kill is not None:
                    progress.wait_for(share.start + int(len(share) * chance.uniform(*KILL_BETWEEN)))
                    kill()
                progress.wait_for(share.stop)
            finally:
                writing.result(STANDSTILL_S)


def write_slowly(pipeline: Pipeline, share: range) -> None:
    started = time.monotonic()
    for index, step in enumerate(split(share, STEPS)):
        time.sleep(max(0, started + SHARE_S * index / STEPS - time.monotonic()))
        pipeline.write(step)


def split(numbers: range, parts: int) -> list[range]:
    return [numbers[len(numbers) * index // parts : len(numbers) * (index + 1) // parts] for index in range(parts)]
