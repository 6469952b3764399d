"""Tests of the ApiVersions response encoding, and of the validation of client software names."""

import pytest

from quorumlog.wire import codec
from quorumlog.wire.api_versions import VERSIONS, VersionedFeature, encode_api_versions, is_valid_client_software
from quorumlog.wire.catalogue import API_VERSIONS, known_versions
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.headers import encode_response_header

APIS = {API_VERSIONS: (0, 4), 0: range(3, 14)}


@pytest.mark.parametrize("version", VERSIONS)
def test_each_version_lists_the_supported_ranges(version: int) -> None:
    """An ApiVersions response lists the version range of each API, sorted by key, and has no features by default."""
    response = codec.decode_response(API_VERSIONS, version, encode_api_versions(version, ErrorCode.none, APIS))
    ranges = [(api.api_key, api.min_version, api.max_version) for api in response.api_keys]
    assert (response.error_code, ranges) == (0, [(0, 3, 13), (API_VERSIONS, 0, 4)])
    assert (response.finalized_features_epoch, response.finalized_features) == (-1, ())


@pytest.mark.parametrize("version", VERSIONS)
def test_features_are_listed_only_in_versions_that_support_them(version: int) -> None:
    """ApiVersions lists features from v3 on, and those with a minimum level of 0 from v4 on.

    A feature at level 0 is not listed as finalized.
    """
    features = (
        VersionedFeature("group.version", 0, 1, 1),
        VersionedFeature("metadata.version", 7, 25, 25),
        VersionedFeature("share.version", 0, 1, 0),
    )
    body = encode_api_versions(version, ErrorCode.none, APIS, features, 12)
    response = codec.decode_response(API_VERSIONS, version, body)
    supported = {(one.name, one.min_version, one.max_version) for one in response.supported_features}
    finalized = {(one.name, one.min_version_level, one.max_version_level) for one in response.finalized_features}
    zeros = {("group.version", 0, 1), ("share.version", 0, 1)}
    assert supported == (set() if version < 3 else {("metadata.version", 7, 25)} | (zeros if version >= 4 else set()))
    assert finalized == (set() if version < 3 else {("group.version", 1, 1), ("metadata.version", 25, 25)})
    assert response.finalized_features_epoch == (12 if version >= 3 else -1)


@pytest.mark.parametrize("version", [6, 99, -1])
def test_unknown_versions_are_answered_in_v0(version: int) -> None:
    """An unsupported ApiVersions version gets a v0 header and body, so that the client can read it and retry."""
    frame = encode_response_header(API_VERSIONS, version, 7) + encode_api_versions(version, ErrorCode.unsupported_version, APIS)
    assert frame == bytes.fromhex("00000007 0023 00000002 0000 0003 000d 0012 0000 0004")
    assert codec.decode_response(API_VERSIONS, 0, frame, 4).error_code == ErrorCode.unsupported_version


def test_every_version_of_the_catalogue_is_served() -> None:
    """The ApiVersions codec supports exactly the versions that kio's schemas define."""
    assert known_versions(API_VERSIONS) == VERSIONS


@pytest.mark.parametrize("text", ["apache-kafka-java", "4.3.0", "a", "librdkafka", "2.16.0-RC1"])
def test_names_of_real_clients_are_valid(text: str) -> None:
    """The software names and versions that real clients send pass validation."""
    assert is_valid_client_software(text, text)


@pytest.mark.parametrize("text", ["", "-a", "a-", ".", "a b", "a\n", "ä", "a_b", "a" * 10 + "$"])
def test_malformed_client_software_names_are_invalid(text: str) -> None:
    """A client software name or version may have only letters and digits, with dots and hyphens inside (KIP-511)."""
    assert not is_valid_client_software("good", text)
    assert not is_valid_client_software(text, "1.0")
