"""The command for the chaos workload `everything`: `python -m tests.chaos.everything --minutes 3 --seed 7`.

The exit status is 1 if a check fails.
"""

import logging
import random
import shutil
import signal
import sys
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import click

from quorumlog.local.layout import LocalClusterError
from tests.chaos import local_target, tiered_target
from tests.chaos.__main__ import KEPT, chosen_faults, plan_faults, stop_and_compare_replicas
from tests.chaos.round import FAILURES, Round
from tests.chaos.screen import Screen
from tests.chaos.stage import FaultContext
from tests.chaos.targets import Target

from .drills import DRILLS, Drill
from .plan import random_drill, random_topics
from .work import EverythingWorkload

SETTINGS = {**local_target.SETTINGS, **tiered_target.SETTINGS, "log_cleaner_backoff_ms": "1000"}


@click.command()
@click.option("--minutes", default=1.0, show_default=True, help="How long faults are injected.")
@click.option("--seed", type=int, default=lambda: random.randrange(1 << 32), help="Determines features, faults and drill.")
@click.option("--faults", default="", callback=chosen_faults, help="Only these, separated by commas; by default all.")
@click.option("--drill", type=click.Choice(list(DRILLS)), help="In place of the seed's drill.")
def main(minutes: float, seed: int, faults: Sequence[str], drill: str | None) -> None:
    """Use all features during faults, move to a second cluster, and check that no record was lost."""
    signal.signal(signal.SIGTERM, lambda *_signal: sys.exit(128 + signal.SIGTERM))  # so that the nodes are stopped
    wrong = run(seed=seed, seconds=minutes * 60, faults=faults, way=drill or random_drill(seed))
    for sentence in wrong:
        click.echo(f"WRONG: {sentence}")
    sys.exit(1 if wrong else 0)


def run(*, seed: int, seconds: float, faults: Sequence[str], way: str) -> list[str]:
    kept, topics = new_directory(f"everything-{way}-{seed}"), random_topics(seed)
    work = EverythingWorkload(topics)
    click.echo("\n".join([*map(str, topics), f"drill: {way}"]))
    with (
        closing(local_target.LocalTarget(SETTINGS | {"remote_storage_url": str(kept / "bucket")})) as target,
        closing(DRILLS[way](target, topics, bucket=kept / "bucket", directory=kept / "second")) as drill,
    ):
        try:
            wrong = play(target, work, drill, seed=seed, seconds=seconds, faults=faults)
        except (*FAILURES, LocalClusterError) as error:
            wrong = [str(error)]
        if wrong and work.writers:
            target.kill(*target.nodes)
            target.keep(kept)
    (kept / "ledgers.txt").write_text("".join(f"{ledger}\n" for ledger in work.ledgers))
    click.echo(f"{work.counts}, {sum(writer.resent_count for writer in work.writers)} resent")
    return wrong


def play(
    target: Target, work: EverythingWorkload, drill: Drill, *, seed: int, seconds: float, faults: Sequence[str]
) -> list[str]:
    with Screen(seconds) as screen:
        context, plan = FaultContext(target), plan_faults(target, seed=seed, seconds=seconds, faults=faults, screen=screen)
        target.start()
        work.begin(target.bootstrap, seed=seed, seconds=seconds)
        drill.prepare()
        screen.begin(work)
        course = Round(context, work, screen).play(plan, seconds)
        if course.complaints:
            return course.complaints
        screen.say("the drill begins")
        drill.switch_clusters()
        screen.say(f"the second cluster has taken over, with {len(work.waiting_timers())} timers that still wait")
        differences = stop_and_compare_replicas(context, [ledger.topic.name for ledger in work.ledgers], course)
        return course.complaints + differences + work.resume(drill.bootstrap)


def new_directory(name: str) -> Path:
    """Create a fresh directory for the run with an empty bucket, and send the clients' log there."""
    kept = KEPT / name
    shutil.rmtree(kept, ignore_errors=True)
    (kept / "bucket").mkdir(parents=True)
    logging.basicConfig(filename=kept / "clients.log", format="%(asctime)s %(name)s %(message)s", level=logging.WARNING)
    return kept


if __name__ == "__main__":
    main(prog_name="python -m tests.chaos.everything")
