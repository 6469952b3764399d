"""Another program on the brokers' file system. It writes at a fixed rate and never syncs, as a log or a download does."""

import os
import tempfile
import time
from pathlib import Path

from tools.bench.crew import WorkersGate

MB_PER_S = 20


def write_beside(gate: WorkersGate, directory: Path) -> None:
    megabyte = os.urandom(10**6)
    with tempfile.NamedTemporaryFile(prefix="neighbour-", dir=directory) as file:
        gate()
        due = time.monotonic()
        while not gate.told_to_end(max(0, due - time.monotonic())):
            file.write(megabyte)
            due += 1 / MB_PER_S
