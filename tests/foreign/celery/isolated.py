"""Runs Celery's tests and their servers in a network namespace, because some tests use fixed hosts and ports."""

import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from quorumlog.testing import LocalCluster
from tests.clients import cache
from tests.docs.pages import ISOLATED
from tests.support.redis_server import redis_server

VERSION, SHA256 = "5.7.0", "6a5dfcf6662287204f009a02002b9e66c83d4105e47ebabdc7079108772fc6f0"
TEST_TIMEOUT_S, RUN_TIMEOUT_S = 300, 2400


def download() -> tuple[Path, Path]:
    """Return Celery's source archive, and a directory with the suite's plugins for pytest. Raises LackingError."""
    python = Path(cache.python(Path(__file__).with_name("requirements.txt")))
    [plugins] = python.parent.parent.glob("lib/*/site-packages")
    return cache.pypi_source(f"celery=={VERSION}", SHA256), plugins


def run(broker: str, selection: Sequence[str], log: Path) -> str:
    """Run the Celery tests that the pytest arguments in `selection` choose, and return the JUnit XML report.

    Raises FileNotFoundError if pytest has written no report.
    """
    archive, plugins = download()
    report = log.with_suffix(".xml")
    report.unlink(missing_ok=True)
    with tempfile.TemporaryDirectory(prefix="celery-suite-") as directory, log.open("w") as output:
        members = [f"celery-{VERSION}/{name}" for name in ("t", "pyproject.toml")]
        subprocess.run(["tar", "--extract", "--strip-components=1", "--file", archive, *members], cwd=directory, check=True)
        _remove_races(Path(directory, "t/integration/test_tasks.py"))
        environment = {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}:/usr/sbin",
            "PYTHONPATH": f"{plugins}:{os.environ.get('PYTHONPATH', '.')}",
            "HOME": directory,
            "TMPDIR": directory,
            "LANG": "C.UTF-8",
            "WORKER_LOGLEVEL": "INFO",  # two tests read the worker's log
            "C_FORCE_ROOT": "1",  # in the namespace, each user is root
        }
        command = [*ISOLATED, sys.executable, "-m", __name__, broker, directory, f"--junitxml={report}", *selection]
        subprocess.run(command, env=environment, input=b"", stdout=output, stderr=output, timeout=RUN_TIMEOUT_S, check=False)
    return report.read_text()


def _remove_races(tests: Path) -> None:
    """Let two tests reset their flag before `delay()`. Afterwards, the worker's thread may have set it, with any broker."""
    corrected, count = re.subn(r"(?m)^( +res = \w+\.delay\(\)\n)( +assertion_result = False\n)", r"\2\1", tests.read_text())
    assert count == 2, f"{count} tests of {tests.name} reset their flag late, not 2"
    tests.write_text(corrected)


def _run_inside(broker: str, directory: str, *arguments: str) -> None:
    if os.getpid() != 1 or len(Path("/proc/net/route").read_text().splitlines()) > 1:
        raise SystemExit("this is no empty network namespace; run `python -m tests.foreign.celery`")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with ExitStack() as stack:
        port = stack.enter_context(redis_server())
        broker_url = backend_url = f"redis://127.0.0.1:{port}"
        if broker == "quorumlog":
            cluster = stack.enter_context(LocalCluster(nodes=1))
            stack.callback(lambda: print(cluster.log(1)))
            broker_url = f"quorumlog://{cluster.bootstrap_servers}"
        servers = {"TEST_BROKER": broker_url, "TEST_BACKEND": backend_url, "REDIS_HOST": "127.0.0.1", "REDIS_PORT": str(port)}
        command = [sys.executable, "-m", "pytest", "-p", "celery.contrib.pytest", "--verbose", "--tb=short", "-raR"]
        command += [f"--timeout={TEST_TIMEOUT_S}", *arguments]
        subprocess.run(command, cwd=directory, env=os.environ | servers, check=False)


if __name__ == "__main__":
    _run_inside(*sys.argv[1:])
