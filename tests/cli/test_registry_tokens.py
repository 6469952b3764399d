"""Tests that schema commands authenticate at a real node's registry with an OAuth token."""

import json
import time

import pytest
from joserfc import jwt
from joserfc.jwk import KeySet, RSAKey

from tests.cluster.listeners import cluster_with
from tests.fakes.identity_provider import provider  # noqa: F401  a fixture

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_the_registry_takes_the_token_of_the_cluster(run, provider, tmp_path):  # noqa: F811
    key = RSAKey.generate_key(2048, auto_kid=True)
    token = jwt.encode({"alg": "RS256", "kid": key.kid}, {"sub": "alice", "aud": "logs", "exp": int(time.time()) + 600}, key)
    provider.answer = lambda: {"access_token": token, "expires_in": 600}
    keys, schema, properties = tmp_path / "keys.json", tmp_path / "a.avsc", tmp_path / "client.properties"
    keys.write_text(json.dumps(KeySet([key]).as_dict()))
    schema.write_text('"string"')
    properties.write_text(
        f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={provider.url}\n"
        "sasl.oauthbearer.client.id=a\nsasl.oauthbearer.client.secret=b\n"
    )
    own = {"sasl_mechanisms": "OAUTHBEARER", "oauth_keys": keys, "oauth_audience": "logs", "super_users": "User:alice"}
    with cluster_with({"SASL": "SASL_PLAINTEXT"}, nodes=1, **own) as cluster:
        register = ("schema", "register", "a-value", schema, "--bootstrap-server")
        refused = run(*register, cluster.bootstrap_servers)
        assert refused.exit_code == 1 and "a bearer token" in refused.output, refused.output
        accepted = run(*register, cluster.bootstrap("SASL"), "--command-config", properties)
        assert accepted.exit_code == 0, accepted.output
