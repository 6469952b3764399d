"""A fixture with a cluster that requires logins, and the credentials for it."""

import json
import time
from typing import NamedTuple

import pytest
from joserfc import jwt
from joserfc.jwk import KeySet, RSAKey

from quorumlog.admin import Admin
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from tests.cluster.listeners import ListenersCluster, cluster_with
from tests.fakes.identity_provider import FakeTokenEndpoint
from tests.node.certificates import Authority

ALICE = {"sasl.username": "alice", "sasl.password": "sé,cret="}
RULE = Acl(ResourceType.TOPIC, PatternType.LITERAL, "mine", "User:alice", "*", Operation.DESCRIBE, Permission.ALLOW)


class SecuredClusterSetup(NamedTuple):
    cluster: ListenersCluster
    authority: Authority
    provider: FakeTokenEndpoint
    root: Admin

    def admin(self, listener, properties):
        place = {"bootstrap.servers": self.cluster.bootstrap(listener), "security.protocol": listener}
        return Admin(place | {"ssl.ca.location": str(self.authority.file)} | properties)


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    folder = tmp_path_factory.mktemp("secured")
    authority, provider, key = Authority(folder), FakeTokenEndpoint(), RSAKey.generate_key(2048, auto_kid=True)
    claims = {"sub": "alice", "exp": int(time.time()) + 3600}
    provider.answer = lambda: {"access_token": jwt.encode({"alg": "RS256", "kid": key.kid}, claims, key)}
    (folder / "keys.json").write_text(json.dumps(KeySet([key]).as_dict()))
    node = authority.pair("node")
    settings = {
        "tls_certificate_file": node.certificate,
        "tls_key_file": node.key,
        "tls_ca_file": authority.file,
        "tls_client_auth": "required",
        "tls_principal_mapping_rules": "RULE:^CN=(.*)$/$1/",
        "sasl_mechanisms": "SCRAM-SHA-512,SCRAM-SHA-256,PLAIN,OAUTHBEARER",
        "oauth_keys": folder / "keys.json",
        "super_users": "User:ANONYMOUS",
        "authorization": "acl",
        "delegation_token_secret": "s" * 32,
    }
    with (
        provider.server,
        cluster_with({"SSL": "SSL", "SASL_SSL": "SASL_SSL"}, nodes=1, **settings) as cluster,
        Admin(cluster.bootstrap_servers) as root,
    ):
        root.users.create("alice", ALICE["sasl.password"])
        root.acls.create([RULE])
        for name in ("mine", "other"):
            root.topics.create(name, partitions=1)
        yield SecuredClusterSetup(cluster, authority, provider, root)
        provider.server.shutdown()
