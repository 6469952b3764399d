"""The time until a container with one broker is ready: our image, and Apache Kafka in the same image.

Kafka gets this machine's Java and the pinned jars as mounts. As in its own image, one Java process formats the directory, another
runs the broker, and both have an archive of their classes (CDS), which an uncounted first round writes. The time runs from
`docker start` until a Metadata response names the broker.
"""

import os
import statistics
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import click

from quorumlog.admin import AdminError, Security
from quorumlog.admin.connection import BROKERS, Connection
from quorumlog.local.layout import ReservedPorts
from tests.clients import cache
from tests.compose.stack import IMAGE, build_image, run
from tools.bench.contestants.kafka import HEAP, JVM

CLUSTER_ID = "c3RhcnQtb2Ytb25lLW5vZA"
READY_TIMEOUT_S = 120.0
PAUSE_S = 0.02


@click.command("container-start")
@click.option("--rounds", type=click.IntRange(1), default=7, show_default=True, help="How often each has its turn.")
def container_start_command(rounds: int) -> None:
    """The time until a container with one broker is ready, beside Apache Kafka. It needs Docker and Java."""
    build_image()
    ports = ReservedPorts(1)
    with tempfile.TemporaryDirectory() as directory:
        settings = _settings(ports.base_port)
        ours = [*(f"--env=KAFKA_{name.upper().replace('.', '_')}={value}" for name, value in settings.items()), IMAGE]
        Path(directory, "server.properties").write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        _seconds_until_ready(_kafka(directory, "ArchiveClassesAtExit"), ports.base_port)
        contestants = (ours, _kafka(directory, "SharedArchiveFile"))
        turns = [[_seconds_until_ready(words, ports.base_port) for words in contestants] for _ in range(rounds)]
    ports.release()
    ours_s, kafka_s = map(statistics.median, zip(*turns, strict=True))
    click.echo(f"quorumlog {ours_s:.2f} s, Kafka {cache.kafka_version()} {kafka_s:.2f} s, ratio {ours_s / kafka_s:.2f}")


def _settings(port: int) -> dict[str, str]:
    return {
        "node.id": "1",
        "process.roles": "broker,controller",
        "controller.quorum.voters": "1@localhost:9093",
        "controller.listener.names": "CONTROLLER",
        "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093",
        "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port}",
        "offsets.topic.replication.factor": "1",
        "log.dirs": "/var/lib/quorumlog",
    }


def _kafka(directory: str, archive_option: str) -> list[str]:
    """Return the arguments of `docker create` for Kafka, with its settings and class archives in `directory`."""
    java = Path(cache.java()).resolve()
    mounted = [java.parents[1], cache.cache_directory() / "jars", *Path("/etc").glob("java-*")]

    def command(program: str, *arguments: str) -> str:
        archive = f"-XX:{archive_option}={directory}/{program}.jsa"
        return " ".join([str(java), *HEAP, *JVM, archive, "-cp", cache.classpath(), program, *arguments])

    file = f"{directory}/server.properties"
    script = (
        f"{command('kafka.tools.StorageTool', 'format', '-t', CLUSTER_ID, '-c', file)} && exec {command('kafka.Kafka', file)}"
    )
    mounts = [*(f"--volume={path}:{path}:ro" for path in mounted), f"--volume={directory}:{directory}"]
    return [*mounts, f"--user={os.getuid()}", "--tmpfs=/tmp:exec", IMAGE, "sh", "-c", script]


def _seconds_until_ready(arguments: Sequence[str], port: int) -> float:
    create = ["docker", "create", "--no-healthcheck", f"--publish=127.0.0.1:{port}:9092"]
    container = run([*create, *arguments], 60).strip()
    try:
        started = time.monotonic()
        run(["docker", "start", container], 60)
        while not _names_a_broker(port):
            if time.monotonic() - started > READY_TIMEOUT_S:
                raise click.ClickException(f"the broker is not ready:\n{run(['docker', 'logs', '--tail=20', container], 30)}")
            time.sleep(PAUSE_S)
        seconds = time.monotonic() - started
        run(["docker", "stop", "--time=60", container], 90)
        return seconds
    finally:
        run(["docker", "rm", "--force", "--volumes", container], 60)


def _names_a_broker(port: int) -> bool:
    try:
        with closing(Connection(f"127.0.0.1:{port}", Security(), "bench", READY_TIMEOUT_S)) as connection:
            return bool(connection.send(BROKERS, READY_TIMEOUT_S).brokers)
    except AdminError:
        return False
