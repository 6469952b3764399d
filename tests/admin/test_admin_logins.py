"""Tests that `Admin` logs in with a client certificate or any SASL mechanism, and gets that user's permissions."""

import pytest

from quorumlog.admin import AdminError, Refused
from quorumlog.admin.acls import AclFilter
from quorumlog.admin.quotas import Limit
from quorumlog.admin.schemas.choice import registry_of
from tests.admin.secured_cluster import ALICE, RULE, secured

__all__ = ["secured"]  # a fixture

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_a_client_certificate_authenticates_the_user(secured):
    pair = secured.authority.pair("alice")
    with secured.admin("SSL", {"ssl.certificate.location": pair.certificate, "ssl.key.location": pair.key}) as admin:
        assert list(admin.topics.all()) == ["mine"]
    with secured.admin("SSL", {}) as admin, pytest.raises(AdminError, match="certificate"):
        admin.topics.all()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("mechanism", ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"])
def test_a_password_authenticates_the_user(secured, mechanism):
    properties = ALICE | {"sasl.mechanism": mechanism}
    with secured.admin("SASL_SSL", properties) as admin:
        assert list(admin.topics.all()) == ["mine"]
    with secured.admin("SASL_SSL", properties | {"sasl.password": "x"}) as admin, pytest.raises(AdminError, match="wrong user"):
        admin.topics.all()


def test_a_token_of_an_identity_provider_authenticates_the_user(secured):
    """`Admin` logs in with an OAuth token, and trusts a CA certificate given inline as a one-line property."""
    properties = {"sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url": secured.provider.url}
    inline = {"ssl.ca.location": "", "ssl.truststore.certificates": secured.authority.file.read_text().replace("\n", " ")}
    with secured.admin("SASL_SSL", properties | inline | {"sasl.jaas.config": "M required clientId=a clientSecret=b;"}) as admin:
        assert list(admin.topics.all()) == ["mine"]


@pytest.mark.extended
def test_a_delegation_token_authenticates_its_owner(secured):
    with secured.admin("SASL_SSL", ALICE) as owner:
        token = owner.tokens.create(renewers=["bob"])
        assert owner.tokens.all() == [token]
    login = f"M required username='{token.id}' password='{token.password}' tokenauth=true;"
    with secured.admin("SASL_SSL", {"sasl.jaas.config": login}) as admin:
        assert list(admin.topics.all()) == ["mine"]


def test_the_error_names_the_missing_permission(secured):
    with secured.admin("SASL_SSL", ALICE) as admin:
        for request in (admin.users.all, admin.acls.describe, admin.quotas.describe, lambda: admin.users.delete("alice")):
            with pytest.raises(Refused, match=r"needs the permission (DESCRIBE|DESCRIBE_CONFIGS) for"):
                request()


@pytest.mark.parametrize("is_named", [False, True])
def test_the_registry_of_the_cluster_gets_the_login(secured, is_named):
    """A user without any permission on the cluster finds the registry, and logs in there over TLS."""
    url = f"https://{secured.cluster.nodes[0].http}"
    with secured.admin("SASL_SSL", ALICE) as admin:
        registry = registry_of(url if is_named else None, admin.servers)
    assert str(registry) == url and registry.has_login
    assert registry.subjects() == []


@pytest.mark.extended
def test_rules_quotas_and_users_are_described_as_they_were_set(secured):
    root = secured.root
    root.quotas.alter({"user": None}, {"producer_byte_rate": 10**9})
    assert root.quotas.describe() == [Limit({"user": None}, "producer_byte_rate", 10**9)]
    assert root.acls.describe(AclFilter(principal="User:alice")) == [RULE]
    assert sorted(root.users.all()["alice"]) == ["SCRAM-SHA-256", "SCRAM-SHA-512"]


def test_a_failed_write_with_tls_does_not_break_the_later_connections_of_its_thread(secured):
    """OpenSSL keeps the error for the thread, and only a handshake clears it. The contact's handshake is in another thread."""
    with secured.admin("SASL_SSL", ALICE) as admin:
        assert list(admin.topics.all()) == ["mine"]
        secured.cluster.kill(1)
        secured.cluster.start(1)
        names = [f"{number:0200}" for number in range(1_000)]  # several writes, of which the second meets the closed connection
        assert len(admin.metadata(names).errors) == len(names)
