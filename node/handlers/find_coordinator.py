# FindCoordinator, v0 to v6
# v1: key type, error messages    v3: flexible    v4: many keys    v6: Kafka's share coordinator, which only its brokers use
"""Returns the broker that coordinates a group or a transactional id. Creates the coordinators' topics when needed.

quorumlog adds two key types. REGISTRY returns the HTTP address that this node advertises on the client's listener, so that any
user can find the schema registry. Its `host` is `http://HOST` or `https://HOST`, where an empty HOST stands for the one to which
the client has connected. USER returns the client's user name as `host`, because only the nodes know which claim of a token
contains it.
"""

from quorumlog.metadata.image import Broker, Endpoint
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from quorumlog.wire import requests, responses
from quorumlog.wire.acls import ResourceType
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..config import NodeConfig
from ..coordination.groups import GroupCoordinator
from ..coordination.transactions import TransactionCoordinator
from ..kafka.api import Api, Call
from ..kafka.permissions import DESCRIBE, RequiredPermission, ResourceTypeChoice, versions_from
from ..kafka.request_parts import parts
from ..kafka.services import CoordinatorServices
from .shared.freshness import check_not_outdated

GROUP, TRANSACTION, REGISTRY, USER = 0, 1, 100, 101
MANY_KEYS_VERSION = 4


async def handle_find_coordinator(
    services: CoordinatorServices, call: Call[requests.FindCoordinator]
) -> responses.FindCoordinator | responses.FindCoordinatorCoordinator:
    """Return the coordinator of each requested key. Before version 4 there is one key, and its fields are the whole response."""
    message = call.message
    if message.key_type in (GROUP, TRANSACTION):
        check_not_outdated(services, [OFFSETS_TOPIC if message.key_type == GROUP else TRANSACTIONS_TOPIC])
        # Otherwise a client whose coordinator has just died would be sent to it again.
        await services.failure_detector.wait_until_no_suspects()
    if call.version < MANY_KEYS_VERSION:
        return await _find(services, call, message.key, all_is_well="NONE")  # Kafka's message for success
    coordinators = {key: await _find(services, call, key, all_is_well="") for key in message.coordinator_keys}
    return {"coordinators": [{"key": key, **body} for key, body in coordinators.items()]}


async def _find(
    services: CoordinatorServices, call: Call[requests.FindCoordinator], key: str, *, all_is_well: str
) -> responses.FindCoordinatorCoordinator:
    """Return the node id and the address of one key's coordinator, or an error. `all_is_well` is the message for success."""
    if call.message.key_type == REGISTRY:
        host, port = _registry_address(services.config, call.client.listener)
        return {"error_message": all_is_well, "node_id": services.config.node_id, "host": host, "port": port}
    if call.message.key_type == USER:
        return {"error_message": all_is_well, "node_id": services.config.node_id, "host": call.client.principal.name}
    try:
        broker = await _coordinator(services, call.message.key_type).find(key)
        endpoint = _endpoint(broker, call.client.listener)
    except ClusterError as error:
        return {"error_code": error.code, "error_message": error.message, "node_id": -1, "host": "", "port": -1}
    return {
        "error_code": ErrorCode.none,
        "error_message": all_is_well,
        "node_id": broker.node_id,
        "host": endpoint.host,
        "port": endpoint.port,
    }


def _registry_address(config: NodeConfig, listener_name: str) -> tuple[str, int]:
    """Return the scheme with the host, and the port, at which the clients of a Kafka listener reach this node's HTTP server."""
    # The HTTP port accepts TLS whenever a Kafka listener does.
    uses_tls = config.http_tls or any(
        listener.name == listener_name and listener.protocol.uses_tls for listener in config.listeners
    )
    scheme = "https" if uses_tls else "http"
    advertised = config.http_advertised_addresses.get(listener_name)
    if advertised is None:
        return f"{scheme}://", config.http_addresses["http_listen"].port
    return f"{scheme}://{advertised.host}", advertised.port


def _endpoint(broker: Broker, listener: str) -> Endpoint:
    endpoint = broker.endpoint(listener)
    if endpoint is None:
        raise ClusterError(ErrorCode.coordinator_not_available, f"broker {broker.node_id} has no listener {listener}")
    return endpoint


def _coordinator(services: CoordinatorServices, key_type: int) -> GroupCoordinator | TransactionCoordinator:
    if key_type == GROUP:
        return services.groups
    if key_type == TRANSACTION:
        return services.transactions
    raise ClusterError(
        ErrorCode.invalid_request,
        f"unknown coordinator type {key_type}; there are those of groups ({GROUP}) and transactions ({TRANSACTION})",
    )


OF_COORDINATOR = ResourceTypeChoice("key_type", {0: ResourceType.GROUP, 1: ResourceType.TRANSACTIONAL_ID})
API = Api(
    key=ApiKey.FIND_COORDINATOR,
    versions=range(7),
    handle=handle_find_coordinator,
    permissions=(
        RequiredPermission(DESCRIBE, OF_COORDINATOR, "key", versions=range(4)),
        RequiredPermission(DESCRIBE, OF_COORDINATOR, "coordinator_keys", versions=versions_from(4)),
    ),
    parts=parts("coordinator_keys", "coordinators"),
)
