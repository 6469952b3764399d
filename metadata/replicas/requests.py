"""The balancer's requests and replies: load reports of brokers, and the description of the balance.

`proto/controller.proto` has a message of the same name and fields for each.
"""

from dataclasses import dataclass
from uuid import UUID

from quorumlog.wire.ids import BrokerEpoch, NodeId

UNKNOWN = -1


@dataclass(frozen=True, slots=True)
class TopicLoads:
    """The sizes and write rates of some partitions of one topic, as parallel tuples with one entry per partition."""

    topic_id: UUID
    partitions: tuple[int, ...]
    size_bytes: tuple[int, ...]  # of one replica
    bytes_per_s: tuple[int, ...]  # that producers write; UNKNOWN if the leader has just begun to measure


@dataclass(frozen=True, slots=True)
class ReportLoads:
    """A broker's report of the sizes and write rates of the partitions that it leads. The controller keeps it in memory only."""

    node_id: NodeId
    broker_epoch: BrokerEpoch
    topics: tuple[TopicLoads, ...]
    has_more: bool = False  # thousands are reported in parts
    only_changes: bool = False  # those that were reported without traffic, and are unchanged, are left out


@dataclass(frozen=True, slots=True)
class DescribeBalance:
    """A request for the nodes' loads and the moves that would balance them. It changes nothing."""


@dataclass(frozen=True, slots=True)
class NodeLoad:
    """The replicas, leaders, bytes on disk and traffic of one node.

    A leader's traffic is what it receives from producers and sends to followers.
    """

    node_id: NodeId
    replicas: int
    leaders: int  # partitions of which it is the preferred leader
    disk_bytes: int
    traffic_bytes_per_s: int


@dataclass(frozen=True, slots=True)
class PlannedMove:
    """One step of a balancing plan, which moves a replica or the leadership of a partition.

    `target` is `replicas` with one node replaced, or the same nodes with another preferred leader first.
    """

    topic: str
    partition: int
    replicas: tuple[NodeId, ...]
    target: tuple[NodeId, ...]
    copied_bytes: int
    reason: str


@dataclass(frozen=True, slots=True)
class DescribeBalanceReply:
    """The balancer's status, its planned moves, and the nodes' loads before and after them.

    `waits_for` is the reason why nothing can move now, or empty. `is_complete` means that `moves` is the whole plan.
    """

    is_continuous: bool
    is_running: bool
    waits_for: str
    moving: tuple[str, ...]  # the balancer's moves in progress, each as topic-partition:node
    before: tuple[NodeLoad, ...]
    after: tuple[NodeLoad, ...]
    moves: tuple[PlannedMove, ...]
    is_complete: bool
