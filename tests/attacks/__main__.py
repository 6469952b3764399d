"""The command that runs attacks on a local secured node: `python -m tests.attacks --only tokens,slow`.

A producer and a consumer work at a steady rate meanwhile. The exit status is 1 if an attack has a harmful effect.
"""

import json
import os
import signal
import sys
from collections.abc import Sequence

import click

from .catalogue import ATTACKS
from .neighbour import TOPIC, Neighbour
from .stage import running_attacked_node
from .trial import Result, measure_baseline, run_attack
from .users import create

POLITENESS = 10  # an attacker on another machine would not use the processors of the node


def parse_attack_names(_context: click.Context, _parameter: click.Parameter, text: str) -> list[str]:
    names = [name.strip() for name in text.split(",") if name.strip()]
    if unknown := sorted(set(names) - set(ATTACKS)):
        raise click.BadParameter(f"{', '.join(unknown)}; there are {', '.join(ATTACKS)}")
    return names or list(ATTACKS)


@click.command()
@click.option("--only", default="", callback=parse_attack_names, help="These attacks, separated by commas; by default all.")
@click.option("--count", type=click.IntRange(1), help="Attempts of each attack; by default each has its own number.")
@click.option("--output", type=click.Choice(["table", "json"]), default="table", show_default=True)
def main(only: Sequence[str], count: int | None, output: str) -> None:
    """Attack a secured node while other clients use it."""
    signal.signal(signal.SIGTERM, lambda *_signal: sys.exit(128 + signal.SIGTERM))  # so that the node is stopped
    results = []
    with running_attacked_node() as place:
        create(place, [TOPIC])
        with Neighbour(place.insider) as neighbour:
            os.nice(POLITENESS)
            for name in only:
                attack = ATTACKS[name]
                result = run_attack(name, attack, count or attack.count, place, neighbour, measure_baseline(place, neighbour))
                results.append(result)
                if output == "table":
                    show(result, attack.what)
                if result.restarts:
                    break
    if output == "json":
        click.echo(json.dumps([result.fields() for result in results]))
    if any(result.wrong for result in results):
        raise SystemExit(1)


def show(result: Result, what: str) -> None:
    memory, before = result.memory_mib, result.calm_p99_ms
    outcomes = ", ".join(f"{count:,} {outcome}" for outcome, count in result.outcomes.items())
    click.echo(f"{'FAILED' if result.wrong else 'PASSED'}  {result.name}: {what}")
    click.echo(f"        {result.attempts:,} attempts in {result.seconds:.1f} s: {outcomes}")
    click.echo(f"        memory: {memory[0]:.0f} MiB before, at most {memory[1]:.0f} MiB during the attack")
    click.echo(
        f"        p99 of the other client: {min(before):.1f} to {max(before):.1f} ms before, {result.p99_ms:.1f} ms during"
    )
    click.echo(f"        restarts: {result.restarts}")
    for sentence in result.wrong:
        click.echo(f"        WRONG: {sentence}")


if __name__ == "__main__":
    main(prog_name="python -m tests.attacks")
