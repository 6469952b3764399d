"""Tests of the REST gateway's access control (origins, logins, ACLs, TLS) and of its resource limits."""

import socket
import ssl
from dataclasses import replace

import httpx2
import pytest

from quorumlog.admin import Admin, InvalidInput, Security, Servers
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.web.gateway import access, callers, guard
from quorumlog.web.settings import ServerSettings
from tests.cluster.listeners import cluster_with
from tests.gateway.client import Rest, serving
from tests.node.certificates import Authority
from tests.support.waiting import wait_until

PASSWORD = "a long: pässword"


def allowed(user, operation):
    return Acl(ResourceType.TOPIC, PatternType.LITERAL, "orders", f"User:{user}", "*", Operation[operation], Permission.ALLOW)


@pytest.mark.parametrize(
    ("headers", "code"),
    [({"Origin": "http://localhost:1"}, 403), ({"Sec-Fetch-Site": "cross-site"}, 403), ({"Host": "other.example"}, 421)],
)
def test_pages_of_other_sites_are_refused(rest, headers, code):
    rest.post("/topics/a/records", b"x", headers=headers, fails=code)
    rest.get("/topics", headers=headers, fails=code)


def test_pages_of_a_named_origin_pass_the_preflight_and_can_read_refusals(cluster):
    page = {"Origin": "https://shop.example", "Sec-Fetch-Site": "cross-site"}
    wanted = {"Access-Control-Request-Method": "DELETE", "Access-Control-Request-Headers": "authorization,ce-id"}
    with serving(
        Servers(cluster.bootstrap_servers, Security("SASL_PLAINTEXT")), cors_origins=["https://Shop.example:443/"]
    ) as rest:
        preflight, refusal = rest.http.options("/topics", headers=page | wanted), rest.http.get("/topics", headers=page)
        assert (preflight.status_code, refusal.status_code) == (200, 401)
        assert preflight.headers["access-control-allow-headers"] == "authorization,ce-id"
        for one in (preflight, refusal):
            assert one.headers["access-control-allow-origin"] == page["Origin"] and "Origin" in one.headers["vary"]
        other = rest.http.post("/topics/a/records", headers=page | {"Origin": "https://shop.example:8443"})
        assert other.status_code == 403 and "access-control-allow-origin" not in other.headers


def test_the_public_url_is_in_base_uri_and_in_the_description(cluster):
    with serving(Servers(cluster.bootstrap_servers), public_url="https://proxy.example/kafka/") as rest:
        created = rest.post("/consumers/g", {"name": "a"}, headers={"Host": "proxy.example"})
        assert created["base_uri"] == "https://proxy.example/kafka/consumers/g/instances/a"
        assert rest.get("/openapi.json")["servers"] == [{"url": "https://proxy.example/kafka"}]


@pytest.mark.parametrize("check", [access.checked_origin, access.checked_url])
@pytest.mark.parametrize("given", ["*", "null", "/kafka", "https://a:b@c", "https://a/?b", "http://[:]", "http://a:99999"])
def test_an_invalid_origin_or_public_url_is_refused(check, given):
    with pytest.raises(InvalidInput, match="such as https"):
        check(given)


def test_a_large_body_is_refused_before_it_is_sent(rest, monkeypatch):
    with socket.create_connection(("127.0.0.1", rest.http.base_url.port), 30) as connection:
        connection.sendall(b"POST /topics/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9000000\r\n\r\n")
        assert connection.recv(12) == b"HTTP/1.1 413"
    monkeypatch.setattr(guard, "BODY_BYTES_MAX", 10)
    assert rest.http.post("/topics/a", content=iter([b"12345678"] * 2)).status_code == 413
    monkeypatch.setattr(guard, "BODIES_BYTES_MAX", 5)
    rest.post("/topics/a", b"12345678", fails=429)
    rest.post("/topics/a", b"12345", fails=422)


def test_only_a_request_that_produces_may_have_a_large_body(rest, cluster):
    topic, large = cluster.create_topic(partitions=1), "x" * (guard.OTHER_BODY_BYTES_MAX + 1)
    rest.produce(topic, [large])
    assert rest.values(topic) == [large]
    rest.get("/topics/a/events", bytes(guard.OTHER_BODY_BYTES_MAX + 1), fails=413)


def test_the_password_of_a_caller_is_forced_only_on_a_registry_that_was_named():
    servers = Servers("127.0.0.1:1", Security("SASL_PLAINTEXT"), registry_login="a:b")
    assert ServerSettings(servers).servers_of("ann", "c").registry_login == ""
    assert ServerSettings(replace(servers, registry="https://localhost:1")).servers_of("ann", "c").registry_login == "ann:c"


def test_instances_and_streams_are_limited_and_free_their_slots_when_closed(cluster, monkeypatch):
    monkeypatch.setattr(callers, "INSTANCES_MAX", 1)
    monkeypatch.setattr(callers, "READS_MAX", 1)
    topic = cluster.create_topic("limited")
    with serving(Servers(cluster.bootstrap_servers)) as rest:
        one = rest.instance()
        rest.post("/consumers/g", fails=429)
        rest.send("DELETE", one)
        rest.instance()
        with rest.http.stream("GET", f"/topics/{topic}/events"):
            rest.get(f"/topics/{topic}/events", fails=429)
        wait_until(lambda: rest.http.get(f"/topics/{topic}/partitions/0/records").is_success)


@pytest.mark.slow
@pytest.mark.process
def test_each_caller_has_its_own_permissions_and_instances(monkeypatch):
    with (
        cluster_with({"SECURED": "SASL_PLAINTEXT"}, nodes=1, super_users="User:boss;User:ANONYMOUS") as cluster,
        Admin(cluster.bootstrap_servers) as admin,
        serving(Servers(cluster.bootstrap("SECURED"), Security("SASL_PLAINTEXT"))) as stranger,
    ):
        admin.topics.create("orders", partitions=1)
        for user in ("boss", "ann"):
            admin.users.create(user, PASSWORD)
        boss, ann, wrong = (Rest(stranger.gateway, auth=one) for one in (("boss", PASSWORD), ("ann", PASSWORD), ("boss", "x")))
        boss.produce("orders", [1])
        for refused, code in ((stranger, 40101), (wrong, 40101), (ann, 40301)):
            refused.produce("orders", [2], fails=code)
            refused.get("/topics/orders/partitions/0/records", fails=code)
        assert (ann.get("/topics"), boss.values("orders")) == ([], [1])
        assert stranger.http.get("/healthz").is_success

        admin.acls.create([allowed("ann", "DESCRIBE")])
        ann.produce("orders", [2], fails=40301)
        ann.get("/topics/orders/partitions/0/records", fails=40301)
        admin.acls.create([allowed("ann", "WRITE")])
        assert ann.produce("orders", [2])["offsets"][0]["offset"] == 1
        assert "DescribeConfigs" in ann.post("/topics/orders/records", b"", headers={"Idempotency-Key": "a"}, fails=40301)

        with monkeypatch.context() as patched, boss.http.stream("GET", "/topics/orders/events", content=bytes(100)):
            patched.setattr(guard, "BODIES_OF_USER_BYTES_MAX", 100)
            assert "'boss'" in boss.post("/consumers/g", {}, fails=429)
            ann.produce("orders", [3])

        one = boss.instance("g")
        boss.post(f"{one}/subscription", {"topics": ["orders"]})
        ann.get(f"{one}/records", fails=40403)
        own = ann.instance("g")
        ann.post(f"{own}/subscription", {"topics": ["orders"]})
        ann.get(f"{own}/records", timeout=30_000, fails=40301)
        monkeypatch.setattr(callers, "CALLERS_MAX", 2)
        admin.users.create("eve", PASSWORD)
        (eve := Rest(stranger.gateway, auth=("eve", PASSWORD))).get("/topics", fails=429)
        ann.send("DELETE", own)
        wait_until(lambda: eve.http.get("/topics").is_success)

        with boss.http.stream("GET", "/topics/orders/events") as response:
            admin.users.create("boss", "another long password", replace=True)
            monkeypatch.setattr(callers, "VERIFIED_S", 0)
            assert b"event: failure" in response.read()
        boss.get(f"{one}/records", fails=40101)
        wait_until(lambda: stranger.gateway.check() or not getattr(admin.groups.find("g"), "members", ()))


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.process
def test_tls_on_each_way_and_the_registry_gets_the_login_of_the_caller(tmp_path):
    pair = (authority := Authority(tmp_path)).pair("node")
    certificate, key = str(pair.certificate), str(pair.key)
    settings = {"tls_certificate_file": certificate, "tls_key_file": key, "super_users": "User:boss;User:ANONYMOUS"}
    with (
        cluster_with({"SECURED": "SASL_SSL"}, nodes=1, **settings) as cluster,
        Admin(cluster.bootstrap_servers) as admin,
        serving(
            Servers(cluster.bootstrap("SECURED"), Security("SASL_SSL", str(authority.file))),
            certificate_file=certificate,
            key_file=key,
        ) as stranger,
    ):
        admin.topics.create("orders", partitions=1)
        admin.acls.create([allowed("ann", "READ")])
        for user in ("boss", "ann"):
            admin.users.create(user, PASSWORD)
        trust = ssl.create_default_context(cafile=authority.file)
        boss, ann = (Rest(stranger.gateway, auth=(user, PASSWORD), verify=trust) for user in ("boss", "ann"))
        ann.produce("orders", [1], "avro", value_schema='"long"', fails=40301)
        assert httpx2.get(f"{cluster.schema_registry_url}/subjects", trust_env=False).json() == []
        boss.produce("orders", [1], "avro", value_schema='"long"')
        assert ann.values("orders", "avro") == [1]
        one = boss.instance(form="avro")  # its URL must have https
        boss.post(f"{one}/subscription", {"topics": ["orders"]})
        assert boss.poll(one, 1)[0]["value"] == 1
