"""An OAuth identity provider on the loopback address, and a fixture that runs it."""

import base64
import json
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

LIFETIME_S = 3_600
Answer = Callable[[], dict[str, object]]


class FakeTokenEndpoint:
    """A fake OAuth identity provider that issues tokens over HTTP, and records each request."""

    def __init__(self) -> None:
        self.requests: list[tuple[str, str]] = []  # credentials and form
        self.answer: Answer = lambda: {"access_token": f"token {len(self.requests)}", "expires_in": LIFETIME_S}
        self.status = 200
        provider = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                credentials = base64.b64decode(self.headers["Authorization"].removeprefix("Basic ")).decode()
                provider.requests.append((credentials, self.rfile.read(int(self.headers["Content-Length"])).decode()))
                self.send_response(provider.status)
                self.end_headers()
                self.wfile.write(json.dumps(provider.answer()).encode())

            def log_message(self, *args: object) -> None:
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_port}/token"
        threading.Thread(target=self.server.serve_forever, args=(0.01,), daemon=True).start()


@pytest.fixture
def provider() -> Iterator[FakeTokenEndpoint]:
    made = FakeTokenEndpoint()
    yield made
    made.server.shutdown()
    made.server.server_close()
