# ApiVersions, v0 to v5
# v1: throttle time    v3: flexible, client software name and version, features    v4: features may have a minimum of 0
# v5: the cluster and the node that the client expects (KIP-1242)
"""Returns the APIs and versions that this node offers, which are those in the table, and the cluster's features."""

from quorumlog.metadata.image import Image
from quorumlog.wire import requests
from quorumlog.wire.api_versions import VersionedFeature, encode_api_versions, is_valid_client_software
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.levels import FEATURE, SUPPORTED

from ..kafka.api import Api, Call
from ..kafka.services import ConnectionServices

# The features that clients expect of Apache Kafka. Their levels are fixed, because this version always offers them.
FIXED = (
    VersionedFeature("eligible.leader.replicas.version", 0, 1, 1),  # KIP-966
    VersionedFeature("group.version", 0, 1, 1),  # KIP-848: informs clients that the new group protocol is offered
    VersionedFeature("kraft.version", 0, 1, 1),  # KIP-853: voters can change
    VersionedFeature("metadata.version", 7, 25, 25),  # 3.3-IV3 to 4.0-IV3: the versions that tools assume
    VersionedFeature("share.version", 0, 2, 2),  # KIP-932; 2 adds dead-letter topics
    VersionedFeature("streams.version", 0, 1, 1),  # KIP-1071
    VersionedFeature("transaction.version", 0, 2, 2),  # KIP-890: each transaction has an epoch of its own
)

Apis = dict[int, tuple[int, int]]
Offered = tuple[ErrorCode, Apis] | tuple[ErrorCode, Apis, tuple[VersionedFeature, ...], int]  # the arguments of the encoder


def features_of(image: Image) -> tuple[VersionedFeature, ...]:
    """Return the cluster's features with their supported ranges and current levels, sorted by name."""
    own = VersionedFeature(FEATURE, SUPPORTED.least, SUPPORTED.most, image.level)
    return tuple(sorted((*FIXED, own), key=lambda feature: feature.name))


def handle_api_versions(services: ConnectionServices, call: Call[requests.ApiVersions | None]) -> Offered:
    # Some clients fail on a key that they do not know, such as the admin client of kafka-python.
    apis = {key: versions for key, versions in services.api_versions.items() if key != ApiKey.PERFORM_ACTION}
    epoch = services.image.index
    if call.message is None:  # an unknown version: answered in v0, so that the client can choose another
        return ErrorCode.unsupported_version, apis
    sasl = call.client.sasl
    if sasl is not None and sasl.is_under_way and sasl.authenticated is None:
        return ErrorCode.illegal_sasl_state, apis
    message = call.message
    if call.version >= 3 and not is_valid_client_software(message.client_software_name, message.client_software_version):
        return ErrorCode.invalid_request, apis
    if (message.cluster_id is None) != (message.node_id == -1):  # a client names both or neither
        return ErrorCode.invalid_request, apis
    if (message.cluster_id, message.node_id) not in ((None, -1), (services.config.cluster_id, services.config.node_id)):
        return ErrorCode.rebootstrap_required, apis
    if call.version >= 3:
        call.client.software = message.client_software_name, message.client_software_version
    return ErrorCode.none, services.api_versions if call.is_from_own_tool else apis, features_of(services.image), epoch


API = Api(
    key=ApiKey.API_VERSIONS,
    versions=range(6),
    handle=handle_api_versions,
    permissions=(),
    encode=lambda version, body: (encode_api_versions(version, *body),),
)
