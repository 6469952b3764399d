"""The topics into which records are copied: created like their origin, with settings that suit old records until the end.

Without them, retention would delete the first records while the last ones are written, records would get the present time or be
refused for their own, and deduplication would drop records that are far apart in the origin. A topic that is compacted now may
have records without a key from before.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

import click
from confluent_kafka import KafkaError, TopicCollection
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ConfigSource,
    NewTopic,
    ResourceType,
)

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli import clients
from quorumlog.cli.configs.described import topic_settings
from quorumlog.cli.configs.every_broker import TOPIC
from quorumlog.cli.python_client import send, with_retries
from quorumlog.cli.records.backup.reading import LATEST, offsets_at
from quorumlog.cli.topics.commands import create_topic

ANY_TIME = str((1 << 63) - 1)
WHILE_COPYING = {
    "cleanup.policy": "delete",
    "retention.ms": "-1",
    "retention.bytes": "-1",
    "message.timestamp.type": "CreateTime",
    "message.timestamp.before.max.ms": ANY_TIME,
    "message.timestamp.after.max.ms": ANY_TIME,
}
AFTERWARDS = (
    *WHILE_COPYING,
    "message.timestamp.difference.max.ms",
    "quorumlog.dedup.window.ms",
    "quorumlog.schema.validation",  # the schemas may be restored later
    "confluent.key.schema.validation",
    "confluent.value.schema.validation",
)
RECORD_OVERHEAD = 4096  # of a batch with one record: its header, and that of the record
RESULT_TIMEOUT_S = 2 * clients.REQUEST_TIMEOUT_S
MIN_IN_SYNC = "min.insync.replicas"
SIZE_MAX = "max.message.bytes"


@dataclass(frozen=True, slots=True)
class NewTarget:
    """A topic as it will be created. `effective` has the defaults of the cluster, too."""

    name: str
    partitions: int
    replicas: int
    settings: dict[str, str]
    effective: Mapping[str, str]
    notes: list[str] = field(default_factory=list)  # what differs from the origin


def plan_topic(
    servers: Servers, name: str, *, partitions: int, replicas: int, settings: Mapping[str, str], largest: int, brokers: int
) -> NewTarget:
    """What this cluster accepts of the settings of another one. Raises ClickException if it does not accept the topic."""
    wanted, notes = dict(settings), []
    if replicas > brokers:
        notes.append(f"{brokers} replicas instead of {replicas}: there are no more nodes")
        replicas = brokers
    if int(wanted.get(MIN_IN_SYNC, 1)) > replicas:
        notes.append(f"without {MIN_IN_SYNC}={wanted.pop(MIN_IN_SYNC)}, for which there are too few replicas")
    answer = _try(servers, name, partitions, replicas, wanted)
    if answer["error_code"] == KafkaError.INVALID_CONFIG:
        for key, value in list(wanted.items()):
            if _try(servers, name, partitions, replicas, {key: value})["error_code"] == KafkaError.INVALID_CONFIG:
                notes.append(f"without {key}={wanted.pop(key)}, which the cluster refuses")
        answer = _try(servers, name, partitions, replicas, wanted)
    if answer["error_code"] not in (0, KafkaError.TOPIC_ALREADY_EXISTS):
        raise click.ClickException(f"the cluster does not accept topic {name!r}: {answer['error_message']}")
    effective = {key: one["value"] for key, one in (answer.get("configs") or {}).items()}
    if largest + RECORD_OVERHEAD > int(effective.get(SIZE_MAX) or largest + RECORD_OVERHEAD):
        wanted[SIZE_MAX] = str(largest + RECORD_OVERHEAD)
        notes.append(f"with {SIZE_MAX}={wanted[SIZE_MAX]}, because the largest record has {largest} bytes")
    return NewTarget(name, partitions, replicas, wanted, effective, notes)


def _try(servers: Servers, name: str, partitions: int, replicas: int, settings: Mapping[str, str]) -> Any:
    topic = {"num_partitions": partitions, "replication_factor": replicas, "configs": dict(settings)}
    answer = with_retries(servers, lambda client: client.create_topics({name: topic}, validate_only=True, raise_errors=False))
    return answer["topics"][0]


def create_for_copying(client: AdminClient, target: NewTarget) -> None:
    """Raises KafkaException and ClickException."""
    settings = {key: value for key, value in target.settings.items() if key not in AFTERWARDS}
    settings |= {key: value for key, value in WHILE_COPYING.items() if key in target.effective}  # older versions lack some
    create_topic(client, NewTopic(target.name, target.partitions, target.replicas, config=settings))
    clients.wait_for_leaders(client, target.name)


def adopt(client: AdminClient, name: str) -> None:
    """Prepare an existing topic. Raises KafkaException."""
    known = all_settings(client, name)
    present = own(known)
    changes: dict[str, str | None] = dict.fromkeys(key for key in AFTERWARDS if key in present)
    _alter(client, name, changes | {key: value for key, value in WHILE_COPYING.items() if key in known})


def settle(client: AdminClient, name: str, settings: Mapping[str, str]) -> None:
    """Give a topic the settings that it has from now on. Raises KafkaException."""
    present = own_settings(client, name)
    _alter(client, name, {key: settings.get(key) for key in AFTERWARDS if key in settings or key in present})


def set_everywhere(servers: Servers, client: AdminClient, name: str, key: str, value: str) -> None:
    """Set a topic's setting, and wait until every broker has it. Raises KafkaException and ClickException."""
    from kafka.errors import RequestTimedOutError
    from kafka.protocol.admin import DescribeConfigsRequest

    def confirm(asking: Any) -> None:
        for node in clients.metadata(client).brokers:
            request = DescribeConfigsRequest(resources=[(TOPIC, name, [key])], include_synonyms=False)
            if [one.value for one in send(asking, request, node).results[0].configs] != [value]:
                raise RequestTimedOutError(f"broker {node} does not have {key}={value} of {name} yet")

    _alter(client, name, {key: value})
    with_retries(servers, confirm)


def own_settings(client: AdminClient, name: str) -> dict[str, str]:
    """Those that differ from the defaults of the cluster. Raises KafkaException."""
    return own(all_settings(client, name))


def own(described: Mapping[str, Any]) -> dict[str, str]:
    """The values that a topic has for itself, of its described settings."""
    return {key: one.value for key, one in sorted(described.items()) if one.source == ConfigSource.DYNAMIC_TOPIC_CONFIG.value}


def all_settings(client: AdminClient, name: str) -> dict[str, Any]:
    """Also of a topic that not every broker knows yet. Raises KafkaException."""
    return clients.patiently(lambda: topic_settings(client, name), passing=clients.LEADER_CODES)


def _alter(client: AdminClient, name: str, changes: Mapping[str, str | None]) -> None:
    """None deletes a setting."""

    def request() -> None:
        resource = ConfigResource(ResourceType.TOPIC, name)
        for key, value in changes.items():
            operation = AlterConfigOpType.DELETE if value is None else AlterConfigOpType.SET
            resource.add_incremental_config(ConfigEntry(key, value, incremental_operation=operation))
        client.incremental_alter_configs([resource], request_timeout=clients.REQUEST_TIMEOUT_S)[resource].result(RESULT_TIMEOUT_S)

    clients.patiently(request, passing=clients.LEADER_CODES)


def topic_id(client: AdminClient, name: str) -> str:
    """Another topic of the same name has another one. Raises KafkaException."""

    def request() -> str:
        found = client.describe_topics(TopicCollection([name]), request_timeout=clients.REQUEST_TIMEOUT_S)
        return str(found[name].result(RESULT_TIMEOUT_S).topic_id)

    return clients.patiently(request, passing=clients.LEADER_CODES)


def ends(client: AdminClient, name: str, partitions: int) -> dict[int, int]:
    """The end offset of each partition. Raises KafkaException."""
    found = offsets_at(client, [(name, number) for number in range(partitions)], LATEST)
    return {number: offset for (_name, number), offset in found.items()}
