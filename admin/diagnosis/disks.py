"""Reports which topics fill the disks, and forecasts when each disk will be full."""

import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource, values_of
from quorumlog.admin.errors import partly
from quorumlog.admin.json_values import typed
from quorumlog.admin.logs import Directory
from quorumlog.admin.node_states import node_states
from quorumlog.admin.tiers import ENABLE, TopicTiers, read_tiers, store_failures
from quorumlog.metadata.features.shares import FINISHED_RETENTION
from quorumlog.metadata.features.tiering import AS_TOTAL, local_retention_ms
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.reports import DISK_USES, DiskUses, TierReport

from .disk_forecast import Log, days_until, growth

__all__ = ["DiskUses", "NodeUsage", "TopicTiers", "TopicUsage", "Usage", "read_usage"]

TOPICS_MAX = 20  # the largest ones


@dataclass(frozen=True, slots=True)
class NodeUsage:
    """The size, free space and log bytes of one data directory, with a forecast of when it is full.

    `full_in_days` is None if retention stops the growth earlier, or if it is unknown. `uses` is None if the server does not
    report them.
    """

    node: int
    directory: str
    size: int | None
    free: int | None
    logs: int
    full_in_days: float | None
    uses: DiskUses | None = None


@dataclass(frozen=True, slots=True)
class TopicUsage:
    """The disk usage and growth of one topic, in bytes of all replicas.

    Unknown values are None. `tiers` is None unless the topic is tiered.
    """

    topic: str
    size: int
    replicas: int
    per_day: int | None
    oldest_s: int | None
    grows_to: int | None
    tiers: TopicTiers | None = None


@dataclass(frozen=True, slots=True)
class Usage:
    """The disk usage of the nodes that respond, and of the largest topics."""

    nodes: Sequence[NodeUsage]
    topics: Sequence[TopicUsage]


def read_usage(admin: Admin) -> Usage:
    """Read the disk usage of each node and of the largest topics, and forecast its growth. Raises AdminError."""
    disks = [directory for directory in admin.logs.directories() if not directory.error]
    totals = largest_first(disks)
    largest = list(totals)[:TOPICS_MAX]
    logs, tiers = read_logs(admin, largest, disks)
    topics = [_topic(name, totals[name], disks, logs, tiers.get(name, {})) for name in largest]
    uses = node_states(admin, [directory.node for directory in disks], DISK_USES.name)
    return Usage([_node(directory, logs, uses.get(directory.node)) for directory in disks], topics)


def largest_first(disks: Sequence[Directory]) -> dict[str, int]:
    """Return the bytes that each topic has on these disks, in descending order."""
    totals = Counter[str]()
    for disk in disks:
        for partition, log in disk.logs.items():
            totals[partition.topic] += log.size
    return {name: totals[name] for name in sorted(totals, key=lambda name: (-totals[name], name))}


def read_logs(
    admin: Admin, names: Sequence[str], disks: Sequence[Directory]
) -> tuple[dict[TopicPartition, Log], dict[str, dict[int, TierReport]]]:
    """Return the size, age and retention limits of each partition of these topics, and the tiers of the tiered topics."""
    sizes = dict[TopicPartition, int]()
    for disk in disks:
        for partition, log in disk.logs.items():
            sizes[partition] = max(log.size, sizes.get(partition, 0))
    topics = admin.metadata(names).topics
    described, errors = partly(lambda: admin.configs.describe_all(map(Resource.topic, topics)))
    if refusals := [error for error in errors.values() if error.code is not ErrorCode.unknown_topic_or_partition]:
        raise refusals[0]
    settings = {topic.name: values_of(topic_settings) for topic, topic_settings in described.items()}
    tiers = {name: read_tiers(admin, name) for name, values in settings.items() if values.get(ENABLE) == "true"}
    # The first record of a tiered topic is in the object store. If that fails, the disks fill, and the answer must not wait.
    unreadable = set(tiers) if tiers and store_failures(admin, admin.metadata(()).brokers) else set()
    partitions = [tp for topic in topics.values() if topic.name not in unreadable for tp in topic.leaders()]
    first_times_ms, _ = partly(lambda: admin.topics.first_times(partitions))
    logs = {
        tp: Log(
            size=size,
            oldest_s=time.time() - first_ms / 1000 if (first_ms := first_times_ms.get(tp)) is not None else None,
            retention_ms=_local_ms(settings[tp.topic]),
            retention_bytes=_local_bytes(settings[tp.topic]),
            is_compacted="delete" not in settings[tp.topic]["cleanup.policy"],
            finished_ms=int(settings[tp.topic].get(FINISHED_RETENTION, -1)),
            total_size=tier.total_bytes if (tier := tiers.get(tp.topic, {}).get(tp.partition)) else None,
        )
        for tp, size in sizes.items()
        if tp.topic in settings
    }
    return logs, tiers


def _local_ms(settings: Mapping[str, str]) -> int:
    """Return the limit of age that applies on disk, which is the local one if the topic is tiered."""
    total_ms = int(settings["retention.ms"])
    if settings.get(ENABLE) != "true":
        return total_ms
    is_uploading = settings.get("remote.log.copy.disable") != "true"
    return local_retention_ms(local_ms=int(settings["local.retention.ms"]), total_ms=total_ms, is_uploading=is_uploading)


def _local_bytes(settings: Mapping[str, str]) -> int:
    """Return the limit of size that applies on disk, which is the local one if a tiered topic has one."""
    local = int(settings["local.retention.bytes"]) if settings.get(ENABLE) == "true" else AS_TOTAL
    return int(settings["retention.bytes"]) if local == AS_TOTAL else local


def _node(directory: Directory, logs: Mapping[TopicPartition, Log], uses: Mapping[str, int] | None) -> NodeUsage:
    growing = growth([logs[partition] for partition in directory.logs if partition in logs])
    days = None if directory.free_bytes is None else days_until(directory.free_bytes, growing)
    used = sum(log.size for log in directory.logs.values())
    return NodeUsage(
        directory.node,
        directory.path,
        directory.total_bytes,
        directory.free_bytes,
        used,
        None if days is None else round(days, 1),
        None if uses is None else typed(DiskUses, uses),
    )


def _topic(
    name: str, size: int, disks: Sequence[Directory], logs: Mapping[TopicPartition, Log], tiers: Mapping[int, TierReport]
) -> TopicUsage:
    replicas = [logs[partition] for disk in disks for partition in disk.logs if partition.topic == name and partition in logs]
    ages = [replica.oldest_s for replica in replicas if replica.oldest_s is not None]
    per_day = _sum([replica.per_day for replica in replicas])
    limit = _sum([replica.limit for replica in replicas])
    return TopicUsage(
        name, size, len(replicas), per_day, round(max(ages)) if ages else None, limit, TopicTiers.of(tiers.values())
    )


def _sum(values: Sequence[float | None]) -> int | None:
    """Return the rounded sum, or None if there are no values or one is unknown."""
    return None if None in values or not values else round(sum(value or 0 for value in values))
