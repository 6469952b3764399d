"""Plants each bug in turn and looks for a case that shows it.

    python -m tests.sim.mutants [--names a,b] [--seeds N] [--output json] [--judge sim|trio|raft|model] [--list]

Each bug gets its plan or scope, or its known seed and then as many seeds as the catalogue or --seeds allows.
Exits with 1 if a bug survives or a case fails without a bug, and with 2 if a bug cannot be planted.
"""

import argparse
import json
import os
import sys
from dataclasses import asdict
from functools import partial

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn
from rich.table import Table

from . import CATALOGUE, Moved, Mutant, find
from .cases import cases_of, remember
from .hunt import Outcome, hunting
from .judges import JUDGES


def main() -> int:
    arguments = _parse_arguments()
    try:
        mutants = [find(name) for name in arguments.names.split(",") if name] or list(CATALOGUE)
    except KeyError as error:
        print(error.args[0], file=sys.stderr)
        return 2
    if arguments.list:
        _print_catalogue(mutants)
        return 0
    if moved := _planting_errors(mutants):
        print("\n".join(moved), file=sys.stderr)
        return 2
    outcomes, broken = _hunt(mutants, arguments)
    if arguments.output == "json":
        print(json.dumps([asdict(outcome) for outcome in outcomes], indent=2))
    else:
        _print_summary(outcomes)
    for case in broken:
        print(f"fails without a planted bug: {_first_line(case)}", file=sys.stderr)
    return 1 if broken or any(outcome.case is None for outcome in outcomes) else 0


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.sim.mutants", description=__doc__.partition("\n")[0])
    parser.add_argument("--names", default="", help="mutants, separated by commas; all if none is named")
    parser.add_argument("--seeds", type=int, help="how many seeds to try, from --first on, instead of each one's own number")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--judge", choices=sorted(JUDGES), help="who looks for all the bugs, instead of each one's own judge")
    parser.add_argument("--workers", type=int, default=os.cpu_count() or 1, help="processes")
    parser.add_argument("--seconds", type=float, default=300.0, help="real time that one seed may take")
    parser.add_argument("--output", choices=("text", "json"), default="text")
    parser.add_argument("--list", action="store_true", help="say what each mutant breaks and what it needs to show, and stop")
    return parser.parse_args()


def _planting_errors(mutants: list[Mutant]) -> list[str]:
    """Try to plant each mutant, and return an error message for each that no longer matches the product code."""
    reasons = []
    for mutant in mutants:
        try:
            with mutant.planted():
                pass
        except Moved as error:
            reasons.append(str(error))
    return reasons


def _hunt(mutants: list[Mutant], arguments: argparse.Namespace) -> tuple[list[Outcome], list[str]]:
    """Search for a failing case for each mutant. Return the outcomes, and the cases that fail even without a bug."""
    columns = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn(), TimeElapsedColumn())
    outcomes = []
    with (
        Progress(*columns, console=Console(stderr=True), transient=True) as progress,
        hunting(judge=arguments.judge, workers=arguments.workers, seconds_max=arguments.seconds) as hunt,
    ):
        for number, mutant in enumerate(mutants, start=1):
            cases = cases_of(mutant, judge=arguments.judge, first=arguments.first, count=arguments.seeds)
            task = progress.add_task(f"{number}/{len(mutants)} {mutant.name}", total=len(cases))
            outcomes.append(hunt.run(mutant, cases, partial(progress.advance, task)))
            progress.remove_task(task)
            progress.console.print(_line(outcomes[-1]), highlight=False, markup=False, soft_wrap=True)
            if arguments.judge is None:  # a seed means something else to another judge
                remember(outcomes[-1:])
    return outcomes, hunt.broken


def _line(outcome: Outcome) -> str:
    where = {type(None): "SURVIVES", int: f"seed {outcome.case}", str: outcome.case}[type(outcome.case)]
    return f"{outcome.name}: {where} ({outcome.cases_run} tried, {outcome.seconds:.1f} s) {_first_line(outcome.failure)[:150]}"


def _first_line(text: str) -> str:
    return text.strip().partition("\n")[0]


def _print_summary(outcomes: list[Outcome]) -> None:
    survivors = [outcome for outcome in outcomes if outcome.case is None]
    print(f"{len(outcomes) - len(survivors)} of {len(outcomes)} found in {sum(one.seconds for one in outcomes):.0f} s")
    for one in survivors:
        print(f"surviving: {one.name} ({one.cases_run} tried). {find(one.name).breaks}")


def _print_catalogue(mutants: list[Mutant]) -> None:
    table = Table("mutant", "breaks", "needs", "judge", "within", show_lines=True)
    for mutant in mutants:
        table.add_row(mutant.name, mutant.breaks, mutant.needs, mutant.judge, mutant.case or f"{mutant.seeds} seeds")
    Console(markup=False).print(table)


if __name__ == "__main__":
    sys.exit(main())
