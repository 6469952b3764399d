"""Tests of TLS certificate chains: intermediate CAs, expiry warnings, and malformed PEM files."""

import codecs
import datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from quorumlog.node.config import ConfigError
from quorumlog.node.kafka.tls.certificates import Certificates
from tests.node.certificates import KEY_PEM, KEYS, Files
from tests.node.kafka.tls_harness import TlsListenerHarness

NOW = datetime.datetime.now(datetime.UTC).replace(microsecond=0)


def after(days):
    return NOW + datetime.timedelta(days=days)


def pem(name, issuer, days):
    names = [x509.Name.from_rfc4514_string(f"CN={one}") for one in (issuer, name)]
    made = x509.CertificateBuilder(*names, KEYS[name].public_key(), x509.random_serial_number(), after(-1), after(days))
    made = made.add_extension(x509.BasicConstraints(name != "leaf", None), critical=True)
    return made.sign(KEYS[issuer], hashes.SHA256()).public_bytes(Encoding.PEM)


def test_an_intermediate_authority_alone_admits_its_clients_and_no_others(tmp_path):
    (tmp_path / "trusted.pem").write_bytes(pem("issuing", "root", 100))
    stage = TlsListenerHarness(tmp_path, tls_client_auth="required", tls_ca_file=str(tmp_path / "trusted.pem"))
    file = tmp_path / "client.pem"

    async def scene(stage):
        for issuer, principal in (("issuing", b"User:CN=leaf"), ("root", b"")):
            file.write_bytes(pem("leaf", issuer, 100) + KEY_PEM)
            assert await stage.ask(stage.client_context(Files(file, file))) == principal

    stage.play(scene)


def test_each_certificate_of_the_chain_is_watched(tmp_path):
    """The expiry of the leaf, intermediate and root certificates is tracked, ignoring a renewed CA's old certificate."""
    own, trusted = tmp_path / "own.pem", tmp_path / "trusted.pem"
    own.write_bytes(pem("leaf", "issuing", 700) + pem("issuing", "root", 2) + KEY_PEM)
    trusted.write_bytes(pem("root", "root", 900) + pem("root", "root", 1))
    stage = TlsListenerHarness(tmp_path, tls_certificate_file=str(own), tls_key_file=str(own), tls_ca_file=str(trusted))
    certificates = Certificates(stage.config)
    assert certificates.expiries() == {
        "clients": after(700).timestamp(),
        "clients (intermediate authority)": after(2).timestamp(),
        "clients (trusted authority)": after(900).timestamp(),
    }
    assert certificates.warning() == f"the certificate for clients (intermediate authority) expires on {after(2):%Y-%m-%d}"


def config_with(directory, own, trusted):
    files = {"tls_certificate_file": own, "tls_key_file": KEY_PEM, "tls_ca_file": trusted}
    for setting, content in files.items():
        (directory / setting).write_bytes(content)
    return TlsListenerHarness(
        directory, tls_client_auth="required", **{setting: str(directory / setting) for setting in files}
    ).config


def test_an_old_authority_in_a_bundle_does_not_hide_the_expiry_of_the_own_certificate(tmp_path):
    warning = Certificates(config_with(tmp_path, pem("leaf", "issuing", 5), pem("root", "root", 0))).warning()
    assert warning == (
        f"the certificate for clients (trusted authority) expired on {NOW:%Y-%m-%d}; "
        f"the certificate for clients expires on {after(5):%Y-%m-%d}"
    )


LEAF, ISSUING, ROOT = pem("leaf", "issuing", 100), pem("issuing", "root", 100), pem("root", "root", 100)


@pytest.mark.parametrize(
    ("own", "trusted", "message"),
    [
        (ISSUING + LEAF, ROOT, "^tls_certificate_file .* the certificate of tls_key_file is number 2, and must be the first"),
        (LEAF.strip() + ISSUING, ROOT, "^tls_certificate_file .* a line of its own"),
        (LEAF.replace(b"\n", b"\r"), ROOT, "^tls_certificate_file .* a line of its own"),
        (LEAF, ROOT.strip() + ISSUING, "^tls_ca_file .* a line of its own"),
    ],
    ids=["reversed", "joined", "carriage-returns", "joined-authorities"],
)
def test_a_badly_assembled_file_is_refused_with_the_cause(tmp_path, own, trusted, message):
    with pytest.raises(ConfigError, match=message):
        Certificates(config_with(tmp_path, own, trusted))


@pytest.mark.parametrize(("before", "is_logged"), [(b" ", True), (b"# F\xc5\x91\r\n", False), (codecs.BOM_UTF8, False)])
def test_an_authority_that_openssl_skips_is_logged(tmp_path, caplog, before, is_logged):
    certificates = Certificates(config_with(tmp_path, LEAF, ROOT + before + ISSUING.replace(b"\n", b"\r\n")))
    assert len(certificates.of_http.value.get_ca_certs()) == (1 if is_logged else 2)
    assert ("a line of its own" in caplog.text) is is_logged
