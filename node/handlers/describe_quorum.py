# DescribeQuorum, v0 to v2
# v1: when a voter last responded, and had caught up    v2: error messages, the nodes' addresses
"""Describes the metadata quorum as its leader sees it. As in Kafka, it appears as one partition of one topic.

Observers are the brokers that are not voters, and a voter with a replaced disk until the other voters have admitted it.
"""

from dataclasses import replace

from quorumlog.metadata.image import Broker
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID

from ..controller.quorum_state import NO_STORAGE, QuorumState, VoterState
from ..kafka.api import Api, Call
from ..kafka.permissions import DESCRIBE_CLUSTER
from ..kafka.services import ControllerServices
from .shared.freshness import check_not_outdated

TOPIC, PARTITION = "__cluster_metadata", 0
TIMEOUT_S = 5.0  # longer than an election takes
LOST_TIMEOUT_S = 1.0  # if there has been no controller for a whole session already
UNKNOWN = -1


async def handle_describe_quorum(services: ControllerServices, call: Call[requests.DescribeQuorum]) -> responses.DescribeQuorum:
    check_not_outdated(services)
    topics = call.message.topics
    if [(topic.topic_name, [partition.partition_index for partition in topic.partitions]) for topic in topics] != [
        (TOPIC, [PARTITION])
    ]:
        return {"topics": [_unknown(topic) for topic in topics], "nodes": []}
    try:
        state = await services.quorum.state(timeout_s=TIMEOUT_S if services.session.is_fresh else LOST_TIMEOUT_S)
    except ClusterError as error:
        return {"error_code": error.code, "error_message": error.message}
    return {"topics": [{"topic_name": TOPIC, "partitions": [_describe(services, state)]}], "nodes": _nodes(services, state)}


def _unknown(topic: requests.DescribeQuorumTopic) -> responses.DescribeQuorumTopic:
    """Return a response entry that refuses each requested partition of a topic with UNKNOWN_TOPIC_OR_PARTITION."""
    message = f"the quorum is described as partition {PARTITION} of {TOPIC}"
    refused: responses.DescribeQuorumTopicPartition = {
        "error_code": ErrorCode.unknown_topic_or_partition,
        "error_message": message,
    }
    return {
        "topic_name": topic.topic_name,
        "partitions": [refused | {"partition_index": partition.partition_index} for partition in topic.partitions],
    }


def _describe(services: ControllerServices, state: QuorumState) -> responses.DescribeQuorumTopicPartition:
    """Describe the quorum as a Kafka partition, with its leader, high watermark, voters and observers."""
    last_index = max(voter.last_index for voter in state.voters)
    voters = [replace(voter, silent_ms=0) if voter.node_id == state.leader else voter for voter in state.voters if voter.counts]
    member_ids = {voter.node_id for voter in state.voters}
    now_ms = services.clock.wall_ms()
    brokers = services.image.brokers
    observers = [voter for voter in state.voters if not voter.counts]
    observers += [VoterState(node, 0) for node in sorted(brokers) if node not in member_ids]
    return {
        "partition_index": PARTITION,
        "leader_id": state.leader,
        "leader_epoch": state.term,
        "high_watermark": state.commit_index + 1,
        "current_voters": [_replica(voter, brokers.get(voter.node_id), last_index, now_ms) for voter in voters],
        "observers": [_replica(observer, brokers.get(observer.node_id), last_index, now_ms) for observer in observers],
    }


def _replica(
    replica: VoterState, broker: Broker | None, last_index: int, now_ms: int
) -> responses.DescribeQuorumTopicPartitionObserver:
    """Return the response entry for one voter or observer, with its progress in the metadata log.

    The log end offset is the index after its last entry. It is unknown for an observer that does not keep the log.
    """
    registered = NO_TOPIC_ID if broker is None else broker.storage_id
    responded_ms = now_ms - (replica.silent_ms or 0)
    return {
        "replica_id": replica.node_id,
        "replica_directory_id": replica.storage_id if replica.storage_id != NO_STORAGE else registered,
        "log_end_offset": replica.last_index + 1 if replica.last_index else UNKNOWN,
        "last_fetch_timestamp": UNKNOWN if replica.silent_ms is None else responded_ms,
        "last_caught_up_timestamp": responded_ms if replica.last_index == last_index else UNKNOWN,
    }


def _nodes(services: ControllerServices, state: QuorumState) -> list[responses.DescribeQuorumNode]:
    """Return the id and the address of each voter whose address this node knows."""
    voters = [voter.node_id for voter in state.voters if voter.is_voter]
    addresses = [(node, address) for node in voters if (address := services.quorum.addresses.of(node)) is not None]
    return [
        {"node_id": node, "listeners": [{"name": "CONTROLLER", "host": address.host, "port": address.port}]}
        for node, address in addresses
    ]


API = Api(key=ApiKey.DESCRIBE_QUORUM, versions=range(3), handle=handle_describe_quorum, permissions=(DESCRIBE_CLUSTER,))
