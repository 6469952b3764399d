# UpdateFeatures, v0 to v2
# v1: types of downgrades, validation only    v2: one result for all updates
"""Raises the level of the formats that nodes use among themselves (KIP-584, KIP-778), through the controller.

All other features are Kafka's, and cannot be changed here.
"""

from quorumlog.metadata.image import Image
from quorumlog.metadata.requests import UpdateLevel
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.levels import FEATURE

from ..kafka.api import Api, Call
from ..kafka.permissions import ALTER_CLUSTER
from ..kafka.services import ControllerServices
from .api_versions import features_of
from .shared.timeouts import request_timeout_s

UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE = 1, 2, 3


async def handle_update_features(services: ControllerServices, call: Call[requests.UpdateFeatures]) -> responses.UpdateFeatures:
    """Change the cluster's feature level through the controller. If any update of the request is invalid, nothing is changed."""
    updates = call.message.feature_updates
    names = [update.feature for update in updates]
    code, message = ErrorCode.none, None
    try:
        if not names or len(set(names)) < len(names):
            raise ClusterError(ErrorCode.invalid_request, f"the features to change must be named once each: {names[:10]}")
        for request in [_request_of(update, call, services.image) for update in updates]:
            if request is not None:
                await services.controller.request(request, timeout_s=request_timeout_s(call))
        await services.spread.wait_until_applied_everywhere()
    except ClusterError as error:
        code, message = error.code, error.message
    results: list[responses.UpdateFeaturesResult] = [
        {"feature": name, "error_code": code, "error_message": message} for name in names
    ]
    return {"error_code": code, "error_message": message, "results": results}


def _request_of(
    update: requests.UpdateFeaturesFeatureUpdate, call: Call[requests.UpdateFeatures], image: Image
) -> UpdateLevel | None:
    """Convert a feature update to a controller request, or return None if a fixed feature already has the requested level.

    Raises INVALID_UPDATE_VERSION or INVALID_REQUEST.
    """
    name, wanted_level = update.feature, update.max_version_level
    if name != FEATURE:
        current_level = next((feature.level for feature in features_of(image) if feature.name == name), None)
        if current_level == wanted_level:
            return None
        reason = (
            f"{name} has level {current_level} in this version of quorumlog"
            if current_level is not None
            else f"there is no feature {name!r}"
        )
        raise ClusterError(ErrorCode.invalid_update_version, f"{reason}; only {FEATURE} can be changed")
    is_downgrade = update.allow_downgrade if call.version == 0 else update.upgrade_type in (SAFE_DOWNGRADE, UNSAFE_DOWNGRADE)
    if call.version > 0 and not is_downgrade and update.upgrade_type != UPGRADE:
        raise ClusterError(ErrorCode.invalid_request, f"unknown upgrade type {update.upgrade_type}; allowed are 1, 2 and 3")
    if is_downgrade and wanted_level > image.level:
        raise ClusterError(ErrorCode.invalid_update_version, f"a downgrade cannot raise {FEATURE} to level {wanted_level}")
    return UpdateLevel(wanted_level, validate_only=call.version > 0 and call.message.validate_only)


API = Api(
    key=ApiKey.UPDATE_FEATURES, versions=range(3), handle=handle_update_features, permissions=(ALTER_CLUSTER,), audited=True
)
