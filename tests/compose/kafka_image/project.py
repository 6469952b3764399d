"""Runs a compose file that was written for Kafka, and checks what its key `x-expect` says.

    host, inside    addresses at which a client on the host, or in the project's network, writes and reads a record
    login           librdkafka's settings for those clients; ${SECRETS} has the files of key_stores.py
    refused         settings with which a client at the first address on the host must fail
    topics          name -> partitions, which exist when `up` has ended
    settings        values of the settings of a new topic
    record_bytes    the size of the record
    keeps_records   whether the records survive `down` and `up`
    stops           a text with which the service `kafka` must end, instead of all that

The files get ${IMAGE}, ${SECRETS}, the free ports ${PORT_1} to ${PORT_3}, and the paths of a ZooKeeper.
"""

import json
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from string import Template

import yaml

from quorumlog.local.layout import ReservedPorts
from tests.clients import cache
from tests.compose.stack import IMAGE, ROOT, EngineError, run
from tests.support.waiting import wait_until

CLIENT = Path(__file__).with_name("client.py")
READY = "is ready. In Kafka's words"


class Project:
    def __init__(self, compose: Sequence[str], file: Path, secrets: Path, base_port: int) -> None:
        self.name = f"quorumlog-kafka-image-{base_port}"
        self._secrets = secrets
        self._variables = {"IMAGE": IMAGE, "SECRETS": str(secrets), **{f"PORT_{n + 1}": str(base_port + n) for n in range(3)}}
        self._variables |= _zookeeper_variables()
        self._command = [*compose, "--project-name", self.name, "--file", str(file)]
        self.content = yaml.safe_load(Template(file.read_text()).safe_substitute(self._variables))

    def compose(self, *words: str) -> str:
        return run([*self._command, *words], 240, self._variables)

    def up(self) -> None:
        """Start the project, and wait until its brokers are ready, their health checks pass, and the others have succeeded."""
        self.compose("up", "--detach")
        for service in self.content["services"]:
            wait_until(lambda service=service: self._is_done(service), timeout_s=120, pause_s=0.3)

    def _is_done(self, service: str) -> bool:
        state = self.state(service)
        assert state["Running"] or state["ExitCode"] == 0, f"{service} has failed"
        if service == "zookeeper":
            return state["Running"]
        if not service.startswith("kafka"):
            return not state["Running"]
        if "healthcheck" in self.content["services"][service]:
            return state["Health"]["Status"] == "healthy"
        return READY in self.compose("logs", "--no-color", service)

    def state(self, service: str) -> dict:
        labels = [f"--filter=label=com.docker.compose.{label}" for label in (f"project={self.name}", f"service={service}")]
        container = run(["docker", "ps", "--all", "--quiet", *labels], 30).strip()
        return json.loads(run(["docker", "inspect", "--format", "{{json .State}}", container], 30))

    def use(self, address: str, request: dict, *, is_inside: bool = False) -> dict:
        """Run client.py on the host or in the project's network, and return its report. Raises EngineError if it fails."""
        arguments = ["-c", CLIENT.read_text(), address, json.dumps(request)]
        container = ["docker", "run", "--rm", "--no-healthcheck", f"--network={self.name}_default"]
        python = [*container, f"--volume={self._secrets}:{self._secrets}:ro", IMAGE, "python"] if is_inside else [sys.executable]
        return json.loads(run([*python, *arguments], 120))


def _zookeeper_variables() -> dict[str, str]:
    """Return the paths with which a container of our image runs ZooKeeper: this machine's Java, and the pinned jars."""
    java_home = Path(cache.java()).resolve().parents[1]
    return {
        "JAVA": str(java_home),
        "JAVA_SETTINGS": str((java_home / "conf" / "net.properties").resolve().parent),  # Debian has them in /etc
        "JARS": str(cache.cache_directory() / "jars"),
        "ZOOKEEPER_CLASSPATH": cache.classpath(ROOT / "tests" / "mirror" / "kafka_2_8"),
    }


@contextmanager
def running(compose: Sequence[str], file: Path, secrets: Path) -> Iterator[Project]:
    """Yield the project of a file, print its logs if the block fails, and remove it."""
    ports = ReservedPorts(3)
    project = Project(compose, file, secrets, ports.base_port)
    try:
        yield project
    except Exception:
        print(project.compose("logs", "--no-color", "--tail=40"))
        raise
    finally:
        project.compose("down", "--volumes", "--timeout", "0")
        ports.release()


def check_setup(project: Project) -> None:
    """Raise AssertionError or EngineError unless the project does what its `x-expect` says."""
    expected = project.content["x-expect"]
    if "stops" in expected:
        project.compose("up", "--detach")
        wait_until(lambda: not project.state("kafka")["Running"], timeout_s=60, pause_s=0.3)
        assert project.state("kafka")["ExitCode"] == 1
        assert expected["stops"] in project.compose("logs", "--no-color", "kafka")
        return
    project.up()
    request = {"login": expected.get("login", {}), "record_bytes": expected.get("record_bytes", 10)}
    clients = [(address, place == "inside") for place in ("host", "inside") for address in expected.get(place, ())]
    for number, (address, is_inside) in enumerate(clients, start=1):
        report = project.use(address, request, is_inside=is_inside)
        assert report["records"] == number, report
    assert expected.get("topics", {}).items() <= report["topics"].items(), report
    assert expected.get("settings", {}).items() <= report["settings"].items(), report
    for login in expected.get("refused", ()):
        _check_refused(project, expected["host"][0], login)
    if expected.get("keeps_records"):
        project.compose("down")
        project.up()
        assert project.use(address, request, is_inside=is_inside)["records"] == len(clients) + 1


def _check_refused(project: Project, address: str, login: dict) -> None:
    try:
        project.use(address, {"login": login, "record_bytes": 10, "timeout_s": 3})
    except EngineError as error:
        assert "the record was not delivered" in str(error), error
    else:
        raise AssertionError(f"a client with {login} was served")
