"""Reads the files of the settings tls_certificate_file, tls_key_file and tls_ca_file as PEM, also if they are key stores.

The functions raise OSError or KeyStoreError.
"""

from pathlib import Path

from quorumlog.host import key_stores

from ...config import NodeConfig


def read_chain(config: NodeConfig) -> bytes:
    return key_stores.certificate_chain(Path(config.tls_certificate_file).read_bytes(), config.tls_key_store_password)


def read_key(config: NodeConfig) -> bytes:
    content = Path(config.tls_key_file).read_bytes()
    return key_stores.private_key(content, config.tls_key_store_password, config.tls_key_password)


def read_authorities(config: NodeConfig) -> bytes:
    return key_stores.trusted_certificates(Path(config.tls_ca_file).read_bytes(), config.tls_ca_password)
