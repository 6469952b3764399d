"""The metrics of a node: name, kind, unit, meaning, and what Kafka calls it.

`docs/metrics.md` is generated from this table. A node does not start if it lacks one of these metrics, or has another one.
"""

from dataclasses import dataclass
from enum import Enum

PREFIX = "quorumlog"
BYTES, SECONDS = "By", "s"
UNITS = {"": "", BYTES: "_bytes", SECONDS: "_seconds"}  # as Prometheus' names end


class Kind(Enum):
    GAUGE = "gauge"
    COUNTER = "counter"
    HISTOGRAM = "histogram"


@dataclass(frozen=True, slots=True)
class Metric:
    """`name` is that of OpenTelemetry, without the prefix."""

    name: str
    kind: Kind
    meaning: str
    unit: str = ""
    labels: tuple[str, ...] = ()
    kafka: str = ""

    @property
    def prometheus_name(self) -> str:
        """The family's name at /metrics. The series of a histogram have the endings _bucket, _sum and _count."""
        ending = "_total" if self.kind is Kind.COUNTER else ""
        return f"{PREFIX}_{self.name.replace('.', '_')}{UNITS[self.unit]}{ending}"


def _gauge(name: str, meaning: str, unit: str = "", *, labels: tuple[str, ...] = (), kafka: str = "") -> Metric:
    return Metric(name, Kind.GAUGE, meaning, unit, labels, kafka)


def _counter(name: str, meaning: str, unit: str = "", *, labels: tuple[str, ...] = (), kafka: str = "") -> Metric:
    return Metric(name, Kind.COUNTER, meaning, unit, labels, kafka)


def _histogram(name: str, meaning: str, *, labels: tuple[str, ...] = (), kafka: str = "") -> Metric:
    return Metric(name, Kind.HISTOGRAM, meaning, SECONDS, labels, kafka)


PARTITION = ("topic", "partition")

SECTIONS: dict[str, tuple[Metric, ...]] = {
    "Clients": (
        _counter("requests", "Requests", labels=("api",), kafka="RequestsPerSec"),
        _histogram(
            "request.duration", "Time from the receipt of a request to its response", labels=("api",), kafka="TotalTimeMs"
        ),
        _histogram(
            "request.phase.duration",
            "The same time by phase: `queue` (earlier requests come first), `handle` (the node works on the request), `wait` "
            "(for syncs, other replicas, new records or group members), `send` (the client reads slowly)",
            labels=("api", "phase"),
            kafka="RequestQueueTimeMs, LocalTimeMs, RemoteTimeMs, ResponseSendTimeMs",
        ),
        _counter("topic.received", "Bytes of records from producers", BYTES, labels=("topic",), kafka="BytesInPerSec"),
        _counter("topic.records", "Records from producers", labels=("topic",), kafka="MessagesInPerSec"),
        _counter("topic.sent", "Bytes of records to consumers", BYTES, labels=("topic",), kafka="BytesOutPerSec"),
        _counter(
            "topic.refused",
            "Records that the topic does not accept: their schema or timestamp is wrong, or they have no key",
            labels=("topic",),
        ),
        _gauge("connections", "Open connections", kafka="connection-count"),
        _counter("connections.refused", "Connections that were refused: there were too many"),
        _counter("requests.refused", "Connections that were closed because of what the client sent or did not read"),
        _gauge("requests.held", "Memory for requests that are not answered yet", BYTES),
        _gauge("answers.held", "Memory for responses that clients have not read yet", BYTES),
        _counter("throttled", "Time for which clients had to pause", SECONDS, labels=("quota",), kafka="throttle-time"),
        _counter(
            "authentications",
            "Authentications. `result` is `accepted` or `failed`",
            labels=("mechanism", "result"),
            kafka="successful-authentication-total, failed-authentication-total",
        ),
        _counter("audit.lost", "Bytes that are missing in the audit log, because it could not be written", BYTES),
    ),
    "Partitions of this node": (
        _gauge(
            "partitions",
            "Replicas. `role` is `leader`, `follower` or `offline`",
            labels=("role",),
            kafka="PartitionCount, LeaderCount",
        ),
        _gauge("partitions.under_replicated", "Led partitions that have replicas out of sync", kafka="UnderReplicatedPartitions"),
        _gauge(
            "partitions.under_min_isr",
            "Led partitions with fewer in-sync replicas than `min.insync.replicas`: they refuse records with `acks=all`",
            kafka="UnderMinIsrPartitionCount",
        ),
        _gauge("partitions.damaged", "Replicas that have bytes that fail their CRC"),
        _counter("isr.shrinks", "Times that a replica left the in-sync set of a led partition", kafka="IsrShrinksPerSec"),
        _counter("isr.expands", "Times that a replica joined the in-sync set of a led partition", kafka="IsrExpandsPerSec"),
        _counter(
            "leader.elections",
            "Times that this node was elected as the leader of a partition",
            kafka="LeaderElectionRateAndTimeMs",
        ),
        _counter("replication.received", "Bytes of records from leaders", BYTES, kafka="ReplicationBytesInPerSec"),
        _gauge("partition.log_end_offset", "The next offset of the log", labels=PARTITION, kafka="LogEndOffset"),
        _gauge("partition.high_watermark", "The offset below which records are committed", labels=PARTITION),
        _gauge("partition.log_start_offset", "The first offset that can be read", labels=PARTITION, kafka="LogStartOffset"),
    ),
    "Cluster": (
        _gauge("controller.active", "1 on the active controller, 0 on the others", kafka="ActiveControllerCount"),
        _gauge("controller.term", "Number of the last election of a controller (voters only)", kafka="current-epoch"),
        _gauge("partitions.offline", "Partitions without a leader (active controller only)", kafka="OfflinePartitionsCount"),
        _gauge(
            "partitions.not_preferred",
            "Partitions that are not led by their first replica (active controller only)",
            kafka="PreferredReplicaImbalanceCount",
        ),
        _gauge(
            "brokers",
            "Registered brokers. `state` is `active` or `fenced` (active controller only)",
            labels=("state",),
            kafka="ActiveBrokerCount, FencedBrokerCount",
        ),
        _gauge("broker.fenced", "1 while the controller excludes this node", kafka="broker-state"),
        _gauge("broker.probation", "1 while this node counts as slow"),
        _gauge("metadata.index", "Last entry of the metadata log that this node has applied", kafka="last-applied-record-offset"),
    ),
    "Tiered storage": (
        _gauge("remote.failing", "1 while requests to the object store fail, or its prefix is not this cluster's"),
        _counter("remote.failures", "Uploads, downloads and checks that failed", kafka="RemoteCopyErrorsPerSec"),
        _counter("remote.uploaded", "Bytes of records that were uploaded", BYTES, kafka="RemoteCopyBytesPerSec"),
        _counter("remote.downloaded", "Bytes of objects that were downloaded", BYTES, kafka="RemoteFetchBytesPerSec"),
        _gauge("remote.size", "Bytes of records of led partitions in the object store", BYTES, kafka="RemoteLogSizeBytes"),
        _gauge("remote.lag", "Bytes of records of led partitions that wait for their upload", BYTES, kafka="RemoteCopyLagBytes"),
        _gauge("remote.wait", "Time for which the oldest of these records, or a back-up, has waited", SECONDS),
        _gauge("remote.cache", "Bytes of downloaded objects on the disk", BYTES),
    ),
    "Tenants": (
        _gauge("tenant.partitions", "Partitions of a tenant in the cluster", labels=("tenant",)),
        _gauge("tenant.stored", "What a tenant stores in the cluster, as this node has last seen it", BYTES, labels=("tenant",)),
        _gauge("tenant.limit", "The limits of a tenant, by the names of their settings", labels=("tenant", "limit")),
        _counter("tenant.produced", "Size of the produce requests of a tenant's users", BYTES, labels=("tenant",)),
        _counter("tenant.fetched", "Records that a tenant's users have fetched", BYTES, labels=("tenant",)),
        _counter("tenant.throttled", "Time for which a tenant's rates made clients pause", SECONDS, labels=("tenant", "quota")),
        _counter("tenant.refused.batches", "Batches that were refused because of stored.bytes.max", labels=("tenant",)),
    ),
    "Mirrors": (
        _gauge("mirror.lag.records", "Offsets of the source that the led partitions lack", labels=("mirror",)),
        _gauge("mirror.lag", "Longest time since a led partition had all records of the source", SECONDS, labels=("mirror",)),
        _gauge("mirror.stopped.partitions", "Led partitions that the source does not continue", labels=("mirror",)),
        _gauge(
            "mirror.problems", "Topics, groups and ACLs that this node could not copy in its last attempt", labels=("mirror",)
        ),
    ),
    "Disk": (
        _gauge("disk.size", "Size of the file system of the data directory", BYTES),
        _gauge("disk.free", "Free bytes of this file system", BYTES),
        _gauge("disk.low", "1 while the node refuses records because too little is free"),
        _histogram("flush.duration", "Time of one round of syncs", kafka="LogFlushRateAndTimeMs"),
        _counter("flush.rounds", "Rounds of syncs"),
        _counter("flush.files", "Partitions that were synced in these rounds"),
        _counter("scrub.read", "Bytes that were checked for damage", BYTES),
        _counter("scrub.damaged", "Segments in which damage was found"),
        _gauge("scrub.left", "Bytes that are due to be checked", BYTES),
        _counter("compaction.passes", "Compactions"),
        _counter("compaction.failures", "Compactions that failed"),
        _counter("compaction.unreadable", "Batches that compactions kept because their records cannot be read"),
        _counter("compaction.read", "Bytes that compactions read", BYTES),
        _counter("compaction.kept", "Bytes that compactions kept", BYTES),
        _counter("dedup.dropped", "Duplicates that leaders here have dropped", labels=PARTITION),
        _gauge("dedup.ids", "Event ids that are remembered", labels=PARTITION),
        _counter("dedup.forgotten", "Event ids that were forgotten within their window, for lack of room", labels=PARTITION),
    ),
    "Share groups": (
        _gauge("share.sessions", "Share sessions", kafka="ShareSessionsCount"),
        _counter(
            "share.outcomes",
            "Records whose delivery has ended here. `outcome` is `accepted`, `released`, `rejected`, `renewed`, `gap`, "
            "`timed_out` (its lock) or `abandoned` (the session ended). `exhausted` (the delivery limit) and `expired` records "
            "are not delivered again",
            labels=("group", "outcome"),
            kafka="RecordAcknowledgementsPerSec, AcquisitionLockTimeoutPerSec",
        ),
        _gauge(
            "share.records",
            "Unfinished records. `state` is `acquired`, `backing_off`, `waiting_for_key` or `archiving` (its dead letter is not "
            "written yet)",
            labels=("group", *PARTITION, "state"),
            kafka="InFlightMessageCount",
        ),
        _gauge("share.lag", "Offsets that a group has not finished, while it reads the partition", labels=("group", *PARTITION)),
    ),
    "Delayed records": (
        _gauge("delays.waiting", "Delayed records that wait in a led partition", labels=PARTITION),
        _gauge("delays.size", "Their size", BYTES, labels=PARTITION),
        _gauge("delays.overdue", "How long the next one of them has been due; 0 if none is due", SECONDS, labels=PARTITION),
        _counter("delays.delivered", "Delayed records that this node has appended as leader", labels=PARTITION),
    ),
    "Schema registry": (
        _counter(
            "registry.requests",
            "Requests over HTTP. `status` is that of the response",
            labels=("status",),
            kafka="api-success-count, api-failure-count",
        ),
        _gauge("registry.subjects", "Subjects, also deleted ones that can be restored (leader of `_schemas` only)"),
        _gauge("registry.schemas", "Schemas with different ids in these subjects (leader of `_schemas` only)"),
    ),
    "Process": (
        _histogram("event_loop.lag", "How late the event loop is when it should wake up, measured ten times a second"),
        _counter("processor.wait", "Time for which the event loop could run but had no processor (Linux)", SECONDS),
        _gauge("starved", "1 if the node ran so late within the last 30 s that its session was in danger"),
        _gauge("certificate.expiry", "Unix time at which a certificate expires", SECONDS, labels=("use",)),
    ),
}

METRICS = {metric.name: metric for metrics in SECTIONS.values() for metric in metrics}
