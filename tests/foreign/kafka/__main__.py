"""`python -m tests.foreign.kafka`: runs Kafka's integration tests, and checks failures against the accepted ones."""

import json
import time
from collections.abc import Sequence
from contextlib import closing
from dataclasses import asdict
from pathlib import Path

import click

from tests.clients.cache import LackingError
from tests.foreign import outcomes
from tests.foreign.kafka import selection, verdict
from tests.foreign.kafka.differences import DIFFERENCES
from tests.foreign.kafka.workers import Result, Worker, WorkerError, run_all

KEPT = Path(".run/kafka-suite").absolute()
RESULTS = KEPT / "results.jsonl"  # since the last whole run began; the last line of a test counts


@click.command()
@click.argument("patterns", nargs=-1, metavar="[CLASS | CLASS#method]...")
@click.option("--failed", is_flag=True, help="Run only the tests whose last result is a failure that is not accepted.")
@click.option("--list", "only_list", is_flag=True, help="Print the names of the tests, and run none.")
@click.option("--workers", type=click.IntRange(1), default=4, show_default=True, help="Tests that run at the same time.")
def main(patterns: Sequence[str], failed: bool, only_list: bool, workers: int) -> None:
    """Run Apache Kafka's integration tests against quorumlog. Names may contain `*`.

    The status is 1 if a failure is not accepted, if a node reports a bug, or if a whole run does not need an accepted difference.
    """
    KEPT.mkdir(parents=True, exist_ok=True)
    is_full_run = not failed and (not patterns or "*" in patterns)
    tests = _find(patterns or ["*"])
    if failed:
        failures = _last_failures()
        tests = [test for test in tests if selection.short_name(test) in failures]
    if only_list:
        click.echo("\n".join(map(selection.short_name, tests)))
        return
    if is_full_run:
        RESULTS.unlink(missing_ok=True)
    results = _run(tests, workers)
    classified = [verdict.classify(result, DIFFERENCES) for result in results.values()]
    click.echo(f"\n{outcomes.table(classified, name_passed=False)}\n\n{verdict.counts(classified, DIFFERENCES)}")
    if complaints := verdict.complaints(
        classified, DIFFERENCES if is_full_run else (), selection.COUNT if is_full_run else len(tests)
    ):
        raise click.ClickException("\n".join(complaints))


def _find(patterns: Sequence[str]) -> list[str]:
    try:
        with closing(Worker(KEPT / "worker-0.log")) as worker:
            return selection.select(worker.tests_of(selection.classes(patterns)), patterns)
    except (LackingError, WorkerError, LookupError) as error:
        raise click.ClickException(str(error)) from error


def _last_failures() -> set[str]:
    if not RESULTS.exists():
        raise click.ClickException(f"--failed needs the results of an earlier run, and there is no {RESULTS}")
    results = [Result(**json.loads(line)) for line in RESULTS.read_text().splitlines()]
    last = {result.test: verdict.classify(result, DIFFERENCES) for result in results}
    return {test for test, outcome in last.items() if outcome.result == outcomes.UNEXPLAINED}


def _run(tests: Sequence[str], workers: int) -> dict[str, Result]:
    click.echo(f"{len(tests)} tests; the logs of each failure are in {KEPT}")
    started = time.monotonic()
    results = {}
    with RESULTS.open("a") as kept, closing(run_all(tests, workers, KEPT)) as finished:
        for result in finished:
            print(json.dumps(asdict(result)), file=kept, flush=True)
            results[result.test] = result
            outcome = verdict.classify(result, DIFFERENCES)
            click.echo(f"{len(results):4}/{len(tests)} {outcome.result:11} {result.duration_s:4.0f} s  {result.test}")
    click.echo(f"{time.monotonic() - started:.0f} s, with {sum(result.cpu_s for result in results.values()):.0f} s of CPU time")
    return results


if __name__ == "__main__":
    main(prog_name="python -m tests.foreign.kafka")
