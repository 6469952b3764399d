"""Keeps a mirror from following another cluster than its source, such as one that has come back empty at the same address.

Each connection is checked before its first request, because the source can be replaced between any two requests.
"""

from collections.abc import Sequence

import msgspec

from quorumlog.metadata.configs.mirror import RUNNING, pinned_identity, state_of, stored_identity
from quorumlog.metadata.requests import PinSource
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.identity import PINNED_TOPICS_MAX, ClusterIdentity, updated_pin, why_another_cluster
from quorumlog.wire.reports import INCARNATION

from ..feature import NodeParts
from .resources import TENANT
from .source import (
    CONTROLLER_TIMEOUT_S,
    Send,
    SourceError,
    SourceReplaced,
    SourceUnrecognized,
    check,
    is_quorumlog,
    metadata_request,
)

OF_EXISTING_TOPICS = (ErrorCode.none, ErrorCode.leader_not_available)


class SourcePin:
    """Compares brokers with the identity that one mirror has pinned. The methods raise SourceReplaced and SourceError."""

    def __init__(self, mirror: str, parts: NodeParts) -> None:
        self._mirror = mirror
        self._parts = parts
        self._cluster = parts.leading.cluster

    async def admit(self, send: Send) -> None:
        """Check the broker behind a new connection. If no identity is stored yet, store it before anything is copied."""
        image = self._cluster.image
        if stored_identity(image, self._mirror) is None and state_of(image, self._mirror) == RUNNING:
            await self.refresh(send)
        else:
            await self._compare(send)

    async def refresh(self, send: Send) -> None:
        """Check a broker, and store the source's identity if it has changed."""
        seen = await self._compare(send)
        if len(seen.topic_ids) < PINNED_TOPICS_MAX:
            seen = await self._compare(send, with_all_topics=True)
        image = self._cluster.image
        pin = updated_pin(pinned_identity(image, self._mirror), seen)
        if pin != stored_identity(image, self._mirror):
            try:
                await self._parts.controller.request(PinSource(self._mirror, pin.as_text()), timeout_s=CONTROLLER_TIMEOUT_S)
            except ClusterError as error:
                raise SourceError(f"the identity of the source is not stored yet: {error.message}") from error

    async def _compare(self, send: Send, *, with_all_topics: bool = False) -> ClusterIdentity:
        """Return the broker's identity if it is that of the source."""
        pinned = pinned_identity(self._cluster.image, self._mirror)
        seen = await _read_identity(send, None if with_all_topics else sorted(pinned.topic_ids))
        if reason := why_another_cluster(pinned, seen):
            may_be_starting = not seen.topic_ids and not await is_quorumlog(send)
            error = SourceUnrecognized if may_be_starting else SourceReplaced
            raise error(f"the source is not the cluster that was copied: {reason}")
        return seen


async def _read_identity(send: Send, topics: Sequence[str] | None) -> ClusterIdentity:
    """Request the identity of a broker's cluster, with the ids of these topics, or of all."""
    metadata = await send(metadata_request(topics))
    if not metadata.brokers:
        raise SourceError("a broker of the source has no metadata yet")
    topic_ids = {topic.name: topic.topic_id for topic in metadata.topics if topic.error_code in OF_EXISTING_TOPICS}
    incarnation = await _read_incarnation(send) if await is_quorumlog(send) else ""
    return ClusterIdentity(metadata.cluster_id or "", incarnation, topic_ids)


async def _read_incarnation(send: Send) -> str:
    resource = {"resource_type": TENANT, "resource_name": "", "configuration_keys": [INCARNATION.name]}
    response = await send(OutgoingRequest(ApiKey.DESCRIBE_CONFIGS, {"resources": [resource]}))
    try:
        check(response.results[0].error_code, "its identity")
        return msgspec.json.decode(response.results[0].configs[0].value or "", type=dict[str, str])["incarnation"]
    except (LookupError, msgspec.DecodeError) as error:
        raise SourceError(f"the identity of the source cannot be read: {error}") from error
