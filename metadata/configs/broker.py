"""The settings of brokers that can be seen, and mostly altered, while they run. The defaults of topics are among them.

Read-only ones come from each node's own configuration and are shown here under Kafka's names.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from enum import Enum

from quorumlog.wire.ids import NodeId

from ..image import CLUSTER_DEFAULT, Image
from .balance import BALANCE_SETTINGS
from .group import COORDINATOR_SETTINGS
from .maintenance import DECOMMISSIONED_NODES, DRAINED_NODES
from .replication_factors import with_present_factors
from .setting import (
    AUDIT_TOPIC,
    DOUBLE_MAX,
    INT_MAX,
    KEEPS_OWN_TOPICS,
    LONG_MAX,
    SHORT_MAX,
    ConfigDescription,
    SettingDefinition,
    SettingSource,
    SettingType,
    Synonym,
    broker_settings_table,
    describe_setting,
    int_setting,
    layers,
    long_setting,
    select_settings,
)
from .topic import MIN_INSYNC_REPLICAS, TOPIC_SETTINGS, UNCLEAN_LEADER_ELECTION
from .unknown import describe_unknown, unknown_names

MAX_CONNECTIONS = "max.connections"
MAX_CONNECTIONS_PER_IP = "max.connections.per.ip"
MAX_CONNECTIONS_OVERRIDES = "max.connections.per.ip.overrides"

# The controller's decisions depend on these, so they must be equal on all brokers (KIP-966 requires it for the first).
CLUSTER_ONLY = (MIN_INSYNC_REPLICAS, UNCLEAN_LEADER_ELECTION)
# Kafka describes these only while they are set, and tools conclude from their presence that a throttle is in force.
THROTTLE_RATES = (
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
)


class Need(Enum):
    """How a setting here must compare with that of a client's former cluster, so that the client works as before."""

    SAME = "the same"
    AT_LEAST = "at least as much"
    AT_MOST = "at most as much"


def _default_of_topics(setting: SettingDefinition) -> SettingDefinition:
    """Return the broker setting that provides the default for a topic setting."""
    name = setting.broker_name
    return replace(setting, name=name, cluster_only=name in CLUSTER_ONLY)


def _throttle_rate(side: str) -> SettingDefinition:
    """Define the replication throttle rate of one side: "leader" or "follower"."""
    name = f"{side}.replication.throttled.rate"
    documentation = f"Maximum number of bytes per second for all replicas in {side}.replication.throttled.replicas together."
    return SettingDefinition(name, SettingType.LONG, str(LONG_MAX), documentation)


def _node_list(name: str, documentation: str) -> SettingDefinition:
    """Define a cluster-wide setting whose value is a list of node ids."""
    text = f"{documentation} Can be changed for all brokers only."
    form = "node ids, separated by commas"
    return SettingDefinition(name, SettingType.LIST, "", text, pattern="0|[1-9][0-9]{0,8}", form=form, cluster_only=True)


def _without_effect(name: str, kind: SettingType, default: str, least: int, why: str) -> SettingDefinition:
    """Define a Kafka setting that is accepted and stored, because tools and operators set it, but has no effect."""
    most = {SettingType.SHORT: SHORT_MAX, SettingType.INT: INT_MAX}.get(kind, LONG_MAX)
    documentation = f"Has no effect: {why}."
    return SettingDefinition(name, kind, default, documentation, least=least, most=most, pattern=".*", form="any text")


def _read_only(
    name: str, kind: SettingType, default: str, documentation: str, *, least: int = 0, bare: bool = False
) -> SettingDefinition:
    """Define a read-only broker setting, which cannot be altered while the node runs."""
    most = LONG_MAX if kind is SettingType.LONG else INT_MAX
    return SettingDefinition(
        name, kind, default, documentation, least=least, most=most, pattern=".*", form="any text", read_only=True, bare=bare
    )


BOOLEAN, STRING, INT, LONG, LIST, DOUBLE = (
    SettingType.BOOLEAN,
    SettingType.STRING,
    SettingType.INT,
    SettingType.LONG,
    SettingType.LIST,
    SettingType.DOUBLE,
)

NO_PLUG_IN = "tiered storage has settings of its own, in the node's configuration"
NO_KERBEROS, NO_LOGIN, NO_JAVA = "there is no Kerberos", "nodes do not use SASL with each other", "TLS is that of OpenSSL"

# None of them is a secret. Kafka can alter some while a broker runs. Here that is refused: a stored value that has no effect
# would make a node look safer than it is.
SECURITY_SETTINGS = (
    _read_only("connection.failed.authentication.delay.ms", INT, "100", "Delay of the response that an authentication failed."),
    _read_only("connections.max.reauth.ms", LONG, "0", "Time after which a client must authenticate again. 0: never."),
    _read_only(
        "delegation.token.expiry.time.ms", LONG, "86400000", "Time after which a token expires if it is not renewed.", least=1
    ),
    _read_only("delegation.token.max.lifetime.ms", LONG, "604800000", "Time after which a token expires in any case.", least=1),
    _read_only("listener.security.protocol.map", STRING, "", "Protocol of each listener."),
    _read_only(AUDIT_TOPIC, STRING, "", "Topic that receives the audit log.", bare=True),
    _read_only("sasl.enabled.mechanisms", LIST, "", "SASL mechanisms that clients can use."),
    _read_only("sasl.oauthbearer.clock.skew.seconds", INT, "30", "Tolerated difference to the clock of the identity provider."),
    _read_only("sasl.oauthbearer.expected.audience", LIST, "", "Audience that a token must have.", bare=True),
    _read_only("sasl.oauthbearer.expected.issuer", STRING, "", "Issuer that a token must have.", bare=True),
    _read_only(
        "sasl.oauthbearer.jwks.endpoint.url",
        STRING,
        "",
        "Source of the identity provider's keys. Credentials and the query of a URL are not shown.",
        bare=True,
    ),
    _read_only("sasl.oauthbearer.scope.claim.name", STRING, "scope", "Claim of a token that contains its scopes."),
    _read_only("sasl.oauthbearer.sub.claim.name", STRING, "sub", "Claim of a token that contains the name of the user."),
    _read_only("ssl.client.auth", STRING, "none", "Whether clients of SSL listeners have certificates."),
    _read_only("ssl.enabled.protocols", LIST, "TLSv1.2,TLSv1.3", "Versions of TLS that clients can use."),
    _read_only("ssl.principal.mapping.rules", STRING, "DEFAULT", "Rules that map a certificate's subject to a principal."),
)

BROKER_SETTINGS = broker_settings_table(
    [
        *map(_default_of_topics, (setting for setting in TOPIC_SETTINGS.values() if setting.broker_name)),
        *COORDINATOR_SETTINGS.values(),
        _throttle_rate("leader"),
        _throttle_rate("follower"),
        _node_list(DRAINED_NODES, "Nodes that lead no partition if another in-sync replica can. See `quorumlog nodes drain ID`."),
        _node_list(
            DECOMMISSIONED_NODES,
            "Nodes that are drained, and whose replicas move to other nodes. See `quorumlog nodes decommission ID`.",
        ),
        long_setting(
            "replica.alter.log.dirs.io.max.bytes.per.second",
            LONG_MAX,
            "Has no effect: a node has one data directory, so replicas cannot be moved between directories.",
            least=1,
        ),
        *BALANCE_SETTINGS.values(),
        int_setting("log.cleaner.threads", 1, "Number of logs that a node compacts at the same time."),
        long_setting(
            "log.cleaner.dedupe.buffer.size",
            134_217_728,
            "Memory for the keys of all compactions of a node. A key takes 24 bytes. If there are more keys, a log "
            "needs several passes.",
        ),
        SettingDefinition(
            "log.cleaner.io.buffer.load.factor",
            DOUBLE,
            "0.9",
            "Maximum fraction of log.cleaner.dedupe.buffer.size that is used.",
            most=1,
        ),
        int_setting("log.cleaner.io.buffer.size", 524288, "Has no effect: a compaction reads one mebibyte at a time."),
        SettingDefinition(
            "log.cleaner.io.max.bytes.per.second",
            DOUBLE,
            "1.7976931348623157E308",
            "Maximum number of bytes per second that a compaction reads and writes together. Compactions have the lowest CPU "
            "priority in any case.",
            least=1,
            most=DOUBLE_MAX,
        ),
        long_setting("log.cleaner.backoff.ms", 15_000, "Interval between two searches for logs to compact if none was found."),
        int_setting(
            MAX_CONNECTIONS,
            INT_MAX,
            "Maximum number of client connections of a node. Further connections are closed.",
            least=1,
        ),
        int_setting(
            MAX_CONNECTIONS_PER_IP,
            INT_MAX,
            "Maximum number of connections from one client address to a node. Further connections are closed.",
            least=1,
        ),
        SettingDefinition(
            MAX_CONNECTIONS_OVERRIDES,
            STRING,
            "",
            f"Overrides {MAX_CONNECTIONS_PER_IP} for single addresses. Host names are not resolved.",
            pattern=r"([^,\s]+:[0-9]{1,9}(\s*,\s*|$))*",
            form="pairs of address:count, separated by commas",
        ),
        *(
            _without_effect(*definition)
            for definition in (
                ("background.threads", INT, "10", 1, "a node has one event loop"),
                ("config.providers", LIST, "", 0, "values are used as they are"),
                ("follower.fetch.last.tiered.offset.enable", BOOLEAN, "false", 0, "it is on if local retention is limited"),
                ("group.consumer.assignment.interval.ms", INT, "1000", 0, "partitions are assigned at once"),
                ("group.coordinator.cached.buffer.max.bytes", INT, "1048588", 524_288, "there is no such buffer"),
                ("group.share.assignment.interval.ms", INT, "1000", 0, "partitions are assigned at once"),
                ("group.streams.assignment.interval.ms", INT, "1000", 0, "the interval follows from a group's size"),
                ("max.connection.creation.rate", INT, str(INT_MAX), 1, "the rate is not limited"),
                ("num.io.threads", INT, "8", 1, "a node has one event loop"),
                ("num.network.threads", INT, "3", 1, "a node has one event loop"),
                ("num.recovery.threads.per.data.dir", INT, "2", 1, "logs are recovered one at a time"),
                ("num.replica.fetchers", INT, "1", 1, "there is one stream to each node that leads partitions"),
                ("producer.id.expiration.ms", INT, "86400000", 1, "the state of a producer is kept for one day"),
                ("remote.fetch.max.wait.ms", INT, "500", 1, NO_PLUG_IN),
                ("remote.list.offsets.request.timeout.ms", LONG, "30000", 1, NO_PLUG_IN),
                ("remote.log.index.file.cache.total.size.bytes", LONG, "1073741824", 1, NO_PLUG_IN),
                ("remote.log.manager.copier.thread.pool.size", INT, "10", 1, NO_PLUG_IN),
                ("remote.log.manager.copy.max.bytes.per.second", LONG, str(LONG_MAX), 1, NO_PLUG_IN),
                ("remote.log.manager.expiration.thread.pool.size", INT, "10", 1, NO_PLUG_IN),
                ("remote.log.manager.fetch.max.bytes.per.second", LONG, str(LONG_MAX), 1, NO_PLUG_IN),
                ("remote.log.manager.follower.thread.pool.size", INT, "2", 1, NO_PLUG_IN),
                ("remote.log.reader.threads", INT, "10", 1, NO_PLUG_IN),
                ("sasl.kerberos.kinit.cmd", STRING, "/usr/bin/kinit", 0, NO_KERBEROS),
                ("sasl.kerberos.min.time.before.relogin", LONG, "60000", 0, NO_KERBEROS),
                ("sasl.kerberos.principal.to.local.rules", LIST, "DEFAULT", 0, NO_KERBEROS),
                ("sasl.kerberos.service.name", STRING, "", 0, NO_KERBEROS),
                ("sasl.kerberos.ticket.renew.jitter", DOUBLE, "0.05", 0, NO_KERBEROS),
                ("sasl.kerberos.ticket.renew.window.factor", DOUBLE, "0.8", 0, NO_KERBEROS),
                ("sasl.login.refresh.buffer.seconds", SettingType.SHORT, "300", 0, NO_LOGIN),
                ("sasl.login.refresh.min.period.seconds", SettingType.SHORT, "60", 0, NO_LOGIN),
                ("sasl.login.refresh.window.factor", DOUBLE, "0.8", 0, NO_LOGIN),
                ("sasl.login.refresh.window.jitter", DOUBLE, "0.05", 0, NO_LOGIN),
                ("sasl.mechanism.inter.broker.protocol", STRING, "GSSAPI", 0, NO_LOGIN),
                ("share.coordinator.cached.buffer.max.bytes", INT, "1048588", 524_288, "there is no such buffer"),
                ("ssl.endpoint.identification.algorithm", STRING, "https", 0, "nodes always verify each other's names"),
                ("ssl.keymanager.algorithm", STRING, "SunX509", 0, NO_JAVA),
                ("ssl.provider", STRING, "", 0, NO_JAVA),
                ("ssl.secure.random.implementation", STRING, "", 0, NO_JAVA),
                ("ssl.trustmanager.algorithm", STRING, "PKIX", 0, NO_JAVA),
                ("transaction.partition.verification.enable", BOOLEAN, "true", 0, "leaders always verify transactions"),
            )
        ),
        *SECURITY_SETTINGS,
        _read_only(
            "log.cleaner.enable", BOOLEAN, "true", "Has no effect: topics with cleanup.policy=compact are always compacted."
        ),
        _read_only("advertised.listeners", LIST, "", "Address that clients use for this node.", bare=True),
        _read_only(
            "allow.everyone.if.no.acl.found", BOOLEAN, "false", "Whether everybody may use a resource for which there is no ACL."
        ),
        _read_only("authorizer.class.name", STRING, "", "Not empty if this node enforces ACLs."),
        _read_only("super.users", LIST, "", "Principals that may do everything."),
        _read_only(
            "auto.create.topics.enable",
            BOOLEAN,
            "true",
            "Whether a topic is created when a client requests the metadata of an unknown topic.",
        ),
        _read_only("auto.leader.rebalance.enable", BOOLEAN, "true", "Whether leadership returns to the preferred replicas."),
        _read_only("broker.heartbeat.interval.ms", INT, "2000", "Interval between two heartbeats of a broker to the controller."),
        _read_only("broker.id", INT, "-1", "Id of this node.", least=-1),
        _read_only("broker.rack", STRING, "", "Rack of this node.", bare=True),
        _read_only(
            "broker.session.timeout.ms",
            INT,
            "9000",
            "A broker is fenced if the controller receives no heartbeat from it for this time.",
        ),
        _read_only("connections.max.idle.ms", LONG, "600000", "A client connection is closed if it has been idle for this time."),
        _read_only("controller.quorum.voters", LIST, "", "Voters of the metadata quorum and their addresses."),
        _read_only(
            "default.replication.factor",
            INT,
            "1",
            "Number of replicas of a new topic if the request does not contain it.",
            least=1,
        ),
        _read_only(
            KEEPS_OWN_TOPICS,
            BOOLEAN,
            "false",
            "Whether a static log.retention.ms of seven days counts as Kafka's default, and so spares the audit log, dead-letter "
            "topics and topics with deduplication. A node with Kafka's settings sets it.",
        ),
        _read_only("delete.topic.enable", BOOLEAN, "true", "Whether topics can be deleted."),
        _read_only("fetch.max.bytes", INT, "57671680", "Maximum number of bytes of records in one fetch response.", least=1024),
        _read_only(
            "leader.imbalance.check.interval.seconds",
            LONG,
            "300",
            "Interval at which leadership returns to the preferred replicas.",
        ),
        _read_only("listeners", LIST, "", "Address on which the node listens for clients."),
        _read_only("log.dir", LIST, "", "Data directory of this node."),
        _read_only("log.dirs", LIST, "", "Data directory of this node.", bare=True),
        _read_only(
            "remote.log.storage.system.enable", BOOLEAN, "false", "Whether this node has an object store for tiered storage."
        ),
        _read_only(
            "log.retention.check.interval.ms",
            LONG,
            "300000",
            "Interval between two checks of retention and of the age of segments.",
            least=1,
        ),
        _read_only("max.incremental.fetch.session.cache.slots", INT, "1000", "Maximum number of fetch sessions."),
        _read_only("node.id", INT, "-1", "Id of this node.", least=-1, bare=True),
        _read_only(
            "num.partitions", INT, "1", "Number of partitions of a new topic if the request does not contain it.", least=1
        ),
        _read_only(
            "offsets.topic.replication.factor", SettingType.SHORT, "3", "Number of replicas of __consumer_offsets.", least=1
        ),
        _read_only(
            "process.roles",
            LIST,
            "broker",
            "Roles of this node. Every node is a broker; a voter of the metadata quorum is also a controller.",
            bare=True,
        ),
        _read_only(
            "replica.lag.time.max.ms",
            LONG,
            "30000",
            "A follower that has been behind for longer than this leaves the ISR.",
        ),
        _read_only(
            "replica.selector.class",
            STRING,
            "",
            "Selects the replica from which a consumer reads. Without a class, consumers read from the leader.",
            bare=True,
        ),
        _read_only("socket.request.max.bytes", INT, "104857600", "Size of the largest request that is accepted.", least=1),
        _read_only(
            "transaction.max.timeout.ms", INT, "900000", "Maximum transaction.timeout.ms that a producer can request.", least=1
        ),
        _read_only(
            "transaction.remove.expired.transaction.cleanup.interval.ms",
            INT,
            "3600000",
            "Interval between two searches for expired transactional ids.",
            least=1,
        ),
        _read_only("transaction.state.log.num.partitions", INT, "50", "Number of partitions of __transaction_state.", least=1),
        _read_only("transaction.state.log.replication.factor", INT, "3", "Number of replicas of __transaction_state.", least=1),
        _read_only("transaction.state.log.segment.bytes", INT, "104857600", "segment.bytes of __transaction_state.", least=1024),
        _read_only(
            "transactional.id.expiration.ms",
            INT,
            "604800000",
            "A transactional id is removed if no producer has used it for this time.",
            least=1,
        ),
    ]
)


def broker_value(image: Image, name: str, broker_defaults: Mapping[str, str], node_id: NodeId | None = None) -> str:
    """Return the effective value of a broker setting as text: for this broker, or for all if `node_id` is None."""
    return next(layers(BROKER_SETTINGS[name], image, broker_defaults, topic=None, node_id=node_id)).value


def describe_broker_config(
    image: Image,
    node_id: NodeId | None,
    broker_defaults: Mapping[str, str],
    *,
    names: Iterable[str] | None = None,
) -> list[ConfigDescription]:
    """Return the DescribeConfigs entries of one broker.

    If `node_id` is None, return only the settings that were set for all brokers, as Kafka does.
    """
    own_values: Mapping[str, str] = {} if node_id is None else image.broker_configs.get(str(node_id), {})
    cluster_values: Mapping[str, str] = image.broker_configs.get(CLUSTER_DEFAULT, {})
    if node_id is None:
        entries = [
            describe_setting(setting, (Synonym(setting.name, cluster_values[setting.name], SettingSource.ALL_BROKERS),))
            for setting in select_settings(BROKER_SETTINGS, names)
            if setting.name in cluster_values
        ]
    else:
        static_values = with_present_factors(image, broker_defaults)
        entries = [
            describe_setting(setting, layers(setting, image, static_values, topic=None, node_id=node_id))
            for setting in select_settings(BROKER_SETTINGS, names)
        ]
    wanted = None if names is None else set(names)
    for name in unknown_names(BROKER_SETTINGS, own_values, cluster_values):
        if wanted is None or name in wanted:
            sources = ((own_values, SettingSource.BROKER), (cluster_values, SettingSource.ALL_BROKERS))
            synonyms = [Synonym(name, values[name], source) for values, source in sources if name in values]
            entries.append(describe_unknown(synonyms, BROKER_SETTINGS))
    return entries
