"""The records of the metadata log. One decision of the controller is one batch of them, applied as a whole or not at all.

`metadata/replay.py` gives each its meaning; `proto/metadata.proto` has a message of the same name and fields for each.
"""

from enum import StrEnum
from uuid import UUID

from quorumlog.wire.ids import BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch
from quorumlog.wire.lineage import Fork
from quorumlog.wire.pairs import Standby
from quorumlog.wire.values import Value

from .access.records import AclRecord, CredentialRecord, QuotaRecord, TokenRecord
from .image import Bucket, Endpoint, Evidence, Listener, Mirrored, PartitionState, RemoteLog, TornTail, Truncation
from .links.broken import LinksRecord
from .receipts import ReceiptRecord


class CorruptRecord(Exception):
    """An error for bytes that cannot be decoded, or a record that does not fit the image. In the metadata log it is fatal."""


class ResourceKind(StrEnum):
    """The kind of resource that a setting belongs to."""

    TOPIC = "topic"
    BROKER = "broker"
    GROUP = "group"
    CLIENT_METRICS = "client-metrics"
    MIRROR = "mirror"
    SUBSCRIPTION = "subscription"
    TENANT = "tenant"


class BrokerRecord(Value, frozen=True):
    """The registration of a broker. It replaces any earlier registration of the same node id."""

    node_id: NodeId
    broker_epoch: BrokerEpoch
    incarnation_id: UUID
    storage_id: UUID
    kafka: Endpoint
    peer: Endpoint
    rack: str | None
    fenced: bool
    in_shutdown: bool
    listeners: tuple[Listener, ...] = ()
    host: str | None = None
    probation: Evidence | None = None


class BrokerChange(Value, frozen=True):
    """A change of a registered broker: it was fenced or unfenced, or began to shut down. `host` None keeps its host."""

    node_id: NodeId
    broker_epoch: BrokerEpoch
    fenced: bool
    in_shutdown: bool
    host: str | None = None


class ProbationRecord(Value, frozen=True):
    """The start of a slow broker's probation, or its end if `evidence` is None. Fencing also ends a probation."""

    node_id: NodeId
    broker_epoch: BrokerEpoch
    evidence: Evidence | None


class UnregisterBroker(Value, frozen=True):
    """The permanent removal of a broker by an operator. Replicas on it stay listed until they are moved."""

    node_id: NodeId
    broker_epoch: BrokerEpoch


class TopicRecord(Value, frozen=True):
    """The creation of a topic. Its partitions and settings follow in the same batch."""

    name: str
    topic_id: UUID


class RemoveTopic(Value, frozen=True):
    """The deletion of a topic with its partitions and settings."""

    topic_id: UUID


class PartitionRecord(Value, frozen=True):
    """The creation of a partition, with its full state."""

    state: PartitionState


class PartitionChange(Value, frozen=True, gc=False):  # it is in no cycle, and a failover makes thousands
    """A change of a partition's state. Fields that are None stay as they are.

    `leader_epoch` is set whenever the leader changes or a replica is removed.
    """

    topic_id: UUID
    partition: int
    partition_epoch: PartitionEpoch
    isr: tuple[NodeId, ...] | None = None
    elr: tuple[NodeId, ...] | None = None
    leader: NodeId | None = None
    leader_epoch: LeaderEpoch | None = None
    replicas: tuple[NodeId, ...] | None = None
    adding: tuple[NodeId, ...] | None = None
    removing: tuple[NodeId, ...] | None = None
    torn_tails: tuple[TornTail, ...] | None = None
    is_unclean: bool = False  # the new leader may lack committed records; from level 5 on


class ConfigRecord(Value, frozen=True):
    """A change of one setting of a topic, broker or other resource. `value` None deletes the setting.

    A broker's `name` is its node id in decimal, or CLUSTER_DEFAULT for all brokers.
    """

    kind: ResourceKind
    name: str
    key: str
    value: str | None


class ProducerIds(Value, frozen=True):
    """The allocation of a block of producer ids to the broker `node_id`. All ids below `next_producer_id` are now taken."""

    next_producer_id: int
    node_id: NodeId


class LevelRecord(Value, frozen=True):
    """A change of the cluster's format level. Later entries contain only what this level allows. See wire/levels.py."""

    level: int


class BucketRecord(Value, frozen=True):
    """The new state of the cluster's claim to its prefix in the object store."""

    bucket: Bucket


class RemoteRecord(Value, frozen=True):
    """The full new state of a partition's log in the object store. None means that tiered storage was switched off."""

    topic_id: UUID
    partition: int
    remote: RemoteLog | None


class MirroredRecord(Value, frozen=True):
    """The full new mirror state of a topic. None makes it an ordinary topic again."""

    topic_id: UUID
    mirrored: Mirrored | None


class LineageRecord(Value, frozen=True):
    """The full new lineage of a topic: the topics whose records it continues after a promotion or a restore."""

    topic_id: UUID
    forks: tuple[Fork, ...]


class CopiedRecord(Value, frozen=True):
    """A note that a mirror has created the item (such as an ACL) with this key, and may change or delete it.

    `mirror` None means that the item belongs to this cluster, or was deleted.
    """

    key: str
    mirror: str | None


class StandbyRecord(Value, frozen=True):
    """The full new role of a standby of this cluster. None forgets the standby."""

    standby_id: str
    standby: Standby | None


class TruncationRecord(Value, frozen=True):
    """The truncation of a topic by a reversal. The new leader epochs of its partitions follow in the same batch."""

    topic_id: UUID
    truncation: Truncation


Record = (
    BrokerRecord
    | BrokerChange
    | UnregisterBroker
    | TopicRecord
    | RemoveTopic
    | PartitionRecord
    | PartitionChange
    | ConfigRecord
    | ProducerIds
    | AclRecord
    | CredentialRecord
    | QuotaRecord
    | TokenRecord
    | LevelRecord
    | ProbationRecord
    | BucketRecord
    | RemoteRecord
    | MirroredRecord
    | LineageRecord
    | CopiedRecord
    | ReceiptRecord
    | LinksRecord
    | StandbyRecord
    | TruncationRecord
)
