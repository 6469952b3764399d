# GetTelemetrySubscriptions, v0
"""Returns which metrics a client should push, and how often (KIP-714)."""

from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.ids import NO_TOPIC_ID
from quorumlog.wire.records.compression import Compression

from ..kafka.api import Api, Call
from ..kafka.client_metrics import PUSH_BYTES_MAX, selectors_of
from ..kafka.services import ConnectionServices

NO_CLIENT_ID = NO_TOPIC_ID  # both are the zero UUID


def handle_get_telemetry_subscriptions(
    services: ConnectionServices, call: Call[requests.GetTelemetrySubscriptions]
) -> responses.GetTelemetrySubscriptions:
    requested_id = call.message.client_instance_id
    instance_id = services.new_uuid() if requested_id == NO_CLIENT_ID else requested_id
    subscription = services.client_metrics.wanted(services.image, selectors_of(call.client, call.client_id, instance_id))
    return {
        "client_instance_id": instance_id,
        "subscription_id": subscription.id,
        "accepted_compression_types": [Compression.ZSTD, Compression.LZ4, Compression.GZIP, Compression.SNAPPY],
        "push_interval_ms": subscription.interval_ms,
        "telemetry_max_bytes": PUSH_BYTES_MAX,
        "delta_temporality": True,
        "requested_metrics": list(subscription.metrics),
    }


API = Api(key=ApiKey.GET_TELEMETRY_SUBSCRIPTIONS, versions=range(1), handle=handle_get_telemetry_subscriptions, permissions=())
