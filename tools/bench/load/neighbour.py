"""Another program on the brokers' file system. It writes at a fixed rate, as a download or a backup does."""

import os
import tempfile
import time
from pathlib import Path

from tools.bench.crew import WorkersGate

MB_PER_S = 100  # about what a link of 1 Gbit/s carries


def write_beside(gate: WorkersGate, directory: Path, syncs: bool) -> float:
    """Returns the MB a second that it reached. If it `syncs`, it does so after the bytes of each second."""
    megabyte, count = os.urandom(10**6), 0
    with tempfile.NamedTemporaryFile(prefix="neighbour-", dir=directory, buffering=0) as file:
        gate()
        began = time.monotonic()
        while not gate.told_to_end(max(0, began + count / MB_PER_S - time.monotonic())):
            file.write(megabyte)
            count += 1
            if syncs and count % MB_PER_S == 0:
                os.fdatasync(file.fileno())
        return count / (time.monotonic() - began)
