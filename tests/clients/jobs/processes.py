"""A helper that runs a worker process, and kills it together with its child processes."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path


@contextmanager
def worker_process(module: str, *arguments: str, log: Path) -> Iterator[subprocess.Popen[bytes]]:
    """Run a Python module, and at the end kill it and its children with SIGKILL."""
    command = [sys.executable, "-m", module, *arguments]
    with log.open("a") as output, subprocess.Popen(command, stdout=output, stderr=output, start_new_session=True) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


@contextmanager
def worker(url, directory, pool):
    command = [sys.executable, "-m", "celery", "-A", "shop", "-b", url, "worker", "-c", "2", "-P", pool, "-n", f"{pool}@test"]
    with subprocess.Popen(command, cwd=directory, start_new_session=True) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
