"""The metrics of a node: name, kind, unit, meaning, and what Kafka calls it.

`docs/reference/metrics.md` is generated from this table and from those of the features.
A node does not start if it lacks one of these metrics, or has another one.
"""

from ..features import FEATURES
from ..measures.metrics import BYTES, PARTITION, SECONDS, Metric, counter, gauge, histogram

OF_THE_CORE: dict[str, tuple[Metric, ...]] = {
    "Health": (
        gauge(
            "findings",
            "What the node [finds wrong](../operations/health.md#findings), as `cluster health` shows it. "
            "`severity` is `critical` or `warning`",
            labels=("check", "severity"),
        ),
    ),
    "Clients": (
        counter("requests", "Kafka requests from clients", labels=("api",), kafka="RequestsPerSec"),
        histogram("request.duration", "Time from the receipt of a request to its response", labels=("api",), kafka="TotalTimeMs"),
        histogram(
            "request.phase.duration",
            "Duration of requests by phase: `queue` (earlier requests come first), `handle` (the node works on the request), "
            "`wait` (for syncs, other replicas, new records or group members), `send` (the client reads slowly)",
            labels=("api", "phase"),
            kafka="RequestQueueTimeMs, LocalTimeMs, RemoteTimeMs, ResponseSendTimeMs",
        ),
        counter(
            "topic.received",
            "Bytes of records from producers, and of dead-letter and audit records",
            BYTES,
            labels=("topic",),
            kafka="BytesInPerSec",
        ),
        counter(
            "topic.records",
            "Records from producers, and dead-letter and audit records",
            labels=("topic",),
            kafka="MessagesInPerSec",
        ),
        counter("topic.sent", "Bytes of records to consumers", BYTES, labels=("topic",), kafka="BytesOutPerSec"),
        counter(
            "topic.refused",
            "Records that the topic does not accept: their schema or timestamp is wrong, or they have no key",
            labels=("topic",),
        ),
        gauge("connections", "Open connections", kafka="connection-count"),
        counter("connections.refused", "Connections that were refused: there were too many"),
        counter("refresh.hints", "Retriable errors that were sent to make clients leave a dead machine"),
        counter("requests.refused", "Connections that were closed because of what the client sent or did not read"),
        gauge("requests.held", "Memory for requests that are not answered yet", BYTES),
        gauge("answers.held", "Memory for responses that clients have not read yet", BYTES),
        counter("throttled", "Time for which quotas throttled clients", SECONDS, labels=("quota",), kafka="throttle-time"),
        counter(
            "authentications",
            "Authentications. `result` is `accepted` or `failed`",
            labels=("mechanism", "result"),
            kafka="successful-authentication-total, failed-authentication-total",
        ),
    ),
    "Memory and files": (
        gauge(
            "budget.used",
            "Bytes, files or sessions that count towards each [limit](limits.md#memory-and-files). `setting` names it",
            labels=("setting",),
        ),
        gauge("budget.limit", "Value of each limit", labels=("setting",)),
        gauge("budget.exhausted", "1 if clients have noticed the limit within the last minute", labels=("setting",)),
    ),
    "Partitions of this node": (
        gauge(
            "partitions",
            "Replicas. `role` is `leader`, `follower` or `offline`",
            labels=("role",),
            kafka="PartitionCount, LeaderCount",
        ),
        gauge(
            "partitions.under_replicated",
            "Partitions led by this node that have replicas out of sync",
            kafka="UnderReplicatedPartitions",
        ),
        gauge(
            "partitions.under_min_isr",
            "Partitions led by this node with fewer in-sync replicas than `min.insync.replicas`: they refuse records",
            kafka="UnderMinIsrPartitionCount",
        ),
        gauge("partitions.damaged", "Replicas that have bytes that fail their CRC"),
        gauge("partitions.differing", "Partitions led by this node whose replicas would serve different records"),
        gauge("logs.diverged", "Logs under stray/ with committed records that their leader lacked"),
        counter("isr.shrinks", "Times that a replica left the ISR of a partition led by this node", kafka="IsrShrinksPerSec"),
        counter("isr.expands", "Times that a replica joined the ISR of a partition led by this node", kafka="IsrExpandsPerSec"),
        counter(
            "leader.elections",
            "Times that this node was elected as the leader of a partition",
            kafka="LeaderElectionRateAndTimeMs",
        ),
        counter("replication.received", "Bytes of records from leaders", BYTES, kafka="ReplicationBytesInPerSec"),
        gauge("topic.size", "Bytes of the replicas of a topic on this node", BYTES, labels=("topic",), kafka="Size"),
        gauge("partition.log_end_offset", "The next offset of the log", labels=PARTITION, kafka="LogEndOffset"),
        gauge("partition.high_watermark", "The offset below which records are committed", labels=PARTITION),
        gauge("partition.log_start_offset", "The first offset that can be read", labels=PARTITION, kafka="LogStartOffset"),
    ),
    "Cluster": (
        gauge("controller.active", "1 on the active controller, 0 on the others", kafka="ActiveControllerCount"),
        gauge("controller.term", "Number of the last election of a controller (voters only)", kafka="current-epoch"),
        gauge("partitions.offline", "Partitions without a leader (active controller only)", kafka="OfflinePartitionsCount"),
        gauge(
            "partitions.not_preferred",
            "Partitions that are not led by their first replica (active controller only)",
            kafka="PreferredReplicaImbalanceCount",
        ),
        gauge(
            "brokers",
            "Registered brokers. `state` is `active` or `fenced` (active controller only)",
            labels=("state",),
            kafka="ActiveBrokerCount, FencedBrokerCount",
        ),
        gauge("broker.fenced", "1 while this node is fenced: the controller keeps it out of service", kafka="broker-state"),
        gauge(
            "link.broken",
            "On the active controller: 1 while the running node `source` cannot connect to the running node `target`",
            labels=("source", "target", "address"),
        ),
        gauge("broker.probation", "1 while this node is on probation: it is so slow that commits do not wait for it"),
        gauge("metadata.index", "Last entry of the metadata log that this node has applied", kafka="last-applied-record-offset"),
    ),
    "Push subscriptions": (
        gauge(
            "subscription.state",
            "1 for each subscription. `state` is `running`, `failing` (its receiver accepts nothing), `paused`, `disabled` or "
            "`denied` (active controller only). [Gateways](push.md#monitoring) have further metrics",
            labels=("group", "state"),
        ),
    ),
    "Tenants": (
        counter("tenant.produced", "Size of the produce requests of a tenant's users", BYTES, labels=("tenant",)),
        counter("tenant.fetched", "Bytes of records that a tenant's users have fetched", BYTES, labels=("tenant",)),
        counter(
            "tenant.throttled", "Time for which a tenant's quotas throttled its clients", SECONDS, labels=("tenant", "quota")
        ),
    ),
    "Disk": (
        gauge("disk.size", "Size of the file system of the data directory", BYTES),
        gauge("disk.free", "Free bytes in the file system of the data directory", BYTES),
        gauge("disk.low", "1 while the node refuses records because its disk is almost full"),
        histogram(
            "flush.duration",
            "Duration of one flush round, which syncs pending writes to disk (fsync)",
            kafka="LogFlushRateAndTimeMs",
        ),
        counter("flush.rounds", "Flush rounds, which sync pending writes to disk"),
        counter("flush.files", "Partitions that were synced in flush rounds"),
        counter("scrub.read", "Bytes that were checked for damage", BYTES),
        counter("scrub.damaged", "Segments in which damage was found"),
        gauge("scrub.left", "Bytes that are due to be checked", BYTES),
        counter("compaction.passes", "Compactions"),
        counter("compaction.failures", "Compactions that failed"),
        counter("compaction.unreadable", "Batches that compactions kept because their records cannot be read"),
        counter("compaction.read", "Bytes that compactions read", BYTES),
        counter("compaction.kept", "Bytes that compactions kept", BYTES),
        counter("dedup.dropped", "Duplicates that this node has dropped as leader", labels=PARTITION),
        gauge("dedup.ids", "Event ids that are remembered for deduplication", labels=PARTITION),
    ),
    "Schema registry": (
        counter(
            "registry.requests",
            "Requests over HTTP. `status` is that of the response",
            labels=("status",),
            kafka="api-success-count, api-failure-count",
        ),
    ),
    "Process": (
        histogram(
            "event_loop.lag", "How late the event loop is when it should wake up, measured ten times a second, or twice if idle"
        ),
        counter("processor.wait", "Time for which the event loop could run but waited for a CPU (Linux)", SECONDS),
        gauge("starved", "1 if the event loop stalled for so long within the last 30 s that the node risked being fenced"),
        gauge("certificate.expiry", "Unix time at which a certificate expires", SECONDS, labels=("use",)),
    ),
}

SECTIONS = OF_THE_CORE | {kind.TITLE: (*kind.METRICS, *OF_THE_CORE.get(kind.TITLE, ())) for kind in FEATURES}
METRICS = {metric.name: metric for metrics in SECTIONS.values() for metric in metrics}
