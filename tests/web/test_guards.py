"""Tests of the console's security: TLS, Host and Origin checks, request limits, and logins on every route."""

import json
import re
import socket
import ssl
from contextlib import suppress
from dataclasses import replace
from urllib.parse import urlsplit

import pytest
from starlette.datastructures import Headers

from quorumlog.admin import InvalidInput, Security, Servers
from quorumlog.local.certificates import listener_pair, make_certificates
from quorumlog.local.secured import CERTIFICATE_VALIDITY
from quorumlog.web import connections
from quorumlog.web.console import Console, ConsoleSettings
from quorumlog.web.console.server import STATIC
from quorumlog.web.guard import foreign_name, is_from_other_site
from tests.web.conftest import Api

NOWHERE = "nowhere"  # no address: a request to the cluster fails before it opens a socket
OPEN, WITH_LOGINS = Servers(NOWHERE), Servers(NOWHERE, Security("SASL_PLAINTEXT"))
HARMLESS = {"session", "preview", "page", "count", "export", "read", "search", "tail", "check", "explain"}
WIDE_NUMBER = re.compile(r"(^|_)(offset|offsets|lag|producer_id|committed|timestamp)$")


@pytest.fixture
def alone(serve):
    """An API client of a console that has no cluster behind it."""
    return serve(OPEN, host_names=("Console.example.com",))


def routes(api):
    return [(method.upper(), path) for path, methods in api.get("openapi.json")["paths"].items() for method in methods]


@pytest.mark.parametrize(
    ("servers", "settings", "complaint"),
    [
        (OPEN, {"host": "0.0.0.0"}, "without a login"),
        (OPEN, {"host": "::", "certificate_file": "a.pem"}, "without a login"),
        (OPEN, {"host": ""}, "without a login"),
        (WITH_LOGINS, {"host": "console.example.com"}, "without TLS"),
        (replace(WITH_LOGINS, registry="http://ann:secret@127.0.0.1"), {}, "every person would act"),
        (replace(WITH_LOGINS, registry="http://[::1]:1,http://registry", registry_login="a:b"), {}, "registry without TLS"),
        (OPEN, {"key_file": "a.key"}, "needs --tls-cert"),
        (OPEN, {"host_names": ("https://example.com",)}, "one name without a port"),
    ],
)
def test_unsafe_and_wrong_settings_are_refused(servers, settings, complaint):
    with pytest.raises(InvalidInput, match=complaint):
        ConsoleSettings(servers, **settings)


def test_the_network_needs_login_and_tls_or_the_dangerous_option():
    assert ConsoleSettings(WITH_LOGINS, host="0.0.0.0", certificate_file="a.pem").exposure is None
    assert ConsoleSettings(OPEN, host="::1").exposure is None
    assert "without a login" in ConsoleSettings(OPEN, host="0.0.0.0", allows_unprotected=True).exposure


def test_a_taken_port_and_a_wrong_certificate_are_named(alone, tmp_path):
    with pytest.raises(InvalidInput, match=r"cannot listen on 127.0.0.1:\d+: address already in use"):
        Console(ConsoleSettings(OPEN, port=alone.http.base_url.port))
    (tmp_path / "a.pem").write_text("no certificate")
    with pytest.raises(InvalidInput, match=r"cannot use .*a.pem"):
        Console(ConsoleSettings(OPEN, port=0, certificate_file=str(tmp_path / "a.pem")))


def test_a_renewed_certificate_is_used_when_its_key_is_there(tmp_path):
    old, new = (
        make_certificates(tmp_path / name, cluster_id="c", specs=[listener_pair(["localhost"])], validity=CERTIFICATE_VALIDITY)[
            1
        ].path
        for name in "ab"
    )
    expected = {".pem": old.read_text(), ".key": new.read_text()}
    with Console(
        ConsoleSettings(WITH_LOGINS, port=0, certificate_file=str(old), key_file=str(old.with_suffix(".key")))
    ) as console:
        for ending, certificate in expected.items():
            new.with_suffix(ending).replace(old.with_suffix(ending))
            assert ssl.get_server_certificate(("127.0.0.1", urlsplit(console.url).port), timeout=10) == certificate


def test_with_tls_the_cookie_is_bound_to_https_and_the_host(tmp_path):
    make_certificates(tmp_path, cluster_id="c", specs=[listener_pair(("localhost", "127.0.0.1"))], validity=CERTIFICATE_VALIDITY)
    files = {"certificate_file": str(tmp_path / "listener-localhost.pem"), "key_file": str(tmp_path / "listener-localhost.key")}
    trusted = ssl.create_default_context(cafile=tmp_path / "ca.pem")
    with Console(ConsoleSettings(WITH_LOGINS, port=0, **files)) as console, Api(console, verify=trusted).http as http:
        cookie = http.delete("session").headers["set-cookie"]
    assert cookie.startswith("__Host-") and {"Secure", "HttpOnly", "SameSite=strict"} <= set(cookie.split("; "))


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Host": "localhost:1"}, 200),
        ({"Host": "[::1]:1"}, 200),
        ({"Host": "console.example.com"}, 200),
        ({"Host": "other.example.com"}, 421),
        ({"Host": "127.0.0.1.example.com"}, 421),
        ({"Host": "[::1"}, 421),
        ({"Sec-Fetch-Site": "same-origin", "Origin": "https://console.example.com"}, 200),
        ({"Sec-Fetch-Site": "same-site"}, 403),
        ({"Sec-Fetch-Site": "cross-site"}, 403),
        ({"Host": "localhost:1", "Origin": "http://localhost:1"}, 200),
        ({"Host": "localhost:1", "Origin": "http://localhost:2"}, 403),
        ({"Origin": "null"}, 403),
    ],
)
def test_host_and_origin_are_checked(alone, headers, status):
    for method in ("GET", "DELETE"):
        response = alone.http.request(method, "session", headers=headers)
        assert response.status_code == status
        assert "default-src 'none'" in response.headers["content-security-policy"]


def test_a_link_from_another_site_opens_the_page(alone):
    assert "<title>" in alone.http.get(alone.url, headers={"Sec-Fetch-Site": "cross-site"}).text


def test_a_body_without_a_length_is_refused(alone):
    assert alone.http.post("session", content=iter([b"{}"])).status_code == 411


@pytest.mark.parametrize(
    "sent", [b"", b"GET / HTTP/1.1\r\n", b"POST /api/session HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n{"]
)
def test_a_request_that_does_not_arrive_loses_its_connection(alone, monkeypatch, sent):
    monkeypatch.setattr(connections, "REQUEST_S", 0.2)
    with socket.create_connection(("127.0.0.1", alone.http.base_url.port), timeout=30) as client, suppress(ConnectionResetError):
        client.sendall(sent)
        assert client.recv(1) == b""


def test_a_large_body_is_not_parsed_without_a_session(serve):
    for servers, status in ((WITH_LOGINS, 401), (OPEN, 400)):
        serve(servers).post("session", {"user": "a" * 200_000}, expect=status)


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("users", {"name": "ann", "password": "\ud800"}),
        ("acls/preview", {"user": "ann", "resources": [{"type": "topic", "name": "\ud800"}], "operations": ["read"]}),
        ("records", {"topic": "orders", "value": "\ud800"}),
    ],
)
def test_half_of_a_surrogate_pair_is_refused(alone, path, body):
    response = alone.http.post(path, content=json.dumps(body), headers={"Content-Type": "application/json"})
    assert response.status_code == 400 and "a valid string" in response.text


def test_no_error_repeats_a_password(alone):
    for body in ({"user": "ann", "pasword": "hunter2"}, {"user": "ann", "password": "hunter2" * 2000}):
        error = alone.post("session", body, expect=400)["error"]
        assert "password" in error["message"] and "hunter2" not in str(error)


def test_each_route_needs_a_login(serve):
    api = serve(WITH_LOGINS)
    open_routes = {path for method, path in routes(api) if api.http.request(method, path[5:], json={}).status_code != 401}
    assert open_routes == {"/api/session"}


def test_read_only_mode_permits_only_what_changes_nothing(serve):
    api = serve(WITH_LOGINS, is_read_only=True)
    others = [(method, path) for method, path in routes(api) if method != "GET"]
    permitted = {path for method, path in others if api.http.request(method, path[5:], json={}).status_code != 403}
    assert {path.rpartition("/")[2] for path in permitted} <= HARMLESS


@pytest.mark.extended
def test_the_openapi_schema_has_offsets_and_ids_as_strings(alone):
    schemas = alone.get("openapi.json")["components"]["schemas"]
    fields = {(kind, name): str(one) for kind, schema in schemas.items() for name, one in schema.get("properties", {}).items()}
    assert any("int64" in one for one in fields.values())
    assert not [field for field, one in fields.items() if WIDE_NUMBER.search(field[1]) and "'integer'" in one]


@pytest.mark.extended
def test_the_openapi_schema_declares_streams_as_ndjson(alone):
    responses = alone.get("openapi.json")["paths"]["/api/records/tail"]["post"]["responses"]
    assert [[*responses[status]["content"]] for status in ("200", "4XX")] == [["application/x-ndjson"], ["application/json"]]


def test_the_libraries_of_the_page_have_their_licences():
    libraries = {file.stem for file in (STATIC / "vendor").glob("*.js")} - {"hooks"}
    assert libraries == {file.stem for file in (STATIC / "vendor").glob("*.LICENSE")}


def test_a_trailing_dot_in_the_host_and_a_typed_address_are_accepted():
    for host, named in (("console.example.com.", "console.example.com"), ("console.example.com", "Console.example.com.")):
        assert foreign_name(Headers({"host": host}), [named]) is None
    assert not is_from_other_site(Headers({"sec-fetch-site": "none"}))


@pytest.mark.parametrize("registry", ["http://localhost:1", "http://[::1]:1,http://127.0.0.1", "https://registry"])
def test_passwords_may_go_to_a_registry_on_loopback_or_with_tls(registry):
    ConsoleSettings(replace(WITH_LOGINS, registry=registry, registry_login="a:b"))
