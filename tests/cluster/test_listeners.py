"""Tests of a real cluster with several Kafka listeners (KIP-103), including TLS listeners."""

import os
import signal
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from tests.cluster.listeners import cluster_with
from tests.node.certificates import Authority, Files
from tests.support.events import compare_with_acks, create_topic, numbered, produce_all, read_all, synthetic_events

pytestmark = [pytest.mark.process, pytest.mark.slow]

TOPIC = "events"


def known_brokers(bootstrap: str, timeout_s: float = 3, /, **config: str) -> str:
    """Return the comma-separated broker addresses that a client gets in the metadata from `bootstrap`."""
    settings: dict[str, str | int | float | bool] = {"bootstrap.servers": bootstrap, "log_level": 0}
    settings |= {name.replace("_", "."): value for name, value in config.items()}
    brokers = AdminClient(settings).list_topics(timeout=timeout_s).brokers
    return ",".join(f"{broker.host}:{broker.port}" for _, broker in sorted(brokers.items()))


def test_each_listener_has_its_own_addresses() -> None:
    """Clients of two listeners share the same records, but each sees only its own listener's broker addresses."""
    with cluster_with({"OTHER": "PLAINTEXT"}) as cluster:
        other = cluster.bootstrap("OTHER")
        create_topic(other, TOPIC, partitions=6)
        promises = produce_all(other, TOPIC, numbered(synthetic_events(1_000)))
        assert compare_with_acks(promises, read_all(cluster.bootstrap_servers, TOPIC)).is_clean
        assert known_brokers(other, 30) == other
        assert known_brokers(cluster.bootstrap_servers, 30) == cluster.bootstrap_servers


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path / "certificates")


def tls_settings(authority: Authority) -> dict[str, Any]:
    """Return the TLS settings of a node that requires client certificates from this CA."""
    server = authority.pair("server")
    files = {"tls_certificate_file": server.certificate, "tls_key_file": server.key, "tls_ca_file": authority.file}
    return {"tls_client_auth": "required"} | {name: str(file) for name, file in files.items()}


def client_settings(authority: Authority, files: Files) -> dict[str, Any]:
    """Return a client's mutual TLS settings, as keyword arguments for the helpers in `tests.support.events`."""
    return {
        "security_protocol": "ssl",
        "ssl_ca_location": str(authority.file),
        "ssl_certificate_location": str(files.certificate),
        "ssl_key_location": str(files.key),
    }


def test_certificates_are_renewed_while_a_client_produces(authority: Authority) -> None:
    """Reloading certificates with SIGHUP under load loses no record, and admits clients of a newly added CA."""
    count = 20_000
    settings = tls_settings(authority)
    additional = Authority(authority.file.parent / "additional")
    newcomer = client_settings(authority, additional.pair("newcomer"))
    with cluster_with({"SECURE": "SSL"}, authorization="none", **settings) as cluster:
        create_topic(cluster.bootstrap_servers, TOPIC, partitions=3)
        secure = cluster.bootstrap("SECURE")
        with pytest.raises(KafkaException):
            known_brokers(secure, **newcomer)

        def renew(sent: int) -> None:
            if sent != count // 2:
                return
            authority.pair("server")
            with authority.file.open("ab") as file:
                file.write(additional.file.read_bytes())
            for node in cluster.nodes:
                pid = cluster.pid(node.node_id)
                assert pid is not None
                os.kill(pid, signal.SIGHUP)

        old = client_settings(authority, authority.pair("old"))
        promises = produce_all(secure, TOPIC, numbered(synthetic_events(count)), on_progress=renew, **old)
        assert promises.failed == {}
        assert compare_with_acks(promises, read_all(secure, TOPIC, **newcomer)).is_clean


@pytest.mark.extended
def test_a_client_that_uses_the_wrong_protocol_is_named_in_the_log(authority: Authority) -> None:
    """A node logs the address of a client that uses plaintext on a TLS listener, or TLS on a plaintext listener."""
    with cluster_with({"SECURE": "SSL"}, nodes=1, **tls_settings(authority)) as cluster:
        with pytest.raises(KafkaException):
            known_brokers(cluster.bootstrap("SECURE"))
        with pytest.raises(KafkaException):
            known_brokers(cluster.bootstrap_servers, **client_settings(authority, authority.pair("me")))
        assert "127.0.0.1: it does not use TLS, and this listener does" in cluster.log(1)
        assert "127.0.0.1: it uses TLS, and this listener does not" in cluster.log(1)
