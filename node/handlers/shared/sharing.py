"""Common code of ShareFetch and ShareAcknowledge: finding partitions by id, applying acknowledgments, building responses."""

from collections.abc import Iterable, Mapping
from typing import Any
from uuid import UUID

from quorumlog.coordinators.deliveries.acknowledgments import (
    AcknowledgeType,
    AcknowledgmentBatch,
    DetailsByOffset,
    acknowledgments_in,
)
from quorumlog.host.shield import shielded
from quorumlog.partitions.partition import Partition
from quorumlog.security.authorizer import not_permitted
from quorumlog.wire import requests
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicIdPartition, TopicPartition
from quorumlog.wire.workers import NO_DETAILS, AcknowledgmentDetails

from ...features.shares.sessions import ShareSession
from ...features.shares.share_partition import Stored, not_loaded
from ...kafka.api import Call
from ...kafka.services import ShareServices
from .leader_hints import endpoints_of, leader_hint

ShareCall = Call[requests.ShareFetch] | Call[requests.ShareAcknowledge]
Outcomes = dict[TopicIdPartition, Stored | ClusterError]
Fields = dict[str, Any]
NO_HINT = {"leader_id": -1, "leader_epoch": -1}


def led_partition(services: ShareServices, call: ShareCall, partition_id: TopicIdPartition) -> Partition:
    """Return the local partition for a topic id and index. Raises ClusterError unless this node leads it and the client may read
    it.
    """
    partition = services.replicas.get(
        TopicPartition(_readable_topic(services, call, partition_id), partition_id[1]), services.image
    )
    partition.status.check_leads(-1)
    return partition


def _readable_topic(services: ShareServices, call: ShareCall, partition_id: TopicIdPartition) -> str:
    """Return the name of a partition's topic. Raises ClusterError if the topic id is unknown or the client may not read it."""
    image = services.image
    authorizer = services.authorizer
    if (topic := image.topic_names.get(partition_id[0])) is None:
        raise ClusterError(ErrorCode.unknown_topic_id, f"there is no topic with id {partition_id[0]}")
    if authorizer.is_enforced and authorizer.refuses(call.client, Operation.READ, ResourceType.TOPIC, topic):
        raise not_permitted(call.client, Operation.READ, ResourceType.TOPIC)
    return topic


def acknowledge(services: ShareServices, call: ShareCall, session: ShareSession, *, is_fetch: bool) -> Outcomes:
    """Apply the acknowledgments in a request, and return for each partition an error or a future of their being stored.

    A partition without acknowledgments is skipped in a ShareFetch, which names it to read it. In a ShareAcknowledge it gets an
    error if this node does not lead it or the client may not read it.
    """
    outcomes: Outcomes = {}
    for partition_id, batches in batches_in(call).items():
        try:
            if batches:
                has_details = is_fetch and session.manages_own_locks
                details = _details_in(batches) if has_details else {}
                outcomes[partition_id] = _acknowledge(services, call, session, partition_id, batches, details)
            elif not is_fetch:
                led_partition(services, call, partition_id)
        except ClusterError as error:
            outcomes[partition_id] = error.bare()
    return outcomes


def batches_in(call: ShareCall) -> dict[TopicIdPartition, list[AcknowledgmentBatch]]:
    """Return the acknowledgment batches of a request, grouped by partition."""
    batches: dict[TopicIdPartition, list[AcknowledgmentBatch]] = {}
    for topic in call.message.topics:
        for partition in topic.partitions:
            batches.setdefault((topic.topic_id, partition.partition_index), []).extend(partition.acknowledgement_batches)
    return batches


def _details_in(batches: Iterable[Any]) -> DetailsByOffset:
    """Return the delays and reasons in the acknowledgment batches of a ShareFetch."""
    by_offset = {}
    for batch in batches:
        details = AcknowledgmentDetails(batch.retry_after_ms, batch.is_unstarted, batch.reason, batch.traceback)
        if details != NO_DETAILS:
            by_offset[batch.first_offset] = details.within_limits()
    return by_offset


def _acknowledge(
    services: ShareServices,
    call: ShareCall,
    session: ShareSession,
    partition_id: TopicIdPartition,
    batches: list[AcknowledgmentBatch],
    details: DetailsByOffset,
) -> Stored:
    """Apply a member's acknowledgments for one partition, and return a future that completes when they are stored.

    If the group keeps locks across leader changes and the share partition is not loaded here, they go through
    `shares.acknowledgment_forwarder`. Raises ClusterError.
    """
    shares = services.shares
    share = services.shares.find(session.group_id, partition_id)
    is_absent = share is None or share.deliveries is None
    if is_absent and shares.config_of(session.group_id).keeps_locks:
        _readable_topic(services, call, partition_id)
        acknowledgments = acknowledgments_in(batches, may_renew=call.message.is_renew_ack)
        forwarder = shares.acknowledgment_forwarder
        if session.manages_own_locks:  # it resends them to the leader, so that its locks end with its session there
            partition = led_partition(services, call, partition_id)
            stored = forwarder.acknowledge_when_loaded(session.group_id, session.member_id, partition, acknowledgments, details)
        else:
            stored = forwarder.acknowledge(session.group_id, session.member_id, partition_id, acknowledgments)
        session.used_partitions.pop(partition_id, None)  # closing the session must not release the locks before these are applied
    else:
        partition = led_partition(services, call, partition_id)
        acknowledgments = acknowledgments_in(batches, may_renew=call.message.is_renew_ack)
        if share is None:
            raise not_loaded(partition)
        share.acknowledge(session.member_id, acknowledgments, details)
        stored = share.wait_stored()
    if partition_id in services.replicas.by_id and any(kind is AcknowledgeType.RENEW for _, _, kind in acknowledgments):
        session.used_partitions[partition_id] = None  # an inherited lock now ends with this session
    if partition_id in session.unacknowledged_partitions:
        stored.add_done_callback(lambda _: shares.on_acknowledged(session, partition_id))
    return stored


async def all_stored(outcomes: Iterable[Stored | ClusterError]) -> None:
    """Wait until the share state of each partition is stored, or has failed.

    No timeout is needed, because a share partition limits each wait. The futures are shielded from cancellation, because other
    requests share them.
    """
    for outcome in outcomes:
        if not isinstance(outcome, ClusterError) and not outcome.done():
            await shielded(outcome)


def error_of(outcome: Stored | ClusterError) -> ClusterError | None:
    """Return the error of a partition's finished acknowledgment, or None if it was stored."""
    return outcome if isinstance(outcome, ClusterError) else outcome.result()


def response_of(
    services: ShareServices,
    call: ShareCall,
    group_id: str,
    partitions: Mapping[TopicIdPartition, Fields],
    errors: Mapping[TopicIdPartition, ClusterError],
) -> Fields:
    """Build a ShareFetch or ShareAcknowledge response from the fields of each partition.

    A partition whose error sends the client to another node gets a leader hint (KIP-951).
    """
    image = services.image
    topics = dict[UUID, list[Fields]]()
    hints = []
    for partition_id, fields in partitions.items():
        if (error := errors.get(partition_id)) is not None:
            hint = leader_hint(image, TopicPartition(image.topic_names.get(partition_id[0], ""), partition_id[1]), error.code)
            if hint is not None:
                hints.append(hint)
                fields["current_leader"] = {"leader_id": hint.leader_id, "leader_epoch": hint.leader_epoch}
        topics.setdefault(partition_id[0], []).append({"partition_index": partition_id[1], "current_leader": NO_HINT} | fields)
    endpoints = endpoints_of(image, call.client.listener, hints) if hints else ()
    return {
        "acquisition_lock_timeout_ms": services.shares.config_of(group_id).share_record_lock_duration_ms,
        "responses": [{"topic_id": topic_id, "partitions": entries} for topic_id, entries in topics.items()],
        "node_endpoints": [
            {"node_id": endpoint.node_id, "host": endpoint.host, "port": endpoint.port, "rack": endpoint.rack}
            for endpoint in endpoints
        ],
    }


def error_fields(error: ClusterError) -> Fields:
    """Return the error code and message as fields of a response."""
    return {"error_code": error.code, "error_message": error.message}
