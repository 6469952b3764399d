"""The command line interface of the deterministic cluster simulator.

python -m tests.sim --seed 7              one run, and what happened if it failed
python -m tests.sim --seeds 1..5000       many, on all cores
python -m tests.sim fresh --count 100     random seeds, as many for each workload
python -m tests.sim meta --seeds 1..100   each twice: the traces must be equal
python -m tests.sim speed                 simulated seconds for each second of CPU time
python -m tests.sim --workload groups --seeds 1..200
                                          with consumer groups, generated separately from the seed (also for meta and shrink)
python -m tests.sim shrink --seed 7       the fewest faults and operations with which it still fails
                                          (`--plant MUTANT`: with a bug of tests/sim/mutants in the code)
python -m tests.sim keep --seed 7 NAME --why "..."
                                          save the seed's plan in tests/sim/plans; `--shrink` first
python -m tests.sim again [NAME ...]      run the saved plans
"""

import json
import os
import random
import sys
from collections import Counter
from collections.abc import Callable, Collection
from contextlib import AbstractContextManager, nullcontext
from dataclasses import asdict, replace
from functools import partial
from itertools import product

import click
from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn, TimeRemainingColumn
from rich.table import Table

from tests.sim import kept
from tests.sim.invariants.allowances import Allowance
from tests.sim.many import run_many, run_twice
from tests.sim.mutants import find
from tests.sim.plan import Plan
from tests.sim.run import DRAWINGS, Result, again, healthy_plan, run_plan, run_seed, run_workload
from tests.sim.shrink import Shrinker

FAILURES_SHOWN = 20
RUNS_PER_PROGRESS_LINE = 100  # for logs, which show no progress bar
console = Console(stderr=True)


def parse_seeds(text: str) -> range:
    first, dots, last = text.partition("..")
    try:
        return range(int(first), int(last if dots else first) + 1)
    except ValueError:
        raise click.BadParameter(f"{text!r}; expected a number, or A..B") from None


plant_option = click.option("--plant", metavar="MUTANT", help="With one of the planted bugs of tests/sim/mutants.")
workload_option = click.option(
    "--workload", type=click.Choice(sorted(DRAWINGS)), default="records", show_default=True, help="What clients do."
)


def planted(name: str | None) -> AbstractContextManager[None]:
    return nullcontext() if name is None else find(name).planted()


@click.group(invoke_without_command=True)
@click.option("--seed", type=int, help="One run.")
@plant_option
@workload_option
@click.option("--seeds", help="Many: A..B, both included.")
@click.option("--jobs", type=click.IntRange(min=1), help="How many at a time; by default one a core.")
@click.option("--output", type=click.Choice(["table", "json"]), default="table")
@click.pass_context
def main(
    context: click.Context,
    seed: int | None,
    plant: str | None,
    workload: str,
    seeds: str | None,
    jobs: int | None,
    output: str,
) -> None:
    """Simulate entire clusters in virtual time, with random faults that a seed determines."""
    if context.invoked_subcommand is not None:
        return
    if seed is not None:
        with planted(plant):
            result = run_seed(seed, workload)
        report_run(result, DRAWINGS[workload](seed), output)
    elif plant is not None:
        raise click.UsageError("--plant needs --seed N; `python -m tests.sim.mutants --names NAME` tries many seeds")
    elif seeds is not None:
        run_and_summarize(parse_seeds(seeds), partial(run_seed, workload=workload), output, jobs=jobs)
    else:
        raise click.UsageError("give --seed N or --seeds A..B")


@main.command()
@click.option("--count", type=click.IntRange(min=1), default=100, show_default=True, help="Seeds for each workload.")
@click.option("--jobs", type=click.IntRange(min=1), help="How many at a time; by default one a core.")
@click.option("--output", type=click.Choice(["table", "json"]), default="table")
def fresh(count: int, jobs: int | None, output: str) -> None:
    """Run every workload with a range of seeds that starts at a random number."""
    first = random.randrange(1 << 20, 1 << 30)
    console.print(f"seeds {first}..{first + count - 1} of {', '.join(DRAWINGS)}", highlight=False)
    run_and_summarize(list(product(range(first, first + count), DRAWINGS)), run_workload, output, jobs=jobs)


@main.command()
@click.option("--seed", "--seeds", "seeds", required=True, help="N, or A..B.")
@workload_option
@click.option("--output", type=click.Choice(["table", "json"]), default="table")
def meta(seeds: str, workload: str, output: str) -> None:
    """Run each seed twice, and check that both runs produce the same trace."""
    run_and_summarize(parse_seeds(seeds), partial(run_twice, workload=workload), output)


@main.command()
@click.option("--seconds", type=click.FloatRange(min=1.0), default=60.0, show_default=True, help="To simulate.")
@click.option("--rounds", type=click.IntRange(min=1), default=3, show_default=True)
def speed(seconds: float, rounds: int) -> None:
    """Measure the simulated seconds per CPU second, with three nodes, 50 operations per second and no faults."""
    for number in range(rounds):
        result = run_plan(healthy_plan(number, seconds))
        if result.failure is not None:
            raise click.ClickException(result.failure)
        ratio = result.simulated_s / result.cpu_s
        click.echo(f"{result.operations} operations in {result.simulated_s:.1f} s, {result.cpu_s:.2f} s of CPU: {ratio:.1f}x")


@main.command("shrink")
@click.option("--seed", type=int, required=True)
@plant_option
@workload_option
def shrink_command(seed: int, plant: str | None, workload: str) -> None:
    """Minimize a failing seed by removing faults and operations while the run still fails in the same way."""
    with planted(plant), console.status("shrinking") as status:
        shrinker = Shrinker(DRAWINGS[workload](seed), progress=lambda text: status.update(f"shrinking: {text}"))
        shrinker.shrink()
    groups, transactions = shrinker.plan.groups, shrinker.plan.transactions
    others = (*(groups.ops if groups is not None else ()), *(transactions.ops if transactions is not None else ()))
    for operation in (*shrinker.plan.workload.ops, *others):
        click.echo(f"  {operation}")
    report_run(replace(shrinker.result, again=again(seed, workload)), shrinker.plan, "table")


@main.command("keep")
@click.argument("name")
@click.option("--seed", type=int, required=True)
@click.option("--why", required=True, help="What the plan showed, in a sentence.")
@click.option("--shrink", "is_shrunk", is_flag=True, help="First leave out what the failure does not need.")
@workload_option
def keep_command(name: str, seed: int, why: str, is_shrunk: bool, workload: str) -> None:
    """Save a seed's plan in tests/sim/plans, so that changes to the plan generator do not affect it."""
    plan = DRAWINGS[workload](seed)
    if is_shrunk:
        with console.status("shrinking") as status:
            shrinker = Shrinker(plan, progress=lambda text: status.update(f"shrinking: {text}"))
            shrinker.shrink()
        plan = shrinker.plan
    click.echo(f"{kept.keep(plan, name, why)}: {len(plan.faults)} faults, {len(plan.workload.ops)} operations")


@main.command("again")
@click.argument("names", nargs=-1)
@click.option("--output", type=click.Choice(["table", "json"]), default="table")
def again_command(names: tuple[str, ...], output: str) -> None:
    """Run the named saved plans, or all of them, and print the details if only one is named."""
    if unknown := set(names) - set(kept.names()):
        raise click.BadParameter(f"{', '.join(sorted(unknown))}; there are {', '.join(kept.names())}")
    if len(names) == 1:
        report_run(kept.run_kept(names[0]), kept.load(names[0]), output)
    else:
        run_and_summarize(names or kept.names(), kept.run_kept, output)


def report_run(result: Result, plan: Plan, output: str) -> None:
    """Print the plan and the result of one simulation, and exit with status 1 if it failed."""
    if output == "json":
        click.echo(json.dumps(asdict(result)))
    else:
        click.echo(f"seed {result.seed}: {plan.describe()}")
        for what in (*(plan.groups.groups if plan.groups is not None else ()), *plan.faults):
            click.echo(f"  {what}")
        for fault in plan.mirror.source.faults if plan.mirror is not None else ():
            click.echo(f"  {fault} at the source")
        if (everything := plan.everything) is not None:
            faults = (f"{fault} at the destination" for fault in everything.destination.faults)
            for what in (*faults, *everything.topics, f"drill: {everything.drill}"):
                click.echo(f"  {what}")
        click.echo(
            f"{result.operations} operations, {result.messages} messages, {result.simulated_s:.1f} s simulated in "
            f"{result.cpu_s:.2f} s of CPU, in sync {result.in_sync_after_s:.1f} s after the healing, trace {result.trace}"
        )
        click.echo(f"{len(result.excused)} of {result.partitions} partitions excused, {result.excused_at_the_end} at the end")
        counts = ", ".join(f"{name} {count}" for name, count in sorted(result.allowances.items()))
        click.echo(f"allowances used: {counts or 'none'}")
        for event in (*result.excused, *result.events):
            click.echo(f"  {event}")
        if result.failure is not None:
            click.echo(f"{result.detail}FAILED  {result.failure}\n  again: {result.again}")
    if result.failure is not None:
        sys.exit(1)


def run_and_summarize[Item](
    items: Collection[Item], run: Callable[[Item], Result], output: str, *, jobs: int | None = None
) -> None:
    """Run one simulation per item, print a summary, and exit with status 1 if any failed."""
    results: list[Result] = []
    columns = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn(), TimeElapsedColumn(), TimeRemainingColumn())
    with Progress(*columns, console=console) as progress:
        task = progress.add_task("seeds", total=len(items))
        for result in run_many(items, run, jobs=jobs):
            results.append(Result(**{**asdict(result), "events": ()}))
            if result.failure is not None:
                console.print(f"{result.again}: {result.failure}", markup=False, highlight=False)
            progress.advance(task)
            if not console.is_terminal and len(results) % RUNS_PER_PROGRESS_LINE == 0:
                console.print(f"{len(results):,} of {len(items):,} runs done", highlight=False)
    results.sort(key=lambda result: result.seed)
    failed = [result for result in results if result.failure is not None]
    if output == "json":
        sums = {**_sums(results), "allowances": _allowance_counts(results)}
        click.echo(json.dumps({"runs": len(results), "failed": [asdict(result) for result in failed], **sums}))
    else:
        _print_table(results, failed)
    if failed:
        sys.exit(1)


def _sums(results: list[Result]) -> dict[str, float]:
    simulated, cpu = sum(result.simulated_s for result in results), sum(result.cpu_s for result in results)
    return {
        "operations": sum(result.operations for result in results),
        "messages": sum(result.messages for result in results),
        "partitions": sum(result.partitions for result in results),
        "partitions_excused_from_invariants": sum(len(result.excused) for result in results),
        "partitions_excused_at_the_end": sum(result.excused_at_the_end for result in results),
        "simulated_s": round(simulated, 1),
        "simulated_s_per_core_second": round(simulated / cpu, 1) if cpu else 0.0,
        "worst_in_sync_after_s": round(max((result.in_sync_after_s for result in results), default=0.0), 2),
    }


def _allowance_counts(results: list[Result]) -> dict[str, int]:
    return {name: sum(result.allowances.get(name, 0) for result in results) for name in map(str, Allowance)}


def _print_table(results: list[Result], failed: list[Result]) -> None:
    table = Table(title=f"{len(results)} seeds, {len(failed)} failed")
    table.add_column("what")
    table.add_column("how many", justify="right")
    for name, value in _sums(results).items():
        table.add_row(name.replace("_", " "), f"{value:,}")
    fault_counts: Counter[str] = Counter()
    for result in results:
        fault_counts.update(result.struck)
    for kind, count in sorted(fault_counts.items()):
        table.add_row(f"fault: {kind}", f"{count:,}")
    for name, count in _allowance_counts(results).items():
        table.add_row(f"allowance: {name}", f"{count:,}")
    for kind, count in Counter(result.kind for result in failed).most_common():
        table.add_row(f"FAILED {kind}", f"{count:,}")
    Console().print(table)
    for result in failed[:FAILURES_SHOWN]:
        click.echo(f"{result.again}   # {result.failure}")


if __name__ == "__main__":
    if os.environ.get("PYTHONHASHSEED") != "0":  # the order of sets of strings must not differ from run to run
        os.environ["PYTHONHASHSEED"] = "0"
        os.execv(sys.executable, [sys.executable, "-m", "tests.sim", *sys.argv[1:]])
    main(prog_name="python -m tests.sim")
