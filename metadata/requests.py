"""Requests of brokers and clients to the active controller, and its replies.

If a request names several things, each has a result of its own with Kafka's error code, in the order of the request. If a request
is refused as a whole, a `ClusterError` is raised. `proto/controller.proto` has a message of the same name for each.
"""

from enum import IntEnum, StrEnum
from uuid import UUID

from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.ids import BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch
from quorumlog.wire.lineage import Fork
from quorumlog.wire.values import Value

from .access.requests import (
    AlterCredentials,
    AlterQuotas,
    CreateAcls,
    DeleteAcls,
    DeleteAclsReply,
    DeleteTokens,
    ItemResults,
    PutToken,
)
from .image import Bucket, Endpoint, Evidence, Listener, PartitionState, RemoteLog, TornTail
from .levels import Levels
from .records import ResourceKind
from .replicas.requests import DescribeBalance, DescribeBalanceReply, ReportLoads

NOT_YET = -1  # as a broker epoch: the process before has partitions left, so the registration must be repeated
PRODUCER_ID_BLOCK = 1_000

# --- brokers


class RegisterBroker(Value, frozen=True):
    """At the start of a process, with a new `incarnation_id`. A retry with the same one is answered alike."""

    node_id: NodeId
    incarnation_id: UUID
    storage_id: UUID
    kafka: Endpoint
    peer: Endpoint
    rack: str | None = None
    listeners: tuple[Listener, ...] = ()
    host: str | None = None
    levels: Levels | None = None


class RegisterBrokerReply(Value, frozen=True):
    broker_epoch: BrokerEpoch  # or NOT_YET


class BrokerHeartbeat(Value, frozen=True):
    node_id: NodeId
    broker_epoch: BrokerEpoch
    caught_up: bool  # has applied the metadata log at least up to its own registration
    want_shutdown: bool = False
    levels: Levels | None = None  # again: a new controller does not know them
    is_busy: bool = False  # it has copied many records since its last heartbeat
    has_cpu: bool = False  # it has hardly waited for a CPU of late; False also if it does not measure that


class BrokerHeartbeatReply(Value, frozen=True):
    fenced: bool
    may_shut_down: bool


class Direction(StrEnum):
    """Of a change of the level (KIP-778)."""

    UPGRADE = "upgrade"
    SAFE_DOWNGRADE = "safe downgrade"  # refused if metadata would be lost
    UNSAFE_DOWNGRADE = "unsafe downgrade"


class UpdateLevel(Value, frozen=True):
    """Let all nodes use the formats of another level: see levels.py."""

    level: int
    direction: Direction = Direction.UPGRADE
    validate_only: bool = False


class UnregisterBroker(Value, frozen=True):
    node_id: NodeId


class AllocateProducerIds(Value, frozen=True):
    node_id: NodeId
    broker_epoch: BrokerEpoch


class AllocateProducerIdsReply(Value, frozen=True):
    first: int
    count: int


# --- topics


class PartitionAssignment(Value, frozen=True):
    partition: int
    replicas: tuple[NodeId, ...]


class ConfigEntry(Value, frozen=True):
    key: str
    value: str | None


class NewTopic(Value, frozen=True):
    """-1 takes the cluster's default. With assignments, both numbers must be -1."""

    name: str
    num_partitions: int = -1
    replication_factor: int = -1
    assignments: tuple[PartitionAssignment, ...] | None = None
    configs: tuple[ConfigEntry, ...] = ()


class CreateTopics(Value, frozen=True):
    topics: tuple[NewTopic, ...]
    validate_only: bool = False


class CreatedTopic(Value, frozen=True):
    name: str
    topic_id: UUID
    error_code: ErrorCode
    error_message: str | None
    num_partitions: int  # -1 with an error
    replication_factor: int  # -1 with an error


class CreateTopicsReply(Value, frozen=True):
    topics: tuple[CreatedTopic, ...]


class TopicReference(Value, frozen=True):
    """A topic by its name, or by its id where the name is None."""

    name: str | None = None
    topic_id: UUID | None = None


class DeleteTopics(Value, frozen=True):
    topics: tuple[TopicReference, ...]


class DeletedTopic(Value, frozen=True):
    name: str | None
    topic_id: UUID | None
    error_code: ErrorCode
    error_message: str | None


class DeleteTopicsReply(Value, frozen=True):
    topics: tuple[DeletedTopic, ...]


class NewPartitions(Value, frozen=True):
    """`count` is the total afterwards. `assignments` has the replicas of each added partition; None lets us place them."""

    name: str
    count: int
    assignments: tuple[tuple[int, ...], ...] | None = None


class CreatePartitions(Value, frozen=True):
    topics: tuple[NewPartitions, ...]
    validate_only: bool = False


class TopicResult(Value, frozen=True):
    name: str
    error_code: ErrorCode
    error_message: str | None


class CreatePartitionsReply(Value, frozen=True):
    topics: tuple[TopicResult, ...]


# --- settings


class ConfigOperation(IntEnum):
    """With Kafka's numbers (KIP-339). APPEND and SUBTRACT are for lists."""

    SET = 0
    DELETE = 1
    APPEND = 2
    SUBTRACT = 3


class ConfigChange(Value, frozen=True):
    key: str
    operation: ConfigOperation
    value: str | None


class ResourceChanges(Value, frozen=True):
    """All or none of `changes` are made. A broker resource is named by its node id in decimal, or "" for all brokers.

    `replaces`: what is not named is taken back (the older AlterConfigs).
    """

    kind: ResourceKind
    name: str
    changes: tuple[ConfigChange, ...]
    replaces: bool = False


class AlterConfigs(Value, frozen=True):
    resources: tuple[ResourceChanges, ...]
    validate_only: bool = False


class ResourceResult(Value, frozen=True):
    kind: ResourceKind
    name: str
    error_code: ErrorCode
    error_message: str | None


class AlterConfigsReply(Value, frozen=True):
    resources: tuple[ResourceResult, ...]


# --- replicas and leaders


class IsrProposal(Value, frozen=True):
    """What the leader wants as ISR.

    `broker_epochs` says, for each of `new_isr` in order, in which registration the leader saw that replica in sync; -1 where it
    does not know, empty for none. A replica that registered since may have lost its disk and is refused (KIP-903).
    """

    topic_id: UUID
    partition: int
    leader_epoch: LeaderEpoch
    partition_epoch: PartitionEpoch
    new_isr: tuple[NodeId, ...]
    broker_epochs: tuple[BrokerEpoch, ...] = ()


class AlterIsr(Value, frozen=True):
    node_id: NodeId
    broker_epoch: BrokerEpoch
    partitions: tuple[IsrProposal, ...]


class IsrResult(Value, frozen=True):
    """The resulting state, or None with an error."""

    topic_id: UUID
    partition: int
    error_code: ErrorCode
    error_message: str | None
    state: PartitionState | None


class AlterIsrReply(Value, frozen=True):
    partitions: tuple[IsrResult, ...]


class ReportDamage(Value, frozen=True):
    """This replica found committed bytes that fail their CRC, and must not count as complete any more.

    With `torn_tail` it does not know whether the bytes that are not sound had been committed.
    """

    node_id: NodeId
    broker_epoch: BrokerEpoch
    topic_id: UUID
    partition: int
    torn_tail: TornTail | None = None


class ReportDamageReply(Value, frozen=True):
    """`excluded`: the replica counts as complete no more and may refetch. Otherwise it is the last one and stays as it is."""

    excluded: bool
    state: PartitionState


class ReportSlowNode(Value, frozen=True):
    """A leader's commits wait for this node, which may be the leader itself. `broker_epoch` is the reporter's."""

    node_id: NodeId
    broker_epoch: BrokerEpoch
    evidence: Evidence
    lacks_cpu: bool = False  # the leader reports its own pauses, and they were waits for a CPU


class TopicPartitions(Value, frozen=True):
    topic: str
    partitions: tuple[int, ...]


class ElectLeaders(Value, frozen=True):
    """Give leadership to the preferred replicas, or (not `preferred`) to any live one, which may lose records. None is all."""

    preferred: bool
    partitions: tuple[TopicPartitions, ...] | None = None


class ElectionResult(Value, frozen=True):
    topic: str
    partition: int
    error_code: ErrorCode
    error_message: str | None


class ElectLeadersReply(Value, frozen=True):
    """With partitions=None, those that needed no election are left out."""

    partitions: tuple[ElectionResult, ...]


class Reassignment(Value, frozen=True):
    """Where a partition's replicas are to be, the preferred leader first; None takes back the reassignment under way."""

    topic: str
    partition: int
    target: tuple[int, ...] | None


class AlterReassignments(Value, frozen=True):
    partitions: tuple[Reassignment, ...]
    allow_replication_factor_change: bool = True


class ReassignmentResult(Value, frozen=True):
    topic: str
    partition: int
    error_code: ErrorCode
    error_message: str | None


class AlterReassignmentsReply(Value, frozen=True):
    """Says that the moves have begun, or been taken back; the image shows how far they are."""

    partitions: tuple[ReassignmentResult, ...]


class ClaimBucket(Value, frozen=True):
    """The first id that the controller receives stays."""

    bucket: Bucket


class ExtendRemote(Value, frozen=True):
    """A leader has written a new manifest, which continues the one with the given stamp."""

    topic_id: UUID
    partition: int
    leader_epoch: LeaderEpoch
    based_on_epoch: LeaderEpoch
    based_on_sequence: int
    remote: RemoteLog


class TrimRemote(Value, frozen=True):
    """A leader deletes the records below an offset. This needs no object store."""

    topic_id: UUID
    partition: int
    leader_epoch: LeaderEpoch
    start_offset: int


# --- mirrors


class MirrorTopic(Value, frozen=True):
    """A topic as the source of a mirror has it."""

    mirror: str
    name: str
    source_id: UUID
    partitions: int
    configs: tuple[ConfigEntry, ...]
    lineage: tuple[Fork, ...] = ()


class MirrorReport(Value, frozen=True):
    partition: int
    leader_epoch: LeaderEpoch
    stop: str | None = None  # why it has diverged
    caught_up_ms: int = 0  # see `Mirrored`; 0: as before
    has_ended: bool = False  # the batches that end its mirror are committed
    source_epoch: LeaderEpoch | None = None  # see `Mirrored`; None: as before
    has_caught_up: bool = False  # it has had all records of the source
    copied_end: int = 0  # with `has_ended`: the records below this offset are the source's


class ReportMirrored(Value, frozen=True):
    """From the leader of these partitions."""

    topic_id: UUID
    partitions: tuple[MirrorReport, ...]


class NoteCopied(Value, frozen=True):
    """The keys of things that a mirror is about to create, and of those that it has deleted."""

    mirror: str
    added: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()


class Done(Value, frozen=True):
    """An empty reply: to UnregisterBroker, and for decisions without a request."""


Request = (
    RegisterBroker
    | BrokerHeartbeat
    | UnregisterBroker
    | AllocateProducerIds
    | CreateTopics
    | DeleteTopics
    | CreatePartitions
    | AlterConfigs
    | AlterIsr
    | ReportDamage
    | ElectLeaders
    | AlterReassignments
    | CreateAcls
    | DeleteAcls
    | AlterCredentials
    | AlterQuotas
    | PutToken
    | DeleteTokens
    | ReportLoads
    | DescribeBalance
    | UpdateLevel
    | ReportSlowNode
    | ClaimBucket
    | ExtendRemote
    | TrimRemote
    | MirrorTopic
    | ReportMirrored
    | NoteCopied
)

Reply = (
    RegisterBrokerReply
    | BrokerHeartbeatReply
    | AllocateProducerIdsReply
    | CreateTopicsReply
    | DeleteTopicsReply
    | CreatePartitionsReply
    | AlterConfigsReply
    | AlterIsrReply
    | ReportDamageReply
    | ElectLeadersReply
    | AlterReassignmentsReply
    | ItemResults
    | DeleteAclsReply
    | DescribeBalanceReply
    | Done
)
