"""The settings with which the nodes connect to the source. They cannot read the operator's files, so they get the contents."""

import re
from pathlib import Path

from quorumlog.admin.errors import InvalidInput
from quorumlog.admin.settings.servers import HOST_CHECK, OAUTHBEARER, Security, Servers

CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]*-----END CERTIFICATE-----")


def connection_settings(source: Servers) -> dict[str, str | None]:
    """Return all settings with which a mirror connects to the source, with None for the unused ones.

    Raises InvalidInput and OSError.
    """
    security = source.security
    sasl = security.uses_sasl
    tls = security.uses_tls
    if sasl and (security.mechanism == OAUTHBEARER or security.is_token):
        raise InvalidInput("a mirror cannot log in with a token: use SCRAM, PLAIN or a certificate")
    certificate_file = security.certificate_file if tls else None
    return {
        "bootstrap.servers": source.addresses,
        "security.protocol": security.protocol,
        "sasl.mechanism": security.mechanism if sasl else None,
        "sasl.username": security.user if sasl else None,
        "sasl.password": security.password if sasl else None,
        "ssl.ca.pem": (security.ca_text + _certificates(security.ca_file) or None) if tls else None,
        "ssl.certificate.pem": _certificates(certificate_file) or None,
        "ssl.key.pem": _key(security, security.key_file or certificate_file) if certificate_file else None,
        HOST_CHECK: "none" if tls and not security.verifies_host else None,
    }


def _certificates(path: str | None) -> str:
    """Read only the certificates of a PEM file. The file may also contain a key, which must not become a visible setting."""
    if path is None:
        return ""
    if Path(path).is_dir():
        raise InvalidInput(f"{path} is a directory; a mirror needs the certificates in one file")
    return "".join(f"{certificate.decode()}\n" for certificate in CERTIFICATE.findall(Path(path).read_bytes()))


def _key(security: Security, path: str) -> str:
    """Read the private key in a PEM file, and return it as unencrypted PKCS #8."""
    from cryptography.hazmat.primitives import serialization

    text = Path(path).read_bytes()
    password = security.key_password.encode() if security.key_password and b"ENCRYPTED" in text else None
    try:
        key = serialization.load_pem_private_key(text, password)
    except (ValueError, TypeError) as error:
        raise InvalidInput(f"cannot read the key in {path}: {error}") from None
    return key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode()
