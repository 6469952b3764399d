"""Creates the retry topics and the dead-letter topics."""

from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic

from quorumlog.admin.needed import KEEPING_ALL
from quorumlog.admin.retry import persist
from quorumlog.clients.retries.names import RetriesError, dead_letter_topic, retry_topic

REQUEST_TIMEOUT_S = 30.0
METADATA_LAG_S = 5.0  # a broker may not know yet what another one has just created
# A cluster keeps the offsets of a stopped group for seven days. Then no record may be left that the group would handle again.
RETRY_RETENTION_MS = 7 * 86_400_000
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
    return SourceTopic(count, levels)


def _create(admin: AdminClient, name: str, source: str, metadata: Any) -> None:
    """Create a retry or dead-letter topic with the partitions and replication of its source, and a larger record size limit."""
    config = _settings(admin, source)
    size = int(config.pop("max.message.bytes", 0))
    if size:
        config["max.message.bytes"] = str(size + max(size // 10, HEADER_BYTES))
    config["retention.ms"] = "-1" if name.endswith(".dlq") else str(RETRY_RETENTION_MS)
    replicas = max(len(partition.replicas) for partition in metadata.partitions.values())
    topic = NewTopic(name, len(metadata.partitions), replicas, config=config)
    change = admin.create_topics([topic], request_timeout=REQUEST_TIMEOUT_S)[name]
    _wait(f"create the topic {name!r}", change, KafkaError.TOPIC_ALREADY_EXISTS)


def _settings(admin: AdminClient, source: str) -> dict[str, str]:
    """Return the settings for a new topic of this source.

    They are empty if this client may not read the source's settings. The defaults of the cluster apply then.
    """
    resource = ConfigResource(ConfigResource.Type.TOPIC, source)
    try:
        described = admin.describe_configs([resource], request_timeout=REQUEST_TIMEOUT_S)[resource].result(REQUEST_TIMEOUT_S)
    except KafkaException as error:
        if error.args[0].code() in REFUSALS:
            return {}
        raise
    inherited = {name: str(described[name].value) for name in ("max.message.bytes", "min.insync.replicas") if name in described}
    return inherited | {name: value for name, value in KEEPING_ALL.items() if name in described}  # if the cluster knows them


def _wait(task: str, change: Any, code_of_others: int) -> None:
    """Wait for the creation of a topic or of partitions. Ignore the error `code_of_others`: another member was faster."""
    try:
        change.result(REQUEST_TIMEOUT_S)
    except KafkaException as error:
        if error.args[0].code() in REFUSALS:
            raise RetriesError(f"{task}, or permit this client to do it") from error
        if error.args[0].code() != code_of_others:
            raise
