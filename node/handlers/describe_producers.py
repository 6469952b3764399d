# DescribeProducers, v0
"""Returns the producers of partitions, and the last sequence of each (KIP-664)."""

from quorumlog.metadata.topics import check_name
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.producers.states import ProducerState
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition

from ..kafka.api import Api, Call
from ..kafka.permissions import READ, TOPIC, RequiredPermission
from ..kafka.request_parts import parts
from ..kafka.services import RecordServices

UNKNOWN = -1


def handle_describe_producers(services: RecordServices, call: Call[requests.DescribeProducers]) -> responses.DescribeProducers:
    # Deduplicate the partitions: a response may be far larger than its request.
    named: dict[str, dict[int, None]] = {}
    for topic in call.message.topics:
        named.setdefault(topic.name, {}).update(dict.fromkeys(topic.partition_indexes))
    return {
        "topics": [
            {"name": name, "partitions": [_answer(services, call, TopicPartition(name, index)) for index in indexes]}
            for name, indexes in named.items()
        ]
    }


def _answer(
    services: RecordServices, call: Call[requests.DescribeProducers], tp: TopicPartition
) -> responses.DescribeProducersTopicPartition:
    """Return the response entry for one partition: its known producers, or an error."""
    try:
        check_name(tp.topic)
        partition = services.replicas.get(tp, services.image)
    except ClusterError as error:
        return {"partition_index": tp.partition, "error_code": error.code, "error_message": error.message, "active_producers": []}
    return {
        "partition_index": tp.partition,
        "error_code": ErrorCode.none,
        "active_producers": [
            _describe(call, partition, producer_id, state) for producer_id, state in partition.known_producers()
        ],
    }


def _describe(
    call: Call[requests.DescribeProducers], partition: Partition, producer_id: int, state: ProducerState
) -> responses.DescribeProducersTopicPartitionActiveProducer:
    start = partition.transaction_start(producer_id)
    # Kafka returns the timestamp that the producer chose. Our tools need the time of the write, to find hanging transactions.
    timestamp = state.last_seen_ms if call.is_from_own_tool or state.last_timestamp is None else state.last_timestamp
    return {
        "producer_id": producer_id,
        "producer_epoch": state.epoch,
        "last_sequence": state.last_sequence,
        "last_timestamp": timestamp,
        "coordinator_epoch": state.coordinator_epoch,
        "current_txn_start_offset": UNKNOWN if start is None else start,
    }


API = Api(
    key=ApiKey.DESCRIBE_PRODUCERS,
    versions=range(1),
    handle=handle_describe_producers,
    permissions=(RequiredPermission(READ, TOPIC, "topics.name"),),
    parts=parts("topics.partition_indexes", "topics.partitions"),
)
