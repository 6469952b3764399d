"""The records of the metadata log. One decision of the controller is one batch of them, applied as a whole or not at all.

`metadata/replay.py` gives each its meaning; `proto/metadata.proto` has a message of the same name and fields for each.
"""

from enum import StrEnum
from uuid import UUID

from quorumlog.wire.ids import BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch
from quorumlog.wire.lineage import Fork
from quorumlog.wire.values import Value

from .access.records import AclRecord, CredentialRecord, QuotaRecord, TokenRecord
from .image import Bucket, Endpoint, Evidence, Listener, Mirrored, PartitionState, RemoteLog, TornTail


class CorruptRecord(Exception):
    """Bytes that are no record, or a record that does not fit the image before it. In the metadata log: stop the node."""


class ResourceKind(StrEnum):
    """What a setting belongs to."""

    TOPIC = "topic"
    BROKER = "broker"
    GROUP = "group"
    CLIENT_METRICS = "client-metrics"
    MIRROR = "mirror"
    SUBSCRIPTION = "subscription"
    TENANT = "tenant"


class BrokerRecord(Value, frozen=True):
    """A broker came, or came again; replaces what was known of this node id."""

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
    """A registered broker was fenced, let back, or began to shut down. `host` None is "as before"."""

    node_id: NodeId
    broker_epoch: BrokerEpoch
    fenced: bool
    in_shutdown: bool
    host: str | None = None


class ProbationRecord(Value, frozen=True):
    """A registered broker counts as slow. Without evidence, its probation ends. Fencing ends it, too."""

    node_id: NodeId
    broker_epoch: BrokerEpoch
    evidence: Evidence | None


class UnregisterBroker(Value, frozen=True):
    """An operator removed a broker for good. Replicas on it stay listed until they are moved."""

    node_id: NodeId
    broker_epoch: BrokerEpoch


class TopicRecord(Value, frozen=True):
    """A topic, as yet without partitions and settings; those follow in the same batch."""

    name: str
    topic_id: UUID


class RemoveTopic(Value, frozen=True):
    """The topic, its partitions and its settings are gone."""

    topic_id: UUID


class PartitionRecord(Value, frozen=True):
    """A new partition, whole."""

    state: PartitionState


class PartitionChange(Value, frozen=True):
    """What changed in a partition; None is "as before". `leader_epoch` is given whenever the leader changes or a replica goes."""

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


class ConfigRecord(Value, frozen=True):
    """A setting of a topic or a group (by name) or of brokers (by node id in decimal, or CLUSTER_DEFAULT); None takes it back."""

    kind: ResourceKind
    name: str
    key: str
    value: str | None


class ProducerIds(Value, frozen=True):
    """Ids below `next_producer_id` are given out, the newest block of them to `node_id`."""

    next_producer_id: int
    node_id: NodeId


class LevelRecord(Value, frozen=True):
    """From here on, the log may contain everything that this level allows, and no more. See levels.py."""

    level: int


class BucketRecord(Value, frozen=True):
    bucket: Bucket


class RemoteRecord(Value, frozen=True):
    """The remote log of a partition, whole. None: tiered storage was switched off."""

    topic_id: UUID
    partition: int
    remote: RemoteLog | None


class MirroredRecord(Value, frozen=True):
    """How a topic is mirrored, whole. None: it is an ordinary topic again."""

    topic_id: UUID
    mirrored: Mirrored | None


class LineageRecord(Value, frozen=True):
    """The lineage of a topic, whole."""

    topic_id: UUID
    forks: tuple[Fork, ...]


class CopiedRecord(Value, frozen=True):
    """A mirror has created the thing with this key, and may change or delete it. None: it belongs to this cluster, or is gone."""

    key: str
    mirror: str | None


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
)
