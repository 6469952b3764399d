"""Tests that request and response headers agree with the kio library for every API and version."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from kio.schema.request_header import v1, v2

from quorumlog.wire.catalogue import known_versions
from quorumlog.wire.cursor import DecodeError
from quorumlog.wire.headers import (
    RequestHeader,
    encode_request_header,
    encode_response_header,
    read_request_header,
    read_response_header,
)
from quorumlog.wire.schema import MessageDirection
from tests.wire import twin


@pytest.mark.parametrize("client_id", [None, "", "kcat ä"])
def test_request_headers_agree_with_kio(client_id: str | None) -> None:
    """The request header of every API and version is encoded and decoded as in kio."""
    for api_key in twin.ALL_APIS:
        for version in known_versions(api_key):
            header_type = twin.table(api_key, version, MessageDirection.REQUEST).__header_schema__
            assert header_type in (v1.RequestHeader, v2.RequestHeader)
            entity = header_type(request_api_key=api_key, request_api_version=version, correlation_id=77, client_id=client_id)
            frame = twin.encode(entity)
            header = RequestHeader(api_key, version, 77, client_id)
            assert encode_request_header(header) == frame
            assert read_request_header(memoryview(frame + b"body")) == (header, len(frame))


def test_response_headers_agree_with_kio() -> None:
    """Response headers match kio's: flexible versions have tagged fields, except those of ApiVersions."""
    for api_key in twin.ALL_APIS:
        for version in known_versions(api_key):
            header_type = twin.table(api_key, version, MessageDirection.RESPONSE).__header_schema__
            frame = twin.encode(header_type(correlation_id=-5))
            assert encode_response_header(api_key, version, -5) == frame
            assert read_response_header(frame, api_key, version) == (-5, len(frame))


@pytest.mark.parametrize(("api_key", "version"), [(18, 9), (999, 0), (0, -1), (3, 32767)])
def test_headers_of_unknown_apis_and_versions_are_parsed(api_key: int, version: int) -> None:
    """The header of an unknown API or version can be parsed, so that the dispatcher can respond."""
    frame = api_key.to_bytes(2, "big") + version.to_bytes(2, "big", signed=True) + b"\x00\x00\x00\x07\x00\x01x" + b"\xff"
    header, _ = read_request_header(frame)
    assert header == RequestHeader(api_key, version, 7, "x")


def test_a_client_id_may_be_any_bytes() -> None:
    """Invalid UTF-8 in a client id is decoded with replacement characters, as in Kafka."""
    frame = b"\x00\x12\x00\x00\x00\x00\x00\x07\x00\x03\xff\xfex"
    assert read_request_header(frame) == (RequestHeader(18, 0, 7, "\ufffd\ufffdx"), len(frame))


@given(st.binary(max_size=40))
def test_any_bytes_are_a_header_or_refused(frame: bytes) -> None:
    """Arbitrary bytes either parse as a request header or raise DecodeError."""
    try:
        header, position = read_request_header(frame)
    except DecodeError:
        return
    assert 10 <= position <= len(frame)
    assert -(2**15) <= header.api_version < 2**15
