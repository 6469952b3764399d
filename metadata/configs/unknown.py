"""Broker settings that are not in our table: Kafka's static settings, and names that Kafka does not know either.

Kafka refuses to alter a static setting. It stores an unknown one, because a plug-in may read it, but shows neither its value nor
a description.
"""

import re
from collections.abc import Iterator, Mapping

from quorumlog.wire.errors import ClusterError, ErrorCode

from .setting import ConfigDescription, SettingDefinition, SettingType, Synonym

KEPT_MAX = 500  # of one broker, or of all
LISTENER_PREFIX = re.compile(r"listener\.name\.[^.]+\.")  # restricts the setting after it to one listener

# Of Apache Kafka 4.3.1, without those in the table of brokers.
NOT_ALTERABLE = frozenset(
    """
add.partitions.to.txn.retry.backoff.max.ms add.partitions.to.txn.retry.backoff.ms alter.config.policy.class.name
alter.log.dirs.replication.quota.window.num alter.log.dirs.replication.quota.window.size.seconds client.quota.callback.class
controlled.shutdown.enable controller.listener.names controller.quorum.append.linger.ms controller.quorum.auto.join.enable
controller.quorum.bootstrap.servers controller.quorum.election.backoff.max.ms controller.quorum.election.timeout.ms
controller.quorum.fetch.max.bytes controller.quorum.fetch.snapshot.max.bytes controller.quorum.fetch.timeout.ms
controller.quorum.request.timeout.ms controller.quorum.retry.backoff.ms controller.quota.window.num
controller.quota.window.size.seconds controller.socket.timeout.ms cordoned.log.dirs create.topic.policy.class.name
delegation.token.expiry.check.interval.ms delegation.token.secret.key delete.records.purgatory.purge.interval.requests
early.start.listeners fetch.purgatory.purge.interval.requests group.consumer.max.assignment.interval.ms
group.consumer.min.assignment.interval.ms group.coordinator.append.linger.ms group.coordinator.background.threads
group.coordinator.rebalance.protocols group.coordinator.threads group.share.assignors group.share.max.assignment.interval.ms
group.share.min.assignment.interval.ms group.streams.heartbeat.interval.ms group.streams.initial.rebalance.delay.ms
group.streams.max.assignment.interval.ms group.streams.max.heartbeat.interval.ms group.streams.max.session.timeout.ms
group.streams.max.size group.streams.max.standby.replicas group.streams.min.assignment.interval.ms
group.streams.min.heartbeat.interval.ms group.streams.min.session.timeout.ms group.streams.num.standby.replicas
group.streams.session.timeout.ms initial.broker.registration.timeout.ms inter.broker.listener.name
kafka.metrics.polling.interval.secs kafka.metrics.reporters log.dir.failure.timeout.ms log.flush.offset.checkpoint.interval.ms
log.flush.scheduler.interval.ms log.flush.start.offset.checkpoint.interval.ms log.retention.hours log.retention.minutes
log.roll.hours log.roll.jitter.hours max.request.partition.size.limit metadata.log.dir
metadata.log.max.record.bytes.between.snapshots metadata.log.max.snapshot.interval.ms metadata.log.segment.bytes
metadata.log.segment.ms metadata.max.idle.interval.ms metadata.max.retention.bytes metadata.max.retention.ms metric.reporters
metrics.num.samples metrics.recording.level metrics.sample.window.ms num.replica.alter.log.dirs.threads offsets.load.buffer.size
offsets.topic.compression.codec principal.builder.class producer.purgatory.purge.interval.requests queued.max.request.bytes
queued.max.requests quota.window.num quota.window.size.seconds remote.log.manager.copy.quota.window.num
remote.log.manager.copy.quota.window.size.seconds remote.log.manager.fetch.quota.window.num
remote.log.manager.fetch.quota.window.size.seconds remote.log.manager.task.interval.ms remote.log.manager.thread.pool.size
remote.log.metadata.custom.metadata.max.bytes remote.log.metadata.manager.class.name remote.log.metadata.manager.class.path
remote.log.metadata.manager.impl.prefix remote.log.metadata.manager.listener.name remote.log.reader.max.pending.tasks
remote.log.storage.manager.class.name remote.log.storage.manager.class.path remote.log.storage.manager.impl.prefix
replica.fetch.backoff.ms replica.fetch.max.bytes replica.fetch.min.bytes
replica.fetch.response.max.bytes replica.fetch.wait.max.ms replica.high.watermark.checkpoint.interval.ms
replica.socket.receive.buffer.bytes replica.socket.timeout.ms replication.quota.window.num replication.quota.window.size.seconds
request.timeout.ms sasl.client.callback.handler.class sasl.jaas.config sasl.login.callback.handler.class sasl.login.class
sasl.login.connect.timeout.ms sasl.login.read.timeout.ms sasl.login.retry.backoff.max.ms sasl.login.retry.backoff.ms
sasl.mechanism.controller.protocol sasl.oauthbearer.assertion.algorithm sasl.oauthbearer.assertion.claim.aud
sasl.oauthbearer.assertion.claim.exp.seconds sasl.oauthbearer.assertion.claim.iss sasl.oauthbearer.assertion.claim.jti.include
sasl.oauthbearer.assertion.claim.nbf.seconds sasl.oauthbearer.assertion.claim.sub sasl.oauthbearer.assertion.file
sasl.oauthbearer.assertion.private.key.file sasl.oauthbearer.assertion.private.key.passphrase
sasl.oauthbearer.assertion.template.file sasl.oauthbearer.client.credentials.client.id
sasl.oauthbearer.client.credentials.client.secret sasl.oauthbearer.jwks.endpoint.refresh.ms
sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms sasl.oauthbearer.jwks.endpoint.retry.backoff.ms
sasl.oauthbearer.jwt.retriever.class sasl.oauthbearer.jwt.validator.class sasl.oauthbearer.scope
sasl.oauthbearer.token.endpoint.url sasl.server.callback.handler.class sasl.server.max.receive.size security.inter.broker.protocol
security.providers share.coordinator.append.linger.ms share.coordinator.load.buffer.size
share.coordinator.snapshot.update.records.per.snapshot share.coordinator.state.topic.compression.codec
share.coordinator.state.topic.min.isr share.coordinator.state.topic.num.partitions
share.coordinator.state.topic.replication.factor share.coordinator.state.topic.segment.bytes share.coordinator.threads
share.coordinator.write.timeout.ms share.fetch.purgatory.purge.interval.requests socket.connection.setup.timeout.max.ms
socket.connection.setup.timeout.ms socket.listen.backlog.size socket.receive.buffer.bytes socket.send.buffer.bytes
ssl.allow.dn.changes ssl.allow.san.changes ssl.cipher.suites ssl.engine.factory.class ssl.key.password
ssl.keystore.certificate.chain ssl.keystore.key ssl.keystore.location ssl.keystore.password ssl.keystore.type ssl.protocol
ssl.truststore.certificates ssl.truststore.location ssl.truststore.password ssl.truststore.type telemetry.max.bytes
transaction.abort.timed.out.transaction.cleanup.interval.ms transaction.state.log.load.buffer.size transaction.state.log.min.isr
transaction.two.phase.commit.enable
""".split()  # noqa: SIM905
)


def unknown_setting(name: str, current_values: Mapping[str, str], known: Mapping[str, SettingDefinition]) -> SettingDefinition:
    """Return a stand-in definition for a broker setting that is not in the table `known`, so that its value can be stored.

    `current_values` are those of the broker. Raises INVALID_CONFIG for a static setting, and POLICY_VIOLATION if the broker
    already has too many unknown ones.
    """
    if name in NOT_ALTERABLE:
        raise ClusterError(ErrorCode.invalid_config, f"{name} cannot be altered while a broker runs, and has no meaning here")
    base = known.get(LISTENER_PREFIX.sub("", name, count=1))
    if base is not None and base.read_only:
        raise ClusterError(ErrorCode.invalid_config, f"{base.name} is read when a node starts, and applies to all its listeners")
    if name not in current_values and sum(key not in known for key in current_values) >= KEPT_MAX:
        raise ClusterError(
            ErrorCode.policy_violation,
            f"the unknown setting {name[:100]!r} cannot be stored: the limit of {KEPT_MAX} unknown settings is reached",
        )
    return SettingDefinition(name, SettingType.UNKNOWN, "", "", name, pattern="(?s).*", form="text of at most 64 KiB")


def describe_unknown(layers: list[Synonym], known: Mapping[str, SettingDefinition]) -> ConfigDescription:
    """Return the DescribeConfigs entry of a stored broker setting that is not in the table `known`.

    `layers` are its values, the effective one first. They may be secrets, so the entry is sensitive unless the name is an
    alterable setting with a listener's prefix.
    """
    first = layers[0]
    base = known.get(LISTENER_PREFIX.sub("", first.name, count=1))
    if base is not None and base.read_only:  # the value has no effect, and must not look as if it had
        base = None
    return ConfigDescription(
        name=first.name,
        value=None if base is None else first.value,
        source=first.source,
        is_default=False,
        read_only=True,
        sensitive=base is None,
        synonyms=tuple(layers),
        type=SettingType.UNKNOWN if base is None else base.type,
        documentation="",
    )


def unknown_names(known: Mapping[str, SettingDefinition], *value_layers: Mapping[str, str]) -> Iterator[str]:
    """Yield the sorted names that have a value in one of `value_layers`, but are not in the table `known`."""
    yield from sorted({name for values in value_layers for name in values if name not in known})
