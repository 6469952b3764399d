# TxnOffsetCommit, v0 to v6
# v2: leader epochs    v3: flexible, the member that commits    v4: TRANSACTION_ABORTABLE    v5: takes part by itself (KIP-890)
# v6: topic ids, GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-1319)
"""Commits offsets of a group as part of a transaction. They take effect when the transaction commits."""

from typing import cast

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import ShardResult, TransactionalWriter, Waiter
from quorumlog.coordinators.transactions.state import ProducerIdAndEpoch
from quorumlog.partitions.checks.verification import VerificationGuard
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..coordination.verifier import refusal
from ..kafka.api import Api, Call
from ..kafka.permissions import READ, READ_GROUP, TOPIC, WRITE_TRANSACTION, RequiredPermission
from ..kafka.request_parts import parts
from ..kafka.services import CoordinatorServices
from .shared.groups import check_group_id, request_of
from .shared.transactions import producer_of

# The first versions that handle COORDINATOR_LOAD_IN_PROGRESS, know TRANSACTION_ABORTABLE, and need no AddOffsetsToTxn.
LOADING_VERSION, ABORTABLE_VERSION, ADDING_VERSION = 2, 4, 5


async def handle_txn_offset_commit(
    services: CoordinatorServices, call: Call[requests.TxnOffsetCommit]
) -> responses.TxnOffsetCommit:
    message = call.message
    producer = producer_of(call.message)

    def commit(shard: GroupShard, waiter: Waiter) -> ShardResult:
        services.groups.check_not_read_only()
        return shard.commit_in_transaction(request_of(call, waiter), writer, services.groups.stamp_ms())

    try:
        check_group_id(message.group_id)
        guard = await _verified(services, call, producer)
        writer = TransactionalWriter(producer.producer_id, producer.epoch, guard)
        outcome = await services.groups.submit_in_transaction(message.group_id, writer, commit)
    except ClusterError as error:
        outcome = error
    return _refused(call, outcome.code) if isinstance(outcome, ClusterError) else cast(responses.TxnOffsetCommit, outcome)


async def _verified(
    services: CoordinatorServices, call: Call[requests.TxnOffsetCommit], producer: ProducerIdAndEpoch
) -> VerificationGuard | None:
    """Verify with the transaction coordinator that the group's offsets partition is in the transaction, and return the guard.

    From version 5 on, this also adds the partition. Returns None if the transaction is already open on the partition. Raises
    ClusterError.
    """
    led_shard = services.groups.require_led_shard(call.message.group_id)
    led_shard.require_loaded()
    guard = led_shard.partition.appender.begin_verification(*producer)
    if guard is None:
        return None
    tp = led_shard.partition.tp
    is_adding = call.version >= ADDING_VERSION
    code = await services.verifier.verify(tp, guard, call.message.transactional_id, producer, is_adding=is_adding)
    error = refusal(code, tp, knows_abortable=call.version >= ABORTABLE_VERSION, knows_concurrent=is_adding)
    if error is not None:
        raise error
    return guard


def _refused(call: Call[requests.TxnOffsetCommit], code: ErrorCode) -> responses.TxnOffsetCommit:
    """Return a response with the same error for each partition, translated to a code that the client's version handles."""
    if code is ErrorCode.concurrent_transactions and call.version < ADDING_VERSION:
        code = ErrorCode.coordinator_load_in_progress
    if code is ErrorCode.not_enough_replicas:  # for temporary errors: the client tries again at the same coordinator
        code = ErrorCode.coordinator_load_in_progress
    if code is ErrorCode.coordinator_load_in_progress and call.version < LOADING_VERSION:
        code = ErrorCode.coordinator_not_available  # KAFKA-7296: older producers fail with the other code
    return {
        "topics": [
            {
                "name": topic.name,
                "topic_id": topic.topic_id,
                "partitions": [
                    {"partition_index": partition.partition_index, "error_code": code} for partition in topic.partitions
                ],
            }
            for topic in call.message.topics
        ]
    }


API = Api(
    key=ApiKey.TXN_OFFSET_COMMIT,
    versions=range(7),
    handle=handle_txn_offset_commit,
    permissions=(WRITE_TRANSACTION, READ_GROUP, RequiredPermission(READ, TOPIC, "topics.name")),
    parts=parts("topics.partitions", "topics.partitions"),
)
