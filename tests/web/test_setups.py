"""Tests of the console in the set-ups of companies: an identity provider, TLS, a proxy, and a registry of another system."""

import http.client
import ssl
import threading
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect

from quorumlog.admin import Security, Servers
from quorumlog.admin.acls import Operation, ResourceType
from quorumlog.admin.grants import acls_for
from tests.admin.secured_cluster import secured
from tests.web.forms import press
from tests.web.producing import filled

__all__ = ["secured"]  # a fixture

pytestmark = [pytest.mark.slow, pytest.mark.extended]
PREFIX = "/tools/events"


class QuietHandler(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass


class Broken(QuietHandler):
    def do_GET(self):
        self.send_error(500)


@contextmanager
def serving(handler):
    """Run an HTTP server on a free port of this machine, and provide its URL."""
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def proxy_to(url, ca_file):
    """Return the handler of a proxy that serves an HTTPS console under PREFIX, and nothing else."""
    context = ssl.create_default_context(cafile=ca_file)

    class Proxy(QuietHandler):
        def forward(self):
            if not self.path.startswith(f"{PREFIX}/"):
                self.send_error(404)
                return
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            with closing(http.client.HTTPSConnection(urlsplit(url).netloc, timeout=60, context=context)) as console:
                console.request(self.command, self.path.removeprefix(PREFIX), body, dict(self.headers))
                response = console.getresponse()
                content = response.read()
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                if name.lower() != "transfer-encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_POST = forward  # noqa: N815 (names of the base class)

    return Proxy


@pytest.mark.process
@pytest.mark.parametrize("has_proxy", [False, True])
def test_a_client_of_an_identity_provider_reads_and_exports_over_tls(secured, serve, browse, has_proxy):
    topic = filled(secured.cluster, [{"value": "for alice"}])
    secured.root.acls.create(acls_for(["User:alice"], [(Operation.READ, (ResourceType.TOPIC, topic))]))
    ca_file, pair = str(secured.authority.file), secured.authority.pair("console")
    security = Security("SASL_SSL", ca_file, mechanism="OAUTHBEARER", token_url=secured.provider.url)
    servers = Servers(secured.cluster.bootstrap("SASL_SSL"), security)
    api = serve(servers, certificate_file=str(pair.certificate), key_file=str(pair.key))
    with serving(proxy_to(api.url, ca_file)) as proxy:
        tab = browse(SimpleNamespace(url=f"{proxy}{PREFIX}/") if has_proxy else api, ignore_https_errors=True)
        page = tab.open(f"records?topic={topic}&tab=search&text=alice")
        tab.log_in("client", "secret")
        expect(page.get_by_text("Complete: 1 match")).to_be_visible()
        press(page, "Export", "Preview")
        with page.expect_download() as download:
            press(page, "Download")
        assert b"for alice" in Path(download.value.path()).read_bytes()
        expect(tab.open("schemas").get_by_text("No subjects")).to_be_visible()
        tab.close()  # before its proxy


def test_a_registry_that_fails_is_named_and_records_stay_readable(cluster, serve, browse):
    topic = filled(cluster, [{"value": b"\0\0\0\0\7\2"}] * 2 + [{"value": "plain"}])
    with serving(Broken) as registry:
        tab = browse(serve(Servers(cluster.bootstrap_servers, registry=registry)))
        page = tab.open(f"records?topic={topic}")
        expect(page.get_by_text("plain", exact=True)).to_be_visible()
        expect(page.get_by_text("not decoded", exact=True)).to_have_count(2)
        expect(page.get_by_text("Records with a schema are not decoded")).to_contain_text(registry)
        expect(tab.open("schemas").get_by_role("alert")).to_contain_text(registry)
