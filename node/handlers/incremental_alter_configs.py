# IncrementalAlterConfigs, v0 to v1
# v1: flexible
"""Changes individual settings of topics, brokers and groups, through the controller (KIP-339), and this node's log levels."""

from collections import Counter

from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import ConfigChange, ConfigOperation, ResourceChanges
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..kafka.api import Api, Call
from ..kafka.permissions import ALTER_CONFIGS, OF_CONFIGS, RequiredPermission
from ..kafka.services import ControllerServices
from .shared.config_resources import BROKER_LOGGER, alter
from .shared.loggers import alter_loggers


async def handle_incremental_alter_configs(
    services: ControllerServices, call: Call[requests.IncrementalAlterConfigs]
) -> responses.IncrementalAlterConfigs:
    validate_only = call.message.validate_only
    local = [resource for resource in call.message.resources if resource.resource_type == BROKER_LOGGER]
    stored = [resource for resource in call.message.resources if resource.resource_type != BROKER_LOGGER]
    times_named = Counter(resource.resource_name for resource in local)
    results = [_alter_loggers(services, resource, times_named[resource.resource_name], validate_only) for resource in local]
    response = await alter(services, call.client, stored, _changes, validate_only=validate_only)
    return {"responses": [*results, *response["responses"]]}


def _alter_loggers(
    services: ControllerServices, resource: requests.IncrementalAlterConfigsResource, times_named: int, validate_only: bool
) -> responses.AlterConfigsResponse:
    """Change this node's log levels, and return the response entry."""
    result: responses.AlterConfigsResponse = {"resource_type": BROKER_LOGGER, "resource_name": resource.resource_name}
    try:
        if times_named > 1:
            raise ClusterError(ErrorCode.invalid_request, f"the loggers of this broker are named {times_named} times")
        alter_loggers(services, resource.resource_name, list(map(_change, resource.configs)), validate_only=validate_only)
    except ClusterError as error:
        return result | {"error_code": error.code, "error_message": error.message}
    return result | {"error_code": ErrorCode.none, "error_message": None}


def _changes(resource: requests.IncrementalAlterConfigsResource, kind: ResourceKind) -> ResourceChanges:
    return ResourceChanges(kind, resource.resource_name, tuple(_change(config) for config in resource.configs))


def _change(config: requests.IncrementalAlterConfigsResourceConfig) -> ConfigChange:
    try:
        operation = ConfigOperation(config.config_operation)
    except ValueError:
        allowed = ", ".join(f"{valid.value} {valid.name}" for valid in ConfigOperation)
        raise ClusterError(
            ErrorCode.invalid_request, f"unknown operation {config.config_operation} on {config.name}; allowed are {allowed}"
        ) from None
    return ConfigChange(config.name, operation, config.value)


API = Api(
    key=ApiKey.INCREMENTAL_ALTER_CONFIGS,
    versions=range(2),
    handle=handle_incremental_alter_configs,
    permissions=(RequiredPermission(ALTER_CONFIGS, OF_CONFIGS, "resources.resource_name"),),
    audited=True,
)
