"""Starts, stops and restarts the processes of the stream engines under test."""

import os
import re
import signal
import subprocess
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from quorumlog.local.processes import Process, spawn
from tests.clients import cache
from tests.cluster.group_settings import configure_group
from tests.streams.group_tool import GroupTool
from tests.streams.judging import OutputRecord, latest

HERE = Path(__file__).parent
JVM = ("-Xmx160m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto")
SPARK_OPENS = ("java.lang", "java.lang.invoke", "java.net", "java.nio", "java.util", "java.util.concurrent", "sun.nio.ch")
LOGGING = ("-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
STOP_TIMEOUT_S = 40.0
LINES, CUSTOMERS = "lines", "customers"

# Short timeouts, and no state store cache, so that each input line produces an output record.
STREAMS_SETTINGS = {
    "processing.guarantee": "exactly_once_v2",
    "num.stream.threads": "1",
    "num.standby.replicas": "0",
    "statestore.cache.max.bytes": "0",
    "consumer.session.timeout.ms": "6000",
    "consumer.heartbeat.interval.ms": "1000",
    "topic.segment.ms": "10000",
    "topic.min.cleanable.dirty.ratio": "0.1",
    "topic.delete.retention.ms": "1000",
}


@dataclass(frozen=True, slots=True)
class Workspace:
    """The cluster address that a stream engine uses, and the directory for its state and logs."""

    bootstrap: str
    directory: Path

    def log(self, name: str) -> Path:
        return self.directory / f"{name}.log"

    def state(self, name: str) -> Path:
        return self.directory / f"state-{name}"


class Instance:
    """A restartable process of a stream engine. A lock prevents automatic restarts during a deliberate kill."""

    def __init__(self, name: str, command: Sequence[str], log: Path) -> None:
        self.name = name
        self.died = 0  # how often it has ended by itself
        self.log = log
        self.held = threading.Lock()
        self._command = command
        self._process: Process | None = None

    @property
    def pid(self) -> int:
        assert self._process is not None, f"{self.name} does not run"
        return self._process.pid

    def start(self) -> None:
        self._process = spawn(self._command, self.log, os.environ, die_with_parent=True)

    def kill(self) -> None:
        self._end(signal.SIGKILL, STOP_TIMEOUT_S)

    def stop(self) -> bool:
        """Send SIGTERM, and return whether the process exited in time. Otherwise kill it."""
        return self._end(signal.SIGTERM, STOP_TIMEOUT_S)

    def kill_for(self, seconds: float) -> None:
        """Kill the process with SIGKILL, and restart it after `seconds`."""
        with self.held:
            self.kill()
            time.sleep(seconds)
            self.start()

    def revive(self) -> None:
        """Restart the process if it has exited unexpectedly, as a service manager would."""
        if not self.held.acquire(blocking=False):
            return
        try:
            if self._process is not None and self._process.poll() is not None:
                self.died += 1
                self.start()
        finally:
            self.held.release()

    def _end(self, how: signal.Signals, timeout_s: float) -> bool:
        process, self._process = self._process, None
        if process is None:
            return True
        process.send_signal(how)
        try:
            process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
            return False
        return True


class Engine(ABC):
    """A stream processing application under test, made of one or more processes.

    `outputs` maps each kind of result to its topic. Its transactional ids start with `prefix`.
    """

    name: str
    version: str
    prefix: str
    outputs: ClassVar[dict[str, str]]
    replaced = re.compile(r"^THREAD REPLACED: (\S+?):", re.MULTILINE)

    def __init__(self, place: Workspace) -> None:
        place.directory.mkdir(parents=True, exist_ok=True)
        self.place = place
        self.seen: dict[str, list[OutputRecord]] = {}  # by topic, what was read of it while it was written
        self.instances = self.create_instances()

    @abstractmethod
    def create_instances(self) -> list[Instance]:
        """Return the application's processes, not yet started. Raise LackingError if a required program is missing."""

    def lines_in(self, told: Sequence[OutputRecord]) -> int:
        """Return the number of input lines that the given output records account for."""
        return sum(total.lines for total in latest(told).values()) if "latest" in self.outputs else len(told)

    def check_running(self) -> list[str]:
        """Return the problems of the running application, after it has processed all input and all nodes are back."""
        return []

    def check_stopped(self) -> list[str]:
        """Return the problems of the stopped application. Check its output first, because this may destroy its state."""
        return []

    def start(self) -> None:
        for instance in self.instances:
            instance.start()

    def revive(self) -> None:
        for instance in self.instances:
            instance.revive()

    def stop(self) -> list[str]:
        """Stop all instances, and return a message for each that did not exit in time."""
        return [
            f"{instance.name} did not end within {STOP_TIMEOUT_S:.0f} s of SIGTERM"
            for instance in self.instances
            if not instance.stop()
        ]

    def close(self) -> None:
        for instance in self.instances:
            instance.kill()

    @property
    def died(self) -> int:
        return sum(instance.died for instance in self.instances)

    @property
    def complaints(self) -> list[str]:
        """The names of the exceptions after which the application replaced a thread, taken from its logs."""
        logs = [instance.log.read_text(errors="replace") for instance in self.instances if instance.log.exists()]
        return [name.rpartition(".")[2] for log in logs for name in self.replaced.findall(log)]


class KafkaStreams(Engine):
    name = "kafka-streams"
    prefix = "streams-app"
    outputs: ClassVar = {"totals": "streams-totals", "joined": "streams-joined"}
    changelog = "streams-app-totals-changelog"
    instance_names = ("streams-1", "streams-2")
    settings: ClassVar = STREAMS_SETTINGS

    def create_instances(self) -> list[Instance]:
        self.version = cache.kafka_version()
        source = HERE / "java"
        command = [cache.java(), *JVM, *LOGGING, "-cp", f"{cache.java_classes(source)}:{cache.classpath(source)}", "Streams"]
        return [Instance(name, [*command, *self._settings(name)], self.place.log(name)) for name in self.instance_names]

    def _settings(self, name: str) -> list[str]:
        own = {
            "bootstrap.servers": self.place.bootstrap,
            "application.id": self.prefix,
            "client.id": name,
            "state.dir": str(self.place.state(name)),
            "name.lines": LINES,
            "name.customers": CUSTOMERS,
            **{f"name.{what}": topic for what, topic in self.outputs.items()},
        }
        return [f"{key}={value}" for key, value in (own | self.settings).items()]


class StreamsProtocol(KafkaStreams):
    """The Kafka Streams application in a streams group (KIP-1071), with standby tasks and two threads per instance."""

    name = "streams-protocol"
    prefix = "tasks-app"
    outputs: ClassVar = {"totals": "tasks-totals", "joined": "tasks-joined"}
    changelog = "tasks-app-totals-changelog"
    instance_names = ("tasks-1", "tasks-2")
    settings: ClassVar = {
        **{name: value for name, value in STREAMS_SETTINGS.items() if not name.startswith(("consumer.", "num."))},
        "group.protocol": "streams",
        "num.stream.threads": "2",
    }

    def start(self) -> None:
        times = {"streams.session.timeout.ms": "6000", "streams.heartbeat.interval.ms": "1000"}  # those of the classic group
        configure_group(self.place.bootstrap, self.prefix, times | {"streams.num.standby.replicas": "1"})
        super().start()

    def check_running(self) -> list[str]:
        return GroupTool(self.place.bootstrap, self.prefix).check_running(member_count=4, topic=LINES)

    def check_stopped(self) -> list[str]:
        return GroupTool(self.place.bootstrap, self.prefix).check_stopped(topic=LINES)


class PythonEngine(Engine):
    """A Python stream engine, which runs `<name>/program.py` in its own virtual environment."""

    package: str  # the requirement that has the engine's version

    def create_instances(self) -> list[Instance]:
        requirements, name = HERE / self.name / "requirements.txt", f"{self.name}-1"
        self.version = re.findall(rf"^{self.package}==(.+)$", requirements.read_text(), re.MULTILINE)[0]
        [topic] = self.outputs.values()
        own = {
            "bootstrap": self.place.bootstrap,
            "group": self.prefix,
            "state": str(self.place.state(name)),
            "lines": LINES,
            "totals": topic,
        }
        command = [cache.python(requirements), "-I", str(HERE / self.name / "program.py")]
        return [Instance(name, [*command, *(f"{key}={value}" for key, value in own.items())], self.place.log(name))]


class Quix(PythonEngine):
    name = "quix"
    package = "quixstreams"
    prefix = "quix-app"
    outputs: ClassVar = {"totals": "quix-totals"}


class Faust(PythonEngine):
    """The Faust application, which processes at least once and skips duplicates. Only its final totals are checked."""

    name = "faust"
    package = "faust-streaming"
    prefix = "faust-app"
    outputs: ClassVar = {"latest": "faust-totals"}


class SingleJvmEngine(Engine):
    """A Java stream engine that runs as a single process, built from the sources and pinned jars in `directory`."""

    directory: str
    core: str  # the artifact that has the engine's version
    jvm: ClassVar[tuple[str, ...]]
    topic: str

    def create_instances(self) -> list[Instance]:
        source, name = HERE / self.directory, f"{self.directory}-1"
        self.version = next(jar.split(":")[2] for jar in cache.pinned_jars(source) if f":{self.core}:" in jar)
        own = {
            "bootstrap": self.place.bootstrap,
            "group": self.prefix,
            "state": str(self.place.state(name)),
            "lines": LINES,
            "totals": self.topic,
        }
        classes = f"{cache.java_classes(source)}:{cache.classpath(source)}"
        command = [cache.java(), *self.jvm, *LOGGING, "-cp", classes, self.directory.capitalize()]
        return [Instance(name, [*command, *(f"{key}={value}" for key, value in own.items())], self.place.log(name))]


class Flink(SingleJvmEngine):
    """The Flink application. After a restart, it resumes at its newest checkpoint and aborts later transactions."""

    name = directory = "flink"
    core = "flink-runtime"
    jvm = ("-Xmx320m", "-XX:+UseSerialGC", "-Xshare:auto", "--add-opens=java.base/java.util=ALL-UNNAMED")
    prefix = "flink-app"
    topic = "flink-totals"
    outputs: ClassVar = {"totals": topic}


class Spark(SingleJvmEngine):
    """The Spark application, which writes batched totals at least once. Only its final totals are checked."""

    name = directory = "spark"
    core = "spark-sql_2.13"
    jvm = ("-Xmx640m", "-XX:+UseSerialGC", "-Xshare:auto", *(f"--add-opens=java.base/{one}=ALL-UNNAMED" for one in SPARK_OPENS))
    prefix = "spark-app"
    topic = "spark-totals"
    outputs: ClassVar = {"latest": topic}


ENGINES: dict[str, type[Engine]] = {engine.name: engine for engine in (KafkaStreams, StreamsProtocol, Quix, Faust, Flink, Spark)}
USUAL = (KafkaStreams.name, Quix.name)
"""The names of the engines that run by default. The others run on request, because they download up to 290 MB."""
