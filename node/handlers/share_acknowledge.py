# ShareAcknowledge, v1 to v2
# v2: renewal of locks (KIP-1222)
"""Accepts, releases, rejects or renews records that a member of a share group holds. The response waits until that is stored."""

from collections.abc import Awaitable

from quorumlog.coordinators.deliveries.acknowledgments import acknowledgments_in
from quorumlog.wire import requests
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.interventions import OPERATOR, PURGER, replay_number

from ..features.shares.sessions import FINAL_EPOCH, INITIAL_EPOCH
from ..kafka.api import Api, Call
from ..kafka.permissions import READ, READ_GROUP, TOPIC, RequiredPermission
from ..kafka.services import ShareServices
from .shared.sharing import (
    Fields,
    Outcomes,
    acknowledge,
    all_stored,
    batches_in,
    error_fields,
    error_of,
    led_partition,
    response_of,
)


def handle_share_acknowledge(services: ShareServices, call: Call[requests.ShareAcknowledge]) -> Fields | Awaitable[Fields]:
    message = call.message
    sessions = services.shares.sessions
    try:
        if message.share_session_epoch == INITIAL_EPOCH:
            raise ClusterError(ErrorCode.invalid_share_session_epoch, "only ShareFetch opens a share session")
        if message.share_session_epoch == FINAL_EPOCH and message.group_id and message.member_id:
            number = replay_number(message.member_id)
            if number or message.member_id in (OPERATOR, PURGER):
                return _answer(services, call, message.group_id, _intervene(services, call, message.group_id, number))
        session = sessions.open_or_advance(message.group_id, message.member_id, message.share_session_epoch, call.client)
    except ClusterError as error:
        return error_fields(error)
    outcomes = acknowledge(services, call, session, is_fetch=False)
    if message.share_session_epoch == FINAL_EPOCH:
        sessions.close(session)
    return _answer(services, call, session.group_id, outcomes)


def _intervene(services: ShareServices, call: Call[requests.ShareAcknowledge], group_id: str, number: int | None) -> Outcomes:
    """Apply an operator's request to end locks, to purge, or, with a number, to replay. Return each partition's outcome."""
    is_purge = call.message.member_id == PURGER
    forwarder = services.shares.acknowledgment_forwarder
    outcomes: Outcomes = {}
    for partition_id, batches in batches_in(call).items():
        try:
            partition = led_partition(services, call, partition_id)
            ranges = acknowledgments_in(batches, may_renew=False)
            if is_purge:
                outcomes[partition_id] = forwarder.purge(group_id, partition, ranges)
            else:
                outcomes[partition_id] = forwarder.intervene(group_id, partition, ranges, number)
        except ClusterError as error:
            outcomes[partition_id] = error.bare()
    return outcomes


async def _answer(services: ShareServices, call: Call[requests.ShareAcknowledge], group_id: str, outcomes: Outcomes) -> Fields:
    """Wait until the acknowledgments are stored, and return the response with each partition's result."""
    await all_stored(outcomes.values())
    errors = {partition_id: error for partition_id, outcome in outcomes.items() if (error := error_of(outcome)) is not None}
    named = [(topic.topic_id, partition.partition_index) for topic in call.message.topics for partition in topic.partitions]
    return response_of(
        services,
        call,
        group_id,
        {partition_id: error_fields(errors[partition_id]) if partition_id in errors else {} for partition_id in named},
        errors,
    )


API = Api(
    key=ApiKey.SHARE_ACKNOWLEDGE,
    versions=range(1, 3),
    handle=handle_share_acknowledge,
    permissions=(READ_GROUP, RequiredPermission(READ, TOPIC, "topics.topic_id", by_handler=True)),
    audited=lambda message: (message.member_id or "").startswith(OPERATOR),
)
