# AddOffsetsToTxn, v0 to v4
# v2: PRODUCER_FENCED    v3: flexible    v4: TRANSACTION_ABORTABLE
"""Adds the partition of `__consumer_offsets` that stores a group's offsets to a transaction."""

from quorumlog.metadata.internal_topics import OFFSETS_TOPIC
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition

from ..kafka.api import Api, Call
from ..kafka.permissions import READ_GROUP, WRITE_TRANSACTION
from ..kafka.services import CoordinatorServices
from .shared.transactions import FENCED_VERSION, check_transactional_id, code_for, producer_of


async def handle_add_offsets_to_txn(
    services: CoordinatorServices, call: Call[requests.AddOffsetsToTxn]
) -> responses.AddOffsetsToTxn:
    message = call.message
    knows_fenced = call.version >= FENCED_VERSION
    try:
        check_transactional_id(message.transactional_id)
        tp = await _offsets_partition(services, message.group_id)
    except ClusterError as error:
        return {"error_code": code_for(error.code, knows_fenced=knows_fenced)}
    outcome = await services.transactions.add_partitions(message.transactional_id, producer_of(message), [tp])
    code = outcome.code if isinstance(outcome, ClusterError) else outcome["error_code"]
    return {"error_code": code_for(code, knows_fenced=knows_fenced)}


async def _offsets_partition(services: CoordinatorServices, group_id: str) -> TopicPartition:
    """Return the partition of the offsets topic that stores a group. Creates the topic if it does not exist.

    Raises COORDINATOR_NOT_AVAILABLE if the topic cannot be created now.
    """
    index = services.groups.partition_of(group_id)
    if index is None:
        await services.groups.find(group_id)
        index = services.groups.partition_of(group_id)
    if index is None:
        raise ClusterError(ErrorCode.coordinator_not_available, f"there is no {OFFSETS_TOPIC} yet")
    return TopicPartition(OFFSETS_TOPIC, index)


API = Api(
    key=ApiKey.ADD_OFFSETS_TO_TXN,
    versions=range(5),
    handle=handle_add_offsets_to_txn,
    permissions=(WRITE_TRANSACTION, READ_GROUP),
)
