"""The product's `Partition` on a log in memory, with only the parts that replicate."""

from types import SimpleNamespace

from quorumlog.partitions.appending import Appender
from quorumlog.partitions.partition import Partition, PartitionSettings
from quorumlog.partitions.reading import PartitionReader
from quorumlog.partitions.repair.health import DamageKind
from quorumlog.partitions.replication.following import Follower
from quorumlog.partitions.replication.leading import Leader
from quorumlog.partitions.replication.log_comparison import LogComparison
from quorumlog.partitions.replication.replica import ReplicaCore
from quorumlog.partitions.results import Damage
from quorumlog.partitions.status import ReplicaStatus
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import NodeId, Offset, TopicPartition
from tests.metadata.given import TOPIC_ID

from .controller import MIN_INSYNC_REPLICAS, TOPIC
from .memory_log import MemoryLog

# Time stands still, so that the states have no timestamps. A timeout is a question to a core at a later time.
NOW = 0.0
TIMEOUT_S = 10.0
LATER = 2 * TIMEOUT_S


class _NoTier:
    __slots__ = ()
    recorded = None
    end_offset = 0

    def kept_from(self, high_watermark: Offset) -> Offset:
        return high_watermark


class _Admission(Appender):
    """The appender's decisions whether a client may write or delete."""

    def accepts_writes(self) -> bool:
        try:
            self._check_accepts_writes(acks=-1)
        except ClusterError:
            return False
        return True


class Replica(Partition):
    """A partition that was just opened: its whole log is synced."""

    tp = TopicPartition(TOPIC, 0)
    topic_id = TOPIC_ID
    settings = PartitionSettings()
    tier = _NoTier()
    appender = SimpleNamespace(before_new_epoch=lambda now: None)

    def __init__(self, node_id: NodeId, log: MemoryLog, high_watermark: Offset) -> None:
        self.node_id = node_id
        self.log = log
        self.replica = core = ReplicaCore(
            node_id,
            lag_time_max_s=TIMEOUT_S,
            proposal_timeout_s=0,  # the shell waits for the response, or for its own timeout
            min_insync_replicas=MIN_INSYNC_REPLICAS,
            log_end_offset=log.end_offset,
            flushed_offset=log.end_offset,
            high_watermark=high_watermark,
        )
        damage = Damage(log.end_offset, "torn", DamageKind.TORN_TAIL) if log.has_torn_tail else None
        self.status = status = ReplicaStatus(self.tp, core, damage)
        self.leader = Leader(status, log, core, self.tier)
        self.comparison = LogComparison(status, log, core, wait_s=TIMEOUT_S)
        self.follower = Follower(status, log, core, settings=None)  # it needs them only for event ids

    @property
    def reader(self) -> PartitionReader:
        return PartitionReader(self.status, self.log, self.replica, self.settings, self.tier)

    @property
    def has_unsynced(self) -> bool:
        return self.flushed_offset < self.log.end_offset or self.log.durable.start_offset < self.log.start_offset

    def delete_records(self, offset: Offset) -> None:
        _Admission(self.status, self.log, self.replica, self.settings).delete_records(offset)

    @property
    def accepts_writes(self) -> bool:
        return _Admission(self.status, self.log, self.replica, self.settings).accepts_writes()

    @property
    def tells_log_end(self) -> bool:
        """Whether it leads, and responds to consumers as if its log had all committed records."""
        try:
            self.status.check_leads()
            self.status.check_knows_log_end()
        except ClusterError:
            return False
        return True
