"""ApiVersions, v0 to v5: the first request of a client, sent before it knows which versions the broker supports.

    v1: throttle time    v3: flexible, client software name and version (KIP-511)    v4: feature ranges from 0
    v5: the cluster and the node that the client expects (KIP-1242)

Its rules differ from those of all others:

- The header of a response is always v0 (headers.py).
- A version that we do not know is answered with a v0 body, UNSUPPORTED_VERSION and our ranges, so that the client can try again.
  (The Java client reads a wrong body as a throttle time and waits for ever.)
- A client name or version with other characters than letters, digits, dots and hyphens gets INVALID_REQUEST.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from quorumlog.wire.catalogue import API_VERSIONS
from quorumlog.wire.codec import encode_response

VERSIONS = range(6)
FEATURES_FROM = 3
ZERO_AS_LEAST_FROM = 4


@dataclass(frozen=True, slots=True)
class VersionedFeature:
    """A versioned feature of the cluster (KIP-584): the range of levels that this node supports, and the current level.

    At level 0 the feature is off, and is not listed as finalized.
    """

    name: str
    least: int
    most: int
    level: int


CLIENT_SOFTWARE = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?")


def is_valid_client_software(name: str, version: str) -> bool:
    """Return whether the software name and version that a client reports (v3 and later) have the allowed form."""
    return all(CLIENT_SOFTWARE.fullmatch(text) for text in (name, version))


def encode_api_versions(
    version: int, error_code: int, apis: Mapping[int, Sequence[int]], features: Sequence[VersionedFeature] = (), epoch: int = -1
) -> bytes:
    """Encode the body of an ApiVersions response; as v0 if the requested version is not supported.

    `apis` has the served versions of each API key: a range, or the minimum and the maximum. `epoch` rises whenever a feature's
    level changes; -1 means unknown.
    """
    ranges = [{"api_key": key, "min_version": versions[0], "max_version": versions[-1]} for key, versions in sorted(apis.items())]
    body: dict[str, object] = {"error_code": error_code, "api_keys": ranges}
    if version >= FEATURES_FROM and version in VERSIONS:
        body |= _features(version, features, epoch)
    return encode_response(API_VERSIONS, version if version in VERSIONS else 0, body)


def _features(version: int, features: Sequence[VersionedFeature], epoch: int) -> dict[str, object]:
    """Return the response fields that list the supported and the finalized features."""
    # Older clients cannot read a minimum level of 0 (KAFKA-17492).
    supported = [feature for feature in features if feature.least > 0 or version >= ZERO_AS_LEAST_FROM]
    return {
        "supported_features": [
            {"name": feature.name, "min_version": feature.least, "max_version": feature.most} for feature in supported
        ],
        "finalized_features_epoch": epoch,
        "finalized_features": [
            {"name": feature.name, "max_version_level": feature.level, "min_version_level": feature.level}
            for feature in features
            if feature.level > 0
        ],
    }
