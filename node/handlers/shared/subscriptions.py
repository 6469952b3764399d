"""What a push subscription needs beyond the permissions for the settings of its group."""

from quorumlog.metadata.configs.setting import ConfigDescription
from quorumlog.metadata.configs.subscription import AUTHORIZATION, SECRET, TOPIC, describe_subscription_config
from quorumlog.metadata.requests import ResourceChanges
from quorumlog.security.client import Client
from quorumlog.wire import requests
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...kafka.services import Basics
from .freshness import check_fresh


def check_may_subscribe(services: Basics, client: Client, resource: ResourceChanges) -> None:
    """A gateway reads with its own permissions, so the client must be able to read the same itself. Raises ClusterError."""
    for change in resource.changes:
        if change.key == TOPIC and change.value is not None:
            services.authorizer.require(client, Operation.READ, ResourceType.GROUP, resource.name)
            services.authorizer.require(client, Operation.READ, ResourceType.TOPIC, change.value.strip())  # as it is stored


def describe_subscription(
    services: Basics, client: Client, resource: requests.DescribeConfigsResource
) -> list[ConfigDescription]:
    """The secrets are shown only if they are requested by name, to a client that could replace them. Raises ClusterError."""
    name, names = resource.resource_name, resource.configuration_keys or None
    if shows_secrets := SECRET in (names or ()):
        services.authorizer.require(client, Operation.ALTER_CONFIGS, ResourceType.GROUP, name)
        services.authorizer.require(client, Operation.READ, ResourceType.GROUP, name)
        check_fresh(services)  # a gateway takes the response as the confirmation that it may go on
        if AUTHORIZATION in services.image.subscription_configs.get(name, ()) and AUTHORIZATION not in (names or ()):
            # An older gateway would push without the header, until each record has used up its attempts.
            raise ClusterError(ErrorCode.invalid_request, f"subscription {name!r} has {AUTHORIZATION}: upgrade this program")
    return describe_subscription_config(services.image, name, names=names, shows_secrets=shows_secrets)
