"""The values that the Helm chart passes to its programs, and derived names. `templates/_helpers.tpl` writes the same fields."""

from pathlib import Path

import msgspec

from quorumlog.admin import Admin

KAFKA_PORT, EXTERNAL_PORT, PEER_PORT, HTTP_PORT = 9092, 9094, 9192, 9292
FIRST_VOTERS = (1, 2, 3)  # the same for any number of replicas, so that scaling changes no node's settings
ADMIN, AGENT, METRICS = "admin", "agent", "metrics"  # users, and the endings of the names of their Secrets
FOUNDING = "founding"  # only while this Secret exists may empty volumes begin a cluster
RESET = "reset"  # only while this Secret exists may the password of the admin be reset
RESET_ADDRESS = "127.0.0.1:9099"
# A pod is a host. Its first node has the number of the pod as its id. Pod 2 can also have the nodes 202 to 299.
IDS_PER_POD = 100
FURTHER_PORTS = {KAFKA_PORT: 19091, PEER_PORT: 19191, HTTP_PORT: 19291, EXTERNAL_PORT: 19391}  # plus the node's position


def pod_of(node: int) -> int:
    """Return the number of a node's pod."""
    return node // IDS_PER_POD or node


def position_of(node: int) -> int:
    """Return the position of a node in its pod, counted from 1."""
    return node % IDS_PER_POD if node > IDS_PER_POD else 1


def suffix_of(node: int) -> str:
    """Return the ending of the names of a node's container and files: none for the first node of a pod, then "-2" and so on."""
    return "" if position_of(node) == 1 else f"-{position_of(node)}"


def port_of(node: int, first_port: int) -> int:
    """Return the port that a node has in place of `first_port`, which is that of the first node of its pod."""
    return first_port if position_of(node) == 1 else FURTHER_PORTS[first_port] + position_of(node)


def nodes_of_pod(pod: int, nodes_per_pod: int) -> list[int]:
    return [pod, *(pod * IDS_PER_POD + position for position in range(2, nodes_per_pod + 1))]


def nodes_of_pods(replicas: int, nodes_per_pod: int) -> list[int]:
    """Return the ids of all nodes of a release."""
    return [node for pod in range(1, replicas + 1) for node in nodes_of_pod(pod, nodes_per_pod)]


class ChartError(Exception):
    """The error of a step of the Helm chart that cannot be done. The message says what the operator can do."""


class External(msgspec.Struct, frozen=True, rename="camel"):
    """How clients outside Kubernetes reach the nodes. `{id}` in the host stands for the number of the pod."""

    host: str
    first_node_port: int | None = None

    def address(self, node: int) -> str:
        port = port_of(node, EXTERNAL_PORT) if self.first_node_port is None else self.first_node_port + node - 1
        return f"{self.host.replace('{id}', str(pod_of(node)))}:{port}"


class Release(msgspec.Struct, frozen=True, rename="camel"):
    """The values of a Helm release that are part of each node's pod, so that a change restarts the nodes."""

    name: str
    namespace: str
    cluster_id: str
    drain_seconds: int
    rack_label: str
    has_metrics_user: bool
    settings: dict[str, str | int | bool]
    external: External | None = None
    maintenance: bool = False  # the pods have their volumes and settings, but run no node
    can_recover: bool = False  # false with the chart of 0.4, whose Roles allow neither pods nor the Secret `reset`
    nodes_per_pod: int = 1

    def secret(self, suffix: str) -> str:
        """Return the name of the release's Secret with this suffix."""
        return f"{self.name}-{suffix}"

    def node_secret(self, node: int) -> str:
        return self.secret(f"node-{node}")

    def pod_name(self, node: int) -> str:
        return f"{self.name}-{pod_of(node)}"

    def host(self, node: int) -> str:
        return f"{self.pod_name(node)}.{self.name}-nodes.{self.namespace}.svc"

    def connect(self, user: str, password: str, ca_file: Path) -> Admin:
        """Return an admin client that logs in to the release's cluster as `user`."""
        return Admin(
            {
                "bootstrap.servers": ",".join(f"{self.host(node)}:{KAFKA_PORT}" for node in FIRST_VOTERS),
                "security.protocol": "SASL_SSL",
                "ssl.ca.location": str(ca_file),
                "sasl.mechanism": "SCRAM-SHA-512",
                "sasl.username": user,
                "sasl.password": password,
            }
        )


class Certificate(msgspec.Struct, frozen=True):
    """A certificate to issue into a Secret: for a node, or, without `node`, for the console or the gateway."""

    secret: str
    hosts: list[str]
    node: int | None = None


class DesiredState(msgspec.Struct, frozen=True):
    """The desired state of a release that only the jobs receive, because it changes with the number of nodes.

    With cert-manager, `certificates` is empty.
    """

    replicas: int
    days: int
    certificates: list[Certificate]
    fixed: dict[str, str] = {}  # the values that an upgrade cannot change
    template: str = ""  # the digest of the nodes' pod
    forced: bool = False  # the value `forceRestart` in the chart of 0.4
    overrides: dict[str, str] = {}  # the values that apply once, if they are set
    revision: int = 0  # of Helm. A rollback has that of its target, and `helm template` always has 1.
    ca_config_map: str = ""  # the ConfigMap that gets the CA's certificate
