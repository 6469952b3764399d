# UnregisterBroker, v0
"""Removes a broker that will not return, through the controller (KIP-500)."""

from quorumlog.metadata.requests import UnregisterBroker
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..kafka.api import Api, Call
from ..kafka.permissions import ALTER_CLUSTER
from ..kafka.services import ControllerServices

TIMEOUT_S = 10.0


async def handle_unregister_broker(
    services: ControllerServices, call: Call[requests.UnregisterBroker]
) -> responses.UnregisterBroker:
    node_id = call.message.broker_id
    if services.image.is_live(node_id):
        # A live broker would register again at once. Its replicas would count as lost, because its storage id is forgotten.
        reason = f"broker {node_id} is live; only one that has stopped can be unregistered"
        return {"error_code": ErrorCode.invalid_request, "error_message": reason}
    try:
        await services.controller.request(UnregisterBroker(node_id), timeout_s=TIMEOUT_S)
    except ClusterError as error:
        return {"error_code": error.code, "error_message": error.message}
    return {"error_code": ErrorCode.none, "error_message": None}


API = Api(
    key=ApiKey.UNREGISTER_BROKER, versions=range(1), handle=handle_unregister_broker, permissions=(ALTER_CLUSTER,), audited=True
)
