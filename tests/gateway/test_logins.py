"""Tests of gateway callers that log in with OAuth tokens, against a real node."""

import json
import time
import uuid
from types import SimpleNamespace

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey, KeySet

from quorumlog.admin import Admin, Security, Servers, TopicPartition
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.fetching import record_at
from quorumlog.clients.once.event_ids import event_id_of
from quorumlog.web.gateway import callers, idempotency, slots
from tests.cluster.listeners import cluster_with
from tests.fakes.identity_provider import provider  # noqa: F401  a fixture
from tests.gateway.client import Rest, serving
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]
KEY = ECKey.generate_key("P-256", auto_kid=True)


def token(user, lifetime_s=600, key=KEY):
    """Return a signed JWT with the user in its `name` claim.

    All users share one `sub`, so only the node's configuration can tell them apart.
    """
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


@pytest.mark.extended
def test_an_outage_of_the_provider_is_no_wrong_login(rest, provider, monkeypatch):  # noqa: F811
    monkeypatch.setattr(callers, "VERIFIED_S", 0)
    provider.answer = lambda: {"access_token": token("ann"), "expires_in": 0.001}
    one = (ann := Rest(rest.gateway, auth=("ann", "secret"))).instance()
    provider.status = 503
    wait_until(lambda: ann.http.get("/").status_code == 503)
    provider.status, provider.answer = 200, lambda: {"access_token": token("ann"), "expires_in": 29}
    ann.get(f"{one}/subscription")
    provider.status = 503
    ann.get(f"{one}/subscription")  # its token is due for renewal, but still valid
    provider.status = 401
    Rest(rest.gateway, auth=("bob", "wrong")).get("/", fails=40101)


@pytest.mark.extended
def test_a_node_that_cannot_read_the_keys_reports_an_outage(rest, node):
    node.keys.unlink()  # the node keeps those that it has
    assert "cannot be read" in bearer(rest, token("ann", key=ECKey.generate_key("P-256", auto_kid=True))).get("/", fails=50003)


@pytest.mark.extended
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


@pytest.mark.extended
@pytest.mark.parametrize("lacking", [ResourceType.TOPIC, ResourceType.GROUP])
def test_an_instance_reports_a_missing_permission_until_it_is_granted(rest, node, topic, lacking):
    allow(node, "WRITE", topic)
    allow(node, "READ", topic, ResourceType.GROUP if lacking is ResourceType.TOPIC else ResourceType.TOPIC)
    (eve := bearer(rest, token("eve"))).produce(topic, [1])
    eve.post(f"{(one := eve.instance(topic))}/subscription", {"topics": [topic]})
    for _ in range(4):
        eve.get(f"{one}/records", timeout=0, fails=40301)
    allow(node, "READ", topic, lacking)
    wait_until(lambda: '"value":1' in eve.http.get(f"{one}/records").text)


@pytest.mark.extended
def test_a_missing_permission_is_no_empty_result(rest, node, topic):
    allow(node, "READ", topic, ResourceType.GROUP)
    eve = bearer(rest, token("eve"))
    eve.get(f"{eve.instance(topic)}/offsets", {"partitions": [{"topic": topic, "partition": 0}]}, fails=40301)
    allow(node, "DESCRIBE", topic)
    for path in ("partitions/0/records", "events"):
        assert "READ" in eve.get(f"/topics/{topic}/{path}", fails=40301)


def post_keyed(rest, user, topic, body, **options):
    return bearer(rest, token(user)).post(f"/topics/{topic}/records", body, headers={"Idempotency-Key": "17"}, **options)


def test_an_idempotency_key_belongs_to_its_caller_also_without_read(rest, node, topic, monkeypatch):
    monkeypatch.setattr(idempotency, "REMEMBERED_MAX", 0)  # as if each request came to another gateway
    for operation in ("WRITE", "DESCRIBE_CONFIGS"):
        allow(node, operation, topic)
    for offset, user in [*enumerate(("eve", "ann"))] * 2:
        assert post_keyed(rest, user, topic, user)["offset"] == offset
        post_keyed(rest, user, topic, "other", fails=42210)
    headers = [record_at(node.admin, TopicPartition(topic, 0), offset).headers for offset in (0, 1)]
    assert [dict(one)["event-id"] for one in headers] == [b"17", b"17"]
    assert event_id_of(headers[0]) != event_id_of(headers[1])


@pytest.mark.extended
def test_a_refused_token_does_not_end_a_caller_that_has_a_valid_one(rest, topic, monkeypatch):
    one = (ann := bearer(rest, token("ann"))).instance()
    with monkeypatch.context() as before_revocation:
        before_revocation.setattr(callers, "user_of", lambda _: "ann")
        (revoked := bearer(rest, token("ann", 9_000)[:-8] + "A" * 8)).get(f"{one}/subscription")
    monkeypatch.setattr(callers, "VERIFIED_S", 0)
    revoked.get(f"{one}/subscription", fails=40101)
    ann.post(f"{one}/subscription", {"topics": [topic]})
    ann.produce(topic, [1])
    assert ann.poll(one, 1)[0]["value"] == 1
