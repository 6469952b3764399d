"""The names and types of the reports in which a node describes its state. The node and `admin/` share them.

Kafka's protocol has no place for such data. A report is therefore a read-only setting with a JSON value, which DescribeConfigs
returns only if it is requested by name (`node/leading/reports.py`). A later version may add fields, and removes none.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from itertools import count, takewhile
from typing import Any, NamedTuple, NotRequired, TypedDict
from uuid import UUID

import msgspec

from .ids import TopicPartition
from .lineage import Fork
from .wording import counted


class ReportName[T](NamedTuple):
    """The name of a report that a node returns through DescribeConfigs. `T` is the type of its JSON value."""

    name: str
    argument: str = ""  # a pattern for the text that follows the name in a request; its group is the argument


def text_in(values: Mapping[str, str | None], name: str) -> str | None:
    """Return the JSON text of the report `name` from the settings in a response, or None if it is absent.

    A large report comes in the pieces NAME.part.0, NAME.part.1 and so on, which are joined.
    """
    return "".join(takewhile(bool, (values.get(f"{name}.part.{number}") or "" for number in count()))) or values.get(name)


# --- of a topic


@dataclass(frozen=True, slots=True)
class Compaction:
    """The compaction state of one replica. `last_run_ms` is -1 if it was never compacted.

    `problem` says why its compaction makes no progress.
    """

    partition: int
    node: int
    dirty_ratio: float
    last_run_ms: int
    request_met: int
    problem: str = ""
    cleaned_to: int | None = None  # below this offset, each key occurs only once; None from a node of 0.6
    purged_to: int | None = None  # from this offset on, no tombstone was removed; None from a node of 0.6


@dataclass(frozen=True, slots=True)
class Verification:
    """The progress and result of checking one replica's log for damage.

    A replica fetches invalid batches again. It `is_irreplaceable` while that repair is stalled, and `problem` then says why.
    """

    partition: int
    node: int
    size: int
    left_bytes: int
    request: int
    is_requested: bool
    damaged_segments: int
    is_irreplaceable: bool
    problem: str = ""
    is_repairing: bool = False  # it looks for the extent of its damage, or for copies, and is not stalled

    @property
    def result(self) -> str:
        if self.is_irreplaceable:
            return f"damaged, and not repaired: {self.problem or 'see the log of its node'}"
        return "repaired" if self.damaged_segments else "valid"


@dataclass(frozen=True, slots=True)
class ReplicaGroup:
    """Replicas that agree with each other, in a partition whose replicas differ."""

    nodes: tuple[int, ...]
    count: int = 0  # the records in the parts that differ; of a compacted log, the keys that have a value
    open_from: int | None = None  # the first offset of a transaction that is open here, and has ended on another replica


@dataclass(frozen=True, slots=True)
class Difference:
    """How the replicas of a partition differ, somewhere from `start_offset` to below `end_offset`."""

    kind: str  # records, keys (of a compacted log) or transaction
    start_offset: int
    end_offset: int
    groups: tuple[ReplicaGroup, ...]

    def __str__(self) -> str:
        described = []
        for group in self.groups:
            nodes = f"node {group.nodes[0]} has" if len(group.nodes) == 1 else f"nodes {', '.join(map(str, group.nodes))} have"
            if self.kind != "transaction":
                described.append(f"{nodes} {counted(group.count, 'key' if self.kind == 'keys' else 'record')}")
            elif group.open_from is None:
                described.append(f"{nodes} the end of each transaction")
            else:
                described.append(f"{nodes} missed the end of the transaction at offset {group.open_from}")
        return f"in offsets {self.start_offset} to {self.end_offset - 1}, {' and '.join(described)}"


@dataclass(frozen=True, slots=True)
class ReplicaComparison:
    """The result of the last comparison of one partition's replicas, as its leader `node` reports it."""

    topic: str
    partition: int
    node: int
    request: int  # the operator's request that it has met
    is_running: bool  # another comparison is due, or has begun
    bytes_read: int  # it changes while the node's comparisons progress
    uncompared: dict[str, str]  # the replicas that were left out: the reason, by node id
    difference: Difference | None = None
    is_overdue: bool = False  # the last comparison has left out an in-sync replica, or the next one does not end

    def result_of(self, node: int) -> str:
        """Return what the comparison says about the replica on a node."""
        if self.difference is not None and any(node in group.nodes for group in self.difference.groups):
            return "differs"
        return "not compared" if str(node) in self.uncompared else "agrees"


@dataclass(frozen=True, slots=True)
class CorruptRecords:
    """A range of offsets that one replica cannot read. `problem` says why it cannot be repaired, or is empty."""

    topic: str
    partition: int
    node: int
    start_offset: int
    end_offset: int  # the first offset after the range
    problem: str

    def __str__(self) -> str:
        return f"offsets {self.start_offset} to {max(self.start_offset, self.end_offset - 1)} of {self.topic}-{self.partition}"


@dataclass(frozen=True, slots=True)
class BucketCheck:
    """The progress and result of a leader's check of one partition's objects in the bucket.

    `loss` names the records that the leader could not upload again.
    """

    partition: int
    node: int
    request: int
    is_requested: bool
    left_bytes: int
    damaged_objects: int
    loss: str | None

    @property
    def result(self) -> str:
        return "records are lost" if self.loss else "repaired" if self.damaged_objects else "valid"


@dataclass(frozen=True, slots=True)
class TierReport:
    """The tiered storage state of one partition, as its leader sees it.

    The lag is the data that waits for its upload; `lag_ms` is the age of the oldest part of it.
    """

    partition: int
    local_start_offset: int
    remote_end_offset: int  # -1: nothing is uploaded
    local_bytes: int
    remote_bytes: int
    lag_bytes: int
    lag_ms: int
    error: str | None

    @property
    def total_bytes(self) -> int:
        """The size of the partition: the uploaded bytes and those that wait for their upload. Each offset counts once."""
        return self.remote_bytes + self.lag_bytes


@dataclass(frozen=True, slots=True)
class ReplicaTier(TierReport):
    """The tiered storage state of one replica, which can be a leader or a follower."""

    is_leader: bool
    start_offset: int


@dataclass(frozen=True, slots=True)
class Waiting:
    """The number and size of the delayed records that wait in one partition. `now_ms` is the time on its leader."""

    partition: int
    waiting: int
    bytes: int
    next_due_ms: int | None
    now_ms: int


@dataclass(frozen=True, slots=True)
class EntryRange:
    """The part of a partition's log whose entries give the delayed records that wait at an offset, if they are replayed."""

    partition: int
    start: int  # the first entry that may have a waiting record, or else the high watermark
    valid_from: int  # at earlier offsets, records of entries below `start` may have waited too
    removed_to: int  # retention or compaction may have removed entries below this offset


class WaitingRecordReport(TypedDict):
    offset: int
    due_ms: int
    id: str  # in hexadecimal digits, as the key
    key: str | None
    bytes: int


class Lineage(TypedDict):
    topic_id: str
    forks: list[dict[str, Any]]  # the fields of each `Fork`, oldest first


def lineage_report(topic_id: UUID, forks: Sequence[Fork]) -> Lineage:
    return {"topic_id": str(topic_id), "forks": [asdict(fork) | {"topic_id": str(fork.topic_id)} for fork in forks]}


def forks_in(report: Lineage) -> tuple[Fork, ...]:
    """Parse and validate the forks in a lineage report. Raises ValueError.

    A mirror stores what its source reports, so the numbers must fit into a metadata record.
    """
    forks = msgspec.convert(report["forks"], tuple[Fork, ...])
    if not all(
        0 <= 1 + number < 1 << bits
        for fork in forks
        for numbers, bits in ((fork.ends, 63), (fork.epochs, 31))
        for number in numbers
    ):
        raise ValueError("an offset or a leader epoch is out of range")
    return forks


LINEAGE = ReportName[Lineage]("quorumlog.lineage")  # also of a subscription, for its topic
COMPACTIONS = ReportName[list[Compaction]]("quorumlog.compaction.state")
PURGE_SETTINGS = ("cleanup.policy", "delete.retention.ms")
"""The names of the topic settings that say whether, and when, compaction purges tombstones.

A reader needs them and the report COMPACTIONS to notice a missed tombstone, so READ on the topic is enough to describe them.
"""
CORRUPT_RECORDS = ReportName[list[CorruptRecords]]("quorumlog.corrupt.records")
VERIFICATIONS = ReportName[list[Verification]]("quorumlog.scrub.state")
COMPARISONS = ReportName[list[ReplicaComparison]]("quorumlog.comparison.state")
BUCKET_CHECKS = ReportName[list[BucketCheck]]("quorumlog.remote.scrub.state")
TIERS = ReportName[list[ReplicaTier]]("quorumlog.remote.state")
WAITING_COUNTS = ReportName[list[Waiting]]("quorumlog.delay.state")
ENTRY_RANGES = ReportName[list[EntryRange]]("quorumlog.delay.entries")
WAITING_RECORDS = ReportName[list[WaitingRecordReport]]("quorumlog.delay.waiting", ":(.*)")
"""The argument is JSON: `partition`, and either `id`, or `after`, the due time and the offset of the last record seen."""


# --- of a broker


class ObjectStoreReport(TypedDict):
    """The state of a node's access to the object store, with its upload lag and the size of its cache."""

    state: str  # off, starting, ok, failing or refused
    error: str | None
    failing_ms: int
    lag_bytes: int
    lag_ms: int
    cache_bytes: int
    interval_ms: NotRequired[int]  # for which records wait on purpose, so that objects are large
    losses: NotRequired[list[str]]  # retained records that have no valid copy. Without another error, the first is the `error`


class Http(TypedDict):
    port: int
    tls: bool


class NodeReport(TypedDict):
    version: str
    certificates: dict[str, int]  # by use: the Unix time at which it expires
    http: Http


class ChangedLogLevel(TypedDict):
    level: str
    resets_in_s: int


class LogLevelsReport(TypedDict):
    configured: str  # the level to which the root logger returns
    changed: dict[str, ChangedLogLevel]  # by logger


class SetAside(TypedDict):
    """Records that a node has moved to a directory under `stray/`, although they were or may have been committed."""

    directory: str
    topic: str
    partition: int
    time_ms: int
    reason: str


class NodeLocation(TypedDict):
    host: str | None
    rack: str | None


@dataclass(frozen=True, slots=True)
class DiskSample:
    """The counters of a node's disk, `age_s` before the report. `host/disk_counters.py` describes them."""

    age_s: float
    slow_sync_ms: int  # the total duration of the node's slow syncs
    own_bytes: int
    device_bytes: int
    device_requests: int
    device_wait_ms: int
    dirty_bytes: int


@dataclass(frozen=True, slots=True)
class DiskActivityReport:
    """The recent samples of a node's disk, oldest first. Each field is empty if the node's machine does not show it."""

    machine: str
    device: str
    samples: list[DiskSample]


@dataclass(frozen=True, slots=True)
class BrokenLinkReport:
    """A broken link between two running nodes: `source` cannot connect to `target` at `address`."""

    source: int
    target: int
    address: str
    cause: str

    def __str__(self) -> str:
        return f"node {self.source} cannot reach node {self.target} at {self.address}: {self.cause}"


@dataclass(frozen=True, slots=True)
class DiskUses:
    """The bytes of a node's disk by their use. They add up to its size."""

    topics: int = 0
    internal_topics: int = 0  # groups and transactions, with their snapshots
    journal: int = 0
    store: int = 0  # RocksDB, which also has the log of the metadata quorum
    raft: int = 0  # the snapshot of the metadata
    cache: int = 0  # of tiered storage
    copies: int = 0  # files that a compaction or a repair is writing, and logs that are being deleted
    stray: int = 0
    ballast: int = 0
    other: int = 0  # other programs, and the file system itself
    reserve: int = 0  # free, but not for records
    free: int = 0


STORE = ReportName[ObjectStoreReport]("quorumlog.remote.store")
FACTS = ReportName[NodeReport]("quorumlog.node.facts")
LOG_LEVELS = ReportName[LogLevelsReport]("quorumlog.node.log.levels")
PLACES = ReportName[dict[str, NodeLocation]]("quorumlog.node.places")  # by node id
DISK_ACTIVITY = ReportName[DiskActivityReport]("quorumlog.node.disk.activity")
DISK_USES = ReportName[DiskUses]("quorumlog.node.disk.uses")
SET_ASIDE = ReportName[list[SetAside]]("quorumlog.node.set.aside")
PROBATIONS = ReportName[dict[str, str]]("quorumlog.node.probations")  # the evidence, by node id
BROKEN_LINKS = ReportName[list[BrokenLinkReport]]("quorumlog.node.broken.links")
BALANCE = ReportName[dict[str, Any]]("quorumlog.balance.state")  # the fields of the controller's reply to DescribeBalance
EVENTS = ReportName[dict[str, Any]]("quorumlog.events", r"(?:\.(\d{1,18}))?")  # node/reports/events.py describes a page


# --- of a mirror


@dataclass(frozen=True, slots=True)
class MirrorProgressReport:
    """The progress of a mirror in one partition.

    `source_end` and `lag_records` are -1 until its leader has reached the source.
    """

    topic: str
    partition: int
    state: str  # starting, copying, failing (it may pass), stopped (it needs an operator), paused or ending
    reason: str | None
    high_watermark: int
    source_end: int
    lag_records: int
    lag_ms: int
    checked_ms_ago: int | None
    open_transactions: int
    complete_ms_ago: int | None = None  # the copy has every record that the source had at that time

    @property
    def place(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


@dataclass(frozen=True, slots=True)
class MirrorState:
    """The state of one mirror, as one node reports it."""

    topics: dict[str, int]  # with the number of their partitions that are still mirrored
    synced_ms_ago: int | None
    problems: Sequence[str]
    partitions: Sequence[MirrorProgressReport]  # that the node leads
    differences: Sequence[str]  # from the source, which the mirror does not remove
    positions_ms_ago: int | None = None  # when the copied offsets of groups were read
    source_change: str | None = None  # why the source is taken for another cluster
    is_ready: bool = False  # the node's part could take over now
    cut_id: str | None = None  # the cut of the source at which the node's partitions and groups are
    completed_cut_id: str | None = None  # the last cut that the node has applied on all nodes
    is_applying_cut: bool = False
    omissions: Sequence[str] = ()  # the source's topics and groups that the mirror leaves out or cannot see
    kept_settings: Sequence[str] = ()  # that topics inherit at the source, but keep as their own here
    held_topics: Sequence[str] = ()  # that a paused mirror keeps read-only, and has not begun to copy


@dataclass(frozen=True, slots=True)
class VerifiedPartitionReport:
    """The progress of comparing one mirrored partition's records with those of the source."""

    topic: str
    partition: int
    start_offset: int
    offset: int
    end_offset: int
    is_finished: bool = False
    difference: str | None = None
    problem: str | None = None  # why the comparison does not advance

    @property
    def place(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


@dataclass(frozen=True, slots=True)
class TransactionPart:
    """A transaction of the source in one mirrored partition."""

    producer_id: int  # -1: the leader does not know the transactions before `offset`
    topic: str
    partition: int
    offset: int  # of its commit marker, or of its first record if it is open
    is_open: bool


MIRROR = ReportName[MirrorState]("quorumlog.mirror.state")
MIRROR_VERIFICATION = ReportName[list[VerifiedPartitionReport]](
    "quorumlog.mirror.verification", r":((?:all|new):\w{1,32}:[\w.,-]*)"
)
"""The argument says whether verified records are compared again, and has an id and the topics (none: all). The node works on a
verification for as long as it is requested.
"""
MIRROR_TRANSACTIONS = ReportName[list[TransactionPart]]("quorumlog.mirror.transactions", r":(\d{1,18})")
"""The open transactions, and those whose commits were copied recently. The argument says how recently, in milliseconds."""


# --- of all brokers, for a mirror in another cluster


class CutTopic(NamedTuple):
    """The end offsets of one topic in a cut, in the order of its partitions."""

    topic_id: str  # in hexadecimal
    ends: list[int]


class CutOffset(NamedTuple):
    """The committed offset of a group in one partition, at the time of a cut."""

    group_id: str
    topic: str
    partition: int
    offset: int
    metadata: str


@dataclass(frozen=True, slots=True)
class TransactionCut:
    """The ends of all partitions and the offsets of transactional groups, at a time when no transaction was partly committed."""

    topics: dict[str, CutTopic]
    offsets: list[CutOffset]


@dataclass(frozen=True, slots=True)
class PasswordVersion:
    """A value that changes with a user's password, and reveals nothing about it."""

    user: str
    version: str
    pairs: Sequence[tuple[str, str]]  # that the cluster remembers as a standby: its own version, and that of its source


PASSWORD_VERSIONS = ReportName[list[PasswordVersion]]("quorumlog.password.versions")
UNKNOWN_END = -1  # in a cut: the partition has no leader, or is itself mirrored


# --- of a tenant


@dataclass(frozen=True, slots=True)
class Usage:
    """The topics, partitions and stored bytes of one tenant in the whole cluster, as of about a second ago."""

    topics: int = 0
    partitions: int = 0
    stored_bytes: int = 0


USAGE = ReportName[Usage]("quorumlog.tenant.usage")
TENANT_NAMES = ReportName[list[dict[str, str]]]("quorumlog.tenants")  # of the tenant without a name: [{"name": "acme"}]
INCARNATION = ReportName[dict[str, str]]("quorumlog.cluster.incarnation")
"""The cluster's "incarnation" (identity.py). Each user may request it, by itself, of the tenant without a name."""


# --- of a group of any type


class GroupLag(TypedDict):
    """The lag of a group in one topic: for each partition, the number of records that a consumer would still get.

    The metrics count in the same way. A large topic takes several items.
    """

    group: str
    topic: str
    records: list[tuple[int, int]]  # (partition, lag), for each partition whose leader responds
    is_estimate: NotRequired[bool]  # the leaders have not read the whole backlog, and have counted offsets for the rest


LAGS = ReportName[list[GroupLag]]("quorumlog.group.lags")  # also of a broker, for the groups that it coordinates


# --- of a share group


class LockReport(TypedDict):
    """A record that a member of a share group has locked, and the age of the lock."""

    age_ms: int
    offset: int
    member_id: str


class BlockingKeyReport(TypedDict):
    """A key whose unfinished record holds back later records, in a share group that delivers each key in order."""

    key_base64: str | None  # None without the permission to read the topic
    offset: int
    waiting: int
    state: str
    member_id: str | None


class DeliveriesReport(TypedDict):
    """The state of a share group's deliveries in one partition.

    The optional fields up to `backlogs` are present if the group has a stored position there, and the others if the partition's
    leader has responded.
    """

    topic: str
    partition: int
    start_offset: int
    lag: int
    expired: NotRequired[int]
    failed: NotRequired[int]
    accepted: NotRequired[int]
    deleted: NotRequired[int]
    archiving: NotRequired[int]
    backlogs: NotRequired[int]  # keys
    end_offset: NotRequired[int]
    acquired: NotRequired[int]
    backing_off: NotRequired[int]
    waiting_for_key: NotRequired[int]
    oldest_lock: NotRequired[LockReport | None]
    locks: NotRequired[list[LockReport]]  # the oldest ones
    hung_members: NotRequired[list[str]]
    limit_reached: NotRequired[str | None]
    dead_letters_problem: NotRequired[str | None]
    blocking_keys: NotRequired[list[BlockingKeyReport]]


class BusyWorkers(TypedDict):
    """The number of queue workers that currently hold a job from one node."""

    total: int
    moved: int  # those whose job's partition has another leader by now
    of_tenants: NotRequired[dict[str, int]]  # both numbers for the queues of tenants alone, if they have such workers


BUSY_WORKERS = ReportName[BusyWorkers]("quorumlog.share.workers")  # of a broker
DELIVERIES = ReportName[list[DeliveriesReport]]("quorumlog.share.deliveries")
UNFINISHED = ReportName[dict[str, int | None]](
    "quorumlog.share.unfinished"
)  # records by topic; None if a leader does not respond
