# ListConfigResources, v0 to v1
# v0: client metrics only    v1: any types
"""Lists the resources that have settings, or can have them (KIP-1142)."""

from collections.abc import Iterable

from quorumlog.metadata.image import Image
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode

from ..kafka.api import Api, Call
from ..kafka.permissions import DESCRIBE_CONFIGS, RequiredPermission
from ..kafka.services import ControllerServices
from .shared.config_resources import BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, MIRROR, SUBSCRIPTION, TENANT, TOPIC

ALL = (TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP)
KNOWN = (*ALL, MIRROR, SUBSCRIPTION, TENANT)  # Kafka's clients do not know the last three, so they are listed only on request


def handle_list_config_resources(
    services: ControllerServices, call: Call[requests.ListConfigResources]
) -> responses.ListConfigResources:
    wanted = (call.message.resource_types or ALL) if call.version >= 1 else (CLIENT_METRICS,)
    if not set(wanted) <= set(KNOWN):
        return {"error_code": ErrorCode.unsupported_version}
    return {
        "config_resources": [
            {"resource_name": name, "resource_type": kind}
            for kind in KNOWN
            if kind in wanted
            for name in _names(services.image, kind)
        ]
    }


def _names(image: Image, kind: int) -> Iterable[str]:
    """Return the sorted names of the configurable resources of one type.

    Groups are listed only if they have settings of their own.
    """
    if kind == TOPIC:
        return sorted(image.topics)
    if kind in (BROKER, BROKER_LOGGER):
        return [str(node) for node, broker in sorted(image.brokers.items()) if not broker.fenced]
    if kind == CLIENT_METRICS:
        return sorted(image.client_metrics_configs)
    if kind == MIRROR:
        return sorted(image.mirror_configs)
    if kind == SUBSCRIPTION:
        return sorted(image.subscription_configs)
    if kind == TENANT:
        return sorted(image.access.tenants)
    return sorted(image.group_configs) if kind == GROUP else ()


API = Api(
    key=ApiKey.LIST_CONFIG_RESOURCES,
    versions=range(2),
    handle=handle_list_config_resources,
    permissions=(RequiredPermission(DESCRIBE_CONFIGS),),
)
