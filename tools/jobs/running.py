"""Runs one job within its time limit, shows and keeps its output, and ends the processes that it leaves."""

import contextlib
import os
import signal
import subprocess
import sys
import time
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import BinaryIO

import psutil

from tools.jobs.catalogue import ROOT, Job
from tools.jobs.needs import Environment, provide

POLL_S = 0.1
GRACE_S = 30.0  # for a job that is interrupted, to remove its mounts, networks and containers


class Outcome(StrEnum):
    PASSED = "passed"
    PASSED_BEFORE = "skipped"
    FAILED = "FAILED"
    TIMED_OUT = "TIMED OUT"
    NOT_RUN = "NOT RUN"


@dataclass(frozen=True, slots=True)
class Result:
    job: str
    outcome: Outcome
    seconds: int
    detail: str = ""
    cpu_seconds: int = 0  # without containers, and without processes that their parents have not waited for


def run_job(job: Job, *, logs: Path, is_strict: bool, seconds_left: float) -> Result:
    """Install what a job needs, run it, and return its result.

    If the machine lacks a need, a strict job is not run. Any other job runs, and its tests skip what they cannot check.
    """
    started = time.monotonic()
    cpu_seconds = 0.0
    if seconds_left <= 0:
        return Result(job.name, Outcome.NOT_RUN, 0, "the time for all jobs is over")
    environment = _environment(is_strict=is_strict)
    lacking = provide(job.needs, environment)
    remarks = [f"the machine lacks {', and '.join(lacking)}"] if lacking else []
    if lacking and is_strict:
        outcome = Outcome.NOT_RUN
    else:
        limit_s = min(60 * job.minutes, seconds_left - (time.monotonic() - started))
        cpu_before = _cpu_seconds_of_children()
        status = _run(job.run, environment, logs / f"{job.name}.log", limit_s)
        cpu_seconds = _cpu_seconds_of_children() - cpu_before
        outcome = Outcome.TIMED_OUT if status is None else Outcome.FAILED if status else Outcome.PASSED
        if status != 0:
            remarks.insert(0, f"its limit was {limit_s:.0f} s" if status is None else f"exit status {status}")
    return Result(job.name, outcome, round(time.monotonic() - started), "; ".join(remarks), round(cpu_seconds))


def _cpu_seconds_of_children() -> float:
    times = os.times()
    return times.children_user + times.children_system


def _environment(*, is_strict: bool) -> Environment:
    """A job's `make` must not inherit the variables of the `make` that started this program."""
    dropped = ("MAKEFLAGS", "MAKELEVEL", "MFLAGS", "ARGS", "PYTHONDONTWRITEBYTECODE")
    environment = {name: value for name, value in os.environ.items() if name not in dropped}
    environment["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{environment['PATH']}"
    return environment | {"PYTHONUNBUFFERED": "1"} | ({"CI": "true"} if is_strict else {})


def _run(script: str, environment: Environment, log: Path, limit_s: float) -> int | None:
    """The exit status, or None at the limit. The output goes to a file, because a forgotten process would hold a pipe open."""
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("wb") as written, log.open("rb") as read:
        process = subprocess.Popen(
            ["bash", "-euo", "pipefail", "-c", script],
            cwd=ROOT,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=written,
            stderr=written,
            start_new_session=True,
        )
        try:
            return _follow(process, read, limit_s)
        finally:
            _end(process)
            _show(read)


def _follow(process: subprocess.Popen[bytes], output: BinaryIO, limit_s: float) -> int | None:
    deadline = time.monotonic() + limit_s
    while process.poll() is None and time.monotonic() < deadline:
        time.sleep(POLL_S)
        _show(output)
    return process.returncode


def _show(output: BinaryIO) -> None:
    sys.stderr.buffer.write(output.read())
    sys.stderr.buffer.flush()


def _end(process: subprocess.Popen[bytes]) -> None:
    """Interrupt a job that still runs as Ctrl-C would, and then kill what remains, also in other sessions."""
    if process.poll() is None:
        root = psutil.Process(process.pid)
        members = [root, *root.children(recursive=True)]
        os.killpg(process.pid, signal.SIGINT)
        deadline = time.monotonic() + GRACE_S
        while any(_is_in_group(member, process.pid) for member in members) and time.monotonic() < deadline:
            time.sleep(POLL_S)
        for member in members:
            with contextlib.suppress(psutil.NoSuchProcess):
                member.kill()
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait(GRACE_S)


def _is_in_group(process: psutil.Process, group: int) -> bool:
    try:
        return process.status() != psutil.STATUS_ZOMBIE and os.getpgid(process.pid) == group
    except psutil.NoSuchProcess, ProcessLookupError:
        return False
