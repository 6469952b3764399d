"""TLS of the Kafka listeners: the settings of a handshake, the principal that a certificate proves, and failures in words."""

import codecs
import logging
import re
import ssl
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path

from quorumlog.host.key_stores import KeyStoreError, is_key_store
from quorumlog.host.renewal import ReloadedValue
from quorumlog.host.rpc.tls import as_file
from quorumlog.host.tls_alerts import AlertingContext
from quorumlog.security.distinguished_names import subject_name
from quorumlog.security.principal import ANONYMOUS, Principal
from quorumlog.security.principal_mapping import MappingRule, name_of

from ...config import ConfigError, ListenerConfig, NodeConfig
from .files import read_authorities, read_chain, read_key

logger = logging.getLogger(__name__)

PEM_BOUNDARY = re.compile(rb"-----(?:BEGIN|END) [A-Z0-9 ]+-----")
NO_TLS = "it does not use TLS, and this listener does"
FAILURES = {  # OpenSSL's reasons
    "WRONG_VERSION_NUMBER": NO_TLS,
    "HTTP_REQUEST": NO_TLS,
    "UNSUPPORTED_PROTOCOL": "it offers no version of TLS that is allowed here: 1.2 or 1.3",
    "NO_SHARED_CIPHER": "it offers no cipher that is allowed here",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "it has sent no certificate, and tls_client_auth requires one",
    "TLSV1_ALERT_UNKNOWN_CA": "it does not trust the CA of this node's certificate",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": "it does not accept this node's certificate, perhaps because of its host names",
    "SSLV3_ALERT_BAD_CERTIFICATE": "it does not accept this node's certificate",
}


def context_of_listener(config: NodeConfig, listener: ListenerConfig) -> ReloadedValue[ssl.SSLContext]:
    """Create the reloadable TLS context of a Kafka listener. Raises ConfigError."""
    return renewed_context(config, f"TLS of the listener {listener.name}", config.client_auth(listener))


def renewed_context(config: NodeConfig, name: str, client_auth: ssl.VerifyMode = ssl.CERT_NONE) -> ReloadedValue[ssl.SSLContext]:
    """Create a server TLS context that can be reloaded when its certificate files change. Raises ConfigError."""
    files = [file for file in (config.tls_certificate_file, config.tls_key_file, config.tls_ca_file) if file]
    return ReloadedValue(name, files, lambda: server_context(config, client_auth))


def server_context(config: NodeConfig, client_auth: ssl.VerifyMode) -> ssl.SSLContext:
    """Build a server TLS context from the configured certificate, key and CA files. Raises ConfigError."""
    context = AlertingContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION
    certificate_file, key_file = config.tls_certificate_file, config.tls_key_file
    chain = _read_pem(f"tls_certificate_file {certificate_file}", partial(read_chain, config), "CERTIFICATE-----")
    key = _read_pem(f"tls_key_file {key_file}", partial(read_key, config), "PRIVATE KEY-----")
    _check_order(certificate_file, chain, key)
    with (
        _lines_checked(tls_certificate_file=certificate_file, tls_key_file=key_file),
        _explained(f"tls_key_file {key_file} does not belong to tls_certificate_file {certificate_file}, or one of them"),
        _path_of(chain, certificate_file) as chain_path,
        _path_of(key, key_file) as key_path,
    ):
        context.load_cert_chain(chain_path, key_path, password=_refuse_password)
    if client_auth is not ssl.CERT_NONE:
        with _lines_checked(tls_ca_file=config.tls_ca_file), _explained(f"tls_ca_file {config.tls_ca_file}"):
            if is_key_store(Path(config.tls_ca_file).read_bytes()):
                context.load_verify_locations(cadata=read_authorities(config).decode())
            else:
                context.load_verify_locations(config.tls_ca_file)
    context.verify_mode = client_auth
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in Java: a CA in tls_ca_file need not be a root
    return context


def _read_pem(name: str, read: Callable[[], bytes], label: str) -> bytes:
    """Return the PEM that `read` yields. Raises ConfigError if it fails or lacks the label: OpenSSL would not name the file."""
    with _explained(name):
        content = read()
    if label.encode() not in content:
        raise ConfigError(f"{name} cannot be used: it contains no {label.rstrip('-').lower()} in PEM form")
    return content


def _path_of(pem: bytes, file: str) -> AbstractContextManager[str]:
    """Return a path from which OpenSSL can load `pem`: the file itself, unless its content was converted."""
    return nullcontext(file) if Path(file).read_bytes() == pem else as_file(pem)


def _check_order(certificate_file: str, chain_pem: bytes, key_pem: bytes) -> None:
    """Raise ConfigError if the key belongs to a certificate of the chain other than the first.

    OpenSSL reports all other faults.
    """
    from cryptography import x509
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    position = 0
    with suppress(ValueError, TypeError, UnsupportedAlgorithm):
        public_key = load_pem_private_key(key_pem, password=None).public_key()
        chain = x509.load_pem_x509_certificates(chain_pem)
        position = [link.public_key() == public_key for link in chain].index(True)
    if position:
        raise ConfigError(
            f"tls_certificate_file {certificate_file} cannot be used: "
            f"the certificate of tls_key_file is number {position + 1}, and must be the first"
        )


@contextmanager
def _lines_checked(**files: str) -> Iterator[None]:
    """Report misplaced BEGIN and END lines of PEM files: as the cause of a ConfigError in the block, or else as a warning.

    OpenSSL refuses or silently skips a certificate if these lines are indented or joined.
    """
    faults = "; ".join(fault for setting, file in files.items() for fault in _misplaced_boundary(setting, file))
    try:
        yield
    except ConfigError as error:
        if faults:
            raise ConfigError(faults) from error
        raise
    if faults:
        logger.warning("%s, or its certificate may be ignored", faults)


def _misplaced_boundary(setting: str, file: str) -> Iterator[str]:
    """Yield a message for the first BEGIN or END of a PEM file that is indented or shares its line."""
    with suppress(OSError):
        for number, line in enumerate(Path(file).read_bytes().split(b"\n"), 1):
            text = line.removeprefix(codecs.BOM_UTF8).rstrip()
            if PEM_BOUNDARY.search(text) and not PEM_BOUNDARY.fullmatch(text) and not text.startswith(b"#"):
                yield f"{setting} {file}, line {number}: each BEGIN and END needs a line of its own, without indentation"
                return


@contextmanager
def _explained(files: str) -> Iterator[None]:
    """Turn an OSError, SSLError or KeyStoreError in the block into a ConfigError that names the files."""
    try:
        yield
    except KeyStoreError as error:
        raise ConfigError(f"{files} cannot be used: {error}") from error
    except OSError as error:  # of OpenSSL, too
        reason = getattr(error, "reason", None) or error.strerror or error
        raise ConfigError(f"{files} cannot be used: {reason}") from error


def _refuse_password() -> str:
    """Raise ConfigError. OpenSSL calls this for the password of an encrypted key."""
    raise ConfigError("the key in tls_key_file has a password; set tls_key_password")


def proven_principal(certificate: bytes | None, rules: Sequence[MappingRule]) -> Principal:
    """Return the principal that the mapping rules derive from a verified client certificate (DER).

    A client without a certificate is ANONYMOUS. Raises ValueError if the rules give no name.
    """
    if certificate is None:
        return ANONYMOUS
    subject = subject_name(certificate)
    name = name_of(subject, rules)
    if not name:
        raise ValueError(f"tls_principal_mapping_rules give no name to {subject!r}")
    return Principal(name)


def failure_of(error: OSError) -> str:
    """Explain in words why a TLS handshake failed, for the log."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not valid: {error.verify_message}"
    if isinstance(error, ssl.SSLError):
        return FAILURES.get(error.reason, f"the TLS handshake failed: {error.reason}")
    if isinstance(error, ConnectionAbortedError):
        return "it has not finished the TLS handshake in time"
    return "it has closed the connection during the TLS handshake"
