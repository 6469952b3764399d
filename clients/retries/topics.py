"""Creates the retry topics and the dead-letter topics."""

from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ConfigSource,
    NewPartitions,
    NewTopic,
)

from quorumlog.admin.needed import KEEPING_ALL, has_old_retry_retention
from quorumlog.admin.records.clients import create_without_age_limit
from quorumlog.admin.retry import persist
from quorumlog.clients.retries.names import RetriesError, dead_letter_topic, retry_topic
from quorumlog.clients.retries.worker import log

REQUEST_TIMEOUT_S = 30.0
METADATA_LAG_S = 5.0  # a broker may not know yet what another one has just created
OF_TOPIC = ConfigSource.DYNAMIC_TOPIC_CONFIG
LIMITS = ("retention.ms", "retention.bytes")
HEADER_BYTES = 64 * 1024  # more than the headers of a cause need
REFUSALS = {KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError.CLUSTER_AUTHORIZATION_FAILED}


class SourceTopic(NamedTuple):
    """The number of partitions of a source topic, and the number of its retry topics."""

    partitions: int
    levels: int


def prepare(admin: AdminClient, group: str, sources: Collection[str], levels: int) -> dict[str, SourceTopic]:
    """Create the missing retry and dead-letter topics and partitions, and return the layout of each source topic.

    Retry topics beyond `levels` count too: an earlier configuration may have left records there.

    Raises RetriesError and KafkaException.
    """

    def topics() -> Mapping[str, Any]:
        listed: Mapping[str, Any] = admin.list_topics(timeout=REQUEST_TIMEOUT_S).topics
        if missing := [source for source in sources if source not in listed]:
            raise RetriesError(f"topic {missing[0]!r} does not exist, or this client may not read it")
        return listed

    existing = persist(topics, METADATA_LAG_S, lambda error: isinstance(error, RetriesError))
    return {source: _prepare(admin, group, source, levels, existing) for source in sources}


def _prepare(admin: AdminClient, group: str, source: str, levels: int, existing: Mapping[str, Any]) -> SourceTopic:
    while retry_topic(group, source, levels + 1) in existing:
        levels += 1
    count = len(existing[source].partitions)
    for name in [*(retry_topic(group, source, level) for level in range(1, levels + 1)), dead_letter_topic(group, source)]:
        if name not in existing:
            _create(admin, name, source, existing[source])
        elif len(existing[name].partitions) < count:
            change = admin.create_partitions([NewPartitions(name, count)], request_timeout=REQUEST_TIMEOUT_S)[name]
            _wait(f"give the topic {name!r} {count} partitions", change, KafkaError.INVALID_PARTITIONS)
        if name in existing and name != dead_letter_topic(group, source):
            _remove_old_limit(admin, name)
    return SourceTopic(count, levels)


def _create(admin: AdminClient, name: str, source: str, metadata: Any) -> None:
    """Create a retry or dead-letter topic with the partitions and replication of its source, and a larger record size limit."""
    config = _settings(admin, source)
    size = int(config.pop("max.message.bytes", 0))
    if size:
        config["max.message.bytes"] = str(size + max(size // 10, HEADER_BYTES))
    replicas = max(len(partition.replicas) for partition in metadata.partitions.values())

    def create(settings: Mapping[str, str]) -> None:
        topic = NewTopic(name, len(metadata.partitions), replicas, config=dict(settings))
        change = admin.create_topics([topic], request_timeout=REQUEST_TIMEOUT_S)[name]
        _wait(f"create the topic {name!r}", change, KafkaError.TOPIC_ALREADY_EXISTS)

    create_without_age_limit(create, config | {"retention.bytes": "-1"})


def _remove_old_limit(admin: AdminClient, name: str) -> None:
    """Remove the seven days that version 0.6 has stored for a retry topic. A quorumlog cluster does that by itself."""
    own = {key: str(entry.value) for key, entry in _described(admin, name).items() if ConfigSource(entry.source) is OF_TOPIC}
    if has_old_retry_retention(own):
        entries = [ConfigEntry(key, "-1", incremental_operation=AlterConfigOpType.SET) for key in LIMITS]
        resource = ConfigResource(ConfigResource.Type.TOPIC, name, incremental_configs=entries)
        try:
            admin.incremental_alter_configs([resource], request_timeout=REQUEST_TIMEOUT_S)[resource].result(REQUEST_TIMEOUT_S)
        except KafkaException as error:
            log.warning("%s deletes waiting records after seven days; set %s to -1: %s", name, " and ".join(LIMITS), error)


def _settings(admin: AdminClient, source: str) -> dict[str, str]:
    """Return the settings for a new topic of this source.

    They are empty if this client may not read the source's settings. The defaults of the cluster apply then.
    """
    described = _described(admin, source)
    inherited = {name: str(described[name].value) for name in ("max.message.bytes", "min.insync.replicas") if name in described}
    return inherited | {name: value for name, value in KEEPING_ALL.items() if name in described}  # if the cluster knows them


def _described(admin: AdminClient, topic: str) -> Mapping[str, ConfigEntry]:
    """Return the settings of a topic, or none if this client may not read them."""
    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
    try:
        request = admin.describe_configs([resource], request_timeout=REQUEST_TIMEOUT_S)[resource]
        described: Mapping[str, ConfigEntry] = request.result(REQUEST_TIMEOUT_S)
    except KafkaException as error:
        if error.args[0].code() in REFUSALS:
            return {}
        raise
    return described


def _wait(task: str, change: Any, code_of_others: int) -> None:
    """Wait for the creation of a topic or of partitions. Ignore the error `code_of_others`: another member was faster."""
    try:
        change.result(REQUEST_TIMEOUT_S)
    except KafkaException as error:
        if error.args[0].code() in REFUSALS:
            raise RetriesError(f"{task}, or permit this client to do it") from error
        if error.args[0].code() != code_of_others:
            raise
