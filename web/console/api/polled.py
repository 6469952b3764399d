"""The reads that the pages of topics and groups poll. The more partitions a read has, the longer its result is kept."""

from collections.abc import Iterable, Mapping
from operator import itemgetter
from typing import Annotated

from pydantic import Field

from quorumlog.admin.diagnosis.groups import Description, Logs, Owner, PartitionLag, Summary, describe_with_logs, overview
from quorumlog.admin.metadata import Topic
from quorumlog.web.console.viewers import Viewer

TREND_POINTS = 30  # of the small charts in lists
FRESH_S = 1.5
PARTITIONS_PER_S = 200  # whose offsets and sizes an open page requests, on average
LISTED_PER_S = 600  # partitions whose leaders and replicas it requests

Name = Annotated[str, Field(min_length=1, max_length=8000)]  # of a topic or a group: in UTF-8 it fits into a string of Kafka


def max_age_s(topics: Iterable[Topic], per_s: int = PARTITIONS_PER_S) -> float:
    """Return how long to cache a result about these topics: the more partitions they have, the longer."""
    return max(FRESH_S, sum(len(topic.partitions) for topic in topics) / per_s)


def all_topics(viewer: Viewer) -> Mapping[str, Topic]:
    return viewer.cache("all topics", lambda topics: max_age_s(topics.values(), LISTED_PER_S), viewer.admin.topics.all)


def one_topic(viewer: Viewer, name: str) -> Topic:
    """Return a topic's metadata through the viewer's cache. Raises NotFound."""
    return viewer.cache(
        f"topic {name}", lambda topic: max_age_s([topic], LISTED_PER_S), lambda: viewer.admin.topics.describe(name)
    )


def all_groups(viewer: Viewer) -> tuple[list[tuple[Summary, list[PartitionLag]]], Logs]:
    """Return each group with its lag by partition, and the offsets of the logs, through the viewer's cache."""

    def read() -> tuple[float, tuple[list[tuple[Summary, list[PartitionLag]]], Logs]]:
        topics = viewer.admin.topics.all()
        groups, logs = overview(viewer.admin, topics)
        return _age_of_groups_s(topics, sum(len(positions) for _, positions in groups)), (groups, logs)

    return viewer.cache("all groups", itemgetter(0), read)[1]


def one_group(viewer: Viewer, name: str) -> tuple[Description[Owner, PartitionLag], Logs]:
    """Return a group's description and the offsets of its logs, through the viewer's cache. Raises NotFound."""

    def read() -> tuple[float, tuple[Description[Owner, PartitionLag], Logs]]:
        group, logs, topics = describe_with_logs(viewer.admin, name)
        return _age_of_groups_s(topics, len(group.partitions)), (group, logs)

    return viewer.cache(f"group {name}", itemgetter(0), read)[1]


def _age_of_groups_s(topics: Mapping[str, Topic], positions: int) -> float:
    """Return how long to cache a result about groups. Such a read also lists all topics."""
    return max(max_age_s(topics.values(), LISTED_PER_S), positions / PARTITIONS_PER_S)
