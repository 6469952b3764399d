"""A harness that runs `quorumlog chaos` in its own process group, as a terminal does."""

import json
import os
import subprocess
import sys
import threading
from pathlib import Path

from tests.support.waiting import wait_until

MANUAL = Path(__file__).parents[3] / "docs" / "features" / "chaos.md"


class ChaosProcess:
    """A `quorumlog chaos` process that runs during a `with` block. Its stderr is printed and kept in `progress`."""

    def __init__(self, directory, *options, program=(sys.executable, "-m", "quorumlog")):
        words = [*program, "chaos", "--yes", "--output=json", *map(str, options)]
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        self._process = subprocess.Popen(words, cwd=directory, text=True, start_new_session=True, **pipes)
        self.progress = ""
        self._output = ""
        self._threads = [threading.Thread(target=target, daemon=True) for target in (self._follow, self._collect)]
        for thread in self._threads:
            thread.start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._process.kill()
        self._process.wait()

    def signal(self, number):
        os.killpg(self._process.pid, number)

    def wait_for(self, text):
        wait_until(lambda: text in self.progress or not self._threads[0].is_alive(), timeout_s=180)
        assert text in self.progress, self.progress

    def result(self, timeout_s=300):
        """Wait for the process to exit, and return its exit status and its parsed JSON output."""
        status = self._process.wait(timeout_s)
        for thread in self._threads:
            thread.join(timeout_s)
        return status, json.loads(self._output or "{}")

    def _follow(self):
        with self._process.stderr as lines:
            for line in lines:
                self.progress += line
                print(line, end="", flush=True)

    def _collect(self):
        with self._process.stdout as output:
            self._output = output.read()


def documented(beginning, containing):
    """Return the arguments of the one command in the manual that starts with `beginning` and contains `containing`."""
    [line] = [line for line in MANUAL.read_text().splitlines() if line.startswith(beginning) and containing in line]
    return line.removeprefix(beginning).split()
