"""Tests of ApiVersions on a connection that is in the middle of a SASL exchange."""

from unittest.mock import Mock

import pytest

from quorumlog.security.client import Client
from quorumlog.security.sasl.session import SaslSession
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from tests.fakes.virtual_time import run

from .stage import NodeHarness


@pytest.mark.parametrize(("is_first", "expected"), [(True, ErrorCode.illegal_sasl_state), (False, ErrorCode.none)])
def test_api_versions_is_refused_only_during_the_first_authentication(is_first, expected):
    async def main():
        stage = NodeHarness()
        await stage.start()
        client = Client("10.0.0.1", "PLAINTEXT", sasl=SaslSession(authenticated=None if is_first else Mock()))
        assert (await stage.ask_as(client, ApiKey.API_VERSIONS, 0, {}))["error_code"] == ErrorCode.none
        client.sasl.begin("PLAIN", Mock(), is_bare=False)
        assert (await stage.ask_as(client, ApiKey.API_VERSIONS, 0, {}))["error_code"] == expected
        await stage.node.stop()

    run(main())
