"""Tests of the HTTP client that calls webhook receivers: the allow list, connection reuse, limits and TLS.

Even if a guard were broken, a request would reach only a socket of its own test.
"""

import asyncio
import datetime
import itertools
import ssl
import threading

import pytest
import uvloop

from quorumlog.local.certificates import listener_pair, make_certificates
from quorumlog.web.gateway.push import receiver
from quorumlog.web.gateway.push.allow import AllowList
from quorumlog.web.gateway.push.message import PushMessage
from quorumlog.web.gateway.push.receiver import NoResponse, ReceiverClient, ReceiverUnreachable
from tests.gateway.push.receivers import LOOPBACK, Hook, resolve, response
from tests.support.waiting import async_wait_until


def post(url, *, times=1, allowed=LOOPBACK, resolver=resolve, timeout_s=30):
    async def statuses():
        target = ReceiverClient(url, AllowList([allowed]), resolver)
        try:
            return [(await target.post(PushMessage([], b"x"), timeout_s)).status for _ in range(times)]
        finally:
            target.close()

    return uvloop.run(statuses())


@pytest.mark.parametrize("resolved", [LOOPBACK, f"::ffff:{LOOPBACK}"])
@pytest.mark.parametrize("allowed", ["public", "0.0.0.0/0", "::/0", f"{LOOPBACK}:1"])
def test_an_address_that_is_not_allowed_gets_no_connection(resolved, allowed):
    with Hook() as hook:
        for url in (hook.url, hook.url.replace("hook.test", LOOPBACK)):
            with pytest.raises(ReceiverUnreachable, match="--push-allow"):
                post(url, allowed=allowed, resolver=lambda _: [resolved])
        assert post(hook.url, resolver=lambda _: [resolved]) == [204]
        assert hook.connections == 1


@pytest.mark.needs("loopbacks")
def test_each_connection_resolves_and_checks_again():
    answers = iter([[LOOPBACK], ["127.0.0.2"]])
    with Hook(lambda _: [response(200, "connection: close")]) as hook, Hook(host="127.0.0.2", port=hook.port) as inward:
        with pytest.raises(ReceiverUnreachable, match="--push-allow"):
            post(hook.url, times=2, resolver=lambda _: next(answers))
        assert post(hook.url, resolver=lambda _: ["127.0.0.2", LOOPBACK]) == [200]
        assert (hook.connections, inward.connections) == (2, 0)


def test_no_redirect_is_followed_and_no_proxy_is_used(monkeypatch):
    with Hook() as other, Hook(lambda _: response(307, f"location: http://{LOOPBACK}:{other.port}/")) as hook:
        for name in ("http_proxy", "HTTP_PROXY", "ALL_PROXY"):
            monkeypatch.setenv(name, f"http://{LOOPBACK}:{other.port}")
        assert post(hook.url, times=2) == [307, 307]
        assert (hook.connections, other.connections) == (1, 0)


def with_receiver(hook, steps):
    async def run():
        target = ReceiverClient(hook.url, AllowList([LOOPBACK]), resolve)
        try:
            return await steps(target)
        finally:
            target.close()

    return uvloop.run(run())


def test_a_response_on_an_idle_connection_is_not_that_of_the_next_record():
    is_idle = threading.Event()

    def respond(request):
        yield response(500)
        if request.body == b"first":
            is_idle.wait(30)
            yield response(200)
            hook.closing.wait()

    async def steps(target):
        await target.post(PushMessage([], b"first"), 30)
        (line,) = target._idle
        is_idle.set()
        await async_wait_until(lambda: not line.is_quiet)
        return await target.post(PushMessage([], b"second"), 30)

    with Hook(respond) as hook:
        assert (with_receiver(hook, steps).status, hook.bodies()) == (500, ["first", "second"])


def test_408_on_a_used_connection_is_repeated_on_a_new_one():
    statuses = iter([200, 408, 204])
    with Hook(lambda _: next(statuses)) as hook:
        assert (post(hook.url, times=2), hook.connections) == ([200, 204], 2)


def test_probes_and_idle_connections_are_closed(monkeypatch):
    monkeypatch.setattr(receiver, "IDLE_S", 0.01)

    async def steps(target):
        await target.probe()
        await asyncio.gather(*(target.post(PushMessage([], b"x"), 30) for _ in range(3)))
        await async_wait_until(lambda: len(ended) == hook.connections)

    ended = []
    with Hook() as hook:
        hook.close_request = lambda connection: ended.append(connection.close())
        with_receiver(hook, steps)
        assert len(hook.requests) == 3 and len(ended) > 1


def endless(head, piece):
    return lambda _: itertools.chain([head], itertools.repeat(piece))


@pytest.mark.parametrize(
    ("respond", "reason"),
    [
        (endless(b"HTTP/1.1 200 X\r\n", b"a: b\r\n" * 100), "more than 65536 bytes"),
        (endless(b"", b"HTTP/1.1 100 X\r\n\r\n" * 100), "more than 65536 bytes"),
        (lambda _: [b"secret banner\r\n\r\n"], "^the response is not HTTP/1.1$"),
        (lambda _: [], "ended before the response"),
    ],
)
def test_a_response_without_a_status_is_a_failure(respond, reason):
    with Hook(respond) as hook, pytest.raises(NoResponse, match=reason):
        post(hook.url)


def test_a_response_is_bounded_in_time():
    def drip(_):
        yield b"HTTP/1.1 200 X\r\na: "
        while not hook.closing.wait(0.02):
            yield b"b"

    with Hook(drip) as hook, pytest.raises(NoResponse, match=r"within 0\.2 s"):
        post(hook.url, timeout_s=0.2)


@pytest.mark.parametrize("respond", [endless(b"HTTP/1.1 200 X\r\n\r\n", b"b" * 1000), lambda _: [response(200)]])
def test_the_status_counts_with_an_endless_body_or_a_connection_that_closes(respond):
    with Hook(respond) as hook:
        assert post(hook.url, times=5) == [200] * 5


def test_tls_checks_the_authority_and_the_name(tmp_path, monkeypatch):
    make_certificates(tmp_path, cluster_id="c", specs=[spec := listener_pair(["hook.test"])], validity=datetime.timedelta(days=1))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / f"{spec.file_name}.pem", tmp_path / f"{spec.file_name}.key")
    with Hook(tls=context) as hook:
        with pytest.raises(ReceiverUnreachable, match="certificate is not trusted"):
            post(hook.url)
        monkeypatch.setattr(receiver, "_tls_context", lambda: ssl.create_default_context(cafile=tmp_path / "ca.pem"))
        assert post(hook.url, times=2) == [204, 204]
        with pytest.raises(ReceiverUnreachable, match="mismatch"):
            post(hook.url.replace("hook", "other"))
