"""Metrics that clients push (KIP-714): which ones the node requests, and how often it accepts them.

Without a collector that receives them, the node requests none.
"""

from collections import OrderedDict
from collections.abc import Callable
from uuid import UUID

from quorumlog.metadata.configs.client_metrics import NOTHING, SELECTORS, MetricsSubscription, subscribed_metrics
from quorumlog.metadata.image import Image
from quorumlog.security.client import Client
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.values import Value

PUSH_BYTES_MAX = 1 << 20  # compressed, as in Kafka
INSTANCES_MAX = 16_384  # whose last push is remembered, as in Kafka
EARLY_FRACTION = 0.5  # of the interval: clients spread their pushes


class Push(Value, frozen=True):
    """The metrics of one client, in OTLP's format."""

    client: dict[str, str]  # by selector
    compression: int
    metrics: bytes


class ClientMetrics:
    """Limits the rate of the metrics that clients push, and forwards them to the collector. Owned by the node's services."""

    def __init__(self) -> None:
        self.forward: Callable[[Push], bool] | None = None
        """Takes a push for a collector; False if there are too many."""
        self._pushed_at: OrderedDict[UUID, float] = OrderedDict()

    def wanted(self, image: Image, client: dict[str, str]) -> MetricsSubscription:
        """Return which metrics a client should push, and how often. `client` is the result of `selectors_of`."""
        return NOTHING if self.forward is None else subscribed_metrics(image, client)

    def accept_push(self, wanted: MetricsSubscription, push: Push, now: float, *, terminating: bool) -> ErrorCode:
        """Forward a client's pushed metrics to the collector, and return the error code for the response.

        A push is refused if it comes too early, or if the collector has no room. A terminating client may push at any time.
        """
        if self.forward is None or not wanted.metrics:
            return ErrorCode.none
        instance = UUID(push.client["client_instance_id"])
        last_push_at = self._pushed_at.pop(instance, float("-inf"))
        if not terminating:
            is_early = now - last_push_at < EARLY_FRACTION * wanted.interval_ms / 1000
            self._pushed_at[instance] = last_push_at if is_early else now
            if len(self._pushed_at) > INSTANCES_MAX:
                self._pushed_at.popitem(last=False)
            if is_early:
                return ErrorCode.throttling_quota_exceeded
        return ErrorCode.none if self.forward(push) else ErrorCode.throttling_quota_exceeded


def selectors_of(client: Client, client_id: str | None, instance_id: UUID) -> dict[str, str]:
    """Return the attributes of a client (ids, software, address) that metrics subscriptions can match, by selector name."""
    values = (str(instance_id), client_id or "", *client.software, client.host)
    return dict(zip(SELECTORS, values, strict=True))
