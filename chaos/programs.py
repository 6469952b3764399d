"""Runs other programs, such as docker, kubectl and the user's commands."""

import contextlib
import os
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from typing import IO

from .errors import ChaosError

PYTHON_MODULE = (sys.executable, "-P", "-m")
TAIL_BYTES = 600


def run_program(command: Sequence[str], *, timeout_s: float = 60.0, statuses: Sequence[int] = (0,), name: str = "") -> str:
    """Run a program, and return its output. Raises ChaosError unless it exits in time with one of the statuses."""
    name = name or f"`{shlex.join(command)}`"
    # Files instead of pipes, because a node that the program starts in the background would keep a pipe open.
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        try:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=errors, start_new_session=True)
        except OSError as error:
            raise ChaosError(f"cannot run {command[0]}: {error.strerror}. Install it, or add it to PATH") from error
        try:
            status = process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            kill_group(process)
            raise ChaosError(f"{name} did not end within {timeout_s:g} s") from None
        if status not in statuses:
            raise ChaosError(f"{name} exited with status {status}: {tail(errors) or tail(output) or 'no output'}")
        output.seek(0)
        return output.read().decode(errors="replace")


def kill_group(process: subprocess.Popen[bytes]) -> None:
    """Kill a process that was started in a new session, and its children."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def tail(file: IO[bytes]) -> str:
    """Return the end of a program's output as one line."""
    file.seek(max(0, file.seek(0, os.SEEK_END) - TAIL_BYTES))
    return " ".join(file.read().decode(errors="replace").split())
