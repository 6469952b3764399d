"""Tests of how an identity provider's signing keys are downloaded and refreshed."""

import asyncio
import itertools
import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from joserfc.jwk import ECKey, KeySet

from quorumlog.node.kafka.provider_keys import DOCUMENT_BYTES_MAX, PAUSE_S, REFRESH_S, ProviderKeys, read_source
from quorumlog.security.sasl.token_rules import TokenRules
from tests.fakes.virtual_time import InlineWorker, run


class Provider(BaseHTTPRequestHandler):
    """A mock identity provider that serves a redirect, an oversized body or an empty JSON object, depending on the path."""

    def do_GET(self) -> None:
        self.send_response(302 if self.path == "/moved" else 200)
        self.send_header("Location", "/keys")
        self.end_headers()
        self.wfile.write(b"x" * (DOCUMENT_BYTES_MAX + 1) if self.path == "/large" else b"{}")

    def log_message(self, *_: object) -> None:
        """Suppress the HTTP server's request log."""


@pytest.fixture
def provider() -> Iterator[str]:
    """The URL of a mock identity provider on loopback."""
    with HTTPServer(("127.0.0.1", 0), Provider) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


def test_a_key_download_refuses_redirects_and_large_documents(provider: str) -> None:
    """A key download refuses redirects, which could drop TLS, and oversized documents, which could fill the memory."""
    assert read_source(f"{provider}/keys") == b"{}"
    with pytest.raises(ValueError, match=r"it redirects to .*/keys"):
        read_source(f"{provider}/moved")
    with pytest.raises(ValueError, match="more than"):
        read_source(f"{provider}/large")


def test_key_reloads_are_rate_limited() -> None:
    """Provider keys are reloaded periodically and on request at a limited rate. A failed reload keeps the old keys."""
    document = json.dumps(KeySet([ECKey.generate_key("P-256")]).as_dict()).encode()
    answers: list[bytes | Exception] = [OSError("down"), document, b"no JSON"]
    reads: list[float] = []

    def read(_: str) -> bytes:
        reads.append(asyncio.get_running_loop().time())
        answer = answers[min(len(reads), len(answers)) - 1]
        if isinstance(answer, Exception):
            raise answer
        return answer

    async def main() -> None:
        keys = ProviderKeys("there", TokenRules(), InlineWorker(), read=read)
        task = asyncio.get_running_loop().create_task(keys.keep_fresh())
        await asyncio.sleep(PAUSE_S + 1)
        assert (len(reads), len(keys.keys.keys)) == (2, 1)
        for _ in range(3):
            await asyncio.gather(*(keys.request_reload() for _ in range(100)))
        assert (len(reads), len(keys.keys.keys)) == (5, 1)
        assert all(later - earlier >= PAUSE_S for earlier, later in itertools.pairwise(reads))
        await asyncio.sleep(REFRESH_S + 2 * PAUSE_S)
        assert len(reads) == 6
        task.cancel()

    run(main())
