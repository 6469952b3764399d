"""Topics and their partitions. What is costly has routes of its own, which a page requests after its list."""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated

from fastapi import APIRouter, Query

from quorumlog.admin import AdminError, TopicPartition
from quorumlog.admin.diagnosis.groups import PartitionLag, lag_of, read_logs
from quorumlog.admin.metadata import Partition, Topic
from quorumlog.admin.tiers import TopicTiers, read_tiers
from quorumlog.web.console.api.common import Int64, Viewing
from quorumlog.web.console.api.polled import TREND_POINTS, Name, all_groups, all_topics, max_age_s, one_topic
from quorumlog.web.console.history import Point

router = APIRouter()


@dataclass(frozen=True, slots=True)
class TopicRow:
    """A topic in the list of topics.

    `rate` is in records/s, and null until it is measured. `trend` has the last rates, the oldest first.
    """

    name: str
    is_internal: bool
    is_of_cluster: bool  # internal, or `_schemas`
    partitions: int
    replication_factor: int
    fewest_replicas: int  # of a partition
    under_replicated: int
    leaderless: int
    rate: float | None
    trend: Sequence[float | None]


@dataclass(frozen=True, slots=True)
class TopicSize:
    """The size of a topic on disk. `bytes` counts one replica of each partition, `disk_bytes` all replicas."""

    topic: str
    bytes: Int64
    disk_bytes: Int64


@dataclass(frozen=True, slots=True)
class TopicReader:
    """A group that reads a topic, with its lag there. `members` counts those that own partitions of this topic."""

    topic: str
    group: str
    state: str
    members: int
    lag: Int64


@dataclass(frozen=True, slots=True)
class TopicDetails:
    """A topic with its id, its summary, and its rates in records/s over time."""

    id: str
    summary: TopicRow
    rates: Sequence[Point]


@dataclass(frozen=True, slots=True)
class PartitionList:
    """The leaders and replicas of a topic's partitions. `total` counts all partitions of the topic, also those beyond a limit."""

    partitions: Sequence[Partition]
    total: int


@dataclass(frozen=True, slots=True)
class PartitionLog:
    """The offsets, size and rate of one partition.

    Unknown values are null. `records` is the number of offsets, of which compaction may have removed some.
    """

    number: int
    start: Int64 | None
    end: Int64 | None
    records: Int64 | None
    bytes: Int64 | None
    rate: float | None


@dataclass(frozen=True, slots=True)
class TopicLogs:
    """The offsets and sizes of a topic's partitions, with their sums.

    The sums cover the partitions that respond. If sizes are missing, `sizes_problem` says why.
    """

    records: Int64
    bytes: Int64 | None
    sizes_problem: str | None
    max_age_s: float
    partitions: Sequence[PartitionLog]


@router.get("/topics")
def list_topics(viewer: Viewing) -> list[TopicRow]:
    """List the topics, internal ones included."""
    rates = viewer.history.topic_rates()
    return [_row(topic, rates, viewer.history.topic_rate_series(name)) for name, topic in all_topics(viewer).items()]


@router.get("/topics/sizes")
def list_topic_sizes(viewer: Viewing) -> list[TopicSize]:
    """List the bytes that the topics have on the disks."""
    topics = all_topics(viewer)

    def read() -> list[TopicSize]:
        sizes: defaultdict[TopicPartition, list[int]] = defaultdict(list)
        for directory in viewer.admin.logs.directories():
            for partition, log in directory.logs.items():
                sizes[partition].append(log.size)
        replica_bytes = Counter[str]()
        every = Counter[str]()
        for partition, replicas in sizes.items():
            replica_bytes[partition.topic] += max(replicas)
            every[partition.topic] += sum(replicas)
        return [TopicSize(name, replica_bytes[name], every[name]) for name in topics if name in replica_bytes]

    return viewer.cache("topic sizes", max_age_s(topics.values()), read)


@router.get("/topics/readers")
def list_topic_readers(viewer: Viewing, name: str | None = None) -> list[TopicReader]:
    """List the groups that read one topic or any, with their lag in it."""
    readers = []
    for group, positions in all_groups(viewer)[0]:
        by_topic: defaultdict[str, list[PartitionLag]] = defaultdict(list)
        for position in positions:
            by_topic[position.topic].append(position)
        for topic, topic_positions in by_topic.items():
            if name in (None, topic):
                members = {position.member for position in topic_positions} - {None}
                readers.append(TopicReader(topic, group.group, group.state, len(members), lag_of(topic_positions)))
    return readers


@router.get("/topic")
def describe_topic(viewer: Viewing, name: Name) -> TopicDetails:
    """Describe a topic, with its rate over time."""
    topic = one_topic(viewer, name)
    points = viewer.history.topic_rate_series(name)
    return TopicDetails(str(topic.id), _row(topic, viewer.history.topic_rates(), points), points)


@router.get("/topic/partitions")
def list_partitions(viewer: Viewing, name: Name, limit: Annotated[int | None, Query(ge=1, le=1000)] = None) -> PartitionList:
    """List the leaders and replicas of all partitions of a topic, or quickly those of the first ones."""
    if limit is not None:
        return PartitionList(*viewer.admin.topics.head(name, limit))
    partitions = one_topic(viewer, name).partitions
    return PartitionList(partitions, len(partitions))


@router.get("/topic/logs")
def describe_logs(viewer: Viewing, name: Name) -> TopicLogs:
    """List the offsets, sizes and rates of the partitions of a topic."""
    topic = one_topic(viewer, name)
    return viewer.cache(f"logs {topic.id}", max_age_s([topic]), lambda: _logs(viewer, topic))


@router.get("/topic/tiers")
def describe_tiers(viewer: Viewing, name: Name) -> TopicTiers | None:
    """Show the local and remote size of a tiered topic, and what waits for the upload."""
    topic = one_topic(viewer, name)
    return viewer.cache(f"tiers {topic.id}", 5, lambda: TopicTiers.of(read_tiers(viewer.admin, name).values()))


def _row(topic: Topic, rates: Mapping[str, float], points: Sequence[Point]) -> TopicRow:
    return TopicRow(
        name=topic.name,
        is_internal=topic.is_internal,
        is_of_cluster=topic.is_of_cluster,
        partitions=len(topic.partitions),
        replication_factor=topic.replication_factor,
        fewest_replicas=topic.fewest_replicas,
        under_replicated=sum(len(partition.in_sync) < len(partition.replicas) for partition in topic.partitions),
        leaderless=sum(partition.leader is None for partition in topic.partitions),
        rate=rates.get(topic.name),
        trend=[point.value for point in points[-TREND_POINTS:]],
    )


def _logs(viewer: Viewing, topic: Topic) -> TopicLogs:
    partitions = topic.places()
    rates = viewer.history.partition_rates(topic.name)
    logs = read_logs(viewer.admin, partitions, {topic.name: topic})
    problem = None
    try:
        sizes = viewer.admin.logs.sizes(partitions)
    except AdminError as error:
        sizes = {}
        problem = str(error)

    def row(tp: TopicPartition) -> PartitionLog:
        start = logs.starts.get(tp)
        end = logs.ends.get(tp)
        records = None if start is None or end is None else end - start
        size = max(sizes.get(tp, {}).values(), default=None)
        return PartitionLog(tp.partition, start, end, records, size, rates.get(tp.partition))

    rows = [row(partition) for partition in partitions]
    size = None if problem else sum(partition_log.bytes or 0 for partition_log in rows)
    return TopicLogs(sum(partition_log.records or 0 for partition_log in rows), size, problem, max_age_s([topic]), rows)
