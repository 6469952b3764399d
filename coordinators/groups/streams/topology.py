"""The topology of a Streams application, as far as the coordinator needs it: which topics each subtopology reads and writes."""

from collections import Counter
from collections.abc import Iterable
from typing import NoReturn

from quorumlog.metadata.internal_topics import is_internal
from quorumlog.metadata.topics import check_name
from quorumlog.wire import requests
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.values import Value

# Both limits keep the record of a member's tasks small, because it repeats the ids.
SUBTOPOLOGIES_MAX = 2_000
ID_BYTES_MAX = 100
ITEMS_MAX = 20_000  # topics, their settings and copartition groups; a topology is handled in one step of the event loop

Pairs = tuple[tuple[str, str], ...]  # keys and values, sorted
SentTopic = (
    requests.StreamsGroupHeartbeatTopologySubtopologyStateChangelogTopic
    | requests.StreamsGroupHeartbeatTopologySubtopologyRepartitionSourceTopic
)


class InternalTopic(Value, frozen=True):
    """A changelog or repartition topic, which is created for the application."""

    name: str
    partitions: int  # 0: derived from the source topics
    replication_factor: int  # 0 or -1: the cluster's default
    configs: Pairs


class CopartitionGroup(Value, frozen=True):
    """Inputs that are joined, and so need equal partition counts. The numbers are indexes into the subtopology's fields."""

    sources: tuple[int, ...]
    patterns: tuple[int, ...]
    repartition_sources: tuple[int, ...]


class Subtopology(Value, frozen=True):
    """A part of a topology that is connected to the other parts only through topics."""

    subtopology_id: str
    sources: tuple[str, ...]
    patterns: tuple[str, ...]  # always empty: Kafka's format has them, but its clients do not send any
    changelogs: tuple[InternalTopic, ...]
    repartition_sinks: tuple[str, ...]
    repartition_sources: tuple[InternalTopic, ...]
    copartition_groups: tuple[CopartitionGroup, ...]

    @property
    def inputs(self) -> tuple[str, ...]:
        """The names of the source and repartition topics that its tasks read."""
        return (*self.sources, *(topic.name for topic in self.repartition_sources))

    def joined_inputs(self) -> list[list[str]]:
        """Return the names of the topics in each copartition group."""
        return [
            [self.sources[index] for index in group.sources]
            + [self.repartition_sources[index].name for index in group.repartition_sources]
            for group in self.copartition_groups
        ]


class Topology(Value, frozen=True):
    epoch: int = 0  # chosen by the application
    subtopologies: tuple[Subtopology, ...] = ()

    def topics(self) -> list[str]:
        """Return the sorted names of all topics in the topology."""
        names: set[str] = set()
        for part in self.subtopologies:
            names.update(part.inputs, part.repartition_sinks, (topic.name for topic in part.changelogs))
        return sorted(names)


def topology_of(sent: requests.StreamsGroupHeartbeatTopology) -> Topology:
    """Convert the topology of a heartbeat, and sort the parts whose order has no meaning. Raises ClusterError if too large."""
    _check_size(sent)
    subtopologies = [
        Subtopology(
            subtopology_id=part.subtopology_id,
            sources=part.source_topics,
            patterns=part.source_topic_regex,
            changelogs=_internal_topics(sorted(part.state_changelog_topics, key=lambda topic: topic.name)),
            repartition_sinks=tuple(sorted(part.repartition_sink_topics)),
            repartition_sources=_internal_topics(part.repartition_source_topics),
            copartition_groups=tuple(
                CopartitionGroup(group.source_topics, group.source_topic_regex, group.repartition_source_topics)
                for group in part.copartition_groups
            ),
        )
        for part in sorted(sent.subtopologies, key=lambda part: part.subtopology_id)
    ]
    return Topology(sent.epoch, tuple(subtopologies))


def _check_size(sent: requests.StreamsGroupHeartbeatTopology) -> None:
    if len(sent.subtopologies) > SUBTOPOLOGIES_MAX:
        refuse_topology(f"it has {len(sent.subtopologies)} subtopologies, allowed are {SUBTOPOLOGIES_MAX}")
    items = 0
    for part in sent.subtopologies:
        internal: list[SentTopic] = [*part.state_changelog_topics, *part.repartition_source_topics]
        items += len(part.source_topics) + len(part.repartition_sink_topics)
        items += sum(1 + len(topic.topic_configs) for topic in internal)
        items += sum(1 + len(group.source_topics) + len(group.repartition_source_topics) for group in part.copartition_groups)
    if items > ITEMS_MAX:
        refuse_topology(f"it names {items} topics and settings, allowed are {ITEMS_MAX}")


def _internal_topics(topics: Iterable[SentTopic]) -> tuple[InternalTopic, ...]:
    return tuple(
        InternalTopic(
            topic.name,
            topic.partitions,
            topic.replication_factor,
            tuple(sorted((config.key, config.value) for config in topic.topic_configs)),
        )
        for topic in topics
    )


def check_topology(topology: Topology) -> None:
    """Raise STREAMS_INVALID_TOPOLOGY if a topology is malformed, or INVALID_REQUEST if it selects topics by a pattern."""
    parts = topology.subtopologies
    for part in parts:
        _check_subtopology(part)
    for name in topology.topics():
        try:
            check_name(name)
        except ClusterError as error:
            refuse_topology(error.message)
        if is_internal(name):
            refuse_topology(f"topic {name} belongs to the cluster")
    for kind, names in (
        ("subtopology", [part.subtopology_id for part in parts]),
        ("input topic", [name for part in parts for name in set(part.inputs)]),
    ):
        for name, times in Counter(sorted(names)).items():
            if times > 1:
                refuse_topology(f"it has the {kind} {name} {times} times")


def _check_subtopology(part: Subtopology) -> None:
    name = part.subtopology_id
    if len(name.encode()) > ID_BYTES_MAX:
        refuse_topology(f"the id of a subtopology has more than {ID_BYTES_MAX} bytes")
    if part.patterns:
        reason = f"subtopology {name} selects topics by a pattern: name the topics, or use group.protocol=classic"
        raise ClusterError(ErrorCode.invalid_request, reason)
    if not part.inputs:
        refuse_topology(f"subtopology {name} reads no topic")
    for topic in part.changelogs:
        if topic.partitions:
            refuse_topology(f"changelog {topic.name} requests {topic.partitions} partitions, but gets one for each task")
    for topic in part.repartition_sources:
        if topic.partitions < 0:
            refuse_topology(
                f"repartition topic {topic.name} requests {topic.partitions} partitions; the number must not be negative"
            )
    for group in part.copartition_groups:
        for indexes, topics in ((group.sources, part.sources), (group.repartition_sources, part.repartition_sources)):
            if group.patterns or not all(0 <= index < len(topics) for index in indexes):
                refuse_topology(f"a copartition group of subtopology {name} refers to a topic that it does not read")


def refuse_topology(reason: str) -> NoReturn:
    raise ClusterError(ErrorCode.streams_invalid_topology, f"the topology is invalid: {reason}")
