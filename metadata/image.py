"""The cluster image: what every node knows of brokers, topics and partitions after a given entry of the metadata log.

An image never changes; `metadata/replay.py` makes the next one. The maps are persistent (persistent.py), so that an
image costs nothing to keep, to share between threads, and to speculate on.
"""

from dataclasses import dataclass, field
from enum import StrEnum
from uuid import UUID

from quorumlog.wire.ids import BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionEpoch
from quorumlog.wire.levels import FIRST
from quorumlog.wire.lineage import Fork
from quorumlog.wire.pairs import Standby

from .access.entries import AccessImage
from .links.broken import Links
from .log_order import LogEnd
from .persistent import PersistentMap
from .receipts import Receipts
from .replica_index import ReplicaIndex

NO_LEADER = -1
FIRST_BROKER_EPOCH = 1  # of the first registration in a new cluster
CLUSTER_DEFAULT = ""  # the config resource name that stands for every broker


@dataclass(frozen=True, slots=True)
class Endpoint:
    host: str
    port: int

    @property
    def address(self) -> str:
        """`host:port` for messages, with an IPv6 host in brackets."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@dataclass(frozen=True, slots=True)
class Listener:
    """One Kafka listener of a broker, and its address for clients (KIP-103)."""

    name: str
    host: str
    port: int


class Symptom(StrEnum):
    """The kind of delay for which a node is reported as slow."""

    ACKNOWLEDGMENTS = "acknowledgments"  # as a leader sees them
    SYNCS = "syncs"  # as the node itself sees them, as a leader
    PAUSES = "pauses"  # of its event loop


@dataclass(frozen=True, slots=True)
class Evidence:
    """The measured delay for which a node was reported as slow, and the node that reported it. See `probations.py`."""

    reporter: NodeId
    symptom: Symptom
    delay_ms: int  # at least
    others_ms: int  # at most, for a majority of the replicas and the same records

    def __str__(self) -> str:
        others = f"and a majority of the replicas had them after less than {self.others_ms} ms"
        match self.symptom:
            case Symptom.ACKNOWLEDGMENTS:
                return f"node {self.reporter} waited at least {self.delay_ms} ms for it to acknowledge records, {others}"
            case Symptom.SYNCS:
                return f"its disk needed at least {self.delay_ms} ms to sync records, {others}"
            case Symptom.PAUSES:
                return f"its process pauses repeatedly, once for {self.delay_ms} ms"


@dataclass(frozen=True, slots=True)
class Broker:
    """A registered broker. Each registration gets a greater `broker_epoch` than any before. It identifies the process."""

    node_id: NodeId
    broker_epoch: BrokerEpoch
    incarnation_id: UUID  # random, new at each start of the process
    storage_id: UUID  # random, chosen when the data directory was formatted: another id means another disk
    kafka: Endpoint  # as clients of its first listener reach it
    peer: Endpoint  # as nodes reach it
    rack: str | None
    fenced: bool  # leads nothing, is in no ISR, is not shown to clients
    in_shutdown: bool  # requested a controlled shutdown: leads nothing any more
    listeners: tuple[Listener, ...] = ()  # all; none if the broker registered before there were several
    host: str | None = None  # the machine, if several nodes can share one
    probation: Evidence | None = None  # while it counts as slow

    def endpoint(self, listener: str) -> Endpoint | None:
        """Return the broker's address for clients of the named listener, or None if it has no such listener.

        A broker that registered without a list of listeners has one address, `kafka`, which is returned for every name.
        """
        if not self.listeners:
            return self.kafka
        return next(
            (Endpoint(candidate.host, candidate.port) for candidate in self.listeners if candidate.name == listener), None
        )


@dataclass(frozen=True, slots=True)
class TornTail:
    """A complete replica's report that the last bytes of its log were invalid after a crash. See `torn_tails.py`."""

    node_id: NodeId
    last_epoch: LeaderEpoch  # of the last valid batch
    end_offset: Offset  # the log is valid below this offset

    @property
    def log_end(self) -> LogEnd:
        return LogEnd(self.last_epoch, self.end_offset)


@dataclass(frozen=True, slots=True)
class PartitionState:
    """The replicas, leader and ISR of one partition. `replay.check_partition` checks the invariants."""

    topic_id: UUID
    partition: int
    replicas: tuple[NodeId, ...]  # in order of preference, so the first is the preferred leader; never empty
    isr: tuple[NodeId, ...]  # in-sync replicas, sorted: a commit waits for them, so each has every committed record
    elr: tuple[NodeId, ...]  # eligible leader replicas (KIP-966), sorted: not in the ISR, but with every committed record
    leader: NodeId  # a member of the ISR, or NO_LEADER while none can be elected
    leader_epoch: LeaderEpoch  # rises when the leader changes, a replica is removed, or tiered storage is switched off
    partition_epoch: PartitionEpoch  # rises with each change of this state
    adding: tuple[NodeId, ...] = ()  # sorted; replicas that a reassignment adds (KIP-455)
    removing: tuple[NodeId, ...] = ()  # sorted; replicas that a reassignment removes once all others are in sync
    torn_tails: tuple[TornTail, ...] = ()  # sorted by node; of members of the ISR and the ELR, while nobody leads
    unclean_epoch: LeaderEpoch = 0  # the leader epoch that the last unclean election began; 0 if there was none

    @property
    def has_move_in_sync(self) -> bool:
        """Whether the partition is moving, and all its target replicas are in the ISR."""
        return self.is_moving and set(self.target) <= set(self.isr)

    @property
    def is_moving(self) -> bool:
        """Whether a reassignment is in progress. `replicas` is then the union of the original and the target replicas."""
        return bool(self.adding or self.removing)

    @property
    def original(self) -> tuple[int, ...]:
        """The replicas from before the current reassignment; all replicas if there is none."""
        return tuple(node for node in self.replicas if node not in self.adding)

    @property
    def target(self) -> tuple[int, ...]:
        """The replicas that remain after the current reassignment; all replicas if there is none."""
        return tuple(node for node in self.replicas if node not in self.removing)


@dataclass(frozen=True, slots=True)
class Topic:
    name: str
    topic_id: UUID
    partitions: PersistentMap[int, PartitionState] = field(default_factory=PersistentMap)


def collision_key(name: str) -> str:
    """Return the name with each '.' replaced by '_'. Names with the same key would get the same metric names."""
    return name.replace(".", "_")


@dataclass(frozen=True, slots=True)
class Bucket:
    """The cluster's claim to a prefix in an object store. A cluster id would not do: a new cluster may be given the same one."""

    bucket_id: UUID
    is_claimed: bool  # the store has an object with this id
    is_behind: bool = False  # the store had newer metadata of this cluster: it has lost some, or is a copy of another


@dataclass(frozen=True, slots=True)
class RemoteLog:
    """The range and size of a partition's records in the object store, and the manifest that lists their objects."""

    start_offset: Offset = 0  # earlier records are deleted, in the store and on the nodes
    end_offset: Offset = 0
    last_epoch: LeaderEpoch = -1  # of the last record
    size: int = 0  # bytes of batches
    manifest_epoch: LeaderEpoch = -1  # -1: there is no manifest yet
    manifest_sequence: int = -1

    @property
    def manifest(self) -> tuple[LeaderEpoch, int]:
        """The stamp that identifies the current manifest: its leader epoch and its sequence number."""
        return self.manifest_epoch, self.manifest_sequence

    @property
    def has_records(self) -> bool:
        return self.start_offset < self.end_offset


@dataclass(frozen=True, slots=True)
class MirrorStop:
    """A partition that a mirror no longer copies because it has diverged from the source, and the reason."""

    partition: int
    reason: str


@dataclass(frozen=True, slots=True)
class DeferredSetting:
    """A setting of the source's topic that a standby applies when it takes over, because a mirrored topic cannot have it."""

    key: str
    value: str


@dataclass(frozen=True, slots=True)
class Mirrored:
    """The state of a topic that a mirror copies from another cluster.

    The topic becomes an ordinary one when the mirroring of all its partitions has ended.
    """

    mirror: str
    source_id: UUID  # of the topic there; zero if that cluster has no topic ids
    ended: tuple[int, ...] = ()  # sorted; partitions that take producers again
    stops: tuple[MirrorStop, ...] = ()  # sorted; partitions that have diverged from the source
    caught_up_ms: tuple[int, ...] = ()  # by partition, of compacted topics: a time whose records the copy has
    source_epochs: tuple[LeaderEpoch, ...] = ()  # by partition: the copy is a prefix of the source's log in this leader epoch
    beginning: tuple[int, ...] = ()  # sorted; partitions that have never had all records of the source
    deferred: tuple[DeferredSetting, ...] = ()
    inherited: tuple[str, ...] = ()  # sorted; own settings that are defaults in both clusters, and are removed at the end

    def source_epoch(self, partition: int) -> LeaderEpoch:
        """Return the source's leader epoch in which the partition's copy is a prefix of the source's log, or -1 if unknown."""
        return self.source_epochs[partition] if partition < len(self.source_epochs) else -1

    def caught_up_at(self, partition: int) -> int:
        """Return the time (ms) up to which the partition's copy has the source's records, or 0 if unknown."""
        return self.caught_up_ms[partition] if partition < len(self.caught_up_ms) else 0


@dataclass(frozen=True, slots=True)
class Truncation:
    """The last truncation of a topic by a reversal. The tuples have one item for each partition that the topic had then.

    Each replica discards the records from `ends` on that were written before `epochs`, however late it learns of this.
    """

    ends: tuple[Offset, ...]
    epochs: tuple[LeaderEpoch, ...]


@dataclass(frozen=True, slots=True)
class Image:
    """An immutable snapshot of all cluster metadata after one entry of the metadata log."""

    cluster_id: str
    index: int = 0  # of the last metadata log entry that is in it
    level: int = FIRST  # of the formats that all nodes support: see wire/levels.py
    time_ms: int = 0  # when the controller decided on that entry, by its wall clock; 0: not known
    brokers: PersistentMap[NodeId, Broker] = field(default_factory=PersistentMap)
    topics: PersistentMap[str, Topic] = field(default_factory=PersistentMap)
    topic_names: PersistentMap[UUID, str] = field(default_factory=PersistentMap)
    topic_configs: PersistentMap[str, PersistentMap[str, str]] = field(default_factory=PersistentMap)
    # By node id in decimal, or CLUSTER_DEFAULT.
    broker_configs: PersistentMap[str, PersistentMap[str, str]] = field(default_factory=PersistentMap)
    # By group id; the group need not exist.
    group_configs: PersistentMap[str, PersistentMap[str, str]] = field(default_factory=PersistentMap)
    # By the name of the subscription.
    client_metrics_configs: PersistentMap[str, PersistentMap[str, str]] = field(default_factory=PersistentMap)
    access: AccessImage = field(default_factory=AccessImage)
    next_producer_id: int = 0  # all lower ids have been given to brokers
    next_broker_epoch: BrokerEpoch = FIRST_BROKER_EPOCH  # greater than the epoch of every registration so far
    bucket: Bucket | None = None
    # The index of the last upgrade to level 4 with a bucket: since then, commit markers have notes. A draft does not know it.
    notes_from: int = field(default=0, compare=False)
    # Hides the names of tenants in metrics. It is set with the first tenant at level 4, and stays. A draft does not know it.
    pseudonym_key: bytes = field(default=b"", compare=False, repr=False)
    # Distinguishes the cluster from others with its id, from level 5 on (wire/identity.py). A draft does not know it.
    incarnation: str = field(default="", compare=False)
    # By topic id and partition.
    remotes: PersistentMap[UUID, PersistentMap[int, RemoteLog]] = field(default_factory=PersistentMap)
    # By the mirror's name; with secrets.
    mirror_configs: PersistentMap[str, PersistentMap[str, str]] = field(default_factory=PersistentMap, repr=False)
    mirrored: PersistentMap[str, Mirrored] = field(default_factory=PersistentMap)  # by topic
    # By group id; with secrets.
    subscription_configs: PersistentMap[str, PersistentMap[str, str]] = field(default_factory=PersistentMap, repr=False)
    lineages: PersistentMap[str, tuple[Fork, ...]] = field(default_factory=PersistentMap)  # by topic, oldest first
    # The name of the mirror that has created an ACL, a tenant or the like, by a key that identifies the item.
    copied: PersistentMap[str, str] = field(default_factory=PersistentMap)
    receipts: Receipts = field(default_factory=Receipts, repr=False)
    links: Links = field(default_factory=Links)
    standbys: PersistentMap[str, Standby] = field(default_factory=PersistentMap)  # of this cluster, by their ids
    truncations: PersistentMap[str, Truncation] = field(default_factory=PersistentMap)  # by topic
    # These two are derived from `topics`. The second has the names with a '.' by their `collision_key`.
    replica_index: ReplicaIndex = field(default_factory=ReplicaIndex, compare=False, repr=False)
    dotted_names: PersistentMap[str, str] = field(default_factory=PersistentMap, compare=False, repr=False)

    def mirror_of(self, topic: str, partition: int) -> str | None:
        """Return the name of the mirror that alone may append to this partition, or None if it is not mirrored."""
        mirrored = self.mirrored.get(topic)
        return None if mirrored is None or partition in mirrored.ended else mirrored.mirror

    def remote(self, topic_id: UUID, partition: int) -> RemoteLog | None:
        """Return what the object store has of a partition, or None if nothing is recorded."""
        remotes = self.remotes.get(topic_id)
        return None if remotes is None else remotes.get(partition)

    def topic(self, name: str) -> Topic | None:
        return self.topics.get(name)

    def requested_name(self, name: str | None, topic_id: UUID) -> str:
        """Return the name of a topic that a request identifies by its name or by its id. It is empty if the id is unknown."""
        return name if name is not None else self.topic_names.get(topic_id, "")

    def partition(self, name: str, partition: int) -> PartitionState | None:
        topic = self.topics.get(name)
        return topic.partitions.get(partition) if topic else None

    def leader_of(self, name: str, partition: int) -> NodeId:
        """Return the partition's leader, or NO_LEADER if it has none or does not exist."""
        state = self.partition(name, partition)
        return NO_LEADER if state is None else state.leader

    def broker(self, node_id: NodeId) -> Broker | None:
        return self.brokers.get(node_id)

    def is_live(self, node_id: NodeId) -> bool:
        """Return whether the broker is registered and not fenced."""
        broker = self.brokers.get(node_id)
        return broker is not None and not broker.fenced

    def live_nodes(self) -> list[NodeId]:
        """Return the sorted ids of the brokers for which `is_live` holds."""
        return sorted(filter(self.is_live, self.brokers))

    def is_on_probation(self, node_id: NodeId) -> bool:
        broker = self.brokers.get(node_id)
        return broker is not None and broker.probation is not None
