"""Tests of the console's 64-bit number encoding, streamed responses and result cache."""

import threading
import time
from dataclasses import dataclass

import pytest
from fastapi import APIRouter
from pydantic import TypeAdapter, ValidationError

from quorumlog.admin import Unavailable
from quorumlog.web import cache, connections
from quorumlog.web.console import server
from quorumlog.web.console.api import common
from quorumlog.web.console.api.common import Int64, Viewing, streamed, streamed_bytes
from quorumlog.web.console.viewers import Viewer


@dataclass
class Item:
    offset: Int64


@pytest.mark.parametrize("number", [0, -1, 2**53 + 1, 2**63 - 1, -(2**63)])
def test_a_number_is_exact_in_both_directions(number):
    adapter = TypeAdapter(Int64)
    assert adapter.dump_json(number) == b'"%d"' % number
    assert adapter.validate_json(f'"{number}"') == adapter.validate_json(str(number)) == number


@pytest.mark.parametrize("text", ["9007199254740993.0", "1e3", '"1e3"', '"1_0"', '" 1"', '"١"', "true", f'"{2**63}"'])
def test_an_inexact_or_malformed_int64_is_refused(text):
    with pytest.raises(ValidationError, match="whole number"):
        TypeAdapter(Int64).validate_json(text)


@pytest.fixture
def streaming(serve, monkeypatch):
    router, ended = APIRouter(tags=["Test"]), threading.Semaphore(0)

    def items(item, fails):
        try:
            yield item
            while not fails:
                yield item
            raise Unavailable("the node is gone")
        finally:
            ended.release()

    @router.get("/lines")
    def lines(viewer: Viewing, fails: bool):
        return streamed(viewer, items(Item(2**53 + 1), fails))

    @router.get("/file")
    def file(viewer: Viewing):
        return streamed_bytes(viewer, items(b"half", fails=True), "text/csv", 'a"\r\n.csv')

    monkeypatch.setattr(server, "ROUTERS", [router])
    monkeypatch.setattr(common, "_streams", [])
    monkeypatch.setattr(common, "STREAMS_MAX", 1)
    return serve("nowhere"), ended


def test_an_error_is_the_last_line_of_a_stream(streaming):
    first, last = streaming[0].get("lines", fails=True)
    assert first == {"offset": "9007199254740993"} and last["error"]["message"] == "the node is gone"


def test_a_stream_counts_toward_the_limit_until_its_client_disconnects(streaming):
    api, ended = streaming
    with api.http.stream("GET", "lines?fails=false") as response:
        assert response.is_success
        api.get("lines", fails=True, expect=429)
    assert ended.acquire(timeout=30)
    assert len(api.get("lines", fails=True)) == 2


@pytest.mark.slow
def test_a_stream_outlasts_the_request_timeout(streaming, monkeypatch):
    monkeypatch.setattr(connections, "REQUEST_S", 0.5)
    with streaming[0].http.stream("GET", "lines?fails=false") as response:
        end_s = time.monotonic() + 1.2
        assert any(time.monotonic() > end_s for _ in response.iter_lines())


def test_each_user_has_a_limit_of_concurrent_streams(streaming, monkeypatch):
    api, ended = streaming
    monkeypatch.setattr(common, "STREAMS_MAX", 2)
    monkeypatch.setattr(common, "STREAMS_OF_USER_MAX", 1)
    monkeypatch.setattr(Viewer, "verify_credentials", lambda *_, **__: None)  # these users have no cluster
    monkeypatch.setattr(Viewer, "user", "ann")
    with api.http.stream("GET", "lines?fails=false"):
        api.get("lines", fails=True, expect=429)
        monkeypatch.setattr(Viewer, "user", "bob")
        assert len(api.get("lines", fails=True)) == 2
    assert ended.acquire(timeout=30) and ended.acquire(timeout=30)


def test_a_download_that_fails_does_not_look_complete(streaming):
    with streaming[0].http.stream("GET", "file") as response:
        assert response.headers["content-disposition"] == "attachment; filename*=UTF-8''a%22%0D%0A.csv"
        with pytest.raises(Exception, match="incomplete chunked read"):
            response.read()


def test_the_cache_is_bounded_and_keeps_no_error():
    cached = cache.ResultCache()
    with pytest.raises(ZeroDivisionError):
        cached("a", 60, lambda: 1 / 0)
    assert [cached("a", 60, lambda: 1), cached("a", 60, lambda: 2), cached("a", lambda last: -last, lambda: 3)] == [1, 1, 3]
    for key in range(cache.ENTRIES_MAX):
        cached(key, 60, int)
    assert cached("a", 60, lambda: 4) == 4
