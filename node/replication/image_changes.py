"""Finds the partitions that a new cluster image concerns. No I/O."""

from collections.abc import Iterable
from uuid import UUID

from quorumlog.metadata.image import Image, PartitionState
from quorumlog.metadata.records import MirroredRecord, PartitionChange, PartitionRecord, Record, RemoteRecord, RemoveTopic
from quorumlog.wire.ids import TopicIdPartition


def affected_keys(records: Iterable[Record], local_keys: Iterable[TopicIdPartition]) -> set[TopicIdPartition]:
    """Return the keys of the partitions that these metadata records affect; of whole topics, only the local ones."""
    keys: set[TopicIdPartition] = set()
    whole_topic_ids: set[UUID] = set()
    for record in records:
        match record:
            case PartitionRecord(state=state):
                keys.add((state.topic_id, state.partition))
            case PartitionChange(topic_id=topic_id, partition=partition) | RemoteRecord(topic_id=topic_id, partition=partition):
                keys.add((topic_id, partition))
            case RemoveTopic(topic_id=topic_id) | MirroredRecord(topic_id=topic_id):
                whole_topic_ids.add(topic_id)
            case _:
                pass
    return keys | {key for key in local_keys if key[0] in whole_topic_ids} if whole_topic_ids else keys


def all_keys(image: Image) -> set[TopicIdPartition]:
    return {(topic.topic_id, index) for topic in image.topics.values() for index in topic.partitions}


def state_in(image: Image, key: TopicIdPartition) -> PartitionState | None:
    name = image.topic_names.get(key[0])
    return image.partition(name, key[1]) if name is not None else None
