"""Benchmarks. `python -m tools.bench` runs the workloads, a workload's name runs that one, `--help` says which there are."""

import signal
import sys
import tempfile
from collections.abc import Callable
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

import click

from tests.clients.cache import LackingError
from tools.bench import (
    acks,
    capture,
    celery_brokers,
    compaction,
    console,
    dedup,
    delays,
    fairness,
    gateway,
    groups,
    mirror,
    opening,
    push,
    report,
    schemas,
    security,
    table,
    targets,
    tenants,
    tiering,
    validation,
    versions,
)
from tools.bench.aged.command import command as aged_command
from tools.bench.bytecodes import bytecodes_command
from tools.bench.commands import commands_command
from tools.bench.container_start import container_start_command
from tools.bench.contestants import Contestant, Site, kafka, nats, quorumlog
from tools.bench.cores import Cores, decide, parse
from tools.bench.figures import OURS
from tools.bench.hot_path import hotpath_command
from tools.bench.nodes import nodes_command
from tools.bench.partitions import partitions_command
from tools.bench.published.commands import figures_command, render_command
from tools.bench.run import ANY_PROTOCOL, OF_FAULTS, WORKLOADS, new_run
from tools.bench.sick.command import command as sick_command
from tools.bench.stream import stream_command
from tools.bench.transport import transport_command
from tools.bench.workloads import FULL, QUICK, SHORT, Scale

Command = Callable[..., None]

SIZES = ", ".join(f"{field.name} {field.default}" for field in fields(Scale))
OPTIONS = (
    click.option("--peer", type=click.Choice(["kafka", "nats"]), envvar="PEER", help="Measure it too, in turn with us."),
    click.option("--quick", is_flag=True, help="A smoke run: seconds, and figures that say nothing."),
    click.option("--rounds", type=click.IntRange(1), help="How often each has its turn; of faults, how many of each kind."),
    click.option("--size", "sizes", multiple=True, metavar="NAME=NUMBER", help=f"How much of something: {SIZES}."),
    click.option("--directory", type=click.Path(path_type=Path), help="Where data lies; by default where temporary files do."),
    click.option("--broker-cores", help="As taskset takes them: 0,1 or 0-3."),
    click.option("--client-cores", help="As taskset takes them."),
    click.option("--write", is_flag=True, help="With --peer kafka and nothing else: the same as the command `figures`."),
)


def with_options(command: Command) -> Command:
    for option in reversed(OPTIONS):
        command = option(command)
    return command


@click.group(invoke_without_command=True)
@click.option("--only", help=f"Workloads with commas between them, of {', '.join(WORKLOADS)}.")
@with_options
@click.pass_context
def main(context: click.Context, /, only: str | None, **given: Any) -> None:
    """Measure three nodes of quorumlog on this machine, and a peer beside them.

    All workloads are run, or those named by --only. JSON and a plot go to .bench/.
    """
    if context.invoked_subcommand is None:
        measure(only.split(",") if only else _usual(given["peer"]), **given)


@main.command("versions")
@click.argument("python", type=click.Path(exists=True))
@click.option("--turns", default=8)
@click.option("--only-start", is_flag=True, help="Compare only the start of a cluster.")
@click.option("--only-recovery", is_flag=True, help="Compare only the start after a clean stop, and the failover after kill -9.")
@click.option("--only", help="Run these workloads instead, one cluster at a time. The options below apply to them.")
@with_options
def versions_command(python: str, turns: int, only_start: bool, only_recovery: bool, only: str | None, **given: Any) -> None:
    """Compare with the quorumlog of another PYTHON."""
    if only:
        measure(only.split(","), python=python, **given)
    elif named := [name for name, value in given.items() if value and name != "peer"]:  # PEER may come from the environment
        raise click.UsageError(f"without --only, these options have no effect: {', '.join(named)}")
    else:
        versions.compare(python, turns, only_start, only_recovery)


def _usual(peer: str | None) -> list[str]:
    """The workloads for any protocol repeat parts of the others, so only a run with NATS has them."""
    if peer == "nats":
        return list(ANY_PROTOCOL)
    return [name for name in WORKLOADS if name not in ANY_PROTOCOL]


def measure(names: list[str], *, peer: str | None, quick: bool, write: bool, **given: Any) -> None:
    unknown = sorted(set(names) - set(WORKLOADS))
    if unknown:
        raise click.UsageError(f"no workload is called {', '.join(unknown)}; there are {', '.join(WORKLOADS)}")
    if write:
        if peer != "kafka" or names != _usual(peer) or quick or any(given.values()):
            raise click.UsageError("--write replaces docs/benchmarks.md, which needs the whole fixed run: use `make figures`")
        click.get_current_context().invoke(figures_command)
        return
    if peer == "nats" and not set(names) <= set(ANY_PROTOCOL):
        raise click.UsageError(f"NATS runs only the workloads {', '.join(ANY_PROTOCOL)}")
    site = _site(**given)
    scale = _scale(QUICK if quick else SHORT if peer == "nats" else FULL, names, **given)
    run = new_run(site, scale, [quorumlog.contestant(site), *_other_version(site, **given), *_peers(peer, site)])
    try:
        run.measure(names)
    finally:  # a run that is interrupted tells what it has found
        click.echo(f"{table.as_text(run.figures)}\n\n{targets.as_text(targets.judged(run.figures))}")
        click.echo(report.keep(run))
    if run.failures:
        raise click.ClickException("\n".join(run.failures))


def _other_version(site: Site, python: str | None = None, **_: Any) -> list[Contestant]:
    if python is None:
        return []
    return [replace(quorumlog.contestant(site, versions.node_command(python)), name=f"{OURS}-other", version=python)]


def _peers(peer: str | None, site: Site) -> list[Contestant]:
    if peer != "nats":
        return [kafka.contestant(site)] if peer else []
    try:
        return nats.contestants(site)
    except LackingError as error:
        raise click.ClickException(f"NATS cannot be built: {error}") from None


def _site(directory: Path | None, broker_cores: str | None, client_cores: str | None, **_: Any) -> Site:
    cores = decide()
    brokers, clients = (parse(text) if text else None for text in (broker_cores, client_cores))
    return Site(Cores(brokers or cores.brokers, clients or cores.clients), directory or Path(tempfile.gettempdir()))


def _scale(scale: Scale, names: list[str], rounds: int | None, sizes: tuple[str, ...], **_: Any) -> Scale:
    if rounds:
        scale = replace(scale, faults=rounds) if set(names) <= set(OF_FAULTS) else replace(scale, rounds=rounds)
    for size in sizes:
        scale = _sized(scale, size)
    return scale


def _sized(scale: Scale, text: str) -> Scale:
    """One of the scale's fields set, as whole a number as it is."""
    name, _, number = text.partition("=")
    try:
        changed = replace(scale, **{name: type(getattr(scale, name))(number)})
    except AttributeError, TypeError, ValueError:
        raise click.UsageError(f"--size {text}: NAME=NUMBER, with one of {SIZES}") from None
    if getattr(changed, name) <= 0:
        raise click.UsageError(f"--size {text}: more than nothing")
    return changed


def _command(name: str) -> click.Command:
    """The workload of that name alone."""

    workload = WORKLOADS[name]

    @click.command(name, help=(workload.__doc__ or sys.modules[workload.__module__].__doc__ or "").strip())
    @with_options
    def command(**given: Any) -> None:
        measure([name], **given)

    return command


for _name in WORKLOADS:
    main.add_command(_command(_name))
main.add_command(figures_command)
main.add_command(render_command)
main.add_command(groups.command)
main.add_command(hotpath_command)
main.add_command(bytecodes_command)
main.add_command(stream_command)
main.add_command(transport_command)
main.add_command(nodes_command)
main.add_command(commands_command)
main.add_command(container_start_command)
main.add_command(partitions_command)
main.add_command(acks.command)
main.add_command(capture.command)
main.add_command(compaction.command)
main.add_command(console.command)
main.add_command(dedup.command)
main.add_command(delays.command)
main.add_command(validation.command)
main.add_command(schemas.command)
main.add_command(opening.command)
main.add_command(aged_command)
main.add_command(security.command)
main.add_command(fairness.command)
main.add_command(gateway.command)
main.add_command(tenants.command)
main.add_command(sick_command)
main.add_command(tiering.command)
main.add_command(mirror.command)
main.add_command(push.command)
main.add_command(celery_brokers.command)

if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # as an exception, which takes the clusters down
    main(prog_name="python -m tools.bench")
