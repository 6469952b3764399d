"""Requests of brokers and clients to the active controller, and its replies.

If a request names several things, each has a result of its own with Kafka's error code, in the order of the request. If a request
is refused as a whole, a `ClusterError` is raised. `proto/controller.proto` has a message of the same name for each.
"""

from enum import IntEnum
from uuid import UUID

from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.ids import BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch
from quorumlog.wire.levels import SUPPORTED, Levels
from quorumlog.wire.lineage import Fork
from quorumlog.wire.pairs import Standby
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
from .image import Bucket, DeferredSetting, Endpoint, Evidence, Listener, PartitionState, RemoteLog, TornTail
from .links.broken import BrokenLink, ReportLinks
from .records import ResourceKind
from .replicas.requests import DescribeBalance, DescribeBalanceReply, ReportLoads

NOT_YET = -1  # as a broker epoch: the previous process still has partitions, so the registration must be repeated
PRODUCER_ID_BLOCK = 1_000

# --- brokers


class RegisterBroker(Value, frozen=True):
    """A request to register a broker process that has started, with a new `incarnation_id`.

    A retry with the same id gets the same reply.
    """

    node_id: NodeId
    incarnation_id: UUID
    storage_id: UUID
    kafka: Endpoint
    peer: Endpoint
    rack: str | None = None
    listeners: tuple[Listener, ...] = ()
    host: str | None = None
    levels: Levels = SUPPORTED


class RegisterBrokerReply(Value, frozen=True):
    broker_epoch: BrokerEpoch  # or NOT_YET


class DiskShortage(IntEnum):
    """How short of room a node's disk is. Each value stops more writers than the one before it."""

    NONE = 0
    BELOW_RESERVE = 1  # records of users are refused
    BELOW_FLOOR = 2  # so are commits of offsets, new transactions, and additions to the metadata
    BELOW_LAST_FLOOR = 3  # so are all records of coordinators


class BrokerHeartbeat(Value, frozen=True):
    node_id: NodeId
    broker_epoch: BrokerEpoch
    caught_up: bool  # has applied the metadata log at least up to its own registration
    want_shutdown: bool = False
    levels: Levels = SUPPORTED  # repeated here, because a new controller does not know them
    is_busy: bool = False  # it has copied many records since its last heartbeat
    has_cpu: bool = False  # it has hardly waited for a CPU recently; False also if it does not measure that
    broken_links: tuple[BrokenLink, ...] = ()  # from this broker to all that it cannot reach
    disk_shortage: DiskShortage = DiskShortage.NONE


class BrokerHeartbeatReply(Value, frozen=True):
    fenced: bool
    may_shut_down: bool
    are_all_disks_low: bool = False  # of the live brokers


class UpdateLevel(Value, frozen=True):
    """A request to raise the level of the formats that all nodes use. See wire/levels.py."""

    level: int
    direction: str = "upgrade"  # not read any more, but a controller of version 0.6 needs it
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
    """The specification of a topic to create.

    A number that is -1 takes the cluster's default. With `assignments`, both numbers must be -1.
    """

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
    """A reference to a topic by its name, or by its id if the name is None."""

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
    """A request to grow one topic to a total of `count` partitions.

    `assignments` has the replicas of each added partition. With None, the controller places them.
    """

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
    """The way in which a setting is changed, with Kafka's numbers (KIP-339). APPEND and SUBTRACT are for lists."""

    SET = 0
    DELETE = 1
    APPEND = 2
    SUBTRACT = 3


class ConfigChange(Value, frozen=True):
    key: str
    operation: ConfigOperation
    value: str | None


class ResourceChanges(Value, frozen=True):
    """The changes to the settings of one resource, of which all or none are made.

    A broker resource is named by its node id in decimal, or "" for all brokers. With `replaces`, settings that are not named are
    deleted, as in the older AlterConfigs.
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
    """A leader's proposal of a new ISR for one partition.

    `broker_epochs` has, for each member of `new_isr`, the broker epoch in which the leader saw it in sync, or -1 if unknown. It
    is empty if none is known. A replica that has registered again since may have lost its disk, and is refused (KIP-903).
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
    """The outcome of one ISR proposal: the partition's resulting state, or an error and no state."""

    topic_id: UUID
    partition: int
    error_code: ErrorCode
    error_message: str | None
    state: PartitionState | None


class AlterIsrReply(Value, frozen=True):
    partitions: tuple[IsrResult, ...]


class ReportDamage(Value, frozen=True):
    """A replica's report that committed bytes fail their CRC, so that it must leave the ISR and the ELR.

    With `torn_tail`, the replica does not know whether the invalid bytes had been committed. With `is_full`, nothing is
    damaged: it is a leader without room, and leaves only if a member of the ISR has more.
    """

    node_id: NodeId
    broker_epoch: BrokerEpoch
    topic_id: UUID
    partition: int
    torn_tail: TornTail | None = None
    is_full: bool = False


class ReportDamageReply(Value, frozen=True):
    """The controller's reply to a damaged replica, with the partition's resulting state.

    If `excluded`, the replica is in neither the ISR nor the ELR, and may fetch the records again. Otherwise it keeps its log: it
    is the last complete replica, or its torn tail is not decided yet.
    """

    excluded: bool
    state: PartitionState


class Handover(Value, frozen=True):
    """A leader's finding that a follower has a more complete log of one partition."""

    topic_id: UUID
    partition: int
    leader_epoch: LeaderEpoch
    follower: NodeId
    follower_broker_epoch: BrokerEpoch
    incomplete: tuple[NodeId, ...] = ()  # they are no longer complete; empty if the leader stays eligible
    partition_epoch: PartitionEpoch = -1  # in which the logs were compared


class HandoverRequest(Value, frozen=True):
    """A leader's request to move its partitions to more complete replicas. See `replicas/handovers.py`."""

    node_id: NodeId
    broker_epoch: BrokerEpoch
    partitions: tuple[Handover, ...]


class ReportSlowNode(Value, frozen=True):
    """A leader's report that its commits wait for a slow node, which may be the leader itself.

    `broker_epoch` is that of the reporter.
    """

    node_id: NodeId
    broker_epoch: BrokerEpoch
    evidence: Evidence
    lacks_cpu: bool = False  # the leader reports its own pauses, and they were waits for a CPU


class TopicPartitions(Value, frozen=True):
    topic: str
    partitions: tuple[int, ...]


class ElectLeaders(Value, frozen=True):
    """A request for preferred elections, or for unclean ones if `preferred` is False. `partitions` None means all.

    An unclean election gives a partition without a leader to any live replica, which may lose records.
    """

    preferred: bool
    partitions: tuple[TopicPartitions, ...] | None = None


class ElectionResult(Value, frozen=True):
    topic: str
    partition: int
    error_code: ErrorCode
    error_message: str | None


class ElectLeadersReply(Value, frozen=True):
    """The result of each requested election. A request for all partitions omits those that needed none."""

    partitions: tuple[ElectionResult, ...]


class Reassignment(Value, frozen=True):
    """The target replicas of one partition, preferred leader first. `target` None cancels the reassignment in progress."""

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
    """The result for each partition: whether its move was started or cancelled. The image shows the progress."""

    partitions: tuple[ReassignmentResult, ...]


class ClaimBucket(Value, frozen=True):
    """A request to record the cluster's claim to its bucket. The first bucket id that the controller receives is kept."""

    bucket: Bucket


class ExtendRemote(Value, frozen=True):
    """A leader's request to record a new manifest of uploaded objects, which continues the one named by `based_on_*`."""

    topic_id: UUID
    partition: int
    leader_epoch: LeaderEpoch
    based_on_epoch: LeaderEpoch
    based_on_sequence: int
    remote: RemoteLog


class TrimRemote(Value, frozen=True):
    """A leader's request to delete a tiered partition's records below an offset. It needs no access to the object store."""

    topic_id: UUID
    partition: int
    leader_epoch: LeaderEpoch
    start_offset: int


# --- mirrors


class MirrorTopic(Value, frozen=True):
    """A request to create or update a mirrored topic, with the partitions, settings and lineage of the source's topic."""

    mirror: str
    name: str
    source_id: UUID
    partitions: int
    configs: tuple[ConfigEntry, ...]  # an entry without a value removes the setting
    lineage: tuple[Fork, ...] = ()
    deferred: tuple[DeferredSetting, ...] = ()
    inherited: tuple[str, ...] = ()  # see `Mirrored`


class MirrorReport(Value, frozen=True):
    """The mirroring progress of one partition, as its leader reports it."""

    partition: int
    leader_epoch: LeaderEpoch
    stop: str | None = None  # why it has diverged
    caught_up_ms: int = 0  # see `Mirrored`; 0: as before
    has_ended: bool = False  # the batches that end its mirror are committed
    source_epoch: LeaderEpoch | None = None  # see `Mirrored`; None: as before
    has_caught_up: bool = False  # it has had all records of the source
    copied_end: int = 0  # with `has_ended`: the records below this offset are the source's


class ReportMirrored(Value, frozen=True):
    """A leader's report of the mirroring progress of its partitions of one topic."""

    topic_id: UUID
    partitions: tuple[MirrorReport, ...]


class NoteCopied(Value, frozen=True):
    """A request to record the keys of items (such as ACLs) that a mirror is about to create, or has deleted."""

    mirror: str
    added: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()


class PinSource(Value, frozen=True):
    """A request to store the identity of a mirror's source, or a newer description of the same cluster."""

    mirror: str
    identity: str  # `ClusterIdentity.as_text`


class AnnounceStandby(Value, frozen=True):
    """A request to store the role that a standby of this cluster has announced."""

    standby: Standby


class Unpair(Value, frozen=True):
    """An operator's request to end the pair with the standby whose mirror has this name."""

    mirror: str


class TruncateTopic(Value, frozen=True):
    """A request to discard the records of a topic from these offsets on, one for each partition, and to mirror it."""

    topic_id: UUID
    source_id: UUID
    ends: tuple[int, ...]


class ReplaceTopic(Value, frozen=True):
    """A request to replace a topic with an empty one of at most so many partitions, before a mirror copies it again."""

    topic_id: UUID
    partitions: int


class Done(Value, frozen=True):
    """The empty reply, for requests that return no data and for decisions without a request."""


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
    | ReportLinks
    | ClaimBucket
    | ExtendRemote
    | TrimRemote
    | MirrorTopic
    | ReportMirrored
    | NoteCopied
    | PinSource
    | AnnounceStandby
    | Unpair
    | TruncateTopic
    | ReplaceTopic
    | HandoverRequest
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
