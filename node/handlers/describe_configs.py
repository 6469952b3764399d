# DescribeConfigs, v1 to v4
# v1: sources and synonyms    v3: types and documentation    v4: flexible
"""Returns the settings of topics, brokers and groups: their values, where each value comes from, and what it means.

A client can also request the node's reports by name, as if they were settings (`wire/reports.py`).
"""

from dataclasses import replace

from quorumlog.metadata.configs.broker import THROTTLE_RATES, describe_broker_config
from quorumlog.metadata.configs.client_metrics import describe_client_metrics
from quorumlog.metadata.configs.group import describe_group_config
from quorumlog.metadata.configs.mirror import describe_mirror_config
from quorumlog.metadata.configs.setting import ConfigDescription
from quorumlog.metadata.configs.topic import describe_topic_config
from quorumlog.metadata.image import Image
from quorumlog.metadata.topics import check_name
from quorumlog.security.client import Client
from quorumlog.wire import requests, responses
from quorumlog.wire.acls import Operation
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.reports import COMPACTIONS, PURGE_SETTINGS

from ..kafka.api import Api, Call
from ..kafka.permissions import DESCRIBE_CONFIGS, OF_DESCRIBED_CONFIGS, RequiredPermission
from ..kafka.request_parts import parts
from ..kafka.services import Services
from ..leading.reports import ReportRequest, read_reports
from .shared.config_resources import (
    BROKER,
    BROKER_LOGGER,
    CLIENT_METRICS,
    GROUP,
    KINDS,
    MIRROR,
    SUBSCRIPTION,
    TENANT,
    TOPIC,
    not_configurable_error,
)
from .shared.loggers import describe_loggers
from .shared.subscriptions import describe_subscription
from .shared.tenants import tenant_entries


class _SharedEntries:
    """What the topics of one request have in common: the settings that they inherit, and the response fields of these."""

    def __init__(self, call: Call[requests.DescribeConfigs], image: Image) -> None:
        self._call = call
        self._image = image
        self._inherited: dict[str, ConfigDescription] = {}
        self._fields: dict[str, responses.DescribeConfigsResultConfig] = {}

    def inherited(self, image: Image) -> dict[str, ConfigDescription]:
        """Return the cache for `describe_topic_config`. The image can change while a large request pauses."""
        if image is not self._image:
            self._image = image
            self._inherited = {}
            self._fields = {}
        return self._inherited

    def fields_of(self, entry: ConfigDescription) -> responses.DescribeConfigsResultConfig:
        if self._inherited.get(entry.name) is not entry:
            return _entry(self._call, entry)
        if entry.name not in self._fields:
            self._fields[entry.name] = _entry(self._call, entry)
        return self._fields[entry.name]


async def handle_describe_configs(services: Services, call: Call[requests.DescribeConfigs]) -> responses.DescribeConfigs:
    # Merge the entries of each resource: a response is a hundred times larger than its request, so repeats could fill the memory.
    named: dict[tuple[int, str], list[requests.DescribeConfigsResource]] = {}
    for resource in call.message.resources:
        named.setdefault((resource.resource_type, resource.resource_name), []).append(resource)
    shared = _SharedEntries(call, services.image)
    return {
        "results": [
            await _answer(services, call, repeats, shared)
            async for repeats in services.large_requests.iterate_with_pauses(named.values())
        ]
    }


async def _answer(
    services: Services,
    call: Call[requests.DescribeConfigs],
    repeats: list[requests.DescribeConfigsResource],
    shared: _SharedEntries,
) -> responses.DescribeConfigsResult:
    """Return the response entry for one resource: the settings and reports that any of its entries requests, or an error."""
    resource = repeats[0]
    keys = tuple(key for repeat in repeats for key in repeat.configuration_keys or ())
    if len(repeats) > 1:
        wants_all = not all(repeat.configuration_keys for repeat in repeats)
        resource = replace(resource, configuration_keys=None if wants_all else keys)
    answer: responses.DescribeConfigsResult = {"resource_type": resource.resource_type, "resource_name": resource.resource_name}
    question = ReportRequest(call.client, services.authorizer, resource.resource_name)
    try:
        entries = _describe(services, call.client, resource, shared)
        if resource.resource_type in KINDS:
            entries += await read_reports(services.reporters, KINDS[resource.resource_type], keys, question)
    except ClusterError as error:
        return answer | {"error_code": error.code, "error_message": error.message, "configs": []}
    if resource.resource_type == BROKER and not call.is_from_own_tool:
        entries = [entry for entry in entries if not (entry.is_default and entry.name in THROTTLE_RATES)]
    return answer | {"configs": [shared.fields_of(entry) for entry in entries]}


def _describe(
    services: Services, client: Client, resource: requests.DescribeConfigsResource, shared: _SharedEntries
) -> list[ConfigDescription]:
    """Return the requested settings of one resource, according to its type. Raises ClusterError."""
    image = services.image
    defaults = services.config.broker_defaults
    node_id = services.config.node_id
    name = resource.resource_name
    names = resource.configuration_keys or None  # Kafka takes an empty list like null: all
    if resource.resource_type == TOPIC:
        check_name(name)
        if name not in image.topics:
            raise ClusterError(ErrorCode.unknown_topic_or_partition, f"there is no topic {name!r}")
        return describe_topic_config(image, name, defaults, names=names, node_id=node_id, inherited=shared.inherited(image))
    if resource.resource_type == BROKER:
        if name not in ("", str(node_id)):
            raise ClusterError(
                ErrorCode.invalid_request, f"broker {name!r} was requested from broker {node_id}: send the request to that one"
            )
        return describe_broker_config(image, int(name) if name else None, defaults, names=names)
    if resource.resource_type == BROKER_LOGGER:
        return describe_loggers(services, name, names)
    if resource.resource_type == GROUP:
        if not name:
            raise ClusterError(ErrorCode.invalid_request, "the group name must not be empty")
        return describe_group_config(image, name, defaults, names=names, node_id=node_id)
    if resource.resource_type == CLIENT_METRICS:
        return describe_client_metrics(image, name, names=names)
    if resource.resource_type == MIRROR:
        return describe_mirror_config(image, name, names=names)
    if resource.resource_type == SUBSCRIPTION:
        return describe_subscription(services, client, resource)
    if resource.resource_type == TENANT:
        return tenant_entries(services, client, name, names)
    raise not_configurable_error(resource.resource_type)


def _entry(call: Call[requests.DescribeConfigs], entry: ConfigDescription) -> responses.DescribeConfigsResultConfig:
    """Convert one setting to its response fields, with synonyms and documentation if they were requested."""
    synonyms = entry.synonyms if call.message.include_synonyms else ()
    return {
        "name": entry.name,
        "value": entry.value,
        "read_only": entry.read_only,
        "config_source": entry.source,
        "is_sensitive": entry.sensitive,
        "synonyms": [
            {"name": synonym.name, "value": None if entry.sensitive else synonym.value, "source": synonym.source}
            for synonym in synonyms
        ],
        "config_type": entry.type,
        "documentation": (entry.documentation or None) if call.message.include_documentation else None,
    }


def _operation_of_readers(resource: requests.DescribeConfigsResource) -> Operation | None:
    """Return READ if the request asks only what each reader of the topic must know about compaction."""
    names = resource.configuration_keys
    is_for_readers = resource.resource_type == TOPIC and names and set(names) <= {*PURGE_SETTINGS, COMPACTIONS.name}
    return Operation.READ if is_for_readers else None


API = Api(
    key=ApiKey.DESCRIBE_CONFIGS,
    versions=range(1, 5),
    handle=handle_describe_configs,
    permissions=(
        RequiredPermission(DESCRIBE_CONFIGS, OF_DESCRIBED_CONFIGS, "resources.resource_name", or_for_item=_operation_of_readers),
    ),
    parts=parts("resources", "results"),
)
