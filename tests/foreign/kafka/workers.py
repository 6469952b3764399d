"""Workers that run one test at a time, each with its own JVM, nodes and network namespace."""

import functools
import json
import os
import select
import subprocess
import sys
import tempfile
import time
from collections.abc import Generator, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from queue import LifoQueue

from tests.clients import cache
from tests.docs.pages import ISOLATED
from tests.foreign.kafka.selection import short_name

JAVA = Path(__file__).with_name("java")
JAVA_OPTIONS = (
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:-UsePerfData",  # its file is named after the process id, which is the same in each namespace
    "-XX:+DisplayVMOutputToStderr",
    "-Xmx1g",
    "-Djava.net.preferIPv4Stack=true",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
    "-Dorg.slf4j.simpleLogger.cacheOutputStream=true",  # tests of tools replace System.err, and compare what it gets
)
TEST_TIMEOUT_S = 400


class WorkerError(Exception):
    """An error raised when a test worker's JVM has exited, or has not responded in time."""


@dataclass(frozen=True, slots=True)
class Result:
    test: str  # Class#method
    failure: str = ""  # with its stack trace
    skipped: str = ""  # Kafka's reason, if the test is disabled
    bugs: Sequence[str] = ()  # from the logs of the nodes
    duration_s: float = 0.0
    cpu_s: float = 0.0  # of the JVM and the nodes


def run_all(tests: Sequence[str], worker_count: int, logs: Path) -> Generator[Result]:
    """Run Kafka's tests on `worker_count` parallel workers, and yield each result as its test finishes."""
    idle: LifoQueue[Worker] = LifoQueue()

    def run(test: str) -> Result:
        worker = idle.get_nowait()
        try:
            return worker.run(test)
        finally:
            idle.put(worker)

    with ExitStack() as stack:
        for number in range(worker_count):
            worker = Worker(logs / f"worker-{number}.log")
            stack.callback(worker.close)
            idle.put(worker)
        pool = ThreadPoolExecutor(worker_count)
        stack.callback(pool.shutdown, cancel_futures=True)
        for future in as_completed([pool.submit(run, test) for test in tests]):
            yield future.result()


class Worker:
    """A handle to one isolated JVM (java/Runner) that runs Kafka's tests. The JVM starts on demand, even after `close`."""

    def __init__(self, log: Path) -> None:
        self._log = log  # the output during the current request
        self._process: subprocess.Popen[bytes] | None = None
        self._opened = ExitStack()

    def tests_of(self, classes: Sequence[str]) -> list[str]:
        """Return the full names of those tests of the classes that start a cluster. Raises LackingError or WorkerError."""
        return self._ask({"list": classes})["tests"]

    def run(self, test: str) -> Result:
        """Run a test. If it fails, keep the output of its clients and nodes in a file with its name."""
        started = time.monotonic()
        try:
            answer = self._ask({"run": test})
        except WorkerError as error:
            answer = {"failure": str(error), "is_reusable": False}
        if not answer.pop("is_reusable"):
            self.close()
        result = Result(short_name(test), duration_s=time.monotonic() - started, **answer)
        kept = self._log.with_name(f"{result.test}.log")
        kept.unlink(missing_ok=True)
        if result.failure or result.bugs:
            kept.write_text("\n".join([result.failure, *result.bugs, self._log.read_text(errors="replace")]))
        return result

    def close(self) -> None:
        self._process = None
        self._opened.close()

    def _ask(self, request: dict) -> dict:
        self._log.write_text("")
        if self._process is None or self._process.poll() is not None:
            self._start()
        self._process.stdin.write(json.dumps(request).encode() + b"\n")
        self._process.stdin.flush()
        readable, _, _ = select.select([self._process.stdout], [], [], TEST_TIMEOUT_S)
        if not readable:
            raise WorkerError(f"the worker has not answered within {TEST_TIMEOUT_S} s")
        line = self._process.stdout.readline()
        if not line:
            raise WorkerError(f"the worker has ended:\n{self._log.read_text(errors='replace')[-3000:]}")
        return json.loads(line)

    def _start(self) -> None:
        directory = self._opened.enter_context(tempfile.TemporaryDirectory(prefix="kafka-suite-", ignore_cleanup_errors=True))
        java = [*_java_command(), f"-Djava.io.tmpdir={directory}", "quorumlog.Runner"]
        command = [*ISOLATED, sys.executable, "-m", "tests.foreign.kafka.isolated", *java]
        environment = os.environ | {"PATH": f"{os.environ['PATH']}:/usr/sbin", "TMPDIR": directory}
        with self._log.open("a") as log:
            process = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        self._process = self._opened.enter_context(process)
        self._opened.callback(process.kill)  # all processes of the namespace end with it


@functools.cache
def _java_command() -> list[str]:
    jars = cache.classpath(JAVA)
    [mockito] = [jar for jar in jars.split(":") if "mockito-core" in jar]
    return [cache.java(), *JAVA_OPTIONS, f"-javaagent:{mockito}", "-cp", f"{cache.java_classes(JAVA)}:{jars}"]
