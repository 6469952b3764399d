"""Tests of the HTTP listener with TLS and basic authentication, on real sockets."""

import asyncio
import base64
import socket
import ssl
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from quorumlog.host.loop import run
from quorumlog.node.config import Address, ConfigError, load_config
from quorumlog.node.http.connections import CONNECTIONS_MAX
from quorumlog.node.http.listener import HttpListener, read_users
from quorumlog.node.kafka.tls.certificates import Certificates
from quorumlog.node.kafka.tls.contexts import renewed_context
from quorumlog.node.tasks import Tasks
from tests.node.certificates import Authority


async def no_metrics() -> bytes:
    return b""


def test_only_metrics_need_a_password(tmp_path: Path) -> None:
    """`/metrics` requires a password, but the health endpoints do not, because a load balancer has none.

    The listener keeps serving after its certificate is renewed.
    """
    authority = Authority(tmp_path)
    pair = authority.pair("server")
    settings = {
        "node_id": "1", "cluster_id": "c", "data_dir": "d", "voters": "1@h:1", "http_tls": "true",
        "tls_certificate_file": str(pair.certificate), "tls_key_file": str(pair.key),
    }  # fmt: skip
    tls = renewed_context(load_config(environment={}, overrides=settings), "test")
    users = tmp_path / "users"
    users.write_text("prometheus:secret\nother:x:y\n")

    def status(port: int, path: str, login: str = "") -> int:
        headers = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
        request = urllib.request.Request(f"https://127.0.0.1:{port}{path}", headers=headers)
        try:
            trust = ssl.create_default_context(cafile=str(authority.file))
            with urllib.request.urlopen(request, timeout=60, context=trust) as response:
                return int(response.status)
        except urllib.error.HTTPError as error:
            return error.code

    async def main() -> None:
        fatal: list[BaseException] = []
        listener = HttpListener(
            Tasks(fatal.append), not_ready=lambda: None, render_metrics=no_metrics, tls=tls, users_file=str(users)
        )
        await listener.start(Address("127.0.0.1", 0))
        assert listener.port
        try:
            asked = [
                ("/healthz", ""),
                ("/readyz", ""),
                ("/metrics", ""),
                ("/metrics", "prometheus:no"),
                ("/metrics", "other:x:y"),
            ]
            answers = [await asyncio.to_thread(status, listener.port, *one) for one in asked]
            assert answers == [200, 200, 401, 401, 200]
            authority.pair("server")
            tls.refresh()
            assert await asyncio.to_thread(status, listener.port, "/metrics", "prometheus:secret") == 200
            users.unlink()
            assert await asyncio.to_thread(status, listener.port, "/metrics", "prometheus:secret") == 503
        finally:
            await listener.close()
        assert fatal == []

    run(main())


def test_idle_connections_do_not_block_the_health_check() -> None:
    """`/healthz` responds even if idle connections exceed the limit, so a health check does not kill the node."""

    async def main() -> None:
        listener = HttpListener(Tasks(lambda _: None), not_ready=lambda: None, render_metrics=no_metrics)
        await listener.start(Address("127.0.0.1", 0))
        silent = [await asyncio.open_connection("127.0.0.1", listener.port) for _ in range(CONNECTIONS_MAX + 20)]
        reader, writer = await asyncio.open_connection("127.0.0.1", listener.port)
        writer.write(b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
        assert await reader.readline() == b"HTTP/1.1 200 OK\r\n"
        assert await silent[0][0].read() == b""  # it has made room
        for _, one in [*silent, (reader, writer)]:
            one.close()
        await listener.close()

    run(main())


def test_a_client_that_has_stalled_in_the_backlog_takes_no_turn(monkeypatch) -> None:
    """At the limit, a client that has been silent for long is closed at once. One that has sent its request is served."""
    monkeypatch.setattr("quorumlog.node.http.port.STALLED_S", 100.0)
    monkeypatch.setattr("quorumlog.node.http.connections.STALLED_S", 100.0)

    async def main() -> None:
        listener = HttpListener(Tasks(lambda _: None), not_ready=lambda: None, render_metrics=no_metrics)
        await listener.start(Address("127.0.0.1", 0))
        clients = [socket.create_connection(("127.0.0.1", listener.port), timeout=60) for _ in range(CONNECTIONS_MAX + 2)]
        stalled, patient = clients[-2:]
        patient.sendall(b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
        silences_s = {stalled.getsockname(): 200.0, patient.getsockname(): 200.0}
        monkeypatch.setattr("quorumlog.node.http.port.silent_s", lambda accepted: silences_s.get(accepted.getpeername(), 0.0))
        try:
            assert await asyncio.to_thread(stalled.recv, 15) == b""
            assert await asyncio.to_thread(patient.recv, 15) == b"HTTP/1.1 200 OK"
        finally:
            for client in clients:
                client.close()
            await listener.close()

    run(main())


def test_a_crowd_of_clients_takes_turns_and_none_is_cut_off() -> None:
    async def slow_metrics() -> bytes:
        await asyncio.sleep(0.05)
        return b"up 1"

    async def scrape(port: int) -> bytes:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n")
        writers.append(writer)  # like a client's pool of connections
        return await reader.readuntil(b"up 1")

    async def main() -> None:
        listener = HttpListener(Tasks(lambda _: None), not_ready=lambda: None, render_metrics=slow_metrics)
        await listener.start(Address("127.0.0.1", 0))
        responses = await asyncio.gather(*(scrape(listener.port) for _ in range(3 * CONNECTIONS_MAX)))
        assert sum(b"connection: close" not in response.lower() for response in responses) <= CONNECTIONS_MAX // 2
        for writer in writers:
            writer.close()
        await listener.close()

    writers = []
    run(main())


def test_a_file_of_users_that_lets_everybody_in_is_refused(tmp_path: Path) -> None:
    """A users file is refused if it is missing, is empty, or has a name without a password."""
    file = tmp_path / "users"
    for content in (None, "", "name\n", "name:\n"):
        if content is not None:
            file.write_text(content)
        with pytest.raises(ConfigError, match="http_users_file"):
            read_users(str(file))


def test_a_certificate_that_expires_soon_is_a_warning(tmp_path: Path) -> None:
    """A certificate that is valid but expires soon causes a warning, and a node without TLS has no such warning."""
    pair = Authority(tmp_path).pair("server")
    files = {"tls_certificate_file": str(pair.certificate), "tls_key_file": str(pair.key)}
    plain = {"node_id": "1", "cluster_id": "c", "data_dir": "d", "voters": "1@h:1"}
    certificates = Certificates(load_config(environment={}, overrides=plain | files | {"http_tls": "true"}))
    warning = certificates.warning()
    assert warning is not None and warning.startswith("the certificate for clients expires on 20")
    pair.certificate.unlink()
    assert certificates.warning() is None
    assert Certificates(load_config(environment={}, overrides=plain)).warning() is None


def test_a_certificate_without_the_name_of_a_listener_is_logged_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """A node logs a listener whose advertised host is not in the certificate, because clients would reject it."""
    pair = Authority(tmp_path).pair("server")
    files = {"tls_certificate_file": str(pair.certificate), "tls_key_file": str(pair.key)}
    listeners = {"kafka_listen": "A://127.0.0.1:1,B://127.0.0.1:2", "kafka_protocols": "A:SSL,B:SSL"}
    names = {"kafka_advertised": "A://localhost:1,B://logs.example:2"}
    plain = {"node_id": "1", "cluster_id": "c", "data_dir": "d", "voters": "1@h:1"}
    Certificates(load_config(environment={}, overrides=plain | files | listeners | names)).refresh()
    (line,) = [record.getMessage() for record in caplog.records if "connect to" in record.getMessage()]
    assert line.startswith("clients of the listener B connect to logs.example")


def test_an_unusable_certificate_or_key_file_is_named(tmp_path: Path) -> None:
    """A TLS setup error says whether the certificate file or the key file is at fault, which OpenSSL does not."""
    authority = Authority(tmp_path)
    pair, other = authority.pair("server"), authority.pair("other")
    plain = {"node_id": "1", "cluster_id": "c", "data_dir": "d", "voters": "1@h:1", "http_tls": "true"}
    for certificate, key, message in (
        (tmp_path / "none", pair.key, "^tls_certificate_file .*none cannot be used: No such file"),
        (pair.certificate, tmp_path / "none", "^tls_key_file .*none cannot be used: No such file"),
        (pair.key, pair.key, "^tls_certificate_file .* contains no certificate"),
        (pair.certificate, pair.certificate, "^tls_key_file .* contains no private key"),
        (pair.certificate, other.key, "^tls_key_file .*other.key does not belong to"),
    ):
        files = {"tls_certificate_file": str(certificate), "tls_key_file": str(key)}
        with pytest.raises(ConfigError, match=message):
            Certificates(load_config(environment={}, overrides=plain | files))
