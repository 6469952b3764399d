"""Kafka's numbers for the types of configurable resources, and the code that AlterConfigs and IncrementalAlterConfigs share."""

from collections.abc import Callable, Mapping, Sequence

from quorumlog.metadata.configs.mirror import IDENTITY, RULES, SERVERS, STANDBY
from quorumlog.metadata.configs.tenant import THROTTLED
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import AlterConfigs, AlterConfigsReply, ResourceChanges
from quorumlog.metadata.topics import check_name
from quorumlog.security.client import Client
from quorumlog.security.dead_letters import with_dead_letter_owner
from quorumlog.security.delegated import check_delegated
from quorumlog.wire import requests, responses
from quorumlog.wire.errors import ClusterError, ErrorCode

from ...kafka.services import ControllerServices
from .decisions import submit_in_parts, text_weight
from .subscriptions import authorized_subscription
from .tenants import check_may_manage_tenants
from .timeouts import DEFAULT_TIMEOUT_S

TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP = 2, 4, 8, 16, 32
MIRROR = 100  # this type and the next two are quorumlog's own, so their numbers are far from Kafka's
TENANT = 101
SUBSCRIPTION = 102
KINDS = {
    TOPIC: ResourceKind.TOPIC,
    BROKER: ResourceKind.BROKER,
    CLIENT_METRICS: ResourceKind.CLIENT_METRICS,
    GROUP: ResourceKind.GROUP,
    MIRROR: ResourceKind.MIRROR,
    SUBSCRIPTION: ResourceKind.SUBSCRIPTION,
    TENANT: ResourceKind.TENANT,
}
TYPES = {kind: number for number, kind in KINDS.items()}


def not_configurable_error(resource_type: int) -> ClusterError:
    """Return the INVALID_REQUEST error for a resource type that cannot be configured."""
    if resource_type == BROKER_LOGGER:
        return ClusterError(ErrorCode.invalid_request, "broker loggers can be changed only with IncrementalAlterConfigs")
    return ClusterError(
        ErrorCode.invalid_request,
        f"resource type {resource_type}; "
        f"topics ({TOPIC}), brokers ({BROKER}), client metrics ({CLIENT_METRICS}) and groups ({GROUP}) have settings",
    )


async def alter[Resource: (requests.AlterConfigsResource, requests.IncrementalAlterConfigsResource)](
    services: ControllerServices,
    client: Client,
    resources: Sequence[Resource],
    changes_of: Callable[[Resource, ResourceKind], ResourceChanges],
    *,
    validate_only: bool,
) -> responses.AlterConfigs:
    """Authorize changes of settings, submit them to the controller, and return a response with one result per resource.

    `changes_of` converts a resource of the request to the controller's form.
    """
    accepted: list[ResourceChanges] = []
    results: list[responses.AlterConfigsResponse] = []
    for resource in resources:
        try:
            kind = KINDS.get(resource.resource_type)
            if kind is None:
                raise not_configurable_error(resource.resource_type)
            if kind is ResourceKind.TOPIC:
                _check_topic_name(resource.resource_name)
            changes = changes_of(resource, kind)
            if kind is ResourceKind.TOPIC and any(change.key in THROTTLED for change in changes.changes):
                _check_may_throttle(services, client, changes)
            if kind is ResourceKind.SUBSCRIPTION:
                changes = authorized_subscription(services, client, changes)
            if kind is ResourceKind.GROUP:
                changes = with_dead_letter_owner(services.authorizer, client, changes)
            if kind is ResourceKind.TENANT:
                check_may_manage_tenants(services, client)
            if kind is ResourceKind.MIRROR:
                _check_may_copy_tenants(services, client, changes)
            check_delegated(services.authorizer, client, changes, services.config.broker_defaults)
            accepted.append(changes)
        except ClusterError as error:
            results.append(_response(resource.resource_type, resource.resource_name, error.code, error.message))
    return {"responses": [*results, *await _submit(services, accepted, validate_only)]}


def _check_may_throttle(services: ControllerServices, client: Client, topic: ResourceChanges) -> None:
    """Raise POLICY_VIOLATION if a tenant's user sets the throttled replicas of a topic.

    An unchanged value is allowed, because tools send back the values that they have read.
    """
    current: Mapping[str, str] = services.image.topic_configs.get(topic.name, {})
    for change in topic.changes:
        if (
            change.key in THROTTLED
            and change.value
            and change.value != current.get(change.key)
            and services.authorizer.tenant_of(client)
        ):
            raise ClusterError(ErrorCode.policy_violation, f"topic {topic.name}: only an operator can set {change.key}")


def _check_may_copy_tenants(services: ControllerServices, client: Client, mirror: ResourceChanges) -> None:
    """Raise POLICY_VIOLATION if the client sets up a mirror of tenants, and would lose its permissions to the first one."""
    keys_set = {change.key for change in mirror.changes if change.value}
    chooses_source = any(change.key in (SERVERS, IDENTITY) and change.value is not None for change in mirror.changes)
    copies_rules = any(key in services.image.mirror_configs.get(mirror.name, ()) for key in (RULES, STANDBY))
    if keys_set & {RULES, STANDBY} or (chooses_source and copies_rules):
        check_may_manage_tenants(services, client)


def _check_topic_name(name: str) -> None:
    """Raise ClusterError if a topic name is empty or invalid. As in Kafka, the code differs from that of an unknown topic."""
    if not name:
        raise ClusterError(
            ErrorCode.invalid_request, "the topic name must not be empty; the defaults of all topics are broker settings"
        )
    check_name(name)


async def _submit(
    services: ControllerServices, resources: list[ResourceChanges], validate_only: bool
) -> list[responses.AlterConfigsResponse]:
    """Send changes of settings to the controller, wait for the other nodes to apply them, and return each resource's result."""
    results = []
    async for part, reply in submit_in_parts(
        services,
        resources,
        lambda part: AlterConfigs(part, validate_only),
        key=lambda resource: (resource.kind, resource.name),
        weight=lambda resource: 1 + text_weight(*(change.value for change in resource.changes)),
        timeout_s=DEFAULT_TIMEOUT_S,
    ):
        if isinstance(reply, ClusterError):
            results += [_response(TYPES[resource.kind], resource.name, reply.code, reply.message) for resource in part]
        else:
            assert isinstance(reply, AlterConfigsReply)
            results += [
                _response(TYPES[result.kind], result.name, result.error_code, result.error_message) for result in reply.resources
            ]
    if not validate_only and any(response["error_code"] == ErrorCode.none for response in results):
        await services.spread.wait_until_applied_everywhere()
    return results


def _response(resource_type: int, name: str, code: ErrorCode, message: str | None) -> responses.AlterConfigsResponse:
    return {"resource_type": resource_type, "resource_name": name, "error_code": code, "error_message": message}
