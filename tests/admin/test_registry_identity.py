"""Tests that commands use only the registry of their own cluster, and send no credentials to any other server."""

import json
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from click.testing import CliRunner

from quorumlog.admin.schemas import choice, registry
from quorumlog.admin.schemas.choice import registry_of
from quorumlog.admin.schemas.registry import Registry, Unreachable
from quorumlog.admin.settings.servers import Security, Servers
from quorumlog.cli.main import quorumlog
from quorumlog.node.config import ConfigError, load_config
from quorumlog.node.handlers import find_coordinator
from quorumlog.testing import Cluster
from quorumlog.wire.identity import INCARNATION_HEADER

LOGIN = Security(protocol="SASL_PLAINTEXT", user="admin", password="secret")


@contextmanager
def http_server(incarnation):
    """Run a server that answers each GET, and notes its path and whether it had credentials."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            server.seen.append((self.path, "Authorization" in self.headers))
            self.send_response(200)
            if server.incarnation:
                self.send_header(INCARNATION_HEADER, server.incarnation)
            self.end_headers()
            self.wfile.write(b"[]")

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.seen = []
        server.incarnation = incarnation
        server.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def run(cluster, *words, text=None):
    return CliRunner().invoke(quorumlog, [*map(str, words), "-b", cluster.bootstrap_servers], input=text, catch_exceptions=False)


def test_no_command_uses_the_registry_of_another_cluster_with_the_same_id(tmp_path):
    manifest = tmp_path / "quorumlog.yaml"
    manifest.write_text(json.dumps({"schemas": {"lines-value": {"text": '"int"'}}}))
    (tmp_path / "int.avsc").write_text('"int"')
    with (
        Cluster(1, settings={"cluster_id": "same"}) as other,
        Cluster(1, settings={"cluster_id": "same", "http_advertised": other.nodes[0].http}) as cluster,
    ):
        cluster.create_topic("lines")
        for words in (
            ("apply", manifest),
            ("diff", manifest),
            ("export",),
            ("schema", "register", "lines-value", tmp_path / "int.avsc"),
            ("schema", "list"),
            ("produce", "lines", "--schema"),
            ("consume", "lines", "--schema", "--until-end"),
        ):
            result = run(cluster, *words, text="1\n")
            assert result.exit_code == 1 and "is the schema registry of another cluster" in result.output, words
        assert Registry([other.schema_registry_url]).subjects() == []

        assert run(cluster, "apply", manifest, "--registry", other.schema_registry_url).exit_code == 0
        assert Registry([other.schema_registry_url]).subjects() == ["lines-value"]


def test_the_next_node_names_the_registry_if_the_first_is_dead():
    with Cluster(3) as cluster:
        cluster.kill(1)
        assert str(registry_of(None, Servers(cluster.bootstrap_servers))) == f"http://{cluster.nodes[1].http}"


def test_a_node_of_release_0_6_is_refused_with_the_remedy(monkeypatch):
    with http_server("") as server, Cluster(1) as cluster:
        monkeypatch.setattr(find_coordinator, "_registry_address", lambda *_: ("", server.server_port))
        with pytest.raises(Unreachable, match="Upgrade the node, or name the registry with --registry URL"):
            registry_of(None, Servers(cluster.bootstrap_servers))
        assert server.seen == []


@pytest.mark.parametrize("shown", ["", "formatted-other"])
def test_another_server_gets_no_password_whether_it_is_advertised_or_named(monkeypatch, shown):
    monkeypatch.delenv("QUORUMLOG_REGISTRY_LOGIN", raising=False)
    with http_server(shown) as server:
        monkeypatch.setattr(choice, "_ask_node", lambda *_: choice.Advertisement(server.url, "formatted-own"))
        servers = Servers("127.0.0.1:1", LOGIN)
        with pytest.raises(Unreachable, match="http_advertised"):
            registry_of(None, servers)
        notes = []
        assert registry_of(server.url, servers, notes.append).subjects() == []
        assert server.seen == [("/", False), ("/", False), ("/subjects", False)]
        assert "QUORUMLOG_REGISTRY_LOGIN" in notes[0]


def test_a_client_stops_when_another_cluster_takes_over_the_port(monkeypatch):
    monkeypatch.setattr(registry, "CHECKED_S", 0.0)
    with http_server("formatted-own") as server:
        client = Registry([server.url], login="admin:secret", is_direct=True, incarnation="formatted-own")
        assert client.subjects() == []
        server.incarnation = "formatted-other"
        with pytest.raises(Unreachable, match="another cluster"):
            client.subjects()
        assert server.seen == [("/", False), ("/subjects", True), ("/", False)]


def node_config(http_advertised):
    settings = {"node_id": "1", "cluster_id": "c", "data_dir": "d", "voters": "1@127.0.0.1:9192", "http_listen": "127.0.0.1:9292"}
    settings["kafka_listen"] = "HOST://127.0.0.1:19092,INNER://127.0.0.1:9092"
    settings["kafka_protocols"] = "HOST:PLAINTEXT,INNER:PLAINTEXT"
    return load_config(environment={}, overrides=settings | {"http_advertised": http_advertised})


def test_each_listener_advertises_its_own_address():
    config = node_config("host://127.0.0.1:19292")
    assert find_coordinator._registry_address(config, "HOST") == ("http://127.0.0.1", 19292)
    assert find_coordinator._registry_address(config, "INNER") == ("http://", 9292)


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("OUTER://a:1", "names the listener OUTER"),
        ("HOST://0.0.0.0:1", "no client can connect"),
        ("HOST://a", "expected host:port"),
    ],
)
def test_an_unusable_advertised_address_is_refused(value, message):
    with pytest.raises(ConfigError, match=message):
        node_config(value)
