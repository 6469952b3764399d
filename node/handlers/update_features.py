# UpdateFeatures, v0 to v2
# v1: types of downgrades, validation only    v2: one result for all updates
"""Changes the level of the formats that nodes use among themselves (KIP-584, KIP-778), through the controller.

All other features are Kafka's, and cannot be changed here.
"""

from quorumlog.metadata.image import Image
from quorumlog.metadata.levels import FEATURE
from quorumlog.metadata.requests import Direction, UpdateLevel
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..kafka.api import Api, Call
from ..kafka.permissions import ALTER_CLUSTER
from ..kafka.services import ControllerServices
from .api_versions import features_of
from .shared.timeouts import request_timeout_s

DIRECTIONS = {1: Direction.UPGRADE, 2: Direction.SAFE_DOWNGRADE, 3: Direction.UNSAFE_DOWNGRADE}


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
        code, message = _explained(error)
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
    if call.version == 0:
        direction: Direction | None = Direction.SAFE_DOWNGRADE if update.allow_downgrade else Direction.UPGRADE
    else:
        direction = DIRECTIONS.get(update.upgrade_type)
    if direction is None:
        raise ClusterError(
            ErrorCode.invalid_request, f"unknown upgrade type {update.upgrade_type}; allowed are {sorted(DIRECTIONS)}"
        )
    return UpdateLevel(wanted_level, direction, validate_only=call.version > 0 and call.message.validate_only)


def _explained(error: ClusterError) -> tuple[ErrorCode, str]:
    """Return the code and the message for an error, with a clearer message if the controller is too old to know levels."""
    if error.code is ErrorCode.invalid_request and "unknown here" in error.message:
        return (
            ErrorCode.invalid_update_version,
            "the active controller runs a version without levels: start the new one there, too",
        )
    return error.code, error.message


API = Api(
    key=ApiKey.UPDATE_FEATURES, versions=range(3), handle=handle_update_features, permissions=(ALTER_CLUSTER,), audited=True
)
