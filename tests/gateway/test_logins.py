"""Callers with tokens of an identity provider, at a real node."""

import json
import time
import uuid
from types import SimpleNamespace

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey, KeySet

from quorumlog.admin import Admin, Security, Servers
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.web.gateway import callers, slots
from tests.cli.test_identity_provider import provider  # noqa: F401  a fixture
from tests.cluster.listeners import cluster_with
from tests.cluster.raw import eventually
from tests.gateway.client import Rest, serving

pytestmark = [pytest.mark.process, pytest.mark.slow]
KEY = ECKey.generate_key("P-256", auto_kid=True)


def token(user, lifetime_s=600, key=KEY):
    """All users have the same `sub`: only the node knows which claim names them."""
    return jwt.encode({"alg": "ES256", "kid": key.kid}, {"sub": "same", "name": user, "exp": int(time.time()) + lifetime_s}, key)


def bearer(rest, text):
    return Rest(rest.gateway, headers={"Authorization": f"Bearer {text}"})


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    (keys := tmp_path_factory.mktemp("provider") / "keys.json").write_text(json.dumps(KeySet([KEY]).as_dict()))
    oauth = {"sasl_mechanisms": "OAUTHBEARER", "oauth_keys": keys, "oauth_principal_claim": "name", "oauth_clock_skew_s": 0}
    others = {"super_users": "User:ann;User:bob;User:ANONYMOUS", "group_initial_rebalance_delay_ms": 0}
    with (
        cluster_with({"SASL": "SASL_PLAINTEXT"}, nodes=1, **oauth, **others) as cluster,
        Admin(cluster.bootstrap_servers) as admin,
    ):
        yield SimpleNamespace(address=cluster.bootstrap("SASL"), admin=admin, keys=keys)


@pytest.fixture
def rest(node, provider):  # noqa: F811
    with serving(Servers(node.address, Security("SASL_PLAINTEXT", mechanism="OAUTHBEARER", token_url=provider.url))) as client:
        yield client


@pytest.fixture
def topic(node):
    return node.admin.topics.create(f"t-{uuid.uuid4()}", partitions=1, configs={"quorumlog.dedup.window.ms": "600000"}).name


def test_a_wrong_token_gets_the_challenge_of_rfc_6750(rest):
    assert [one.split()[0] for one in rest.http.get("/").headers.get_list("www-authenticate")] == ["Basic", "Bearer"]
    bearer(rest, token("ann")).get("/")
    for wrong in ("opaque", "a.b.c", token("ann", -1), token("ann")[:-8] + "A" * 8):
        response = bearer(rest, wrong).http.get("/")
        assert (response.status_code, response.headers["www-authenticate"]) == (
            401,
            'Bearer realm="quorumlog", error="invalid_token"',
        )


def test_an_instance_outlives_its_token_and_a_stream_does_not(rest, topic):
    first = bearer(rest, token("ann", 5))
    first.post(f"{(one := first.instance(form='avro'))}/subscription", {"topics": [topic]})
    with first.http.stream("GET", f"/topics/{topic}/events") as response:
        assert b"token has expired" in response.read()
    bearer(rest, token("bob")).get(f"{one}/subscription", fails=40403)
    (second := bearer(rest, token("ann"))).produce(topic, [1], "avro", value_schema='"int"')
    assert second.poll(one, 1)[0]["value"] == 1


def test_an_outage_of_the_provider_is_no_wrong_login(rest, provider, monkeypatch):  # noqa: F811
    monkeypatch.setattr(callers, "VERIFIED_S", 0)
    provider.answer = lambda: {"access_token": token("ann"), "expires_in": 0.001}
    one = (ann := Rest(rest.gateway, auth=("ann", "secret"))).instance()
    provider.status = 503
    eventually(lambda: ann.http.get("/").status_code == 503)
    provider.status, provider.answer = 200, lambda: {"access_token": token("ann"), "expires_in": 29}
    ann.get(f"{one}/subscription")
    provider.status = 503
    ann.get(f"{one}/subscription")  # its token is due for renewal, but still valid
    provider.status = 401
    Rest(rest.gateway, auth=("bob", "wrong")).get("/", fails=40101)


def test_a_node_that_cannot_read_the_keys_reports_an_outage(rest, node):
    node.keys.unlink()  # the node keeps those that it has
    assert "cannot be read" in bearer(rest, token("ann", key=ECKey.generate_key("P-256", auto_kid=True))).get("/", fails=50003)


def test_the_waiting_requests_of_one_user_leave_room_for_others(rest, topic, monkeypatch):
    monkeypatch.setattr(slots, "REQUESTS_MAX", 2)
    ann, bob = bearer(rest, token("ann")), bearer(rest, token("bob"))
    with ann.http.stream("GET", f"/topics/{topic}/events"):
        refused = ann.http.post(f"/topics/{topic}/records", content=bytes(500_000))
        assert (refused.status_code, refused.headers["connection"]) == (429, "close")
        with bob.http.stream("GET", f"/topics/{topic}/events") as served:
            assert served.is_success and rest.http.get("/healthz").is_success


def allow(node, operation, name, kind=ResourceType.TOPIC):
    node.admin.acls.create([Acl(kind, PatternType.LITERAL, name, "User:eve", "*", Operation[operation], Permission.ALLOW)])


@pytest.mark.parametrize("lacking", [ResourceType.TOPIC, ResourceType.GROUP])
def test_an_instance_reports_a_missing_permission_until_it_is_granted(rest, node, topic, lacking):
    allow(node, "WRITE", topic)
    allow(node, "READ", topic, ResourceType.GROUP if lacking is ResourceType.TOPIC else ResourceType.TOPIC)
    (eve := bearer(rest, token("eve"))).produce(topic, [1])
    eve.post(f"{(one := eve.instance(topic))}/subscription", {"topics": [topic]})
    for _ in range(4):
        eve.get(f"{one}/records", timeout=0, fails=40301)
    allow(node, "READ", topic, lacking)
    eventually(lambda: '"value":1' in eve.http.get(f"{one}/records").text)


def test_a_missing_permission_is_no_empty_result(rest, node, topic):
    allow(node, "READ", topic, ResourceType.GROUP)
    eve = bearer(rest, token("eve"))
    eve.get(f"{eve.instance(topic)}/offsets", {"partitions": [{"topic": topic, "partition": 0}]}, fails=40301)
    allow(node, "DESCRIBE", topic)
    for path in ("partitions/0/records", "events"):
        assert "READ" in eve.get(f"/topics/{topic}/{path}", fails=40301)


def test_an_idempotency_key_with_another_body_is_refused_also_for_another_user_or_without_read(rest, node, topic):
    for operation in ("WRITE", "DESCRIBE_CONFIGS"):
        allow(node, operation, topic)
    path, key = f"/topics/{topic}/records", {"Idempotency-Key": "17"}
    assert [bearer(rest, token("eve")).post(path, "1", headers=key)["offset"] for _ in range(2)] == [0, 0]
    for user in ("ann", "eve"):
        bearer(rest, token(user)).post(path, "2", headers=key, fails=42210)
    assert bearer(rest, token("ann")).values(topic) == [1]
