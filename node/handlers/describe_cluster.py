# DescribeCluster, v0 to v2
# v1: endpoint type    v2: fenced brokers
"""Returns the cluster's id, its controller and its brokers to an admin client."""

from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode

from ..kafka.api import Api, Call
from ..kafka.services import Basics
from .shared.authorized_operations import NOT_REQUESTED, cluster_operations
from .shared.endpoints import known_brokers, live_brokers

BROKERS, CONTROLLERS = 1, 2


def handle_describe_cluster(services: Basics, call: Call[requests.DescribeCluster]) -> responses.DescribeCluster:
    message = call.message
    image = services.image
    if call.version >= 1 and message.endpoint_type != BROKERS:
        is_known_type = message.endpoint_type == CONTROLLERS
        return {
            "error_code": ErrorCode.mismatched_endpoint_type if is_known_type else ErrorCode.unsupported_endpoint_type,
            "error_message": f"endpoint type {message.endpoint_type}; only brokers ({BROKERS}) are described here",
        }
    with_fenced = call.version >= 2 and message.include_fenced_brokers
    leader = services.cluster.leader
    return {
        "endpoint_type": BROKERS,
        "cluster_id": image.cluster_id,
        "controller_id": leader
        if leader is not None and leader in live_brokers(image, call.client.listener)
        else services.config.node_id,
        "cluster_authorized_operations": cluster_operations(services, call)
        if message.include_cluster_authorized_operations
        else NOT_REQUESTED,
        "brokers": [
            {
                "broker_id": broker.node_id,
                "host": endpoint.host,
                "port": endpoint.port,
                "rack": broker.rack,
                "is_fenced": broker.fenced,
            }
            for broker, endpoint in known_brokers(image, call.client.listener).values()
            if with_fenced or not broker.fenced
        ],
    }


API = Api(key=ApiKey.DESCRIBE_CLUSTER, versions=range(3), handle=handle_describe_cluster, permissions=())
