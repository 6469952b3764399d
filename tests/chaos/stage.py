"""The context in which faults are injected: the target cluster, its metadata, and the choice of a node by role."""

import random
import time
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import StrEnum

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from quorumlog.admin import Admin, AdminError
from tests.chaos.targets import Target, TargetError
from tests.support.waiting import wait_until

METADATA_TIMEOUT_S = 3.0  # of one try, which may have met a node that is cut off
METADATA_TRIES_S = 20.0
EXIT_TIMEOUT_S = 10.0
POLL_S = 0.1
TRANSACTIONS_TOPIC = "__transaction_state"


class ClusterMisbehaved(Exception):
    """The error that fails a chaos round because the cluster did not behave as required."""


class Role(StrEnum):
    """The role of the node that a fault affects. It is chosen in advance, and resolved to a node at injection time."""

    LEADER = "leader"
    """The node that leads most partitions."""
    CONTROLLER = "controller"
    COORDINATOR = "coordinator"
    """The node that coordinates some of the transactions."""
    RANDOM = "random"


@dataclass(frozen=True, slots=True)
class Victim:
    """The choice of a fault's node: a role, and a random `number` that selects among several candidates.

    Faults also use `number` for other choices, such as a peer or a topic.
    """

    role: Role
    number: int

    @classmethod
    def draw(cls, rng: random.Random) -> Victim:
        return cls(rng.choice(list(Role)), rng.randrange(1 << 16))

    def __str__(self) -> str:
        return str(self.role)


@dataclass(frozen=True, slots=True)
class PartitionLeader:
    """The leader, replicas and ISR of one partition, from the metadata. `leader` is -1 if there is none."""

    topic: str
    partition: int
    leader: int
    replicas: tuple[int, ...]
    in_sync: tuple[int, ...]

    @property
    def key(self) -> str:
        """The partition's name in a history, in the form "topic-partition"."""
        return f"{self.topic}-{self.partition}"


class FaultContext:
    """The target cluster of one chaos round, with the metadata queries and waits that faults need.

    `lost` holds the nodes that must not restart, because their quorum state is damaged.
    """

    def __init__(self, target: Target) -> None:
        self.target = target
        self.lost: set[int] = set()

    @property
    def living(self) -> tuple[int, ...]:
        return tuple(node for node in self.target.nodes if node not in self.lost)

    def places(self) -> list[PartitionLeader]:
        """Return the metadata of all partitions. Raises ClusterMisbehaved if no node responds in time."""
        deadline = time.monotonic() + METADATA_TRIES_S
        while True:
            try:
                return _places(self.target.bootstrap)
            except KafkaException as error:
                if time.monotonic() > deadline:
                    raise ClusterMisbehaved(f"no metadata within {METADATA_TRIES_S:g} s: {error}") from error

    def leader(self) -> int:
        """Return the node that leads the most partitions, or the lowest id in a tie."""
        counts = Counter(place.leader for place in self.places() if place.leader >= 0)
        return min(counts, key=lambda node: (-counts[node], node), default=self.target.nodes[0])

    def node_of(self, victim: Victim) -> int:
        match victim.role:
            case Role.LEADER:
                return self.leader()
            case Role.CONTROLLER:
                return self.target.active_controller()
            case Role.COORDINATOR:
                return self.coordinator(victim.number)
            case Role.RANDOM:
                return self.living[victim.number % len(self.living)]

    def coordinator(self, number: int) -> int:
        """Return the transaction coordinator that `number` selects, or the busiest leader if there is no coordinator."""
        leaders = [place.leader for place in self.places() if place.topic == TRANSACTIONS_TOPIC and place.leader >= 0]
        return leaders[number % len(leaders)] if leaders else self.leader()

    def others(self, node: int) -> tuple[int, ...]:
        return tuple(other for other in self.target.nodes if other != node)

    def wait_in_sync(self, timeout_s: float) -> float:
        """Wait until all replicas are in sync, except on lost nodes, and return the seconds waited.

        Raises ClusterMisbehaved on a timeout.
        """
        started = time.monotonic()
        while True:
            behind = [place for place in self.places() if set(place.in_sync) != {*place.replicas} - self.lost]
            took = time.monotonic() - started
            if not behind:
                return took
            if took > timeout_s:
                shown = [f"node {node} is on probation: {evidence}" for node, evidence in self.on_probation().items()]
                shown += [f"{place.key} led by {place.leader}, in sync {place.in_sync}" for place in behind[:6]]
                raise ClusterMisbehaved(
                    f"{len(behind)} partitions are not in sync {timeout_s:g} s after healing: {'; '.join(shown)}"
                )
            time.sleep(POLL_S)

    def on_probation(self) -> Mapping[int, str]:
        """Return the nodes that the cluster considers slow, each with the evidence, or nothing if the request fails."""
        try:
            with Admin(self.target.bootstrap, timeout_s=METADATA_TIMEOUT_S) as admin:
                return admin.nodes.on_probation()
        except AdminError:
            return {}

    def wait_for(self, what: str, is_so: Callable[[], bool], timeout_s: float) -> None:
        """Wait until `is_so` returns true, and raise ClusterMisbehaved on a timeout."""
        wait_until(is_so, what, timeout_s=timeout_s, pause_s=POLL_S, raises=ClusterMisbehaved)

    def has_exited(self, node: int, timeout_s: float = EXIT_TIMEOUT_S) -> bool:
        """Wait up to `timeout_s` for the node's process to exit, and return whether it did."""
        deadline = time.monotonic() + timeout_s
        while self.target.is_running(node) and time.monotonic() < deadline:
            time.sleep(POLL_S)
        return not self.target.is_running(node)

    def starts(self, node: int) -> bool:
        """Start a node whose data may be damaged, and return whether it became ready. If it did not, kill it."""
        try:
            self.target.start_node(node)
        except TargetError:
            self.target.kill(node)
            return False
        return True


def _places(bootstrap: str) -> list[PartitionLeader]:
    # Use a new client for each request, because an old one would keep trying an unresponsive node.
    metadata = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0}).list_topics(timeout=METADATA_TIMEOUT_S)
    return [
        PartitionLeader(name, index, partition.leader, tuple(partition.replicas), tuple(partition.isrs))
        for name, topic in sorted(metadata.topics.items())
        for index, partition in sorted(topic.partitions.items())
    ]
