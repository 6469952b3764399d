"""Fixtures for the web console's tests: clusters, a console, an API client and a browser."""

import json
import ssl
from contextlib import ExitStack
from unittest.mock import patch

import httpx2
import pytest

from quorumlog.admin import Admin, Security, Servers
from quorumlog.testing import Cluster
from quorumlog.web.console import Console, ConsoleSettings
from quorumlog.web.console.server import application
from tests.cluster.listeners import cluster_with

PASSWORD = "a long password"


class Api:
    """An HTTP client for the console's API that returns parsed JSON, and asserts success or the status `expect`.

    Example: `api.get("topic", name="orders")`.
    """

    def __init__(self, console, **options):
        self.console = console
        self.url = str(httpx2.URL(console.url).copy_with(host="127.0.0.1"))  # its URL may have a name of another machine
        options.setdefault("verify", ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))  # loading the system's CAs takes 40 ms
        self.http = httpx2.Client(base_url=f"{self.url}api/", timeout=60, trust_env=False, **options)

    def get(self, path, *, expect=None, **params):
        return self.send("GET", path, expect=expect, **params)

    def post(self, path, body=None, *, expect=None, **params):
        return self.send("POST", path, body, expect=expect, **params)

    def send(self, method, path, body=None, *, expect=None, **params):
        response = self.http.request(method, path, params=params, json=body)
        assert response.status_code == expect if expect else response.is_success, (response.status_code, response.text)
        if response.headers.get("content-type") == "application/x-ndjson":
            return [json.loads(line) for line in response.content.splitlines()]
        return response.json() if response.content else None

    def log_in(self, user):
        self.post("session", {"user": user, "password": PASSWORD})
        return self


@pytest.fixture(scope="module")
def cluster():
    """An in-memory cluster of three nodes, shared by the tests of a file."""
    with Cluster(nodes=3) as running:
        yield running


@pytest.fixture(scope="module")
def secured():
    """A node process with a SASL listener. `admin` may do everything, and `ann` nothing; both have the password PASSWORD.

    `secured.servers` are for a console. Clients of `secured.bootstrap_servers` may do everything, without a login.
    """
    with cluster_with({"SECURED": "SASL_PLAINTEXT"}, nodes=1, super_users="User:admin;User:ANONYMOUS") as running:
        with Admin(running.bootstrap_servers) as admin:
            for user in ("admin", "ann"):
                admin.users.create(user, PASSWORD)
        running.servers = Servers(running.bootstrap("SECURED"), Security("SASL_PLAINTEXT"))
        yield running


@pytest.fixture
def serve():
    """A function that starts a console for the given servers on a free port, and returns a client of its API.

    Example: `serve(servers, is_read_only=True)`.
    """
    with ExitStack() as stack:

        def start(servers, **settings):
            servers = Servers(servers) if isinstance(servers, str) else servers
            api = Api(stack.enter_context(Console(ConsoleSettings(servers, port=0, **settings))))
            stack.callback(api.http.close)
            return api

        yield start


@pytest.fixture(scope="session")
def shared_application():
    """A replacement for `application` that builds it once, because FastAPI takes longer to prepare its routes than most tests."""
    app = None

    def with_new_state(settings, viewers):
        nonlocal app
        app = app or application(settings, viewers)
        app.state.settings, app.state.viewers = settings, viewers
        return app

    return with_new_state


@pytest.fixture
def api(serve, cluster, shared_application):
    """An API client of a new console with the default settings. It shares only its routes with earlier tests."""
    with patch("quorumlog.web.console.server.application", shared_application):
        return serve(cluster.bootstrap_servers)


@pytest.fixture(scope="module")
def browser():
    """A Chromium browser shared by the tests of a file.

    It is not session-scoped, because `asyncio.run` fails while Playwright is running.
    """
    from tests.web.browsing import chromium

    with chromium() as running:
        yield running


@pytest.fixture
def browse(browser, serve):
    """A function that opens a browser tab on the console of an API client. Any page error fails the test."""
    from tests.web.browsing import Tab

    tabs = []
    yield lambda api, **options: tabs.append(Tab(browser, api.url, **options)) or tabs[-1]
    for tab in tabs:
        tab.close()
    assert not [error for tab in tabs for error in tab.errors]
