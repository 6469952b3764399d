"""One node's settings, frozen. Names carry their unit. `docs/reference/configuration.md` lists the same table."""

from collections.abc import Mapping
from dataclasses import dataclass, fields
from functools import lru_cache
from types import MappingProxyType

from quorumlog.host.peer_identity import is_loopback
from quorumlog.metadata.configs.broker import BROKER_SETTINGS

from .address import Address, parse_address, parse_voters
from .broker_settings import parse_broker_settings
from .described import security_values
from .fields import as_text, broker_setting, setting
from .listeners import parse_http_advertised
from .streams import StreamsSettings

LEADER_SELECTOR = "org.apache.kafka.common.replica.LeaderSelector"
RACK_AWARE_SELECTOR = "org.apache.kafka.common.replica.RackAwareReplicaSelector"


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeConfig(StreamsSettings):
    """All settings with which a node starts. `load_config` builds and validates it."""

    node_id: int = setting("Id of this node. It is unique in the cluster.", minimum=0)
    cluster_id: str = setting("Name of the cluster. Nodes of other clusters are refused.")
    data_dir: str = setting("Data directory. It must be formatted before the first start.")
    voters: str = setting(
        "Voters of the metadata quorum: `id@host:peer_port` of each, separated by commas. They are the initial voters of "
        "a new cluster. Later, a node uses them to find the others; `quorumlog quorum` changes the voters."
    )
    quorum_learner: bool = setting(
        "Whether a node that is not a voter keeps the metadata log on its disk. Only such a node can become a voter: "
        "`quorumlog quorum add ID`.",
        False,
    )
    quorum_stays_alone: bool = setting(
        "Whether the only voter refuses to add others. Its first start is then faster, because it need not wait to see whether "
        "it has lost the disk of a quorum that has grown.",
        False,
    )
    peer_listen: str = setting("Address on which the node listens for other nodes (gRPC), `host:port`.", "127.0.0.1:19192")
    peer_advertised: str = setting(
        "Address that other nodes use for this node, `host:port`. Default: the value of peer_listen.", ""
    )
    http_listen: str = setting("Address of the schema registry, /healthz, /readyz and /metrics, `host:port`.", "127.0.0.1:19292")
    http_second_listen: str = setting(
        "A second address that serves the same as http_listen, `host:port`, for example on Docker's bridge.", ""
    )
    http_advertised: str = setting(
        "Address at which the clients of each Kafka listener reach the schema registry, in the form of kafka_listen. Default: "
        "the host to which the client has connected, and the port of http_listen.",
        "",
    )
    http_tls: bool = setting("Whether HTTP uses TLS, with tls_certificate_file.", False)
    http_users_file: str = setting(
        "File with lines `NAME:PASSWORD`. With it, /metrics requires one of these users (basic authentication).", ""
    )
    certs_dir: str = setting(
        "Directory with ca.pem, node-ID.pem and node-ID.key (or host-N.pem and host-N.key) for TLS between nodes. "
        "Without it, nodes connect over loopback only.",
        "",
    )
    allow_anonymous_peers: bool = setting(
        "Whether nodes without certs_dir may connect over the network, without TLS and authentication. Everybody who reaches "
        "peer_listen can then read and change all records, users and ACLs.",
        False,
    )
    rack: str = setting("Rack of this node. The replicas of a partition are distributed over the racks.", "")
    host: str = setting(
        "Name of the machine, if several nodes run on it. The replicas of a partition are distributed over the machines.", ""
    )
    log_level: str = setting(
        "Lowest severity that is logged. `quorumlog nodes log-level ID LEVEL` changes it for a limited time.",
        "info",
        choices=("debug", "info", "warning", "error"),
    )
    log_format: str = setting("Format of log lines.", "text", choices=("text", "json"))
    otlp_endpoint: str = setting(
        "URL of an OpenTelemetry collector to which the node sends its metrics (OTLP over gRPC), for example "
        "`http://collector:4317`. Default: the variable `OTEL_EXPORTER_OTLP_ENDPOINT`.",
        "",
    )
    otlp_interval_s: int = setting("Interval at which metrics are sent to otlp_endpoint.", 60, minimum=1)
    trace_one_in: int = setting(
        "With the value N, one in N produce requests is traced, and sent to otlp_endpoint. 1: all. 0: none.", 0, minimum=0
    )

    refresh_hints: bool = setting(
        "Whether this node sends a retriable error to its clients after another node has failed silently, so that they find the "
        "new leaders before their own timeouts.",
        True,
    )
    session_timeout_ms: int = broker_setting("broker.session.timeout.ms", 2_000, minimum=200)
    heartbeat_interval_ms: int = broker_setting("broker.heartbeat.interval.ms", 300, minimum=20)
    election_timeout_min_ms: int = setting(
        "A voter starts an election if it receives nothing from the quorum's leader for a random time between this "
        "value and election_timeout_max_ms.",
        500,
        minimum=50,
    )
    election_timeout_max_ms: int = setting(
        "Upper bound of the random election timeout. See election_timeout_min_ms.", 1_000, minimum=60
    )
    raft_heartbeat_ms: int = setting(
        "Interval between two heartbeats of the quorum's leader to the other voters.", 100, minimum=10
    )
    snapshot_every_entries: int = setting("Number of entries of the metadata log between two snapshots.", 5_000, minimum=10)
    leader_rebalance_interval_s: int = setting(
        "Interval at which leadership returns to the preferred replicas. 0: never.",
        300,
        minimum=0,
        kafka="leader.imbalance.check.interval.seconds",
    )

    partitions_max: int = setting(
        "Maximum number of partitions in the cluster. The value of the active controller applies.", 100_000, minimum=1
    )

    num_partitions: int = broker_setting("num.partitions")
    default_replication_factor: int = setting(
        "Number of replicas of a new topic if the request does not contain it. 0: three if the cluster "
        "has three hosts, and otherwise the number of `voters`, up to three.",
        0,
        minimum=0,
    )
    min_insync_replicas: int = setting(
        "Default of the topic setting min.insync.replicas: the number of in-sync replicas that a commit requires. "
        "It is never more than the number of replicas.",
        2,
        minimum=1,
        kafka="min.insync.replicas",
    )
    auto_create_topics: bool = broker_setting("auto.create.topics.enable")
    retention_spares_own_topics: bool = broker_setting("quorumlog.retention.spares.own.topics")
    delete_topics: bool = broker_setting("delete.topic.enable")
    broker_settings: str = setting(
        "Defaults of [dynamic broker settings](#dynamic-broker-settings) that have no node setting, `NAME=VALUE`, separated by "
        "semicolons: `log.retention.ms=3600000`. Give all nodes the same. `quorumlog configs alter broker` overrides them.",
        "",
    )

    flush_policy: str = setting(
        "When a record counts as stored. `fsync`: when it is on disk. `os`: when it is in the page cache.",
        "fsync",
        choices=("fsync", "os"),
    )
    journal_bytes: int = setting(
        "Size of the journal, a file that makes the small batches of all partitions durable with one fsync. "
        "0: each segment is synced by itself. Other sizes below 64 KiB count as 64 KiB.",
        16 << 20,
        minimum=0,
    )
    follower_page_cache: str = setting(
        "`release`: synced records of followers leave the page cache, unless consumers read there or the topic is compacted. "
        "`keep`: appends cost more, but a consumer that is far behind need not wait for the disk after a failover.",
        "release",
        choices=("release", "keep"),
    )
    disk_free_min_bytes: int = setting(
        "The node refuses records if its disk has fewer free bytes than this. Half of it, at most 64 MiB, is the floor for "
        "offsets, and the size of the ballast. -1: a twentieth of the disk, from 128 MiB to 1 GiB, and at most a fifth.",
        -1,
        minimum=-1,
    )
    segment_bytes: int = setting("Default of the topic setting segment.bytes.", 1 << 30, minimum=1024, kafka="log.segment.bytes")
    index_interval_bytes: int = setting(
        "Default of the topic setting index.interval.bytes.", 4096, minimum=0, kafka="log.index.interval.bytes"
    )
    message_max_bytes: int = setting(
        "Default of the topic setting max.message.bytes. Internal topics ignore a value below 1048588.",
        1_048_588,
        minimum=0,
        kafka="message.max.bytes",
    )
    replica_delay_max_ms: int = setting(
        "A node that repeatedly needs longer than this to sync records, and much longer than the other replicas, is put on "
        "probation: commits do not wait for it. 0: never.",
        100,
        minimum=0,
    )
    replica_lag_time_max_ms: int = broker_setting("replica.lag.time.max.ms", 10_000, minimum=100)
    retention_check_interval_ms: int = broker_setting("log.retention.check.interval.ms", 30_000, minimum=100)
    remote_storage_url: str = setting(
        "Object store for tiered storage, the same on all nodes: `s3://BUCKET/PREFIX`, `gs://...`, `az://...` or a directory. "
        "Credentials come from the environment.",
        "",
    )
    remote_upload_interval_ms: int = setting(
        "Committed records of a tiered topic are uploaded after this time, even if they do not fill an object.", 60_000, minimum=0
    )
    remote_object_bytes: int = setting("Bytes of records at which an object is full, and is uploaded.", 8 << 20, minimum=256)
    remote_cache_bytes: int = setting(
        "Disk space for objects that consumers read. The cache shrinks if the disk fills up.", 512 << 20, minimum=1024
    )
    remote_check_interval_ms: int = setting("Interval between two searches for records to upload.", 1_000, minimum=10)
    remote_orphan_check_interval_ms: int = setting(
        "Interval at which the object store is listed to find missing objects, and to delete those that belong to no log.",
        21_600_000,
        minimum=100,
    )
    remote_merge_objects: int = setting(
        "Number of small objects that a partition collects before they are merged. 0: never.", 64, minimum=0
    )
    remote_page_objects: int = setting("Objects in one page of a manifest, which a leader loads as a whole.", 512, minimum=2)
    remote_scrub_interval_s: int = setting(
        "Interval at which each object is downloaded to find damaged bytes, at the rate `scrub_mb_per_s`. 0: never.",
        90 * 86_400,
        minimum=0,
    )
    scrub_interval_s: int = setting(
        "Interval at which the node reads all segments to find damaged bytes, and compares replicas. 0: never.",
        1_209_600,
        minimum=0,
    )
    scrub_mb_per_s: int = setting(
        "Maximum number of megabytes per second that are read to find damaged bytes or to compare replicas. It is less if "
        "batches are small or the node is busy.",
        10,
        minimum=1,
    )
    log_cleaner_backoff_ms: int = setting(
        "Interval between two searches for logs to compact.", 15_000, minimum=0, kafka="log.cleaner.backoff.ms"
    )
    log_cleaner_dedupe_buffer_size: int = setting(
        "Memory for the keys of the logs that are being compacted. If there are more keys, a log needs several passes.",
        128 << 20,
        minimum=1 << 10,
        kafka="log.cleaner.dedupe.buffer.size",
    )
    checkpoint_interval_bytes: int = setting(
        "Bytes of a partition's log between two snapshots of its index and producers. After a crash, the next "
        "start reads the log from the last snapshot on. A snapshot is also written 5 to 30 s after a write.",
        16 << 20,
        minimum=4096,
    )

    group_min_session_timeout_ms: int = broker_setting("group.min.session.timeout.ms")
    group_max_session_timeout_ms: int = broker_setting("group.max.session.timeout.ms")
    group_max_size: int = broker_setting("group.max.size")
    group_initial_rebalance_delay_ms: int = broker_setting("group.initial.rebalance.delay.ms")
    group_consumer_session_timeout_ms: int = broker_setting("group.consumer.session.timeout.ms")
    group_consumer_min_session_timeout_ms: int = broker_setting("group.consumer.min.session.timeout.ms")
    group_consumer_max_session_timeout_ms: int = broker_setting("group.consumer.max.session.timeout.ms")
    group_consumer_heartbeat_interval_ms: int = broker_setting("group.consumer.heartbeat.interval.ms")
    group_consumer_min_heartbeat_interval_ms: int = broker_setting("group.consumer.min.heartbeat.interval.ms")
    group_consumer_max_heartbeat_interval_ms: int = broker_setting("group.consumer.max.heartbeat.interval.ms")
    group_consumer_max_size: int = broker_setting("group.consumer.max.size")
    group_consumer_assignors: str = broker_setting("group.consumer.assignors")
    group_consumer_migration_policy: str = broker_setting("group.consumer.migration.policy")
    group_consumer_regex_refresh_interval_ms: int = broker_setting("group.consumer.regex.refresh.interval.ms")
    offset_metadata_max_bytes: int = broker_setting("offset.metadata.max.bytes")
    offsets_retention_minutes: int = broker_setting("offsets.retention.minutes")
    offsets_retention_check_interval_ms: int = broker_setting("offsets.retention.check.interval.ms")
    offsets_commit_timeout_ms: int = broker_setting("offsets.commit.timeout.ms")
    offsets_topic_num_partitions: int = broker_setting("offsets.topic.num.partitions")
    offsets_topic_replication_factor: int = setting(
        "Number of replicas with which __consumer_offsets and _schemas are created. 0: as for default_replication_factor=0, "
        "and they get further replicas when the cluster grows.",
        0,
        minimum=0,
    )
    offsets_topic_segment_bytes: int = broker_setting("offsets.topic.segment.bytes")
    coordinator_snapshot_bytes: int = setting(
        "Least number of new bytes in a partition of __consumer_offsets or __transaction_state between two snapshots. A new "
        "coordinator replays only the snapshot and the later records. 0: it replays the whole partition.",
        128 << 10,
        minimum=0,
    )

    transaction_max_timeout_ms: int = setting(
        "Maximum transaction.timeout.ms that a producer can request. The coordinator aborts a transaction when its timeout ends.",
        900_000,
        minimum=1,
        kafka="transaction.max.timeout.ms",
    )
    transactional_id_expiration_ms: int = broker_setting("transactional.id.expiration.ms")
    transactional_id_expiration_check_interval_ms: int = broker_setting(
        "transaction.remove.expired.transaction.cleanup.interval.ms"
    )
    transaction_state_log_num_partitions: int = setting(
        "Number of partitions of __transaction_state. It applies when the topic is created.",
        50,
        minimum=1,
        kafka="transaction.state.log.num.partitions",
    )
    transaction_state_log_replication_factor: int = setting(
        "Number of replicas with which __transaction_state is created. 0: as for offsets_topic_replication_factor=0.",
        0,
        minimum=0,
    )
    transaction_state_log_segment_bytes: int = setting(
        "segment.bytes of __transaction_state. It applies when the topic is created. Sizes below 1 MiB or above 2 GiB count as "
        "these limits.",
        104_857_600,
        minimum=1024,
        kafka="transaction.state.log.segment.bytes",
    )

    request_bytes_max: int = setting(
        "Size of the largest request that is accepted. It cannot be more than about 126 MiB.",
        100 << 20,
        minimum=1024,
        kafka="socket.request.max.bytes",
    )
    memory_bytes: int = setting(
        "Memory that this node may use, from which the settings below get [limits](limits.md#memory-and-files). 0: the limit "
        "of its cgroup, or else the machine's memory.",
        0,
        minimum=0,
    )
    request_bytes_total_max: int = setting("Memory for the requests of all connections.", 512 << 20, minimum=1 << 20)
    response_bytes_total_max: int = setting(
        "Memory for the responses of all connections that clients have not received yet.", 512 << 20, minimum=1 << 20
    )
    fetch_session_bytes_total_max: int = setting(
        "Memory for remembering the partitions of consumers. Without it, a fetch costs more CPU time.", 150_000_000, minimum=0
    )
    waiting_fetch_bytes_total_max: int = setting(
        "Memory for waiting fetches whose partitions are not remembered. Without it, their consumers are throttled.",
        256 << 20,
        minimum=0,
    )
    group_bytes_total_max: int = setting(
        "Memory for the groups that this node coordinates, with their offsets. Further groups are refused.", 8 << 30, minimum=1
    )
    transactional_id_bytes_total_max: int = setting(
        "Memory for the transactional ids that this node coordinates. Further ones are refused.", 4 << 30, minimum=1
    )
    event_id_bytes_total_max: int = setting(
        "Memory for the event ids of all partitions. The other ids of the window are looked up on disk.", 2 << 30, minimum=0
    )
    producer_bytes_total_max: int = setting(
        "Memory for the idempotent producers of all partitions. The other ones are looked up on disk.",
        128 << 20,
        minimum=0,
    )
    segment_files_open_max: int = setting(
        "Maximum number of segment files that stay open. Others are opened when they are needed.", 100_000, minimum=8
    )
    connections_max: int = setting(
        "Maximum number of client connections. The broker setting `max.connections` overrides it.",
        10_000,
        minimum=1,
        kafka="max.connections",
    )
    connection_idle_max_ms: int = broker_setting("connections.max.idle.ms", minimum=1_000)
    pipelined_requests_max: int = setting(
        "Maximum number of requests of one connection that are in progress at the same time. "
        "If a producer has to wait, its batches become larger.",
        100,
        minimum=1,
    )
    fetch_bytes_max: int = broker_setting("fetch.max.bytes")
    fetch_sessions_max: int = setting(
        "Maximum number of fetch sessions. A consumer without a session names all its partitions in each request.",
        1_000,
        minimum=0,
        kafka="max.incremental.fetch.session.cache.slots",
    )
    replica_selector_class: str = setting(
        "Selects the replica from which a consumer reads: the leader, or an in-sync replica in the consumer's rack.",
        "",
        choices=("", LEADER_SELECTOR, RACK_AWARE_SELECTOR),
        kafka="replica.selector.class",
    )
    partitions_opened_at_once_max: int = setting(
        "Maximum number of partitions that a node opens before it does other work in between.", 100, minimum=1
    )
    partitions_handled_at_once_max: int = setting(
        "Maximum number of partitions in one step of a failover, of a periodic check, or of a snapshot of the metadata.",
        1_000,
        minimum=1,
    )
    replication_message_bytes: int = setting(
        "Maximum number of bytes of records in one message to a follower.", 1 << 20, minimum=4096
    )
    replication_ping_ms: int = setting(
        "Interval at which a follower acknowledges records again that are not yet committed.", 500, minimum=10
    )
    shutdown_timeout_ms: int = setting(
        "Maximum time that a clean stop waits for its last uploads, and then until other nodes have taken over the leadership.",
        10_000,
        minimum=0,
    )

    @property
    def http_addresses(self) -> dict[str, Address]:
        """The addresses of the HTTP server, by the names of their settings. Raises ConfigError."""
        names = ("http_listen", "http_second_listen") if self.http_second_listen else ("http_listen",)
        return {name: parse_address(name, getattr(self, name)) for name in names}

    @property
    def http_advertised_addresses(self) -> dict[str, Address]:
        """The advertised addresses of the HTTP server, by the names of the Kafka listeners that have one. Raises ConfigError."""
        return parse_http_advertised(self.http_advertised, self.listeners)

    @property
    def http_network_setting(self) -> str | None:
        """The name of a setting that opens the HTTP server to the network, or None if it listens only on loopback."""
        return next((name for name, address in self.http_addresses.items() if not is_loopback(address.host)), None)

    @property
    def voter_addresses(self) -> dict[int, Address]:
        return parse_voters(self.voters)

    @property
    def is_voter(self) -> bool:
        """Whether the setting `voters` names this node. The quorum's current voter set may differ."""
        return self.node_id in self.voter_addresses

    @property
    def peer_address(self) -> Address:
        """The address by which other nodes reach this node."""
        return parse_address("peer_advertised", self.peer_advertised or self.peer_listen)

    @property
    def broker_defaults(self) -> Mapping[str, str]:
        """This node's settings under Kafka's names, where they differ from Kafka's defaults: the static broker configuration."""
        return _broker_defaults(self)


AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"  # whose rules apply here, too


@lru_cache(maxsize=16)  # read for each request
def _broker_defaults(config: NodeConfig) -> Mapping[str, str]:
    values = {
        "node.id": str(config.node_id),
        "broker.id": str(config.node_id),
        "broker.rack": config.rack,
        "listeners": ",".join(f"{listener.name}://{listener.listen}" for listener in config.listeners),
        "advertised.listeners": ",".join(f"{listener.name}://{listener.advertised}" for listener in config.listeners),
        "log.dir": config.data_dir,
        "log.dirs": config.data_dir,
        "process.roles": "broker,controller" if config.is_voter else "broker",
        "controller.quorum.voters": config.voters,
        "default.replication.factor": str(config.default_replication_factor),
        "offsets.topic.replication.factor": str(config.offsets_topic_replication_factor),
        "transaction.state.log.replication.factor": str(config.transaction_state_log_replication_factor),
        "authorizer.class.name": AUTHORIZER if config.access_policy.is_enforced else "",
        **security_values(config),
        "remote.log.storage.system.enable": as_text(bool(config.remote_storage_url)),
        "auto.leader.rebalance.enable": as_text(config.leader_rebalance_interval_s > 0),
        **parse_broker_settings(config.broker_settings),
        **{spec.metadata["kafka"]: as_text(getattr(config, spec.name)) for spec in fields(NodeConfig) if spec.metadata["kafka"]},
    }
    return MappingProxyType({name: value for name, value in values.items() if value != BROKER_SETTINGS[name].default})
