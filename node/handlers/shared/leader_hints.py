"""Hints that name a partition's current leader and its address in an error response (KIP-951).

A client that has used the wrong node then needs no Metadata request.
"""

from collections.abc import Iterable

from quorumlog.metadata.image import Image
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.leader_hints import CurrentLeader, NodeEndpoint

from .endpoints import live_brokers

MOVED = (ErrorCode.not_leader_or_follower, ErrorCode.fenced_leader_epoch)


def leader_hint(image: Image, tp: TopicPartition, code: ErrorCode) -> CurrentLeader | None:
    """Return the partition's current leader if the error code means that the client used the wrong node, otherwise None."""
    if code not in MOVED:
        return None
    state = image.partition(tp.topic, tp.partition)
    return CurrentLeader(state.leader, state.leader_epoch) if state is not None else None


def endpoints_of(image: Image, listener: str, hints: Iterable[CurrentLeader | None]) -> tuple[NodeEndpoint, ...]:
    """Return the addresses, for one listener, of the live leaders that the hints name."""
    leaders = {hint.leader_id for hint in hints if hint is not None}
    live = live_brokers(image, listener)
    return tuple(
        NodeEndpoint(node, endpoint.host, endpoint.port, broker.rack)
        for node, (broker, endpoint) in live.items()
        if node in leaders
    )
