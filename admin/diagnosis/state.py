"""Reads the state of a whole cluster, from its metadata and from probing which nodes respond."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import ALL_BROKERS, Resource, read_reports
from quorumlog.admin.errors import AdminError, NotFound, Unavailable, if_permitted, partly
from quorumlog.admin.json_values import typed
from quorumlog.admin.metadata import Broker, Metadata, Partition, Topic
from quorumlog.admin.moves import Move
from quorumlog.admin.nodes import Host, NodeGroup, ids_of
from quorumlog.admin.quorum import members_of, voters_of
from quorumlog.admin.transport import in_parallel
from quorumlog.admin.wording import ids_text
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.reports import BROKEN_LINKS, PROBATIONS, BrokenLinkReport

INTERNAL = "__"  # how names of internal topics begin
PROBE_TIMEOUT_S = 1.5
MIN_IN_SYNC = "min.insync.replicas"  # `quorumlog.metadata` is too slow to import for a command that scripts repeat

Condition = Literal["up", "fenced", "down", "no answer"]


@dataclass(frozen=True, slots=True)
class NodeState:
    """The condition of one node, with the numbers of partitions that it leads, hosts and has in sync."""

    id: int
    address: str
    state: Condition
    leads: int = 0
    replicas: int = 0
    in_sync: int = 0


@dataclass(frozen=True, slots=True)
class PartitionState:
    """The leader, replicas and ISR of one partition. Without a quorum, only responding nodes count as leader or as in sync."""

    partition: TopicPartition
    leader: int | None
    replicas: Sequence[int]
    in_sync: Sequence[int]


@dataclass(frozen=True, slots=True)
class Summary:
    """An overview of a cluster: its controller, its nodes, and the counts of its topics and partitions.

    `not_whole` has the partitions that are under-replicated or have no leader, those of users first.
    """

    cluster_id: str | None
    controller: int | None
    topics: int
    partitions: int
    under_replicated: int
    leaderless: int
    nodes: Sequence[NodeState]
    not_whole: Sequence[PartitionState]
    uncounted_voters: Sequence[int] = ()  # whose disk was replaced, and which the others have not admitted yet


@dataclass(frozen=True, slots=True)
class State:
    """The observed state of a cluster: its summary, topics, moves and slow nodes.

    `complaint` says why there is no quorum. Voters, moves and slow nodes are known only to a user who may describe the cluster.
    """

    summary: Summary
    complaint: str | None = None
    moves: Mapping[TopicPartition, Move] = field(default_factory=dict)
    topics: Mapping[str, Topic] = field(default_factory=dict)
    slow: Mapping[int, str] = field(default_factory=dict)  # nodes on probation, with the evidence
    broken_links: Sequence[BrokenLinkReport] = ()
    voters: Sequence[int] = ()

    @property
    def up(self) -> set[int]:
        """The nodes that are in service and answer."""
        return {node.id for node in self.summary.nodes if node.state == "up"}

    def node(self, node_id: int) -> NodeState:
        """Return the state of one node. Raises NotFound for a node that is not registered."""
        for node in self.summary.nodes:
            if node.id == node_id:
                return node
        raise NotFound(f"there is no node {node_id}; there are {ids_text(node.id for node in self.summary.nodes)}")

    def nodes_of(self, subject: int | Host | NodeGroup) -> list[NodeState]:
        """Return the state of a node, or of each node of a host. Raises NotFound for a node that is not registered."""
        return [self.node(node_id) for node_id in ids_of(subject)]


def read_state(admin: Admin) -> State:
    """Read the cluster's metadata, probe each node, and return the resulting state.

    Raises AdminError if no node answers. Without a quorum, a client with `needs_quorum=False` gets the last known state.
    """
    transport = admin.transport
    complaint = transport.renew_contact().complaint
    try:
        metadata = admin.metadata()
        brokers = list(admin.nodes.all().values())
        contact = transport.contact()
    except Unavailable as error:
        if complaint is None:
            raise
        raise Unavailable(complaint) from error  # a node without a quorum withholds its metadata for seconds at a time
    answers = in_parallel(lambda broker: transport.responds(broker.address, PROBE_TIMEOUT_S), brokers)
    responding = {broker.id for broker, responds in zip(brokers, answers, strict=True) if responds}
    if contact.controller is None:  # there is none, or the user may not describe the cluster
        controller = None if contact.complaint else metadata.controller
        summary = summarize(metadata, brokers, responding, controller, has_quorum=contact.complaint is None)
        return State(summary, contact.complaint, topics=metadata.topics)
    members = members_of(admin.quorum.response(), ())
    uncounted = [member.id for member in members if member.role == "uncounted"]
    summary = summarize(metadata, brokers, responding, contact.controller, uncounted=uncounted)
    return State(summary, None, admin.moves.all(), metadata.topics, *_slow_nodes_and_broken_links(admin), voters_of(members))


def _slow_nodes_and_broken_links(admin: Admin) -> tuple[dict[int, str], list[BrokenLinkReport]]:
    """Read both with one request. They are empty if the user may not see them."""
    transport = admin.transport
    names = (PROBATIONS.name, BROKEN_LINKS.name)
    reports = if_permitted(lambda: transport.persist(lambda: read_reports(transport, ALL_BROKERS, names))) or {}
    slow = {int(node): evidence for node, evidence in (reports.get(PROBATIONS.name) or {}).items()}
    return slow, [typed(BrokenLinkReport, entry) for entry in reports.get(BROKEN_LINKS.name) or ()]


def min_in_sync(admin: Admin, topics: Iterable[str]) -> tuple[dict[str, int], list[AdminError]]:
    """Return `min.insync.replicas` of each topic, and the errors for topics that are deleted or hidden from the user."""
    described, errors = partly(lambda: admin.configs.describe_all(map(Resource.topic, topics), [MIN_IN_SYNC]))
    values = {
        topic.name: int(settings[MIN_IN_SYNC].value or 1) for topic, settings in described.items() if MIN_IN_SYNC in settings
    }
    return values, list(errors.values())


def summarize(
    metadata: Metadata,
    brokers: Iterable[Broker],
    responding: Collection[int],
    controller: int | None,
    *,
    has_quorum: bool = True,
    uncounted: Sequence[int] = (),
) -> Summary:
    """Build the overview of a cluster from its metadata and the set of responding nodes.

    Without a quorum, no controller removes a dead node from the ISRs, so only nodes that are up count as leader or as in sync.
    """
    conditions = {broker: _condition(broker, responding) for broker in sorted(brokers, key=lambda broker: broker.id)}
    lost = set() if has_quorum else {broker.id for broker, condition in conditions.items() if condition != "up"}
    topics = sorted(metadata.topics.values(), key=lambda topic: (topic.name.startswith(INTERNAL), topic.name))
    partitions = [_partition(topic.name, partition, lost) for topic in topics for partition in topic.partitions]
    leads = Counter(partition.leader for partition in partitions)
    replicas = Counter(node for partition in partitions for node in partition.replicas)
    in_sync = Counter(node for partition in partitions for node in partition.in_sync)
    return Summary(
        cluster_id=metadata.cluster_id,
        controller=controller,
        topics=len(topics),
        partitions=len(partitions),
        under_replicated=sum(len(partition.in_sync) < len(partition.replicas) for partition in partitions),
        leaderless=sum(partition.leader is None for partition in partitions),
        nodes=[
            NodeState(broker.id, broker.address, condition, leads[broker.id], replicas[broker.id], in_sync[broker.id])
            for broker, condition in conditions.items()
        ],
        not_whole=[
            partition for partition in partitions if len(partition.in_sync) < len(partition.replicas) or partition.leader is None
        ],
        uncounted_voters=uncounted,
    )


def _condition(broker: Broker, responding: Collection[int]) -> Condition:
    if broker.id in responding:
        return "fenced" if broker.is_fenced else "up"
    return "down" if broker.is_fenced else "no answer"


def _partition(topic: str, partition: Partition, lost: set[int]) -> PartitionState:
    leader = None if partition.leader in lost else partition.leader
    return PartitionState(
        TopicPartition(topic, partition.number), leader, partition.replicas, sorted(set(partition.in_sync) - lost)
    )
