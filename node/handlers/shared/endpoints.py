"""The addresses at which a client can reach the brokers: those of the listener to which it is connected (KIP-103)."""

from collections.abc import Iterable

from quorumlog.metadata.image import NO_LEADER, Broker, Endpoint, Image
from quorumlog.wire import responses
from quorumlog.wire.errors import ErrorCode


def live_brokers(image: Image, listener: str) -> dict[int, tuple[Broker, Endpoint]]:
    """Return the unfenced brokers with their endpoints for a listener, ordered by node id.

    As in Kafka, a broker without this listener is left out.
    """
    return {
        node: broker_and_endpoint
        for node, broker_and_endpoint in known_brokers(image, listener).items()
        if not broker_and_endpoint[0].fenced
    }


def known_brokers(image: Image, listener: str) -> dict[int, tuple[Broker, Endpoint]]:
    """Return all registered brokers that have a listener, including fenced ones, with their endpoints, ordered by node id."""
    candidates = ((node, broker, broker.endpoint(listener)) for node, broker in sorted(image.brokers.items()))
    return {node: (broker, endpoint) for node, broker, endpoint in candidates if endpoint is not None}


def hide_leaders(
    topics: Iterable[responses.MetadataTopic | responses.DescribeTopicPartitionsTopic],
    image: Image,
    listener: str,
    error: ErrorCode,
) -> None:
    """Replace each leader that lacks the client's listener with "no leader" and `error`. Modifies `topics` in place."""
    hidden = {node for node, broker in image.brokers.items() if broker.endpoint(listener) is None}
    if not hidden:
        return
    for topic in topics:
        for partition in topic["partitions"]:
            if partition["leader_id"] in hidden:
                partition["leader_id"], partition["error_code"] = NO_LEADER, error
