"""The cluster as a whole: its health, where its partitions are, its traffic, its disks and its controller's decisions."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated

from fastapi import APIRouter, Query

from quorumlog.admin import TopicPartition, Unsupported
from quorumlog.admin.diagnosis.causes import partition_findings
from quorumlog.admin.diagnosis.disks import Usage, read_usage
from quorumlog.admin.diagnosis.events import Event
from quorumlog.admin.diagnosis.explain import read_facts
from quorumlog.admin.diagnosis.health import health_of
from quorumlog.admin.diagnosis.state import Condition, State, read_state
from quorumlog.admin.errors import if_permitted
from quorumlog.admin.nodes import BrokenLinkReport, Service
from quorumlog.admin.quorum import Member
from quorumlog.web.console.history import Point
from quorumlog.web.console.viewers import Viewer

from .common import Int64, Viewing
from .findings import ShownFinding, shown_fields

router = APIRouter(tags=["Cluster"])
MAX_AGE_S = 0.8
PARTITIONS_PER_S = 2_000  # a large cluster is read less often
MAPPED_MAX = 600
EVENTS_MAX = 300


@dataclass(frozen=True, slots=True)
class Node:
    """A node with its state, and the numbers of partitions that it leads, replicates and has in sync.

    `slow` is the evidence against a node on probation.
    """

    id: int
    address: str
    state: Condition
    service: str
    rack: str | None
    slow: str | None
    leads: int
    replicas: int
    in_sync: int


@dataclass(frozen=True, slots=True)
class Overview:
    """The health of the cluster, its counts of topics and partitions, and its nodes.

    Without a quorum, this is the last state that the nodes know. `partitions` includes the internal ones.
    """

    cluster_id: str | None
    is_quorumlog: bool
    is_healthy: bool
    reasons: Sequence[str]
    unchecked: Sequence[str]
    warnings: Sequence[str]
    has_quorum: bool
    controller: int | None
    topics: int
    partitions: int
    under_replicated: int
    leaderless: int
    internal_partitions: int
    nodes: Sequence[Node]
    broken_links: Sequence[BrokenLinkReport]


@dataclass(frozen=True, slots=True)
class Placement:
    """The leader and the replicas of one partition. The first replica is the preferred leader."""

    topic: str
    partition: int
    leader: int | None
    replicas: Sequence[int]
    in_sync: Sequence[int]


@dataclass(frozen=True, slots=True)
class Map:
    """The placements of at most 600 of `total` partitions. Unhealthy partitions are chosen first."""

    total: int
    partitions: Sequence[Placement]


@dataclass(frozen=True, slots=True)
class Traffic:
    """Records per second in the partitions that one node leads."""

    node: int
    points: Sequence[Point]


@dataclass(frozen=True, slots=True)
class Explanation:
    """The diagnosis of one partition.

    `causes` begins with the most important sentence. If a replica is out of sync, `behind` counts the records that each one
    lacks.
    """

    placement: Placement
    nodes: Mapping[int, str]
    behind: Mapping[int, Int64]
    moving_to: Sequence[int] | None
    min_in_sync: int
    causes: Sequence[str]
    findings: Sequence[ShownFinding]


@router.get("/cluster")
def overview(viewer: Viewing) -> Overview:
    """Show the cluster's health with its reasons, and its nodes."""
    return _observed(viewer)[0]


@router.get("/cluster/map")
def partition_map(viewer: Viewing, topic: str = "", internal: bool = False, node: int | None = None) -> Map:
    """List the replicas of the partitions whose topic name contains `topic`, on all nodes or on `node`.

    Internal topics are included only with `internal`.
    """
    state = state_of(viewer)
    unhealthy = {problem.partition: problem for problem in state.summary.not_whole}
    chosen = [
        candidate
        for candidate in state.topics.values()
        if topic.lower() in candidate.name.lower() and (internal or not candidate.is_of_cluster)
    ]
    partitions = [
        tp
        for chosen_topic in chosen
        for tp in chosen_topic.places()
        if node in (None, *chosen_topic.partitions[tp.partition].replicas)
    ]
    shown = []
    for tp in sorted(sorted(partitions, key=lambda partition: partition not in unhealthy)[:MAPPED_MAX]):
        layout = unhealthy.get(tp) or state.topics[tp.topic].partitions[tp.partition]
        shown.append(Placement(*tp, layout.leader, layout.replicas, layout.in_sync))
    return Map(len(partitions), shown)


@router.get("/cluster/traffic")
def traffic(viewer: Viewing) -> list[Traffic]:
    """List the records per second that each node has received, for up to an hour."""
    return [Traffic(node.id, viewer.history.node_rate_series(node.id)) for node in state_of(viewer).summary.nodes]


@router.get("/cluster/quorum")
def quorum(viewer: Viewing) -> list[Member]:
    """List the voters of the metadata quorum, and the other nodes."""
    return viewer.cache("quorum", 2, viewer.admin.quorum.members)


@router.get("/cluster/disks")
def disks(viewer: Viewing) -> Usage:
    """Show what fills the disks, and when they will be full."""
    return viewer.cache("disks", 15, lambda: read_usage(viewer.admin))


@router.get("/cluster/events")
def events(viewer: Viewing, topic: str | None = None, partition: int | None = None) -> list[Event]:
    """List the controller's latest decisions with their reasons, newest first."""
    if not viewer.is_quorumlog():
        raise Unsupported("only the controller of quorumlog reports its decisions")
    cluster_id = state_of(viewer).summary.cluster_id
    timeline = viewer.cache("events", 2, lambda: viewer.timeline(cluster_id).update())
    return [event for event in reversed(timeline) if topic in (None, event.topic) and partition in (None, event.partition)][
        :EVENTS_MAX
    ]


@router.get("/partition")
def explain(viewer: Viewing, topic: str, partition: Annotated[int, Query(ge=0)]) -> Explanation:
    """Explain why a partition has no leader, is under-replicated or does not move, and what to do."""
    tp = TopicPartition(topic, partition)
    facts = viewer.cache(("explain", tp), 2, lambda: read_facts(viewer.prober, tp))
    findings = partition_findings(facts)
    return Explanation(
        Placement(topic, partition, facts.leader, facts.replicas, facts.in_sync),
        facts.nodes,
        {node: replica.behind for node, replica in facts.found.items()},
        facts.move.to if facts.move else None,
        facts.min_in_sync,
        [finding.text for finding in findings],
        [ShownFinding(**shown_fields(finding)) for finding in findings],
    )


def state_of(viewer: Viewer) -> State:
    """Return the cluster's state from the viewer's cache, or read it if it is too old."""
    return _observed(viewer)[1]


def _observed(viewer: Viewer) -> tuple[Overview, State]:
    return viewer.cache("cluster", lambda last: max(MAX_AGE_S, last[0].partitions / PARTITIONS_PER_S), lambda: _observe(viewer))


def _observe(viewer: Viewer) -> tuple[Overview, State]:
    state = read_state(viewer.prober)
    health = health_of(viewer.prober, state)
    summary = state.summary
    services = _services(viewer)
    nodes = []
    for node in summary.nodes:
        service = services.get(node.id, Service())
        slow = state.slow.get(node.id)
        nodes.append(
            Node(node.id, node.address, node.state, service.word, service.rack, slow, node.leads, node.replicas, node.in_sync)
        )
    verdict = health.healthy, health.reasons, health.unchecked, health.warnings, health.quorum, summary.controller
    counts = summary.topics, summary.partitions, summary.under_replicated, summary.leaderless
    internal = sum(len(topic.partitions) for topic in state.topics.values() if topic.is_of_cluster)
    return Overview(summary.cluster_id, viewer.is_quorumlog(), *verdict, *counts, internal, nodes, state.broken_links), state


def _services(viewer: Viewer) -> Mapping[int, Service]:
    """Return each node's service state and rack.

    Empty for Apache Kafka, or if the user may not describe the cluster's settings.
    """
    return if_permitted(lambda: viewer.prober.nodes.services() if viewer.is_quorumlog() else {}) or {}
