"""A Redis server for one test or benchmark."""

import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

START_TIMEOUT_S = 60


@contextmanager
def redis_server() -> Iterator[int]:
    """Run Redis with its default settings on a free port of 127.0.0.1, and yield that port."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with tempfile.TemporaryDirectory(prefix="redis-") as directory:
        log = Path(directory, "log")
        log.touch()
        command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", directory, "--logfile", str(log)]
        with subprocess.Popen(command) as server:
            try:
                deadline = time.monotonic() + START_TIMEOUT_S
                while "Ready to accept connections" not in log.read_text():  # a ping could reach another owner of the port
                    if server.poll() is not None or time.monotonic() > deadline:
                        raise RuntimeError(f"Redis has not started:\n{log.read_text()}")
                    time.sleep(0.05)
                yield port
            finally:
                server.kill()
