"""The brokers, topics and partitions of a cluster, as one node knows them."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from uuid import UUID

from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import TopicPartition

from .connection import join_address
from .errors import AdminError, NotFound, Refused, checked
from .suggest import unknown
from .transport import Node, Transport

__all__ = ["Broker", "Metadata", "Partition", "Topic"]

VERSIONS = range(4, 100)  # older ones create the topics that they name


@dataclass(frozen=True, slots=True)
class Broker:
    id: int
    address: str
    rack: str | None = None
    is_fenced: bool = False


@dataclass(frozen=True, slots=True)
class Partition:
    """The leader, the replicas and the in-sync replicas of one partition.

    `leader` is None if there is none. The first replica is the preferred leader.
    """

    number: int
    leader: int | None
    leader_epoch: int
    replicas: tuple[int, ...]
    in_sync: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class Topic:
    """The metadata of a topic, with its partitions in the order of their numbers."""

    name: str
    id: UUID
    partitions: tuple[Partition, ...]
    is_internal: bool = False

    @property
    def is_of_cluster(self) -> bool:
        """Whether the topic belongs to the cluster itself: it is internal, or is `_schemas`, which clients may write."""
        return self.is_internal or self.name == "_schemas"

    @property
    def replication_factor(self) -> int:
        """The largest number of replicas of a partition."""
        return max((len(partition.replicas) for partition in self.partitions), default=0)

    @property
    def fewest_replicas(self) -> int:
        """The smallest number of replicas of a partition."""
        return min((len(partition.replicas) for partition in self.partitions), default=0)

    def places(self, numbers: Iterable[int] = ()) -> list[TopicPartition]:
        """Return the partitions with these numbers, or all, as sorted `TopicPartition`s.

        Raises NotFound for one that does not exist.
        """
        existing = range(len(self.partitions))
        chosen = sorted(set(numbers)) or existing
        if missing := [number for number in chosen if number not in existing]:
            raise NotFound(f"topic {self.name!r} has partitions 0 to {len(existing) - 1}, not {missing[0]}")
        return [TopicPartition(self.name, number) for number in chosen]

    def leaders(self) -> dict[TopicPartition, int]:
        """Return the leader of each partition that has one. A request about another partition would wait for an election."""
        return {
            TopicPartition(self.name, partition.number): partition.leader
            for partition in self.partitions
            if partition.leader is not None
        }


@dataclass(frozen=True, slots=True)
class Metadata:
    """The brokers and topics of a cluster, as one node reports them.

    `brokers` are those in service. `errors` has the requested topics that do not exist, or that the user may not describe.
    """

    cluster_id: str | None
    brokers: Mapping[int, Broker]
    topics: Mapping[str, Topic]
    errors: Mapping[str, Refused]
    controller: int | None = None  # any broker that passes requests on to the controller


def read_metadata(
    transport: Transport, topics: Iterable[str] | None = None, *, node: Node = None, timeout_s: float | None = None
) -> Metadata:
    """Request the metadata of these topics, or of all, without retries. No topic is created."""
    named = None if topics is None else [{"name": name} for name in dict.fromkeys(topics)]
    body = {"topics": named, "allow_auto_topic_creation": False}
    response = checked(transport.send(ApiKey.METADATA, body, node=node, versions=VERSIONS, timeout_s=timeout_s))
    if node is None:
        transport.learn_cluster(response)
    else:
        transport.learn(response.brokers)
    brokers = [Broker(broker.node_id, join_address(broker.host, broker.port), broker.rack) for broker in response.brokers]
    entries = sorted(response.topics, key=lambda entry: entry.name or "")
    return Metadata(
        response.cluster_id,
        {broker.id: broker for broker in sorted(brokers, key=lambda broker: broker.id)},
        {entry.name: topic_in(entry) for entry in entries if not entry.error_code},
        {entry.name: Refused(entry.error_code, subject=f"topic {entry.name!r}") for entry in entries if entry.error_code},
        response.controller_id if response.controller_id >= 0 else None,
    )


def leaders(transport: Transport, places: Sequence[TopicPartition]) -> dict[TopicPartition, Node | AdminError]:
    """Look up the leader of each partition, or the error why it has none. Usable as `locate` for `Transport.scatter`."""
    return leaders_in(read_metadata(transport, (partition.topic for partition in places)), places)


def leader_of(transport: Transport, place: TopicPartition) -> int:
    """Look up the leader of one partition. Raises AdminError if it has none."""
    leader = leaders(transport, [place])[place]
    if isinstance(leader, AdminError):
        raise leader
    assert leader is not None, "a partition without a leader has an error"
    return leader


def leaders_in(metadata: Metadata, places: Sequence[TopicPartition]) -> dict[TopicPartition, Node | AdminError]:
    """Return the leader that each partition has in this metadata, or the error why it has none."""

    def leader(topic_partition: TopicPartition) -> Node | AdminError:
        topic = metadata.topics.get(topic_partition.topic)
        error = metadata.errors.get(topic_partition.topic)
        if error is not None and error.code is not ErrorCode.unknown_topic_or_partition:
            return error
        if topic is None:
            return NotFound(unknown("topic", topic_partition.topic, ()))
        if not 0 <= topic_partition.partition < len(topic.partitions):
            return NotFound(
                f"topic {topic.name!r} has partitions 0 to {len(topic.partitions) - 1}, not {topic_partition.partition}"
            )
        node = topic.partitions[topic_partition.partition].leader
        return node if node in metadata.brokers else Refused(ErrorCode.leader_not_available, f"{topic_partition} has no leader")

    return {partition: leader(partition) for partition in places}


def by_topic(places: Iterable[TopicPartition]) -> dict[str, list[int]]:
    """Group partition numbers by their topic, as most requests list them."""
    grouped: dict[str, list[int]] = {}
    for topic, number in places:
        grouped.setdefault(topic, []).append(number)
    return grouped


def with_fields(
    places: Iterable[TopicPartition], fields: Callable[[TopicPartition], Mapping[str, object]]
) -> list[dict[str, object]]:
    """Build the list of topics of a request, in which each partition has the fields that `fields` returns for it."""
    return [
        {"name": name, "partitions": [{"partition_index": number, **fields(TopicPartition(name, number))} for number in numbers]}
        for name, numbers in by_topic(places).items()
    ]


def by_place(topics: Iterable[Struct]) -> dict[TopicPartition, Struct]:
    """Index the partition entries in the topics of a response by `TopicPartition`."""
    return {TopicPartition(topic.name, entry.partition_index): entry for topic in topics for entry in topic.partitions}


def topic_in(topic: Struct) -> Topic:
    """Build a `Topic` from its entry in a response to Metadata or DescribeTopicPartitions."""
    partitions = sorted(map(_partition, topic.partitions), key=lambda partition: partition.number)
    return Topic(topic.name, topic.topic_id, tuple(partitions), topic.is_internal)


def _partition(entry: Struct) -> Partition:
    leader = entry.leader_id if entry.leader_id >= 0 else None
    return Partition(entry.partition_index, leader, entry.leader_epoch, entry.replica_nodes, tuple(sorted(entry.isr_nodes)))
