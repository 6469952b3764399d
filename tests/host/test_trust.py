"""Tests that each HTTPS client accepts a private CA without keyUsage, and no other CA."""

import asyncio
import ssl
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from quorumlog.admin.schemas.registry import Registry
from quorumlog.admin.settings.oauth import TokenSource
from quorumlog.node.kafka.provider_keys import read_source
from quorumlog.web.gateway.push import AllowList, receiver
from tests.host.certificates import make_authority


class Provider(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'{"access_token": "token"}')

    def do_POST(self):
        self.do_GET()


@pytest.fixture
def url(tmp_path, monkeypatch):
    """The URL of an HTTPS server whose CA is in `SSL_CERT_FILE`."""
    credentials = make_authority().credentials("localhost", "shop")
    (tmp_path / "ca.pem").write_bytes(credentials.ca_pem)
    (tmp_path / "server.pem").write_bytes(credentials.certificate_pem + credentials.key_pem)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    monkeypatch.setenv("no_proxy", "*")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    receiver._tls_context.cache_clear()
    with ThreadingHTTPServer(("127.0.0.1", 0), Provider) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"https://127.0.0.1:{server.server_port}"
        server.shutdown()
    receiver._tls_context.cache_clear()


async def probe_webhook(url):
    with closing(receiver.ReceiverClient(url, AllowList(["127.0.0.1"]), lambda host: [host])) as client:
        await client.probe()


CLIENTS = {
    "signing keys": read_source,
    "token": lambda url: TokenSource(url, "shop", "secret", "").token(),
    "registry": lambda url: Registry([url]).get("config"),
    "webhook": lambda url: asyncio.run(probe_webhook(url)),
}


@pytest.mark.parametrize("client", CLIENTS)
def test_a_client_accepts_only_the_trusted_ca_although_it_has_no_key_usage(client, url, tmp_path):
    CLIENTS[client](url)

    (tmp_path / "ca.pem").write_bytes(make_authority(parent=make_authority()).credentials("localhost", "shop").ca_pem)
    receiver._tls_context.cache_clear()
    with pytest.raises(Exception, match="unable to get local issuer certificate"):
        CLIENTS[client](url)
