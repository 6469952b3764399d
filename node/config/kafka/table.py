"""The table of Kafka's broker settings: what becomes of each on a node.

A setting is looked up in this order: `RENAMED`, the first row of `ROWS` that matches, the dynamic broker settings, and Kafka's
other known names. A name that is in none of them is refused if it may concern security, replication or the place of the data.
`CLIENTS_NEED` marks the settings that the preview of a mirror compares.
"""

import re
from dataclasses import dataclass, fields
from enum import Enum
from fnmatch import fnmatchcase

from quorumlog.metadata.configs.broker import BROKER_SETTINGS, Need
from quorumlog.metadata.configs.unknown import NOT_ALTERABLE
from quorumlog.metadata.mirrors import FOLLOWED_DEFAULTS

from ..broker_settings import can_have_default
from ..node_config import NodeConfig

NO_EFFECT = "Has no effect: "  # in the documentation of a broker setting; the reason follows


class Effect(Enum):
    TRANSLATED = "translated"  # by one of the steps
    DEFAULT = "default"  # it goes into `broker_settings`
    NO_MEANING = "no meaning"
    REFUSED = "refused"


@dataclass(frozen=True, slots=True)
class Row:
    effect: Effect
    names: str  # separated by blanks; * stands for any text
    text: str  # what the settings become, why they have no meaning, or the remedy


# Kafka's name -> the node setting that takes its value.
RENAMED: dict[str, str] = {
    **{spec.metadata["kafka"]: spec.name for spec in fields(NodeConfig) if spec.metadata["kafka"]},
    "broker.rack": "rack",
    "connection.failed.authentication.delay.ms": "connection_failed_authentication_delay_ms",
    "connections.max.reauth.ms": "connections_max_reauth_ms",
    "default.replication.factor": "default_replication_factor",
    "delegation.token.expiry.time.ms": "delegation_token_expiry_time_ms",
    "delegation.token.master.key": "delegation_token_secret",
    "delegation.token.max.lifetime.ms": "delegation_token_max_lifetime_ms",
    "delegation.token.secret.key": "delegation_token_secret",
    "offsets.topic.replication.factor": "offsets_topic_replication_factor",
    "sasl.oauthbearer.clock.skew.seconds": "oauth_clock_skew_s",
    "sasl.oauthbearer.expected.audience": "oauth_audience",
    "sasl.oauthbearer.expected.issuer": "oauth_issuer",
    "sasl.oauthbearer.jwks.endpoint.url": "oauth_keys",
    "sasl.oauthbearer.scope.claim.name": "oauth_scope_claim",
    "sasl.oauthbearer.sub.claim.name": "oauth_principal_claim",
    "ssl.principal.mapping.rules": "tls_principal_mapping_rules",
    "transaction.state.log.replication.factor": "transaction_state_log_replication_factor",
}

# Kafka's name -> the node setting that a step computes from it, for those who write Kafka's names in a node's settings.
COMPUTED = {
    "broker.id": "node_id",
    "listeners": "kafka_listen",
    "advertised.listeners": "kafka_advertised",
    "listener.security.protocol.map": "kafka_protocols",
    "log.dir": "data_dir",
    "log.dirs": "data_dir",
    "controller.quorum.voters": "voters",
}

# The settings that clients depend on. Each is in `RENAMED`, or is a dynamic broker setting.
CLIENTS_NEED: dict[str, Need] = {
    **dict.fromkeys(FOLLOWED_DEFAULTS, Need.SAME),
    **{name: Need.AT_LEAST for name in RENAMED if name.startswith("group.") and ".max." in name},
    **{name: Need.AT_MOST for name in RENAMED if name.startswith("group.") and ".min." in name},
    "auto.create.topics.enable": Need.SAME,
    "connections.max.idle.ms": Need.AT_LEAST,
    "default.replication.factor": Need.AT_LEAST,
    "delete.topic.enable": Need.SAME,
    "fetch.max.bytes": Need.AT_LEAST,
    "group.consumer.assignors": Need.SAME,
    "group.consumer.migration.policy": Need.SAME,
    "group.consumer.session.timeout.ms": Need.SAME,
    "group.share.delivery.count.limit": Need.SAME,
    "group.share.record.lock.duration.ms": Need.SAME,
    "group.share.session.timeout.ms": Need.SAME,
    "group.streams.num.standby.replicas": Need.SAME,
    "group.streams.session.timeout.ms": Need.SAME,
    "min.insync.replicas": Need.AT_LEAST,
    "num.partitions": Need.SAME,
    "offset.metadata.max.bytes": Need.AT_LEAST,
    "offsets.retention.minutes": Need.AT_LEAST,
    "socket.request.max.bytes": Need.AT_LEAST,
    "transaction.max.timeout.ms": Need.AT_LEAST,
    "transactional.id.expiration.ms": Need.AT_LEAST,
}

TRANSLATED, NO_MEANING, REFUSED = Effect.TRANSLATED, Effect.NO_MEANING, Effect.REFUSED
NO_JAVA = "a node runs no Java"
ZOOKEEPER = "nodes keep no metadata in ZooKeeper"

ROWS = (
    Row(TRANSLATED, "node.id broker.id", "`node_id`. Default: the id of the only voter, or 1."),
    Row(TRANSLATED, "cluster.id kraft.cluster.id", "`cluster_id`, also from the variable `CLUSTER_ID`. Default: `quorumlog`."),
    Row(
        TRANSLATED,
        "listeners advertised.listeners listener.security.protocol.map port host.name advertised.port advertised.host.name",
        "`kafka_listen`, `kafka_advertised` and `kafka_protocols`. A listener without TLS or a login stays so, which sets "
        "`allow_anonymous_network_access` or `allow_passwords_without_tls`.",
    ),
    Row(
        TRANSLATED,
        "controller.quorum.voters initial.controllers controller.quorum.bootstrap.servers process.roles zookeeper.connect",
        "`voters`. See [the quorum](#the-quorum).",
    ),
    Row(
        TRANSLATED,
        "controller.listener.names inter.broker.listener.name security.inter.broker.protocol",
        "`peer_listen` is the controller's listener. If both listeners are PLAINTEXT, `allow_anonymous_peers` is set.",
    ),
    Row(TRANSLATED, "log.dirs log.dir metadata.log.dir", "`data_dir`. They must name one directory. See [the data](#the-data)."),
    Row(TRANSLATED, "sasl.enabled.mechanisms", "`sasl_mechanisms`. GSSAPI is refused."),
    Row(
        TRANSLATED,
        "sasl.jaas.config *.sasl.jaas.config opts",
        "`sasl_plain_users`, from the options `user_NAME` of `PlainLoginModule`, also in the file that "
        "`-Djava.security.auth.login.config` names. Other options of Java have no meaning.",
    ),
    Row(
        TRANSLATED,
        "client.users client.passwords inter.broker.user inter.broker.password",
        "Bitnami's users: `sasl_plain_users` for PLAIN, and the first users of a new cluster for SCRAM.",
    ),
    Row(TRANSLATED, "authorizer.class.name", "`authorization`: `acl` for Kafka's own authorizers, and `none` if it is not set."),
    Row(
        TRANSLATED,
        "ssl.keystore.location ssl.keystore.password ssl.keystore.type ssl.key.password ssl.keystore.filename "
        "ssl.keystore.credentials ssl.key.credentials",
        "`tls_certificate_file`, `tls_key_file` and their passwords: JKS, PKCS12 or PEM. File names are in `/etc/kafka/secrets`.",
    ),
    Row(
        TRANSLATED,
        "ssl.client.auth ssl.truststore.location ssl.truststore.password ssl.truststore.type ssl.truststore.filename "
        "ssl.truststore.credentials",
        "`tls_client_auth`, `tls_ca_file` and `tls_ca_password`.",
    ),
    Row(
        TRANSLATED,
        "tls.type tls.client.auth tls.*.client.auth tls.truststore.file certificate.password",
        "The same for Bitnami's files in `/opt/bitnami/kafka/config/certs`.",
    ),
    Row(TRANSLATED, "ssl.enabled.protocols", "A node offers TLS 1.2 and 1.3. A list without TLSv1.2 is refused."),
    Row(
        TRANSLATED,
        "log.retention.hours log.retention.minutes log.roll.hours log.roll.jitter.hours",
        "The setting in milliseconds, in `broker_settings`.",
    ),
    Row(TRANSLATED, "auto.leader.rebalance.enable", "`false` sets `leader_rebalance_interval_s` to 0."),
    Row(TRANSLATED, "transaction.state.log.min.isr", "`min_insync_replicas` applies. A higher value is refused."),
    Row(TRANSLATED, "log4j.root.loglevel", "`log_level`. DEBUG and TRACE count as INFO."),
    Row(TRANSLATED, "create.topics", "The image creates these topics: `NAME:PARTITIONS:REPLICAS[:POLICY]`, separated by commas."),
    Row(NO_MEANING, "create.topics.separator", "commas, semicolons and blanks separate the topics"),
    Row(TRANSLATED, "remote.log.storage.system.enable", "`true` needs `remote_storage_url`."),
    Row(REFUSED, "ssl.cipher.suites", "a node offers the secure ciphers of OpenSSL; remove the setting to accept them"),
    Row(
        REFUSED,
        "ssl.keystore.key ssl.keystore.certificate.chain ssl.truststore.certificates",
        "put the PEM into a file, and name it in ssl.keystore.location or ssl.truststore.location",
    ),
    Row(
        REFUSED,
        "sasl.server.callback.handler.class principal.builder.class ssl.engine.factory.class security.providers "
        "sasl.oauthbearer.jwt.validator.class",
        "a node runs no Java plug-ins; docs/reference/security.md has its ways to authenticate clients",
    ),
    Row(
        REFUSED,
        "create.topic.policy.class.name alter.config.policy.class.name client.quota.callback.class",
        "a node runs no Java plug-ins; `quorumlog tenants` and `quorumlog quotas` set limits",
    ),
    Row(REFUSED, "cordoned.log.dirs", "`quorumlog nodes decommission ID` keeps replicas away from a node"),
    Row(REFUSED, "config.providers", "values are used as they are; write them into the settings"),
    Row(
        REFUSED,
        "confluent.authorizer.* confluent.security.* confluent.metadata.server.* confluent.log.placement.* confluent.tier.*",
        "this feature of Confluent Server does not exist here; remove the setting",
    ),
    Row(
        NO_MEANING,
        "heap.opts jvm.* jmx.* gc.* log4j.* tools.log4j.* debug home version",
        NO_JAVA,
    ),
    Row(NO_MEANING, "metric.reporters metrics.* kafka.metrics.*", "a node serves /metrics, and pushes to `otlp_endpoint`"),
    Row(NO_MEANING, "confluent.* rest.* schema.registry.url", "they belong to Confluent's programs"),
    Row(NO_MEANING, "zookeeper.* broker.id.generation.enable reserved.broker.max.id", ZOOKEEPER),
    Row(
        NO_MEANING,
        "enable.kraft kraft.version skip.kraft.storage.init client.listener.name client.sasl.mechanism",
        "they control the scripts of Bitnami's image",
    ),
    Row(
        NO_MEANING,
        "controller.user controller.password sasl.mechanism.controller.protocol sasl.mechanism.inter.broker.protocol "
        "sasl.login.* sasl.client.* sasl.oauthbearer.token.endpoint.url sasl.oauthbearer.client.* ssl.protocol "
        "sasl.oauthbearer.assertion.* sasl.oauthbearer.jwt.retriever.class sasl.oauthbearer.scope",
        "nodes do not log in to each other as Kafka's clients",
    ),
    Row(NO_MEANING, "sasl.oauthbearer.jwks.endpoint.re*", "keys are read every 10 minutes, and for a token with an unknown key"),
    Row(
        NO_MEANING,
        "replica.fetch.* replica.socket.* replica.high.watermark.checkpoint.interval.ms num.replica.* replication.quota.*",
        "leaders push each batch to their followers, whatever its size",
    ),
    Row(
        NO_MEANING,
        "share.coordinator.* offsets.commit.required.acks",
        "the state of all groups is in __consumer_offsets, and is written with acks=all",
    ),
    Row(
        NO_MEANING,
        "inter.broker.protocol.version log.message.format.version log.message.downconversion.enable unstable.* "
        "group.share.enable group.coordinator.new.enable group.coordinator.rebalance.protocols",
        "all kinds of groups are enabled, and `quorumlog features` changes formats",
    ),
    Row(NO_MEANING, "alter.log.dirs.* log.dir.failure.timeout.ms", "a node has one data directory, and stops if that fails"),
    Row(NO_MEANING, "early.start.listeners", "all listeners open when the node has the current metadata"),
    Row(NO_MEANING, "sasl.server.max.receive.size", "a message of SASL can have 64 KiB"),
    Row(NO_MEANING, "ssl.allow.dn.changes ssl.allow.san.changes", "a renewed certificate must name the advertised hosts"),
    Row(NO_MEANING, "remote.log.* rsm.config.* rlmm.config.*", "tiered storage has settings of its own"),
)

TUNING = Row(NO_MEANING, "", "they tune parts of Kafka that a node does not have")
UNKNOWN = Row(NO_MEANING, "", "they are no settings of a Kafka broker")
UNKNOWN_AND_SERIOUS = Row(
    REFUSED,
    "",
    "a node does not know this setting, which may concern security, replication or the place of the data; correct or remove it",
)
SERIOUS = re.compile(
    r"ssl|tls|sasl|jaas|auth(?!or\b)|class\.name|\bacls?\b|passw|secur|secret|principal|encrypt|\busers?\b|keystore|truststore|listener|"
    r"advertis|replica|\bisr\b|insync|quorum|voter|\bdirs?\b|director"
)


def row_for(name: str) -> Row:
    """Return the row for a canonical name that is not in `RENAMED`."""
    for row in ROWS:
        if any(fnmatchcase(name, pattern) for pattern in row.names.split()):
            return row
    if name in BROKER_SETTINGS and BROKER_SETTINGS[name].documentation.startswith(NO_EFFECT):
        return Row(NO_MEANING, name, BROKER_SETTINGS[name].documentation.removeprefix(NO_EFFECT).removesuffix("."))
    if can_have_default(name):
        return Row(Effect.DEFAULT, name, "")
    if name in NOT_ALTERABLE and not SERIOUS.search(name.removeprefix("controller.quorum.")):
        return TUNING
    return UNKNOWN_AND_SERIOUS if SERIOUS.search(name) else UNKNOWN


def setting_for(kafka_name: str) -> str | None:
    """Return the node's setting for a name in Kafka's server.properties, or None if it has none."""
    return (RENAMED | COMPUTED).get(kafka_name)
