"""Tests of how commands get OAUTHBEARER tokens from an identity provider."""

import json
import time
from pathlib import Path

import pytest
from joserfc import jwt
from joserfc.jwk import KeySet, RSAKey

from quorumlog.admin.connection import _login
from quorumlog.admin.settings.oauth import TokenError, TokenSource
from quorumlog.admin.settings.properties import PropertyError
from quorumlog.admin.settings.servers import canonical, librdkafka_settings, read_security
from tests.cli.conftest import Run
from tests.cluster.listeners import cluster_with
from tests.fakes.identity_provider import LIFETIME_S, FakeTokenEndpoint, provider

__all__ = ["provider"]  # a fixture


def test_a_token_is_cached_until_shortly_before_it_expires(provider: FakeTokenEndpoint) -> None:
    """`TokenSource` reuses a token until shortly before it expires, so that all clients of a command share it."""
    source = TokenSource(provider.url, "me", "se:cret", "logs")
    assert source.token() == source.token()
    assert provider.requests == [("me:se%3Acret", "grant_type=client_credentials&scope=logs")]
    provider.answer = lambda: {"access_token": "short", "expires_in": 1}
    source = TokenSource(provider.url, "me", "secret", "")
    assert source.token() != source.token() and len(provider.requests) == 3


def test_a_refusal_has_no_secret(provider: FakeTokenEndpoint) -> None:
    """If the identity provider returns no token, the error says so without revealing the client secret."""
    provider.answer = lambda: {"error": "invalid_client"}
    with pytest.raises(TokenError, match="no token from") as caught:
        TokenSource(provider.url, "me", "secret", "").token()
    assert "secret" not in str(caught.value)


def test_the_audience_is_sent_and_the_reason_of_the_provider_is_shown(provider: FakeTokenEndpoint) -> None:
    provider.status, provider.answer = 403, lambda: {"error": "access_denied", "error_description": "hunter2 is wrong\x1b"}
    with pytest.raises(TokenError) as caught:
        TokenSource(provider.url, "me", "hunter2", "", "logs").token()
    assert str(caught.value).endswith("status 403, 'access_denied: *** is wrong\\x1b'")
    assert provider.requests[0][1] == "grant_type=client_credentials&audience=logs"


def test_a_remote_token_endpoint_must_use_https() -> None:
    """A remote token endpoint must be an https URL, because the client secret is sent to it unhashed."""
    credentials = {"sasl.mechanism": "OAUTHBEARER", "sasl.jaas.config": 'M required clientId="a" clientSecret="b";'}
    for url in ("http://id.example/token", "file:///etc/passwd", ""):
        with pytest.raises(PropertyError, match="expected an https URL"):
            read_security(canonical({**credentials, "sasl.oauthbearer.token.endpoint.url": url}))


@pytest.mark.process
@pytest.mark.slow
def test_every_client_of_the_commands_has_a_token(run: Run, provider: FakeTokenEndpoint, tmp_path: Path) -> None:
    """Admin commands, `produce` and `consume` all authenticate with an OAuth token, whichever client library they use."""
    key = RSAKey.generate_key(2048, auto_kid=True)
    (tmp_path / "keys.json").write_text(json.dumps(KeySet([key]).as_dict()))
    claims = {"sub": "alice", "aud": "logs", "exp": int(time.time()) + LIFETIME_S}
    provider.answer = lambda: {
        "access_token": jwt.encode({"alg": "RS256", "kid": key.kid}, claims, key),
        "expires_in": LIFETIME_S,
    }
    file = tmp_path / "client.properties"
    file.write_text(
        f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={provider.url}\n"
        'sasl.jaas.config=OAuthBearerLoginModule required clientId="a" clientSecret="b" extension_pool="p";'
    )
    own = {"sasl_mechanisms": "OAUTHBEARER", "oauth_keys": tmp_path / "keys.json", "oauth_audience": "logs"}
    with cluster_with({"SASL": "SASL_PLAINTEXT"}, nodes=1, super_users="User:alice", **own) as cluster:
        at = ("--bootstrap-server", cluster.bootstrap("SASL"), "--command-config", file)
        for words in (("topics", "create", "a"), ("produce", "a"), ("consume", "a", "--max", "1"), ("cluster", "status")):
            result = run(*words, *at, text="x\n")
            assert result.exit_code == 0, result.output


def test_the_login_options_of_strimzi_are_understood() -> None:
    login = 'M required oauth.client.id="a" oauth.client.secret="b" oauth.token.endpoint.uri="https://id.example" oauth.scope=s;'
    found = read_security(canonical({"sasl.mechanism": "OAUTHBEARER", "sasl.jaas.config": login}))
    assert (found.user, found.password, found.token_url, found.token_scope) == ("a", "b", "https://id.example", "s")


@pytest.mark.parametrize(
    "given",
    [
        {"sasl.jaas.config": "M required extension_logicalCluster='lkc-1' extension_identityPoolId='pool-2';"},
        {"sasl.oauthbearer.extensions": "logicalCluster=lkc-1, identityPoolId=pool-2"},
    ],
)
def test_extensions_are_sent_with_the_token(provider: FakeTokenEndpoint, given: dict[str, str]) -> None:
    """SASL extensions are sent with the token in the format of KIP-342, which Confluent Cloud requires."""
    own = {"mechanism": "OAUTHBEARER", "oauthbearer.client.id": "a", "oauthbearer.client.secret": "b"}
    properties = {f"sasl.{name}": value for name, value in own.items()} | {"sasl.oauthbearer.token.endpoint.url": provider.url}
    security = read_security(canonical(properties | given))
    assert _login(security).first() == b"n,,\x01auth=Bearer token 1\x01logicalCluster=lkc-1\x01identityPoolId=pool-2\x01\x01"
    assert librdkafka_settings(security)["oauth_cb"]("")[3] == {"logicalCluster": "lkc-1", "identityPoolId": "pool-2"}
    with pytest.raises(PropertyError, match="NAME=VALUE"):
        read_security(canonical(properties | {"sasl.oauthbearer.extensions": "auth=x"}))
