"""Replaces the JKS and PKCS12 stores in client properties by PEM, which `admin/` and librdkafka read."""

import os
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path

from quorumlog.admin import InvalidInput
from quorumlog.admin.settings.servers import protocol_of
from quorumlog.host.key_stores import KeyStoreError, certificate_chain, is_key_store, private_key, trusted_certificates


def with_pem_stores(given: Mapping[str, str]) -> dict[str, str]:
    """Return the properties with PEM in place of Java's stores, and without their types and passwords. Raises InvalidInput."""
    properties = dict(given)
    for name in ("ssl.truststore.type", "ssl.keystore.type"):
        properties.pop(name, None)  # the content shows it
    trust_password = properties.pop("ssl.truststore.password", "")
    store_password = properties.pop("ssl.keystore.password", "")
    key_password = properties.get("ssl.key.password", "")
    if not protocol_of(given).endswith("SSL"):
        return properties

    def key_and_chain(content: bytes) -> bytes:
        return private_key(content, store_password, key_password) + certificate_chain(content, store_password)

    if trusted := _converted(given, "ssl.truststore.location", lambda content: trusted_certificates(content, trust_password)):
        properties["ssl.truststore.location"] = _unnamed_file(trusted)
    if identity := _converted(given, "ssl.keystore.location", key_and_chain):
        properties["ssl.keystore.location"] = _unnamed_file(identity)
    return properties


def _converted(properties: Mapping[str, str], name: str, convert: Callable[[bytes], bytes]) -> bytes | None:
    """Return the PEM for the store that a property names, or None if it names none of Java's. Raises InvalidInput."""
    path = Path(properties.get(name, "").strip())
    if not path.is_file():  # `read_security` explains that
        return None
    try:
        content = path.read_bytes()
        return convert(content) if is_key_store(content) else None
    except (OSError, KeyStoreError) as error:
        raise InvalidInput(f"cannot use {name} {path}: {error}") from error


def _unnamed_file(content: bytes) -> str:
    """Return a path for the content that works until this process ends. No key stays on the disk if the process is killed."""
    with tempfile.TemporaryFile() as file:
        file.write(content)
        return f"/dev/fd/{os.dup(file.fileno())}"
