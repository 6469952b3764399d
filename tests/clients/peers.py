"""The two clusters on which the client scenarios run: quorumlog, and Apache Kafka as the reference."""

from pathlib import Path
from typing import Any, Protocol, Self

from confluent_kafka.admin import AdminClient

from quorumlog.local.layout import ReservedPorts
from tests.clients.access import LISTENER, PROTOCOL, Access, SecuredListener
from tests.clients.kafka_peer import SETTINGS, KafkaCluster
from tests.cluster.listeners import ListenersCluster
from tests.cluster.raw import bugs_in
from tests.cluster.segments import segment_files


class Peer(Protocol):
    """The interface of a three-node quorumlog or Apache Kafka cluster on which client scenarios run.

    The node ids are 1 to 3. The settings are the defaults, except for shorter waits.
    """

    name: str
    bootstrap_servers: str
    admin: Any
    access: Access  # of the clients under test; `bootstrap_servers` and `admin` are for the scenarios

    def __enter__(self) -> Self: ...
    def __exit__(self, *error: Any) -> None: ...
    def kill(self, node_id: int) -> None: ...
    def start(self, node_id: int) -> None: ...
    def pid(self, node_id: int) -> int | None: ...
    def log(self, node_id: int) -> str: ...
    def segments(self, topic: str, partition: int) -> list[Path]: ...
    def bugs(self) -> list[str]:
        """Return the lines of the nodes' logs that indicate a bug in the server."""
        ...


class _Nodes[Cluster: (ListenersCluster, KafkaCluster)]:
    """The base class with the startup, shutdown and node controls that the quorumlog and Kafka clusters share."""

    _cluster: Cluster
    _gate: SecuredListener | None

    def __enter__(self) -> Self:
        self._cluster.__enter__()
        self.bootstrap_servers = self._cluster.bootstrap_servers
        self.admin = AdminClient({"bootstrap.servers": self.bootstrap_servers})
        if self._gate is None:
            self.access = Access(self.bootstrap_servers)
        else:
            self.access = self._gate.admit(self.admin, self._cluster.bootstrap(LISTENER))
        return self

    def __exit__(self, *error: Any) -> None:
        self._cluster.__exit__(*error)
        if self._gate is not None:
            self._gate.close()

    def kill(self, node_id: int) -> None:
        self._cluster.kill(node_id)

    def start(self, node_id: int) -> None:
        self._cluster.start(node_id)

    def pid(self, node_id: int) -> int | None:
        return self._cluster.pid(node_id)

    def log(self, node_id: int) -> str:
        return self._cluster.log(node_id)


class Quorumlog(_Nodes[ListenersCluster]):
    name = "quorumlog"

    def __init__(self, *, secure: bool = False) -> None:
        self._gate = SecuredListener() if secure else None
        self._ports = ReservedPorts(3)
        settings = {name.replace(".", "_"): value for name, value in SETTINGS.items() if name.startswith(("group.", "offsets."))}
        settings |= self._gate.quorumlog_settings if self._gate else {}
        protocols = {LISTENER: PROTOCOL} if secure else {}
        more: dict[str, object] = {**settings, "leader_rebalance_interval_s": 0, "num_partitions": 2}
        more["session_timeout_ms"] = 9_000  # Kafka's default: a busy machine must not move leaders; a kill is noticed at once
        self._cluster = ListenersCluster(protocols, self._ports, 3, **more)

    def __exit__(self, *error: Any) -> None:
        super().__exit__(*error)
        self._ports.release()

    def segments(self, topic: str, partition: int) -> list[Path]:
        return segment_files(self._cluster.nodes[0].data_dir, topic, partition)

    def bugs(self) -> list[str]:
        return list(bugs_in(self._cluster))


class Kafka(_Nodes[KafkaCluster]):
    name = "Apache Kafka"

    def __init__(self, *, secure: bool = False) -> None:
        self._gate = SecuredListener() if secure else None
        settings = {"num.partitions": "2", "auto.leader.rebalance.enable": "false"}
        settings |= self._gate.kafka_settings if self._gate else {}
        self._cluster = KafkaCluster(settings=settings, protocols={LISTENER: PROTOCOL} if secure else {})

    def segments(self, topic: str, partition: int) -> list[Path]:
        return self._cluster.segments(topic, partition)

    def bugs(self) -> list[str]:
        return []


class MakePeer(Protocol):
    def __call__(self, *, secure: bool = False) -> Peer:
        """Create a cluster for the scenarios. With `secure`, the clients under test authenticate over TLS."""
        ...


PEERS: dict[str, MakePeer] = {"quorumlog": Quorumlog, "kafka": Kafka}
