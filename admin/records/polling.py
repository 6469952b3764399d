"""What `Reader` and `Member` share when they poll a consumer."""

from confluent_kafka import Message

from quorumlog.wire.ids import TopicPartition

POLL_S = 0.2
BATCH_MAX = 500


def partition_of(message: Message) -> TopicPartition:
    """Return the topic and the partition of a record."""
    return TopicPartition(message.topic() or "", message.partition() or 0)
