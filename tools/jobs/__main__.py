"""`python -m tools.jobs ci` is `.ci/run`. With `nightly` or `weekly` it is `make nightly` or `make weekly`."""

import json
import math
import os
import signal
import sys
import time
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

import click

from tools.jobs.catalogue import LONG_SUITES, ROOT, Job, read_jobs
from tools.jobs.passes import Passes, digest_inputs
from tools.jobs.running import Outcome, Result, run_job

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
LOGS = ROOT / "build" / "jobs"
REPEATED_LINES = 20
LINE_END = 150  # characters that are shown of each end of a long line


@click.command()
@click.argument("suite", type=click.Choice(["ci", *LONG_SUITES]))
@click.argument("names", nargs=-1)
@click.option("--list", "only_list", is_flag=True, help="Name the jobs, and run none.")
@click.option("--resume", is_flag=True, help="Skip each job that has passed with the same inputs. CI=true overrides it.")
@click.option("--minutes", type=click.FloatRange(min=0), help="The time limit for all jobs together.")
@click.option("--output", type=click.Choice(["table", "json"]), default="table")
def main(suite: str, names: Sequence[str], only_list: bool, resume: bool, minutes: float | None, output: str) -> None:
    """Run the jobs with these NAMES, or all jobs of the suite. The exit status is 0 if each of them passed."""
    jobs = _chosen(suite, [name for word in names for name in word.split(",")])
    if only_list:
        listed = [(job.name, f"{job.minutes:g} min", job.about, " ".join(job.folders)) for job in jobs]
        _print(jobs, listed, ("job", "limit", "checks", "" if suite == "ci" else "folders"), output)
        return
    for stop_signal in STOP_SIGNALS:
        signal.signal(stop_signal, _interrupt_once)
    deadline = time.monotonic() + (math.inf if minutes is None else 60 * minutes)
    is_ci = os.environ.get("CI") == "true"
    is_strict = suite in LONG_SUITES or is_ci
    if resume and is_ci:
        click.echo("--resume has no effect: with CI=true, every job runs", err=True)
    results: list[Result] = []
    try:
        for number, job in enumerate(jobs, 1):
            click.echo(f"\n=== {job.name} ({number} of {len(jobs)}): {job.about}", err=True)
            result = _run_or_skip(job, suite, may_skip=resume and not is_ci, is_strict=is_strict, deadline=deadline)
            results.append(result)
            ending = f"({result.detail})" if result.outcome is Outcome.PASSED_BEFORE else f"after {result.seconds} s"
            click.echo(f"=== {job.name}: {result.outcome} {ending}", err=True)
    except KeyboardInterrupt:
        results += [Result(job.name, Outcome.NOT_RUN, 0, "interrupted") for job in jobs[len(results) :]]
    for result in results:
        if result.outcome in (Outcome.FAILED, Outcome.TIMED_OUT):
            _repeat_end(result.job, LOGS / suite / f"{result.job}.log")
    seconds = sum(result.seconds for result in results)
    cpu_seconds = sum(result.cpu_seconds for result in results)
    click.echo(f"\n=== {_clock(seconds)} in all, {_clock(cpu_seconds)} of CPU time; the output is in {LOGS / suite}", err=True)
    rows = [(result.job, result.outcome, _clock(result.seconds), _clock(result.cpu_seconds), result.detail) for result in results]
    _print(results, rows, ("job", "result", "time", "CPU time", ""), output)
    sys.exit(any(result.outcome not in (Outcome.PASSED, Outcome.PASSED_BEFORE) for result in results))


def _run_or_skip(job: Job, suite: str, *, may_skip: bool, is_strict: bool, deadline: float) -> Result:
    """Run a job and remember whether it has passed. With `may_skip`, skip it if it has passed with the same inputs."""
    passes = Passes(LOGS / "passed" / ("long" if suite in LONG_SUITES else suite))
    digest = digest_inputs(job)
    passed_at = passes.time_of(job, digest)
    if may_skip and passed_at:
        return Result(job.name, Outcome.PASSED_BEFORE, 0, f"it passed with the same inputs on {passed_at:%Y-%m-%d at %H:%M}")
    passes.forget(job)
    result = run_job(job, logs=LOGS / suite, is_strict=is_strict, seconds_left=deadline - time.monotonic())
    is_complete = result.outcome is Outcome.PASSED and not result.detail  # the detail names what the machine lacks
    if is_complete and digest and digest == digest_inputs(job):  # a file may have been edited meanwhile
        passes.add(job, digest)
    return result


def _chosen(suite: str, names: Sequence[str]) -> list[Job]:
    """Return the named jobs, or all jobs of the suite. A long job can be named in either of the long suites."""
    jobs = read_jobs(*LONG_SUITES) if names and suite in LONG_SUITES else read_jobs(suite)
    if unknown := [name for name in names if name not in jobs]:
        raise click.UsageError(f"there is no job {unknown[0]!r}; there are: {', '.join(jobs)}")
    return [jobs[name] for name in names or jobs]


def _repeat_end(job: str, log: Path) -> None:
    """Print the last lines of a failed job once more, because a CI service may keep only the end of a long output."""
    click.echo(f"\n=== the end of {job}", err=True)
    for line in log.read_text(errors="replace").splitlines()[-REPEATED_LINES:]:
        click.echo(line if len(line) <= 2 * LINE_END else f"{line[:LINE_END]} ... {line[-LINE_END:]}", err=True)


def _clock(seconds: int) -> str:
    return f"{seconds // 60} min {seconds % 60:02} s"


def _print(items: Sequence[Job | Result], rows: Sequence[Sequence[str]], heads: Sequence[str], output: str) -> None:
    if output == "json":
        click.echo(json.dumps([asdict(item) for item in items]))
        return
    widths = [max(map(len, column)) for column in zip(heads, *rows, strict=True)]
    for row in (heads, *rows):
        click.echo("  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip())


def _interrupt_once(_number: int, _frame: object) -> None:
    """Raise KeyboardInterrupt, and ignore later signals, which would leave the job running. `make` repeats a SIGTERM."""
    for stop_signal in STOP_SIGNALS:
        signal.signal(stop_signal, signal.SIG_IGN)
    raise KeyboardInterrupt


if __name__ == "__main__":
    main()
