"""Derives the tasks of a topology, and the partition counts of its internal topics, from the topics of the cluster.

1. A repartition topic gets as many partitions as the largest input of its writer, unless the application has chosen a number.
2. One that exists keeps its count. So a source topic can grow if its subtopology has no state, whatever follows it.
   One that was deleted gets the count of the state that it has fed.
3. Joined topics need equal counts. Repartition topics whose count is still open adapt to the others.
4. A subtopology has a task for each partition of its largest input, and its changelogs have a partition for each task.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from hashlib import blake2b
from heapq import heappop, heappush

from msgspec.structs import replace

from quorumlog.metadata.image import Image
from quorumlog.wire.wording import join_limited

from .statuses import Status, StatusCode
from .topology import InternalTopic, Topology, refuse_topology


@dataclass(frozen=True, slots=True)
class Partitioning:
    """The result of applying a topology to the topics of the cluster."""

    problem: Status | None = None  # the reason why no task can be assigned
    task_counts: Mapping[str, int] = field(default_factory=dict)  # by subtopology; empty if there is a problem
    partition_counts: Mapping[str, int] = field(default_factory=dict)  # by topic; empty if they cannot be derived
    missing_topics: tuple[InternalTopic, ...] = ()  # to be created, with their derived counts


def partitioning_of(topology: Topology, image: Image) -> Partitioning:
    parts = topology.subtopologies
    existing = {name: len(image.topics[name].partitions) for name in topology.topics() if name in image.topics}
    internal = {topic.name: topic for part in parts for topic in part.repartition_sources}
    sources = {name for part in parts for name in part.sources} - internal.keys()
    if absent := sorted(sources - existing.keys()):
        return Partitioning(Status(StatusCode.MISSING_SOURCE_TOPICS, f"create the source topics {join_limited(absent)}"))

    settled = _counts_of_state(topology, existing) | existing | _chosen_counts(topology)
    counts = _inherited_counts(topology, {name: existing[name] for name in sources}) | settled
    for joined in [names for part in parts for names in part.joined_inputs() if names]:
        required = {name: settled[name] for name in joined if name in settled}
        if len(set(required.values())) > 1:
            differing = join_limited([f"{name} has {count}" for name, count in required.items()])
            return _incorrect(f"joined topics need the same number of partitions, but {differing}")
        agreed = dict.fromkeys(joined, max(counts[name] for name in required or joined))
        settled |= agreed
        counts |= agreed

    task_counts = {part.subtopology_id: max(counts[name] for name in part.inputs) for part in parts}
    for part in parts:
        for topic in part.changelogs:
            if topic.name not in sources:  # a table can use its source topic as its changelog
                internal[topic.name] = topic
                counts[topic.name] = task_counts[part.subtopology_id]
    for name in sorted(internal.keys() & existing.keys()):
        if existing[name] != counts[name]:
            return _incorrect(
                f"internal topic {name} has {existing[name]} partitions and needs {counts[name]}: "
                "reset the application, or give it another application.id"
            )

    if missing := sorted(internal.keys() - existing.keys()):
        problem = Status(StatusCode.MISSING_INTERNAL_TOPICS, f"waiting for the internal topics {join_limited(missing)}")
        return Partitioning(problem, {}, counts, tuple(replace(internal[name], partitions=counts[name]) for name in missing))
    return Partitioning(None, task_counts, counts)


def check_derivable(topology: Topology) -> None:
    """Raise STREAMS_INVALID_TOPOLOGY if the partition count of a repartition topic follows from no source topic."""
    repartitioned = {topic.name for part in topology.subtopologies for topic in part.repartition_sources}
    sources = {name: 1 for part in topology.subtopologies for name in part.sources if name not in repartitioned}
    if unreached := sorted(repartitioned - _inherited_counts(topology, sources).keys()):
        refuse_topology(f"no source topic leads to the repartition topics {join_limited(unreached)}")


def topics_hash(topology: Topology, image: Image) -> int:
    """Return a number that changes when a topic of the topology is created, deleted or grown."""
    digest = blake2b(digest_size=8)
    for topic in filter(None, map(image.topics.get, topology.topics())):
        digest.update(topic.topic_id.bytes + len(topic.partitions).to_bytes(4, "big"))
    return int.from_bytes(digest.digest(), "big", signed=True)


def _counts_of_state(topology: Topology, existing: Mapping[str, int]) -> dict[str, int]:
    """Return the partition counts of repartition topics that follow from the existing changelogs of their readers."""
    counts: dict[str, int] = {}
    for part in topology.subtopologies:
        has_equal_inputs = len(part.inputs) == 1 or set(part.inputs) in map(set, part.joined_inputs())
        changelogs = [topic.name for topic in part.changelogs if topic.name in existing]
        if has_equal_inputs and changelogs:
            counts |= {topic.name: existing[changelogs[0]] for topic in part.repartition_sources}
    return counts


def _chosen_counts(topology: Topology) -> dict[str, int]:
    """Return the partition counts that the application has chosen for repartition topics."""
    topics = [topic for part in topology.subtopologies for topic in part.repartition_sources]
    return {topic.name: topic.partitions for topic in topics if topic.partitions}


def _inherited_counts(topology: Topology, of_sources: dict[str, int]) -> dict[str, int]:
    """Pass partition counts from the source topics down to the repartition topics, and return those of both.

    A subtopology is visited once, when one of its inputs is known. It cannot wait for all: a foreign-key join forms a cycle.
    """
    counts = of_sources | _chosen_counts(topology)
    readers = {name: index for index, part in enumerate(topology.subtopologies) for name in part.inputs}
    reached = {readers[name] for name in counts}
    queue = sorted(reached)
    while queue:
        part = topology.subtopologies[heappop(queue)]
        largest = max(counts.get(name, 0) for name in part.inputs)
        for name in part.repartition_sinks:
            counts.setdefault(name, largest)
            if name in readers and readers[name] not in reached:
                reached.add(readers[name])
                heappush(queue, readers[name])
    return counts


def _incorrect(detail: str) -> Partitioning:
    return Partitioning(Status(StatusCode.INCORRECTLY_PARTITIONED_TOPICS, detail))
