"""Failover scenarios for command-line tools: each record must arrive exactly once although a leader is killed."""

import contextlib
import re
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator

from tests.clients.stage import WAIT_S
from tests.clients.tools import TIMEOUT_S, TOOLS, ToolRunner
from tests.support.waiting import wait_until

COUNT = 600
PAUSE_S = 0.01
NUMBERS = [str(number) for number in range(COUNT)]


def kcat(at: ToolRunner, victim: int) -> Iterator[None]:
    topic = _topic(at, "kcat-leader-killed", victim)
    read = ("-C", "-t", topic, "-o", "beginning", "-c", str(COUNT), "-q", "-u", "-f", "%s\n")
    sent = ("-P", "-t", topic, "-X", "enable.idempotence=true", "-X", "linger.ms=1")
    yield
    with BackgroundProcess(*at.kcat_command, *read) as consumer, BackgroundProcess(*at.kcat_command, *sent) as producer:
        threading.Thread(target=producer.type, args=[NUMBERS], daemon=True).start()
        _wait_for_first_records(at, topic)
        yield
        producer.finish()
        assert sorted(consumer.finish().split(), key=int) == NUMBERS


def kafka_tools(at: ToolRunner, victim: int) -> Iterator[None]:
    topic = _topic(at, "tool-leader-killed", victim)
    where = (*at.where(), "--topic", topic)
    read = (TOOLS + "consumer.ConsoleConsumer", *where, "--from-beginning", "--max-messages", str(COUNT), "--timeout-ms", "60000")
    with (
        _retrying_producer_arguments(at) as sent,
        BackgroundProcess(*at.java, *read) as consumer,
        BackgroundProcess(*at.java, *sent, "--topic", topic) as producer,
    ):
        _wait_for_first_records(at, topic)
        yield  # a JVM takes its time to start: the others wait for it before they begin
        yield
        output = producer.finish()
        assert f'"acked":{COUNT}' in output, output[-800:]
        assert sorted(re.findall(r"^\d+$", consumer.finish(), re.MULTILINE), key=int) == NUMBERS


@contextlib.contextmanager
def _retrying_producer_arguments(at: ToolRunner) -> Iterator[tuple[str, ...]]:
    """Yield the arguments that run VerifiableProducer with retries and idempotence.

    The tool's default is `retries=0`, which drops the records in flight when a leader dies.
    """
    with tempfile.NamedTemporaryFile("w", suffix=".properties") as file:
        settings = at.peer.access.java | {"retries": "1000000", "enable.idempotence": "true"}
        file.write("".join(f"{name}={value}\n" for name, value in settings.items()))
        file.flush()
        where = ("--bootstrap-server", at.peer.access.bootstrap_servers, "--command-config", file.name)
        yield (TOOLS + "VerifiableProducer", *where, "--max-messages", str(COUNT), "--throughput", str(round(1 / PAUSE_S)))


class BackgroundProcess(contextlib.AbstractContextManager["BackgroundProcess"]):
    """A background process that is killed at the end of its `with` block."""

    def __init__(self, *command: str) -> None:
        self._said = tempfile.TemporaryFile("w+")  # noqa: SIM115 - closed with the block; a pipe would fill up
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=self._said, stderr=self._said, text=True)

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.wait()
        self._said.close()

    def type(self, lines: list[str]) -> None:
        """Write the lines slowly to the process's standard input, and then close the input."""
        assert self._process.stdin is not None
        with contextlib.suppress(BrokenPipeError), self._process.stdin as typed:
            for line in lines:
                print(line, file=typed, flush=True)
                time.sleep(PAUSE_S)

    def finish(self) -> str:
        """Wait for the process to exit, assert that it succeeded, and return its output."""
        status = self._process.wait(TIMEOUT_S)
        self._said.seek(0)
        output = self._said.read()
        assert status == 0, f"ended with {status}: {output[-800:]}"
        return output


def _topic(at: ToolRunner, name: str, victim: int) -> str:
    """Create a topic, and assert that the node `victim` leads one of its partitions."""
    topic = at.topic(name, 3)
    places = at.peer.admin.list_topics(topic, timeout=30).topics[topic].partitions.values()
    assert victim in [place.leader for place in places], f"node {victim} leads no partition of {topic}"
    return topic


def _wait_for_first_records(at: ToolRunner, topic: str) -> None:
    wait_until(
        lambda: sum(at.reference.ends(topic, partition)[1] for partition in range(3)) >= COUNT // 10,
        "records arrive",
        timeout_s=WAIT_S,
    )


# by the name of the tools
WORKS: dict[str, Callable[[ToolRunner, int], Iterator[None]]] = {"kafka-tools": kafka_tools, "kcat": kcat}
