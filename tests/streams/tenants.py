"""Two tenants with limits each run Connect and Kafka Streams with exactly-once, while the operator restarts each node.

a file -> Connect -> PREFIX.rows -> Streams (a repartition, two state stores) -> PREFIX.totals, PREFIX.windows
"""

import shutil
import time
from collections import Counter, defaultdict
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from click.testing import CliRunner
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from quorumlog.admin import Admin
from quorumlog.cli.main import quorumlog
from tests.clients import cache
from tests.cluster.listeners import ListenersCluster, cluster_with
from tests.streams.engines import HERE, JVM, LOGGING, STREAMS_SETTINGS, Instance, Workspace
from tests.streams.pipelines.pipeline import BATCH, PARTITIONS, POLL_S, STANDSTILL_S
from tests.streams.pipelines.rows import text_of
from tests.streams.pipelines.trial import Report, split
from tests.streams.pipelines.workers import Worker
from tests.support.ports import free_port

PASSWORD = "only-for-this-test"
SASL = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256"}
OUTPUTS = ("totals", "windows")
LIMITS = {
    "retention.ms.max": "1h",
    "retention.exempts.compacted": "true",
    "stored.bytes.max": "1GB",
    "replication.factor.min": "3",
    "groups.per.node.max": "5",
    "transactional.ids.per.node.max": "10",
    "connections.per.node.max": "100",
}


class Team:
    """A tenant that runs Kafka Connect and Kafka Streams as one user without ACLs. The exit stack kills its processes."""

    def __init__(self, name: str, cluster: ListenersCluster, directory: Path, stack: ExitStack) -> None:
        self.name, self._place, self._file = name, Workspace(cluster.bootstrap("SECURED"), directory), directory / f"{name}.txt"
        with Admin(cluster.bootstrap_servers) as operator:
            operator.users.create(name, PASSWORD)
            operator.tenants.create(name, users=[name], limits=LIMITS)
        login = {"bootstrap.servers": self._place.bootstrap, "sasl.username": name, "sasl.password": PASSWORD, **SASL}
        self._admin = stack.enter_context(Admin(login))
        for topic in ("rows", *OUTPUTS):
            self._admin.topics.create(f"{name}.{topic}", partitions=PARTITIONS)
        self._admin.topics.create(f"{name}.strict", configs={"min.insync.replicas": "3"})
        self._counts = {f"{name}.{topic}": defaultdict[str, list[int]](list) for topic in OUTPUTS}  # by topic and key
        reading = {"group.id": f"{name}.judge", "isolation.level": "read_committed", "log_level": 0}
        self._consumer = stack.enter_context(closing(Consumer({**login, **reading})))
        self._consumer.assign(
            [TopicPartition(output, index, OFFSET_BEGINNING) for output in self._counts for index in range(PARTITIONS)]
        )
        jaas = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{name}" password="{PASSWORD}";'
        self._login = {"bootstrap.servers": self._place.bootstrap, "sasl.jaas.config": jaas, **SASL}
        self._file.touch()
        self._worker, self._streams = self._make_worker(free_port()), self._make_streams()
        for instance in (self._worker, self._streams):
            stack.callback(instance.kill)
            instance.start()

    def _make_worker(self, port: int) -> Worker:
        own = {kind + key: value for kind in ("", "producer.", "consumer.", "admin.") for key, value in self._login.items()}
        own |= {f"{what}.storage.topic": f"{self.name}.connect-{what}" for what in ("config", "offset", "status")}
        own["group.id"] = f"{self.name}.connect"
        source = {"connector.class": "FileStreamSource", "file": str(self._file), "topic": f"{self.name}.rows"}
        return Worker(f"{self.name}-worker", self._place, port, {"rows": source}, own=own)

    def _make_streams(self) -> Instance:
        settings = {key: value for key, value in STREAMS_SETTINGS.items() if not key.startswith("topic.")} | self._login
        settings |= {"application.id": f"{self.name}.app", "state.dir": str(self._place.state(self.name))}
        name, source = f"{self.name}-streams", HERE / "java"
        file = self._place.directory / f"{name}.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        java = [cache.java(), *JVM, *LOGGING, "-cp", f"{cache.java_classes(source)}:{cache.classpath(source)}"]
        return Instance(name, [*java, "WindowCounts", str(file), f"{self.name}."], self._place.log(name))

    def write(self, numbers: range) -> None:
        with self._file.open("a") as lines:
            lines.writelines(f"{text_of(number)}\n" for number in numbers)

    def lose_machines(self) -> None:
        """Kill and restart Connect and Streams, deleting the local state of Streams.

        Connect must fence its predecessor, and Streams must restore its stores from their changelogs.
        """
        self._worker.kill_for(0)
        self._streams.kill()
        shutil.rmtree(self._place.state(self.name))
        self._streams.start()

    def poll(self) -> int:
        """Read new output, and return the number of rows that both output topics have counted so far."""
        self._worker.revive()
        for message in self._consumer.consume(BATCH, POLL_S):
            if message.error() is None:
                self._counts[message.topic() or ""][(message.key() or b"").decode()].append(int(message.value() or 0))
        return min(sum(map(len, by_key.values())) for by_key in self._counts.values())

    def mistakes(self, rows: int) -> list[str]:
        wrong = [f"{self.name} sees {topic}" for topic in self._admin.metadata().topics if not topic.startswith(f"{self.name}.")]
        expected = Counter(text_of(number)[-1] for number in range(rows))
        for topic, by_key in self._counts.items():
            if any(counts != [*range(1, len(counts) + 1)] for counts in by_key.values()):
                wrong.append(f"{topic}: a count is skipped or repeated")
            if (counted := Counter(key[0] for key, counts in by_key.items() for _ in counts)) != expected:
                wrong.append(f"{topic}: expected were {expected}, counted are {counted}")
        return wrong


def run_tenants(rows: int, directory: Path) -> Report:
    """Run two tenants' pipelines through a rolling restart, and report their errors.

    Raises LackingError if a program is missing, and TimeoutError if one makes no progress.
    """
    directory.mkdir(parents=True, exist_ok=True)
    started, (first, *shares, last) = time.monotonic(), split(range(rows), 5)
    with cluster_with({"SECURED": "SASL_PLAINTEXT"}, super_users="User:ANONYMOUS") as cluster, ExitStack() as stack:
        teams = [Team(name, cluster, directory, stack) for name in ("shop", "ads")]
        _write(teams, first)
        _wait_for(teams, first.stop)
        for node, share in zip(cluster.nodes, shares, strict=True):
            _check(cluster, "safe-to-stop", str(node.node_id))
            _write(teams, share)
            cluster.restart(node.node_id)
            _check(cluster, "health")
            _wait_for(teams, share.stop)
        _write(teams, last)
        teams[0].lose_machines()
        _wait_for(teams, rows)
        fact = f"{rows} rows for each of two tenants in {time.monotonic() - started:.0f} s, with a rolling restart"
        return Report([fact], [sentence for team in teams for sentence in team.mistakes(rows)])


def _write(teams: Sequence[Team], numbers: range) -> None:
    for team in teams:
        team.write(numbers)


def _wait_for(teams: Sequence[Team], rows: int) -> None:
    deadline = time.monotonic() + STANDSTILL_S
    while min(counted := [team.poll() for team in teams]) < rows:
        if time.monotonic() > deadline:
            raise TimeoutError(f"the tenants have counted {counted} of {rows} rows")


def _check(cluster: ListenersCluster, *words: str) -> None:
    result = CliRunner().invoke(quorumlog, ["cluster", *words, "--wait", "120", "--bootstrap-server", cluster.bootstrap_servers])
    assert result.exit_code == 0, result.output
