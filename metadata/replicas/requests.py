"""What brokers report for the balance of the cluster, and what the controller says about it.

`proto/controller.proto` has a message of the same name and fields for each.
"""

from dataclasses import dataclass
from uuid import UUID

from quorumlog.wire.ids import BrokerEpoch, NodeId

UNKNOWN = -1


@dataclass(frozen=True, slots=True)
class TopicLoads:
    """One entry of each tuple per partition."""

    topic_id: UUID
    partitions: tuple[int, ...]
    size_bytes: tuple[int, ...]  # of one replica
    bytes_per_s: tuple[int, ...]  # that producers write; UNKNOWN if the leader has just begun to measure


@dataclass(frozen=True, slots=True)
class ReportLoads:
    """A broker reports the partitions that it leads. The controller keeps this in memory only."""

    node_id: NodeId
    broker_epoch: BrokerEpoch
    topics: tuple[TopicLoads, ...]
    has_more: bool = False  # thousands are reported in parts, from level 3 on
    only_changes: bool = False  # from level 4 on: those that were reported without traffic, and are unchanged, are left out


@dataclass(frozen=True, slots=True)
class DescribeBalance:
    """Describe the balance, and plan what would improve it, without any change."""


@dataclass(frozen=True, slots=True)
class NodeLoad:
    """What a node has. A leader's traffic is what it receives from producers and sends to followers."""

    node_id: NodeId
    replicas: int
    leaders: int  # partitions of which it is the preferred leader
    disk_bytes: int
    traffic_bytes_per_s: int


@dataclass(frozen=True, slots=True)
class PlannedMove:
    """`target` has either one node in the place of another, or the same nodes with another one first: the preferred leader."""

    topic: str
    partition: int
    replicas: tuple[NodeId, ...]
    target: tuple[NodeId, ...]
    copied_bytes: int
    reason: str


@dataclass(frozen=True, slots=True)
class DescribeBalanceReply:
    """`waits_for` is the reason why nothing can be moved now, or empty. `is_complete`: the plan has no more moves than these."""

    is_continuous: bool
    is_running: bool
    waits_for: str
    moving: tuple[str, ...]  # topic-partition
    before: tuple[NodeLoad, ...]
    after: tuple[NodeLoad, ...]
    moves: tuple[PlannedMove, ...]
    is_complete: bool
