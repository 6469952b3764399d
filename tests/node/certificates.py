"""Helpers that create certificate files for tests of the Kafka listeners, as `quorumlog certs` does."""

import datetime
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from quorumlog.local.certificates import CertificateSpec, make_certificates

Subject = Sequence[tuple[x509.ObjectIdentifier, str]]
KEYS = {name: ec.generate_private_key(ec.SECP256R1()) for name in ("root", "issuing", "leaf")}
KEY_PEM = KEYS["leaf"].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


@dataclass(frozen=True, slots=True)
class Files:
    certificate: Path
    key: Path


class Authority:
    """A test certificate authority that owns one folder. `file` is the path of the CA certificate."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.file = folder / "ca.pem"
        self._sign([])

    def pair(self, name: str, subject: Subject = ()) -> Files:
        """Issue a certificate and key for a local server or a client, replacing any files with that name."""
        files = Files(self._folder / f"{name}.pem", self._folder / f"{name}.key")
        for file in (files.certificate, files.key):
            file.unlink(missing_ok=True)
        attributes = [x509.NameAttribute(kind, value) for kind, value in subject or [(NameOID.COMMON_NAME, name)]]
        usages = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        self._sign([CertificateSpec(name, x509.Name(attributes), ["localhost", "127.0.0.1"], usages)])
        return files

    def _sign(self, specs: Sequence[CertificateSpec]) -> None:
        make_certificates(self._folder, cluster_id="test", specs=specs, validity=datetime.timedelta(days=1))
