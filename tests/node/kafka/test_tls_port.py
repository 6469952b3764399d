"""Tests of the TLS listener with real handshakes on loopback: authentication, limits, and certificate reloads."""

import asyncio
import logging
import os
import socket
import ssl
from pathlib import Path

import pytest
from cryptography.x509.oid import NameOID

from quorumlog.node.kafka.dispatch import EncodedResponse
from quorumlog.node.kafka.tls import port as tls_port
from tests.cluster.raw import framed, request_frame
from tests.node.certificates import Authority
from tests.node.kafka.tls_harness import FRAME, TIMEOUT_S, NamingDispatcher, TlsListenerHarness, answer_in
from tests.support.waiting import async_wait_until


def test_a_certificate_names_its_client(tmp_path: Path) -> None:
    """Mapping rules derive the principal from a required client certificate. A missing or untrusted one is refused."""
    stage = TlsListenerHarness(
        tmp_path, tls_client_auth="required", tls_principal_mapping_rules="RULE:^CN=(.*?),OU=Shop.*$/$1/U,DEFAULT"
    )
    alice = stage.authority.pair("alice", [(NameOID.ORGANIZATIONAL_UNIT_NAME, "Shop"), (NameOID.COMMON_NAME, "alice")])
    stranger = Authority(tmp_path / "strangers").pair("alice")

    async def scene(stage: TlsListenerHarness) -> None:
        assert await stage.ask(stage.client_context(alice)) == b"User:ALICE"
        assert await stage.ask(stage.client_context(stage.server)) == b"User:CN=server"
        assert await stage.ask(stage.client_context()) == b""
        assert await stage.ask(stage.client_context(stranger)) == b""

    stage.play(scene)
    assert stage.results == [("TLS", "ALICE", True), ("TLS", "CN=server", True), ("TLS", "", False), ("TLS", "", False)]


def test_a_client_without_a_certificate_is_anonymous_if_none_is_required(tmp_path: Path) -> None:
    """A client without a certificate is anonymous if client certificates are optional or not requested."""

    async def scene(stage: TlsListenerHarness) -> None:
        assert await stage.ask(stage.client_context()) == b"User:ANONYMOUS"

    TlsListenerHarness(tmp_path, tls_client_auth="requested").play(scene)
    TlsListenerHarness(tmp_path / "other").play(scene)


def test_a_large_response_that_is_not_read_is_counted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Unread response bytes on a TLS connection count towards the memory limit, so clients cannot exhaust the node."""
    size = 12 << 20
    monkeypatch.setattr(NamingDispatcher, "dispatch", lambda *_: EncodedResponse((bytes(1000), bytes(size))))

    async def scene(stage: TlsListenerHarness) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", stage.port, ssl=stage.client_context())
        writer.write(FRAME)
        await reader.readexactly(1)
        (connection,) = stage.clients.connections
        connection.account_answers()
        assert stage.clients.responses.bytes > size // 4  # the rest is in buffers of the system
        assert await reader.readexactly(3 + 1000 + size) == (1000 + size).to_bytes(4, "big")[1:] + bytes(1000 + size)
        connection.account_answers()
        assert stage.clients.responses.bytes == 0
        writer.transport.abort()

    TlsListenerHarness(tmp_path).play(scene)


def ask_twice(port: int, context: ssl.SSLContext) -> list[tuple[bool, bytes]]:
    """Connect twice, resuming the first TLS session, and return (session reused, response) for each connection."""
    session, found = None, []
    for _ in range(2):
        plain = socket.create_connection(("127.0.0.1", port), TIMEOUT_S)
        with context.wrap_socket(plain, server_hostname="localhost", session=session) as secure:
            secure.sendall(FRAME)
            answer = secure.makefile("rb")
            size = int.from_bytes(answer.read(4), "big")
            found.append((bool(secure.session_reused), answer.read(size)))
            session = secure.session
    return found


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_a_resumed_session_belongs_to_the_same_client(tmp_path: Path, version: ssl.TLSVersion) -> None:
    """A resumed TLS session, as Java clients use, keeps its principal although no certificate is sent."""
    stage = TlsListenerHarness(tmp_path, tls_client_auth="required")
    context = stage.client_context(stage.authority.pair("alice"))
    context.maximum_version = version

    async def scene(stage: TlsListenerHarness) -> None:
        found = await asyncio.to_thread(ask_twice, stage.port, context)
        assert found == [(False, b"User:CN=alice"), (True, b"User:CN=alice")]

    stage.play(scene)


def connect_without_trust(port: int) -> None:
    with socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as plain:
        ssl.create_default_context().wrap_socket(plain, server_hostname="localhost")


def test_the_log_says_why_a_client_failed(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """The log distinguishes a client without TLS, one that distrusts the node, and one that aborts the handshake."""
    caplog.set_level(logging.WARNING)

    async def scene(stage: TlsListenerHarness) -> None:
        assert await stage.ask(None) == b""
        with pytest.raises(ssl.SSLError):
            await asyncio.to_thread(connect_without_trust, stage.port)
        _, writer = await asyncio.open_connection("127.0.0.1", stage.port)
        writer.transport.abort()
        while "closed the connection during" not in caplog.text:  # noqa: ASYNC110 - it is no event
            await asyncio.sleep(0.001)
        await stage.quiet()

    TlsListenerHarness(tmp_path).play(scene)
    assert "does not use TLS" in caplog.text
    assert "does not trust" in caplog.text


@pytest.mark.needs("loopbacks")
def test_all_addresses_of_a_name_are_served(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A TLS listener accepts connections on every address of its host name, as a plaintext listener does.

    The port is chosen on the first address, so the test lists the busier address first.
    """
    monkeypatch.setattr("quorumlog.host.network.listen.addresses_of", lambda _host: ["127.0.0.1", "127.0.0.2"])

    async def scene(stage: TlsListenerHarness) -> None:
        assert await stage.ask(stage.client_context()) == b"User:ANONYMOUS"
        _, writer = await asyncio.open_connection("127.0.0.2", stage.port)
        writer.close()

    TlsListenerHarness(tmp_path).play(scene)


def test_clients_count_during_their_handshake(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Pending TLS handshakes count as connections, and are limited in number and duration."""
    monkeypatch.setattr(tls_port, "HANDSHAKES_MAX", 3)
    monkeypatch.setattr(tls_port, "HANDSHAKE_TIMEOUT_S", 2 * TIMEOUT_S)

    async def scene(stage: TlsListenerHarness) -> None:
        silent = [await asyncio.open_connection("127.0.0.1", stage.port) for _ in range(4)]
        assert await silent[0][0].read() == b""
        assert len(stage.clients.connections) <= 3
        assert await stage.ask(stage.client_context()) == b"User:ANONYMOUS"
        monkeypatch.setattr(tls_port, "HANDSHAKE_TIMEOUT_S", 0.05)  # only now: no handshake has to succeed in this time
        silent.append(await asyncio.open_connection("127.0.0.1", stage.port))
        assert await silent[-1][0].read() == b""
        for _reader, writer in silent:
            writer.transport.abort()
        await stage.quiet()
        assert stage.clients.limits._by_address == {}

    TlsListenerHarness(tmp_path).play(scene)


def test_handshakes_begin_one_after_the_other(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """TLS handshakes start at a limited rate, so that a burst of them cannot delay other clients."""
    monkeypatch.setattr(tls_port, "HANDSHAKE_INTERVAL_S", 0.05)

    async def scene(stage: TlsListenerHarness) -> None:
        started = asyncio.get_running_loop().time()
        assert await asyncio.gather(*(stage.ask(stage.client_context()) for _ in range(5))) == [b"User:ANONYMOUS"] * 5
        assert asyncio.get_running_loop().time() - started >= 4 * 0.05

    TlsListenerHarness(tmp_path).play(scene)


def test_new_files_take_effect_and_broken_ones_do_not(tmp_path: Path) -> None:
    """A reload applies valid certificate and CA files to new connections only, and ignores a corrupt file."""
    stage = TlsListenerHarness(tmp_path, tls_client_auth="required")
    old = stage.client_context(stage.server)
    successor = Authority(tmp_path / "successor")
    alice = successor.pair("alice")
    new = successor.pair("new")

    async def scene(stage: TlsListenerHarness) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", stage.port, ssl=old, server_hostname="localhost")
        stage.server.certificate.write_bytes(b"-----BEGIN")
        stage.tls.refresh()
        assert await stage.ask(old) == b"User:CN=server"
        for target, source in ((stage.server.certificate, new.certificate), (stage.server.key, new.key)):
            os.replace(source, target)
        os.replace(successor.file, stage.authority.file)
        stage.tls.refresh()
        assert await stage.ask(stage.client_context(alice)) == b"User:CN=alice"
        with pytest.raises(ssl.SSLError):
            await stage.ask(old)
        writer.write(FRAME)
        assert await answer_in(reader) == b"User:CN=server"
        writer.transport.abort()

    stage.play(scene)


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_a_refused_client_receives_an_alert(tmp_path: Path, version: ssl.TLSVersion) -> None:
    """A client with a missing or untrusted certificate gets a TLS alert and is closed, even if it sent a request."""
    stage = TlsListenerHarness(tmp_path, tls_client_auth="required")
    stranger = Authority(tmp_path / "strangers").pair("alice")

    def request(connection: ssl.SSLSocket) -> None:
        connection.do_handshake()
        connection.sendall(FRAME)
        connection.recv(1)

    async def scene(stage: TlsListenerHarness) -> None:
        for files in (None, stranger):
            context = stage.client_context(files)
            context.maximum_version = version
            plain = socket.create_connection(("127.0.0.1", stage.port), TIMEOUT_S)
            with context.wrap_socket(plain, server_hostname="localhost", do_handshake_on_connect=False) as connection:
                with pytest.raises(ssl.SSLError, match="ALERT"):
                    await asyncio.to_thread(request, connection)
                await stage.quiet()

    stage.play(scene)
    assert stage.results == [("TLS", "", False)] * 2


def test_acks_0_requests_are_handled_if_their_client_closes_while_reading_is_paused(tmp_path, monkeypatch):
    """The event loop must not read ahead to the end of the stream, because it then discards what it has not decrypted."""
    frame = framed(request_frame("produce", 3, {"acks": 0, "timeout_ms": 1, "topic_data": []}))
    served = []

    def dispatch(_dispatcher, request, client):
        if not served:
            client.throttled_until = asyncio.get_running_loop().time() + 0.5
        served.append(bytes(request))
        return EncodedResponse(())

    monkeypatch.setattr(NamingDispatcher, "dispatch", dispatch)

    async def scene(stage):
        with stage.client_context().wrap_socket(socket.socket(), server_hostname="localhost") as client:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await asyncio.to_thread(client.connect, ("127.0.0.1", stage.port))
            client.sendall(frame)
            await async_wait_until(lambda: served, "the client is throttled")
            client.sendall(frame * 9)
            client.shutdown(socket.SHUT_WR)
            await stage.quiet()

    TlsListenerHarness(tmp_path).play(scene)
    assert served == [frame[4:]] * 10


def test_clients_beyond_those_that_the_memory_allows_get_a_small_receive_buffer(tmp_path, monkeypatch):
    monkeypatch.setattr(tls_port, "MEMORY_PER_FULL_CONNECTION_BYTES", 128 << 20)

    async def scene(stage):
        streams = []
        for _ in range(3):
            reader, writer = await asyncio.open_connection("127.0.0.1", stage.port, ssl=stage.client_context())
            writer.write(FRAME)
            assert await answer_in(reader) == b"User:ANONYMOUS"
            streams.append(writer)
        sockets = [connection._transport.get_extra_info("socket") for connection in stage.clients.connections]
        sizes = [accepted.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) for accepted in sockets]
        assert [size <= 2 * tls_port.SMALL_RECEIVE_BYTES for size in sizes] == [False, False, True]
        for writer in streams:
            writer.transport.abort()

    TlsListenerHarness(tmp_path, memory_bytes=str(256 << 20)).play(scene)
