"""`Admin` logs in over TLS with a client certificate and with each SASL mechanism, and gets the permissions of that user."""

import json
import time
from typing import NamedTuple

import pytest
from joserfc import jwt
from joserfc.jwk import KeySet, RSAKey

from quorumlog.admin import Admin, AdminError, Refused
from quorumlog.admin.acls import Acl, AclFilter, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.quotas import Limit
from quorumlog.admin.schemas.choice import registry_of
from tests.cli.test_identity_provider import Provider
from tests.cluster.listeners import ListenersCluster, cluster_with
from tests.node.certificates import Authority

pytestmark = [pytest.mark.process, pytest.mark.slow]
ALICE = {"sasl.username": "alice", "sasl.password": "sé,cret="}
RULE = Acl(ResourceType.TOPIC, PatternType.LITERAL, "mine", "User:alice", "*", Operation.DESCRIBE, Permission.ALLOW)


class Secured(NamedTuple):
    cluster: ListenersCluster
    authority: Authority
    provider: Provider
    root: Admin

    def admin(self, listener, properties):
        place = {"bootstrap.servers": self.cluster.bootstrap(listener), "security.protocol": listener}
        return Admin(place | {"ssl.ca.location": str(self.authority.file)} | properties)


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    folder = tmp_path_factory.mktemp("secured")
    authority, provider, key = Authority(folder), Provider(), RSAKey.generate_key(2048, auto_kid=True)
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
        yield Secured(cluster, authority, provider, root)
        provider.server.shutdown()


def test_a_client_certificate_names_the_user(secured):
    pair = secured.authority.pair("alice")
    with secured.admin("SSL", {"ssl.certificate.location": pair.certificate, "ssl.key.location": pair.key}) as admin:
        assert list(admin.topics.all()) == ["mine"]
    with secured.admin("SSL", {}) as admin, pytest.raises(AdminError, match="certificate"):
        admin.topics.all()


@pytest.mark.parametrize("mechanism", ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"])
def test_a_password_names_the_user(secured, mechanism):
    properties = ALICE | {"sasl.mechanism": mechanism}
    with secured.admin("SASL_SSL", properties) as admin:
        assert list(admin.topics.all()) == ["mine"]
    with secured.admin("SASL_SSL", properties | {"sasl.password": "x"}) as admin, pytest.raises(AdminError, match="wrong user"):
        admin.topics.all()


def test_a_token_of_an_identity_provider_names_the_user(secured):
    """The authority is in the properties, in one line."""
    properties = {"sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url": secured.provider.url}
    inline = {"ssl.ca.location": "", "ssl.truststore.certificates": secured.authority.file.read_text().replace("\n", " ")}
    with secured.admin("SASL_SSL", properties | inline | {"sasl.jaas.config": "M required clientId=a clientSecret=b;"}) as admin:
        assert list(admin.topics.all()) == ["mine"]


def test_a_delegation_token_names_its_owner(secured):
    with secured.admin("SASL_SSL", ALICE) as owner:
        token = owner.tokens.create(renewers=["bob"])
        assert owner.tokens.all() == [token]
    login = f"M required username='{token.id}' password='{token.password}' tokenauth=true;"
    with secured.admin("SASL_SSL", {"sasl.jaas.config": login}) as admin:
        assert list(admin.topics.all()) == ["mine"]


def test_a_missing_permission_is_a_sentence(secured):
    with secured.admin("SASL_SSL", ALICE) as admin:
        for request in (admin.users.all, admin.acls.describe, admin.quotas.describe, lambda: admin.users.delete("alice")):
            with pytest.raises(Refused, match=r"needs the permission (DESCRIBE|DESCRIBE_CONFIGS) for"):
                request()


def test_a_registry_with_the_certificate_of_the_node_gets_the_login(secured, monkeypatch):
    """The user may not request the port from the node."""
    ports = [
        int(address.rpartition(":")[2]) for address in (secured.cluster.nodes[0].http, secured.cluster.bootstrap("SASL_SSL"))
    ]
    monkeypatch.setattr("quorumlog.admin.schemas.choice.HTTP_PORT_OFFSET", ports[0] - ports[1])
    with secured.admin("SASL_SSL", ALICE) as admin:
        registry = registry_of(None, admin.servers)
    assert str(registry) == f"https://{secured.cluster.nodes[0].http}" and registry.has_login


def test_rules_quotas_and_users_are_described_as_they_were_set(secured):
    root = secured.root
    root.quotas.alter({"user": None}, {"producer_byte_rate": 10**9})
    assert root.quotas.describe() == [Limit({"user": None}, "producer_byte_rate", 10**9)]
    assert root.acls.describe(AclFilter(principal="User:alice")) == [RULE]
    assert sorted(root.users.all()["alice"]) == ["SCRAM-SHA-256", "SCRAM-SHA-512"]
