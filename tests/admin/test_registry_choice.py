"""Tests of which schema registry a command uses, and which credentials it sends there."""

import threading
from collections.abc import Iterator
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from quorumlog.admin.schemas import choice
from quorumlog.admin.schemas.choice import registry_of
from quorumlog.admin.schemas.registry import Refusal, Registry, Unreachable
from quorumlog.admin.settings.servers import Security, Servers
from tests.cli.registries import FakeRegistry, running_registry

SECURED = Servers("127.0.0.1:1,node.example:1", Security(protocol="SASL_PLAINTEXT", user="alice", password="a:b"))


@pytest.fixture
def server() -> Iterator[FakeRegistry]:
    with running_registry() as running:
        yield running


def show_incarnations(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let each node and each registry show the same incarnation, without any connection."""
    monkeypatch.setattr(choice, "_ask_node", lambda *_: choice.Advertisement("http://localhost:9", "formatted-1"))
    monkeypatch.setattr(Registry, "shown_incarnation", lambda _: "formatted-1")


def login_at(url: str, servers: Servers) -> str:
    """Return the login that a command would send to the schema registry at `url`."""
    return registry_of(url, servers)._endpoints[0][1]


@pytest.mark.parametrize(
    ("url", "login"),
    [
        ("http://localhost:9", "alice:a:b"),
        ("https://node.example", "alice:a:b"),
        ("http://node.example", ""),  # readable on its way
        ("https://other.example", ""),
        ("https://other.example,https://node.example", ""),
        ("https://bob:c%40d@other.example/path/", "bob:c@d"),
    ],
)
def test_the_cluster_password_is_sent_only_to_cluster_hosts_and_only_safely(
    url: str, login: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("QUORUMLOG_REGISTRY_LOGIN", raising=False)
    show_incarnations(monkeypatch)
    assert login_at(url, replace(SECURED, registry_login="of:another")) == login


def test_the_login_of_a_profile_is_for_its_registry(monkeypatch: pytest.MonkeyPatch) -> None:
    """A profile's registry gets the profile's login, and QUORUMLOG_REGISTRY_LOGIN applies to any registry."""
    profile = replace(SECURED, registry="https://other.example", registry_login="bob:c")
    assert registry_of(None, profile)._endpoints == [("https://other.example", "bob:c")]
    monkeypatch.setenv("QUORUMLOG_REGISTRY_LOGIN", "eve:d")
    assert login_at("https://third.example", profile) == "eve:d"


def test_the_first_registry_that_answers_is_used(server: FakeRegistry) -> None:
    """The client uses the first registry that responds, even with an error, and shows no password in its messages."""
    registry = Registry(["http://a:b@127.0.0.1:1", server.url])
    assert registry.subjects() == [] and registry.versions("none") == [] and registry.level("none") == "BACKWARD"
    with pytest.raises(Refusal, match="'none' not found"):
        registry.get("subjects", "none", "versions")
    with pytest.raises(Unreachable) as caught:
        Registry(["http://a:b@127.0.0.1:1"]).subjects()
    assert "http://127.0.0.1:1:" in str(caught.value) and "a:b" not in str(caught.value)


def test_a_cluster_that_does_not_respond_has_no_guessed_registry() -> None:
    with pytest.raises(Unreachable, match="no node names its schema registry") as caught:
        registry_of(None, Servers("127.0.0.1:1"))
    assert not isinstance(caught.value, choice.NotNamed), "an export would take that for a cluster without schemas"


def test_the_cluster_token_is_not_sent_to_other_hosts_or_without_tls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("QUORUMLOG_REGISTRY_LOGIN", raising=False)
    show_incarnations(monkeypatch)
    servers = replace(SECURED, security=replace(SECURED.security, mechanism="OAUTHBEARER"))
    urls = ("https://node.example", "http://node.example", "https://other.example")
    assert [registry_of(url, servers).has_login for url in urls] == [True, False, False]
    assert login_at(urls[0], servers) == "", "the secret for the identity provider is no password for the registry"


def test_a_login_follows_a_redirect_only_within_its_server() -> None:
    seen = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            seen.append("Authorization" in self.headers)
            target = {"/subjects": "/near", "/near": f"http://localhost:{self.server.server_port}/far"}.get(self.path)
            self.send_response(302 if target else 200)
            self.send_header("Location", target)
            self.end_headers()
            self.wfile.write(b"[]")

    with HTTPServer(("127.0.0.1", 0), Handler) as redirecting:
        threading.Thread(target=redirecting.serve_forever, args=(0.01,), daemon=True).start()
        try:
            assert Registry([f"http://a:b@127.0.0.1:{redirecting.server_port}"], is_direct=True).subjects() == []
        finally:
            redirecting.shutdown()
    assert seen == [True, True, False]
