"""Tests that a running node and `quorumlog host --dry-run` refuse the same unusable certificates at a renewal."""

import time
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from quorumlog.local.hosting.plan import plan_nodes, read_host_file
from quorumlog.local.layout import toml_text
from quorumlog.node.config import load_config
from quorumlog.node.kafka.tls.certificates import REFUSED, Certificates
from tests.host.certificates import make_authority
from tests.node.certificates import KEY_PEM, KEYS

CA, OTHER = make_authority(), make_authority()
NAMES = (x509.IPAddress(ip_address("127.0.0.1")), x509.DNSName("node-101"), x509.DNSName("node-102"))


def pem(authority):
    return authority.certificate.public_bytes(Encoding.PEM)


def signed(*, ca=CA, cluster="c", names=NAMES, usages=(x509.OID_SERVER_AUTH, x509.OID_CLIENT_AUTH), valid_s=(-60, 3600)):
    subject = x509.Name.from_rfc4514_string(f"CN=host-1,O={cluster}")
    times = [datetime.now(UTC) + timedelta(seconds=one) for one in valid_s]
    made = x509.CertificateBuilder(
        ca.certificate.subject, subject, KEYS["leaf"].public_key(), x509.random_serial_number(), *times
    )
    for extension in (x509.SubjectAlternativeName(names), x509.ExtendedKeyUsage(usages)):
        made = made.add_extension(extension, critical=False)
    return made.sign(ca.key, hashes.SHA256()).public_bytes(Encoding.PEM)


def install(directory, name, content):
    (directory / "next").write_bytes(content)
    (directory / "next").replace(directory / name)


@pytest.fixture
def config(tmp_path):
    values = {"cluster_id": "c", "host": "127.0.0.1", "nodes": 2, "data_dir": str(tmp_path / "data"), "certs_dir": str(tmp_path)}
    (tmp_path / "host.toml").write_text(toml_text(values) + '[settings]\nsuper_users = "User:admin"\n')
    for name, content in {"ca.pem": pem(CA), "host-1.pem": signed(), "host-1.key": KEY_PEM}.items():
        install(tmp_path, name, content)
    return load_config(environment={}, overrides=plan_nodes(read_host_file(tmp_path / "host.toml"))[1].settings)


def renewed(held):
    """Reload the certificates, and return whether each was replaced: the listener's, the HTTP server's and the node's."""
    before = [certificate.value for certificate in held.all]
    held.refresh()
    return [certificate.value is not old for certificate, old in zip(held.all, before, strict=True)]


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ({"usages": [x509.OID_SERVER_AUTH]}, "clientAuth"),
        ({"usages": [x509.OID_CLIENT_AUTH]}, "serverAuth"),
        ({"ca": OTHER}, "ca.pem lacks its CA"),
        ({"valid_s": (-60, -30)}, "has expired"),
        ({"valid_s": (3000, 3600)}, "not yet valid"),
        ({"cluster": "other"}, "of cluster 'other'"),
        ({"names": NAMES[:2]}, "lacks the DNS name 'node-102'"),
        ({"names": [x509.DNSName("node-201")]}, "does not name 127.0.0.1"),
    ],
)
def test_an_unusable_certificate_is_refused(config, run, tmp_path, caplog, fault, reason):
    held, check = Certificates(config), ("host", "--config", tmp_path / "host.toml", "--dry-run")
    assert run(*check).exit_code == 0
    install(tmp_path, "host-1.pem", signed(**fault))
    assert not any(renewed(held)) and reason in caplog.text and REFUSED in held.warning()
    assert reason in str(run(*check).exception)


def test_an_address_is_not_a_dns_name(config, run, tmp_path):
    held = Certificates(config)
    install(tmp_path, "host-1.pem", signed(names=[x509.DNSName("127.0.0.1"), *NAMES[1:]]))
    assert renewed(held) == [False, False, True]
    assert "with IP:127.0.0.1" in str(run("host", "--config", tmp_path / "host.toml", "--dry-run").exception)


def test_the_ca_changes_in_steps(config, tmp_path):
    held, issuing = Certificates(config), make_authority(OTHER)
    install(tmp_path, "host-1.pem", signed(ca=issuing) + pem(issuing))
    assert not any(renewed(held))
    install(tmp_path, "ca.pem", pem(CA) + pem(issuing))
    assert all(renewed(held))
    install(tmp_path, "ca.pem", pem(OTHER))
    assert renewed(held)[-1] and REFUSED not in held.warning()


def test_a_node_that_does_not_trust_its_own_ca_starts_and_renews(config, tmp_path, caplog):
    install(tmp_path, "ca.pem", pem(OTHER))
    held = Certificates(config)
    assert "other nodes would refuse" in caplog.text
    install(tmp_path, "host-1.pem", signed())
    assert all(renewed(held))


@pytest.mark.slow
def test_a_certificate_is_taken_when_it_becomes_valid(config, tmp_path):
    held = Certificates(config)
    install(tmp_path, "host-1.pem", signed(valid_s=(3, 3600)))
    assert not any(renewed(held))
    time.sleep(3.1)  # OpenSSL reads the real clock
    assert all(renewed(held))
