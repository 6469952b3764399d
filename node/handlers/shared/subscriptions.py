"""Authorizes changes and descriptions of push subscriptions, beyond the permissions for the settings of their groups."""

from quorumlog.metadata.configs.setting import ConfigDescription
from quorumlog.metadata.configs.subscription import (
    OWNER,
    RUNNING,
    SECRET,
    STATE,
    TOPIC,
    URL,
    describe_subscription_config,
    with_hidden_path,
)
from quorumlog.metadata.requests import ConfigChange, ConfigOperation, ResourceChanges
from quorumlog.security.client import Client
from quorumlog.security.owners import owner_of
from quorumlog.security.subscriptions import state_of, why_denied
from quorumlog.wire import requests
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...kafka.services import Basics
from .freshness import check_fresh


def authorized_subscription(services: Basics, client: Client, resource: ResourceChanges) -> ResourceChanges:
    """Authorize changes to a push subscription, and return them with its owner set or deleted where needed.

    A gateway reads with its own permissions, so the client must itself be allowed to read the group and the topic. Raises
    ClusterError.
    """
    authorizer = services.authorizer
    name = resource.name
    new_values = {
        change.key: None if change.operation is ConfigOperation.DELETE else (change.value or "").strip()
        for change in resource.changes
    }
    if TOPIC in new_values and new_values[TOPIC] is None:  # the controller accepts this only if the subscription is deleted
        return resource if OWNER in new_values else _with(resource, ConfigChange(OWNER, ConfigOperation.DELETE, None))
    if topic := new_values.get(TOPIC):
        authorizer.require(client, Operation.READ, ResourceType.GROUP, name)
        authorizer.require(client, Operation.READ, ResourceType.TOPIC, topic)
    owner = owner_of(client, services.image)
    current = dict(services.image.subscription_configs.get(name, {}))
    if OWNER in new_values:
        if new_values[OWNER] != owner:  # as a restore does; with this permission, a client can also create users and ACLs
            authorizer.require(client, Operation.ALTER, ResourceType.CLUSTER)
    elif topic and authorizer.is_enforced:
        if URL in new_values or OWNER not in current:
            return _with(resource, ConfigChange(OWNER, ConfigOperation.SET, owner))
        if new_values.get(STATE) == RUNNING and (reason := why_denied(authorizer, name, current)):
            remedy = "to become its owner, give its URL again with `quorumlog subscriptions alter NAME --url URL`"
            raise ClusterError(ErrorCode.policy_violation, f"subscription {name!r}: {reason}; {remedy}")
    return resource


def _with(resource: ResourceChanges, change: ConfigChange) -> ResourceChanges:
    """Return a copy of a resource's changes with one more change appended."""
    return ResourceChanges(resource.kind, resource.name, (*resource.changes, change), replaces=resource.replaces)


def describe_subscription(
    services: Basics, client: Client, resource: requests.DescribeConfigsResource
) -> list[ConfigDescription]:
    """Return the settings of a push subscription, or an empty list if it does not exist.

    The secrets are shown only if they are requested by name, and only to a client that could replace them. The path of the URL
    is shown only to a client that could change it. Raises ClusterError.
    """
    name = resource.resource_name
    names = resource.configuration_keys or None
    if shows_secrets := SECRET in (names or ()):
        services.authorizer.require(client, Operation.ALTER_CONFIGS, ResourceType.GROUP, name)
        services.authorizer.require(client, Operation.READ, ResourceType.GROUP, name)
        check_fresh(services)  # a gateway takes the response as confirmation that it may continue to push
    if (settings := services.image.subscription_configs.get(name)) is None:
        return []
    shown = settings.set(STATE, state_of(services.authorizer, name, settings))
    if not services.authorizer.allows(client, Operation.ALTER_CONFIGS, ResourceType.GROUP, name):
        shown = shown.set(URL, with_hidden_path(settings[URL]))
    return describe_subscription_config(shown, names=names, shows_secrets=shows_secrets)
