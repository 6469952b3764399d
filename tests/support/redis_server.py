"""A Redis server for one test or benchmark."""

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.ports import free_port
from tests.support.waiting import wait_until

START_TIMEOUT_S = 60


@contextmanager
def redis_server() -> Iterator[int]:
    """Run Redis with its default settings on a free port of 127.0.0.1, and yield that port."""
    port = free_port()
    with tempfile.TemporaryDirectory(prefix="redis-") as directory:
        log = Path(directory, "log")
        log.touch()
        command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", directory, "--logfile", str(log)]
        with subprocess.Popen(command) as server:
            try:

                def is_ready() -> bool:
                    if server.poll() is not None:
                        raise RuntimeError(f"Redis has not started:\n{log.read_text()}")
                    return "Ready to accept connections" in log.read_text()  # a ping could reach another owner of the port

                wait_until(is_ready, lambda: f"Redis starts:\n{log.read_text()}", timeout_s=START_TIMEOUT_S, raises=RuntimeError)
                yield port
            finally:
                server.kill()
