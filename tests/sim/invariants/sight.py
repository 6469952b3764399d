"""The basic types of the invariants: the view of the cluster, its changes, the base class and the violation."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from quorumlog.metadata.image import Image, PartitionState
from quorumlog.node.node import Node
from quorumlog.wire.ids import TopicIdPartition
from tests.fakes.disk import SimDisk

from .copies import ObservedReplica
from .voters import VoterTrack


@dataclass(slots=True)
class ClusterObservation:
    """A read-only view of the nodes and disks between two instants of virtual time."""

    now: float  # seconds of the simulation
    nodes: Mapping[int, Node]  # those whose process lives
    disks: Mapping[int, SimDisk]
    moved: Sequence[int]  # nodes that ran since the last look


class Violation(AssertionError):
    """Raised when an invariant does not hold. `name` identifies the invariant."""

    def __init__(self, name: str, message: str) -> None:
        super().__init__(f"{name}: {message}")
        self.name = name
        self.message = message


class NodeIncarnation(NamedTuple):
    """Identifies one process of a node. Each restart increments `number`."""

    node_id: int
    number: int

    def __str__(self) -> str:
        return f"node {self.node_id} (process {self.number})"


@dataclass(slots=True)
class ClusterChanges:
    """The changes of replicas, metadata and voters since the invariants were last checked."""

    copies: list[ObservedReplica] = field(default_factory=list)  # whose replica moved
    keys: dict[TopicIdPartition, None] = field(default_factory=dict)  # partitions whose replicas must be checked again
    states: list[tuple[PartitionState | None, PartitionState]] = field(default_factory=list)  # committed, before and after
    images: list[tuple[NodeIncarnation, Image, Image]] = field(
        default_factory=list
    )  # that a node applied: its last one, its new one
    controllers: list[tuple[NodeIncarnation, int]] = field(default_factory=list)  # who is active, in which term
    voters: list[tuple[NodeIncarnation, VoterTrack]] = field(default_factory=list)
    acknowledged: list[tuple[str, int, int]] = field(default_factory=list)  # to clients: topic, partition, last offset

    def __bool__(self) -> bool:
        return bool(self.copies or self.keys or self.images or self.controllers or self.voters or self.acknowledged)


class Invariant:
    """The base class of the simulator's safety checks. `look` is called whenever the cluster has changed."""

    name = "unnamed"

    def look(self, news: ClusterChanges) -> None:
        """Check the invariant against the latest changes, and raise Violation if it does not hold."""

    def on_quorum_wiped(self, node_id: int) -> None:
        """Forget the node's persisted Raft state, because it has been erased."""

    def finish(self) -> None:
        """Run the final check, after all faults and clients have ended. Raises Violation."""

    def broken(self, message: str) -> Violation:
        return Violation(self.name, message)
