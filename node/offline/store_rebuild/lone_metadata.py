"""The metadata of a single node that has lost some or all of its metadata log, made from what is left. No I/O."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from uuid import UUID

from quorumlog.metadata.features.shares import FINISHED_RETENTION
from quorumlog.metadata.image import NO_LEADER, Endpoint, Image, PartitionState
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC, is_internal
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.metadata.records import BrokerRecord, ConfigRecord, PartitionRecord, RemoveTopic, ResourceKind, TopicRecord
from quorumlog.metadata.replay import replay
from quorumlog.raft.journal import FIRST_ENTRY
from quorumlog.wire.ids import LeaderEpoch, NodeId
from quorumlog.wire.levels import SUPPORTED

from .remains import FoundTopic

EPOCH_MARGIN = 1000  # covers the elections after the last record, which clients may have seen
PRODUCER_ID_MARGIN = 1 << 32
PRODUCER_IDS_PER_MS = 1000  # ids that follow the clock are unused, also if no earlier id is known


def with_found_topics(
    image: Image, found_topics: Sequence[FoundTopic], node_id: NodeId, count_of: Callable[[FoundTopic], int]
) -> tuple[Image, list[str]]:
    """Add the topics and partitions that only the disk knows, and stop retention and the use of the object store.

    Return the image, and notes for the user. `count_of` returns the number of partitions for a topic that the image lacks.
    """
    notes = []
    found_ids = {found.topic_id for found in found_topics}
    if not image.brokers:  # the level is unknown, and the logs may use all its formats
        image = replace(image, level=SUPPORTED.most)
    for found in found_topics:
        if found.topic_id not in image.topic_names:
            namesake = image.topics.get(found.name)
            if namesake is not None and namesake.topic_id in found_ids:
                notes.append(f"two topics are named {found.name}: the node moves the one with id {found.topic_id.hex} to stray/")
                continue
            if namesake is not None:  # it was deleted and created again
                image = replay(image, RemoveTopic(namesake.topic_id))
            count = count_of(found)
            image = _with_topic(image, found)
            image = _with_partitions(image, found.topic_id, count, node_id)
            notes.append(f"topic {found.name}: its settings are lost, and it gets partitions 0 to {count - 1}")
        image = _with_partitions(image, found.topic_id, found.partition_count, node_id)
    if image.bucket is not None:  # lost entries may have recorded uploads, whose objects would be deleted as orphans
        image = replace(image, bucket=replace(image.bucket, is_behind=True))
        notes.append("nothing is written or deleted in the object store until you decide: see ObjectStoreFails in the runbook")
    for record, note in list(_retention_changes(image)):
        image = replay(image, record)
        notes.append(note)
    return image, notes


def _with_topic(image: Image, found: FoundTopic) -> Image:
    """Add a topic without partitions. Only the node's own topics are known to be compacted."""
    image = replay(image, TopicRecord(found.name, found.topic_id))
    policy = "compact" if is_internal(found.name) or found.name == SCHEMAS_TOPIC else "delete"
    return replay(image, ConfigRecord(ResourceKind.TOPIC, found.name, "cleanup.policy", policy))


def _with_partitions(image: Image, topic_id: UUID, count: int, node_id: NodeId) -> Image:
    """Add partitions to a topic until it has `count`."""
    for partition in range(len(image.topics[image.topic_names[topic_id]].partitions), count):
        image = replay(image, PartitionRecord(_offline_partition(topic_id, partition, node_id, epoch=0)))
    return image


def _retention_changes(image: Image) -> Iterator[tuple[ConfigRecord, str]]:
    """Yield the changes that turn retention off, each with a note. A lost entry may have raised the retention of any topic."""
    for topic in sorted(image.topics):
        settings = image.topic_configs.get(topic, PersistentMap())
        if settings.get("cleanup.policy") == "compact":
            continue
        for key in ("retention.ms", "retention.bytes", *settings.keys() & {FINISHED_RETENTION}):
            if settings.get(key) != "-1":
                note = f"topic {topic}: gets {key}=-1 instead of {settings.get(key, 'the default')}, so that nothing is deleted"
                yield ConfigRecord(ResourceKind.TOPIC, topic, key, "-1"), note


def as_after_a_stop(
    image: Image, node_id: NodeId, storage_id: UUID, *, last_epoch_of: Callable[[UUID, int], LeaderEpoch], wall_ms: int
) -> Image:
    """Return the image in which the node is fenced, and is eligible to lead every partition with its new storage id.

    Leader epochs and producer ids continue above all that the lost entries can have given out.
    """
    topics = {}
    for name, topic in image.topics.items():
        states = {}
        for partition, state in topic.partitions.items():
            epoch = max(state.leader_epoch, state.partition_epoch, last_epoch_of(topic.topic_id, partition)) + EPOCH_MARGIN
            states[partition] = _offline_partition(topic.topic_id, partition, node_id, epoch=epoch)
        topics[name] = replace(topic, partitions=PersistentMap(states))
    nowhere = Endpoint("", 0)
    broker_epoch = image.next_broker_epoch + EPOCH_MARGIN
    broker = BrokerRecord(node_id, broker_epoch, UUID(int=0), storage_id, nowhere, nowhere, None, fenced=True, in_shutdown=False)
    return replace(
        replay(image, broker),
        index=max(image.index, FIRST_ENTRY.index) + 1,
        topics=PersistentMap(topics),
        next_producer_id=max(image.next_producer_id, wall_ms * PRODUCER_IDS_PER_MS) + PRODUCER_ID_MARGIN,
    )


def _offline_partition(topic_id: UUID, partition: int, node_id: NodeId, *, epoch: int) -> PartitionState:
    replicas = (node_id,)
    return PartitionState(
        topic_id, partition, replicas, isr=(), elr=replicas, leader=NO_LEADER, leader_epoch=epoch, partition_epoch=epoch
    )
