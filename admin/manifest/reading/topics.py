"""Reads the entries of the sections `topics` and `queues`. Each function raises Mistake."""

from collections.abc import Callable, Mapping
from typing import Any

from quorumlog.admin.manifest.model import DeclaredQueue, DeclaredTopic, QueueOptions
from quorumlog.admin.manifest.settings import MANAGED, OPERATIONAL
from quorumlog.admin.suggest import no_such_setting
from quorumlog.admin.units import setting_value
from quorumlog.metadata.configs.setting import SHORT_MAX, SettingType
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC
from quorumlog.metadata.topics import check_name
from quorumlog.wire.errors import ClusterError

from . import values
from .document import Mistake, Node

TOPIC_KEYS = ("partitions", "replication_factor", "settings")


def read_topic(name: str, node: Node) -> DeclaredTopic:
    _check_name(name, node.line)
    what = f"topic {name!r}"
    entries = values.fields(node, what, TOPIC_KEYS)
    numbers: dict[str, Any] = {}
    if "partitions" in entries:
        numbers["partitions"] = values.count(entries["partitions"], f"{what}: partitions")
    if "replication_factor" in entries:
        numbers["replication_factor"] = values.count(entries["replication_factor"], f"{what}: replication_factor", most=SHORT_MAX)
    settings = values.mapping(entries["settings"], f"{what}: settings") if "settings" in entries else {}
    return DeclaredTopic(node.line, settings={key: _setting(key, value, what) for key, value in settings.items()}, **numbers)


def _setting(name: str, node: Node, topic: str) -> str:
    """Return the value of a topic's setting as the cluster takes it: without a unit, and a list with commas."""
    if name in OPERATIONAL:
        raise Mistake(node.line, f"{topic}: commands and nodes keep the state of their work in {name}, so a file cannot set it")
    if name not in MANAGED:
        raise Mistake(node.line, f"{topic}: {no_such_setting('topic', name[:100], MANAGED)}")
    what = f"{topic}: {name}"
    definition = MANAGED[name]
    if definition.type is SettingType.LIST:
        written = ",".join(values.text(item, what) for item in values.one_or_more(node, what))
    elif definition.type in (SettingType.STRING, SettingType.BOOLEAN):
        written = values.text(node, what)
    else:
        written = setting_value(name, values.number_text(node, what))
    try:
        return (
            str(definition.parse(written)).lower() if definition.type is SettingType.BOOLEAN else str(definition.parse(written))
        )
    except ClusterError as error:
        example = "7d" if name.endswith(".ms") else "1GiB" if name.endswith(".bytes") else None
        raise Mistake(node.line, f"{topic}: {error.message}{f', or a value such as {example}' if example else ''}") from None


def _retention(node: Node, what: str) -> int:
    """Return the retention of a queue in milliseconds, or -1 for no limit."""
    retention_ms = -1 if node.value == "-1" else values.duration(node, what)
    if retention_ms == 0:
        raise Mistake(node.line, f"{what} must be above 0, or -1 for no limit")
    return retention_ms


# The key in the file -> the field of `QueueOptions`, and the function that reads its value.
QUEUE_OPTIONS: Mapping[str, tuple[str, Callable[[Node, str], int]]] = {
    "job_timeout": ("job_timeout_ms", values.duration),
    "attempts": ("attempts", values.count),
    "backoff": ("backoff_ms", values.duration),
    "jobs_per_worker": ("jobs_per_worker", values.count),
    "ordered": ("is_ordered", values.flag),
    "retention": ("retention_ms", _retention),
    "delays": ("has_delays", values.flag),
}
QUEUE_KEYS = ("partitions", *QUEUE_OPTIONS)


def read_queue(name: str, node: Node) -> DeclaredQueue:
    _check_name(name, node.line)
    what = f"queue {name!r}"
    entries = values.fields(node, what, QUEUE_KEYS)
    partitions = values.count(entries["partitions"], f"{what}: partitions") if "partitions" in entries else None
    options: dict[str, Any] = {
        field: read(entries[key], f"{what}: {key}") for key, (field, read) in QUEUE_OPTIONS.items() if key in entries
    }
    return DeclaredQueue(node.line, partitions, QueueOptions(**options))


def _check_name(name: str, line: int) -> None:
    try:
        check_name(name)
    except ClusterError as error:
        raise Mistake(line, error.message) from None
    if name.startswith("__") or name == SCHEMAS_TOPIC:
        raise Mistake(line, f"the name {name!r} is reserved for the cluster's own topics")
