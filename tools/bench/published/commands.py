"""The commands `figures` and `render`."""

import tempfile
import time
from pathlib import Path

import click

from tests.clients import cache
from tools.bench import report, targets
from tools.bench.contestants import Site, kafka, quorumlog
from tools.bench.cores import decide
from tools.bench.published import pages, plan
from tools.bench.published.data import Data, MissingFigureError
from tools.bench.run import Run, new_run
from tools.bench.workloads import FULL, QUICK


@click.command("figures")
@click.option("--quick", is_flag=True, help="A smoke run, which writes its files to .bench/quick/.")
@click.option(
    "--minutes", default=75.0, show_default=True, help="Of each part. A later round is left out if it would take longer."
)
@click.option("--only", help=f"Measure these parts or workloads, and keep the other results: {', '.join(plan.SELECTIONS)}.")
def figures_command(quick: bool, minutes: float, only: str | None) -> None:
    """Run the published workloads beside Kafka, and replace the figures of the documentation and of `quorumlog capacity`."""
    names = only.split(",") if only else list(plan.PARTS)
    if unknown := sorted(set(names) - set(plan.SELECTIONS)):
        raise click.UsageError(f"no part or workload is called {', '.join(unknown)}; there are {', '.join(plan.SELECTIONS)}")
    workloads = {workload for name in names for workload in plan.SELECTIONS[name]}
    root = report.KEPT / "quick" if quick else pages.ROOT
    try:
        cache.java()
        cache.classpath()
    except cache.LackingError as error:
        raise click.ClickException(f"Kafka cannot run: {error}") from None
    site = Site(decide(), Path(tempfile.gettempdir()))
    contestants, failures = [quorumlog.contestant(site), kafka.contestant(site)], list[str]()
    raw = report.KEPT / time.strftime(f"{'quick' if quick else 'figures'}-%Y-%m-%dT%H-%M-%S.json")
    data = Data.load(pages.ROOT / pages.DATA)
    for part in plan.PARTS.values():
        if steps := [step for step in part if step.workload in workloads]:
            run = new_run(site, QUICK if quick else FULL, contestants)
            data = _measure(run, steps, 60 * minutes, data, raw)
            data.save(root / pages.DATA)
            failures += run.failures
    for failure in failures:
        click.echo(f"FAILED: {failure}", err=True)
    _render(root)
    if failures:
        raise click.ClickException(f"turns that failed: {len(failures)}; --only measures their workloads again")


def _measure(run: Run, steps: list[plan.Step], limit_s: float, kept: Data, raw: Path) -> Data:
    """Returns `kept` with the results of the run."""
    conditions = {"workloads": [step.workload for step in steps], **report.circumstances(run)}

    def results() -> Data:
        return kept.with_run(conditions | {"failures": run.failures}, run.figures)

    run.say(f"results are saved in {raw} as they come; `python -m tools.bench render FILE` publishes such a file")
    plan.follow(run, steps, limit_s, lambda: results().save(raw))
    run.say(targets.as_text(targets.judged(run.figures)))
    return results()


@click.command("render")
@click.argument("file", required=False, type=click.Path(exists=True, dir_okay=False, path_type=Path))
def render_command(file: Path | None) -> None:
    """Write the table, the plot, the README's figures and the costs of `quorumlog capacity` from the data file.

    FILE, the saved results of `figures`, replaces the data file first.
    """
    if file:
        Data.load(file).save(pages.ROOT / pages.DATA)
    _render(pages.ROOT)


def _render(root: Path) -> None:
    try:
        click.echo("\n".join(f"wrote {path}" for path in pages.render(root)))
    except MissingFigureError as error:
        raise click.ClickException(f"{root / pages.DATA} is saved, but nothing is rendered: {error}") from None
